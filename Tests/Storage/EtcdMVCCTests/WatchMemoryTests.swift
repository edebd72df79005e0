//  Watchers share their events, and miss none when the memory budget is used up.

import EtcdMVCC
import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@Suite("Memory of watches", .oneAtATime)
struct WatchMemoryTests {
    private let budget = MemoryBudget(limit: 1 << 20)
    private let fixture: WatchFixture

    init() { fixture = WatchFixture(WatchHub.Settings(budget: budget)) }

    private func watch(_ stream: UInt64, _ request: WatchCreateRequest) {
        fixture.open(stream, memory: ClientMemory(client: "", budget: budget))
        fixture.create(stream, request)
        _ = fixture.take(stream)
    }

    private func write(keys: Int, bytes: Int) {
        let value = Bytes([UInt8](repeating: 1, count: bytes))
        fixture.write((0..<keys).map { (Bytes("k\($0)"), value) })
    }

    @Test("an event counts once for all watchers, until the last one has taken it")
    func shared() {
        for stream: UInt64 in 1...50 { watch(stream, .init("k0")) }
        write(keys: 1, bytes: 100_000)
        for stream: UInt64 in 1...50 {
            #expect((100_000...101_000).contains(budget.usedBytes(of: .events)))
            #expect(fixture.take(stream).count == 1)
        }
        for stream: UInt64 in 1...50 { fixture.close(stream) }
        #expect(budget.usedBytes == 0)
    }

    @Test("watchers take turns for a revision that is larger than the budget")
    func largeRevision() {
        write(keys: 120, bytes: 10_000)
        // Different ranges share nothing.
        for stream: UInt64 in 1...8 { watch(stream, .init("k", to: "l\(stream)", from: 2)) }
        var sizes: [Int] = []
        for step: UInt64 in 0..<20 {
            fixture.settle(now: at(100 * step))
            #expect(budget.usedBytes < 2 * budget.limit)
            sizes += (1...8).flatMap { fixture.take($0).map(\.eventCount) }
        }
        #expect(sizes == Array(repeating: 120, count: 8))
        #expect(fixture.hub.counts.slowWatchers == 0)
    }

    @Test("each event arrives once and in order, while memory comes and goes", arguments: 1...5)
    func order(seed: Int) {
        var random = RandomSource(seed: UInt64(seed))
        let others = MemoryCharge(0, .events, to: ClientMemory(client: "", budget: budget))
        for stream: UInt64 in 0..<4 { watch(stream, .init("k", to: "l", prevKV: stream > 1)) }
        var revisions = [[Int64]](repeating: [], count: 4)
        var behind = 0
        for step: UInt64 in 0..<400 {
            if step < 80 {
                write(keys: 1 + random.below(3), bytes: [10, 20_000, 150_000][random.below(3)])
            }
            others.resize(to: step < 120 ? random.below(2 * budget.limit) : 0)
            fixture.settle(now: at(50 * step))
            behind += fixture.hub.counts.slowWatchers
            for stream in 0..<4 where random.oneIn(2) {
                let events = fixture.take(UInt64(stream)).flatMap(\.decodedEvents)
                revisions[stream] += events.compactMap(\.kv?.modRevision)
            }
        }
        #expect(behind > 0)
        #expect(revisions.allSatisfy { $0 == fixture.history.changes.map(\.kv.modRevision) })
        #expect(budget.usedBytes(of: .events) == 0)
    }
}
