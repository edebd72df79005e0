//  The times of revisions: gaps, wrong clocks, and the file.

import EtcdReplica
import RuntimeCore
import TestSupport
import Testing

@Suite("Timeline", .oneAtATime)
struct TimelineTests {
    private let disk = SimulatedDisk()

    private func open(marksMax: Int = 100) -> Timeline {
        Timeline(path: "/times", in: disk, marksMax: marksMax)
    }

    /// - Parameter error: by how many seconds the wall clock is ahead.
    private func observe(
        _ timeline: Timeline, _ revision: Int64, second: Int64, error: Int64 = 0
    ) throws {
        timeline.observe(
            revision,
            at: ClockReading(
                monotonic: Instant(nanoseconds: UInt64(second) * 1_000_000_000),
                wall: WallTime(unixNanoseconds: (second + error) * 1_000_000_000)))
        try timeline.save()
    }

    @Test("a member with less memory keeps the newest times that fit, also in the file")
    func share() throws {
        let (large, count) = (Timeline(path: "/times", in: disk), Int64(20_000))
        for second in 1..<count {
            let time = second * 1_000_000_000
            large.observe(
                second,
                at: ClockReading(
                    monotonic: Instant(nanoseconds: UInt64(time)),
                    wall: WallTime(unixNanoseconds: time)))
        }
        try large.save()
        #expect(try Timeline(path: "/times", in: disk).revision(at: 1_000) == 1)
        let memory = MemoryShares(memoryBytes: 32 << 20)
        try observe(Timeline(path: "/times", in: disk, memory: memory), count, second: count)
        let kept = try disk.contents(of: "/times").count / 24
        #expect((memory.timelineBytes / 4 * 3...memory.timelineBytes).contains(kept * 16))
        let small = Timeline(path: "/times", in: disk, memory: memory)
        let oldest = count - Int64(kept) + 1
        for second in oldest...count { #expect(try small.revision(at: second * 1_000) == second) }
        #expect(throws: Timeline.Unknown.self) { try small.revision(at: (oldest - 1) * 1_000) }
    }

    @Test("a deleted file is not created again, because its directory may be being deleted")
    func deleted() throws {
        let timeline = open()
        try observe(timeline, 1, second: 100)
        try disk.remove("/times")
        #expect(throws: FileError.self) { try observe(timeline, 2, second: 101) }
        #expect(disk["/times"] == nil)
    }

    @Test("times and revisions survive a restart, and a gap has none")
    func gap() throws {
        let first = open()
        for second: Int64 in 100...120 { try observe(first, second < 120 ? 1 : 5, second: second) }
        let timeline = open()
        try observe(timeline, 5, second: 200)
        try observe(timeline, 9, second: 300)
        #expect(timeline.time(of: 2) == 120_000)
        #expect(timeline.time(of: 1) == nil)
        #expect(timeline.time(of: 6) == nil)
        #expect(timeline.time(of: 10) == nil)
        for (time, revision): (Int64, Int64) in [(119_999, 1), (120_000, 5), (150_000, 5)] {
            #expect(try timeline.revision(at: time) == revision)
        }
        for time: Int64 in [99_999, 250_000, 310_000] {
            #expect(throws: Timeline.Unknown.self) { try timeline.revision(at: time) }
        }
    }

    @Test("setting the clock discards the times", arguments: [-60, 60] as [Int64])
    func step(error: Int64) throws {
        let timeline = open()
        for second: Int64 in 100...104 { try observe(timeline, second, second: second) }
        try observe(timeline, 105, second: 105, error: error)
        #expect(timeline.time(of: 102) == nil)
        #expect(open().time(of: 102) == nil)
        #expect(open().latest?.revision == 105)
    }

    @Test(
        "a startup with an earlier time or revision discards the times", arguments: [true, false])
    func back(isClock: Bool) throws {
        let first = open()
        for second: Int64 in 100...104 { try observe(first, second, second: second) }
        let timeline = open()
        #expect(timeline.time(of: 102) == 102_000)
        try observe(timeline, isClock ? 105 : 103, second: isClock ? 50 : 105)
        #expect(timeline.time(of: 102) == nil)
    }

    private func wantsSave(_ timeline: Timeline, _ revision: Int64, second: Int64) -> Bool {
        timeline.observe(
            revision,
            at: ClockReading(
                monotonic: Instant(nanoseconds: UInt64(second) * 1_000_000_000),
                wall: WallTime(unixNanoseconds: second * 1_000_000_000)))
    }

    @Test("an idle time is saved only with the next revision")
    func idle() throws {
        let timeline = open()
        try observe(timeline, 1, second: 100)
        for second: Int64 in 101...300 { #expect(!wantsSave(timeline, 1, second: second)) }
        #expect(wantsSave(timeline, 2, second: 301))
        try timeline.save()
        #expect(open().time(of: 2) == 301_000)
    }

    @Test("a failed save is retried only after a delay")
    func retry() {
        let timeline = Timeline(path: "/missing/times", in: disk)
        #expect(throws: FileError.self) { try observe(timeline, 1, second: 1) }
        for second: Int64 in 2...240 { #expect(!wantsSave(timeline, second, second: second)) }
        #expect(wantsSave(timeline, 240, second: 241))
    }

    @Test("the file is bounded, and is read up to its first corruption")
    func file() throws {
        let timeline = open(marksMax: 8)
        for second: Int64 in 100...119 { try observe(timeline, second, second: second) }
        #expect(open().time(of: 105) == nil)
        #expect(open().time(of: 119) == 119_000)
        let file = try disk.open("/times", .readWrite, permissions: 0o600)
        try file.write([0xFF], at: try file.size() - 16)
        file.close()
        #expect(open().latest == Timeline.Mark(revision: 118, time: 118_000))
    }
}
