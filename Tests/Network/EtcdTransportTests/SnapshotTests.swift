//  Snapshots with their databases over real sockets: complete, delayed, truncated and rejected.

import EtcdMembership
import EtcdTransport
import Glibc
import Logging
import NIOCore
import Raft
import RuntimeCore
import RuntimePosix
import Synchronization
import TestSupport
import Testing

private func snapshotMessage(index: UInt64, to: MemberID = 2, from: MemberID = 1) -> Message {
    Message(
        .snapshot, to: to, from: from, term: 2,
        snapshot: Snapshot(
            metadata: SnapshotMetadata(index: LogIndex(index), term: 2), data: Bytes("{}")))
}

private func framed(_ message: Message) -> [UInt8] {
    var bytes: [UInt8] = []
    MessageCodec.encode(message, into: &bytes)
    return bytes
}

@Suite("Snapshots with databases", .oneAtATime, .timeLimit(.minutes(1)))
struct SnapshotTests {
    /// Two members; the first one knows the second.
    private func withMembers(
        files: MemorySnapshots, stallTimeout: TimeAmount = .seconds(30),
        reminderInterval: TimeAmount = .seconds(30), removed: [MemberID] = [],
        logger: Logger = .silent,
        _ body: (LoopbackMember, LoopbackMember) async throws -> Void
    ) async throws {
        try await withLoops { loops in
            let transfers = SnapshotTransfers(
                files: files, stallTimeout: stallTimeout, reminderInterval: reminderInterval)
            let first = try await LoopbackMember(
                1, loops: loops, snapshots: transfers, logger: logger)
            let second = try await LoopbackMember(
                2, loops: loops, removed: removed, snapshots: transfers)
            first.transport.add(second.member)
            second.transport.add(first.member)
            do {
                try await body(first, second)
            } catch {
                await first.stop()
                await second.stop()
                throw error
            }
            await first.stop()
            await second.stop()
        }
    }

    /// Waits until every file is committed or discarded.
    private func settled(_ files: MemorySnapshots) async throws -> MemorySnapshots.Content {
        try await waitUntil { files.record.openFiles == 0 }
        return files.record
    }

    @Test(
        "databases of any size are received complete",
        arguments: [1, 4_096, 256 << 10, (256 << 10) + 1, 5 << 20])
    func roundTrip(bytes: Int) async throws {
        let files = MemorySnapshots()
        try await withMembers(files: files) { first, second in
            var image: TestImage? = TestImage(bytes: bytes)
            let content = image?.content
            weak let watched = image
            let message = snapshotMessage(index: 9)
            first.transport.sendSnapshot(message, database: image)
            image = nil
            let sent = try await first.delegate.wait { !$0.snapshots.isEmpty }
            #expect(sent.snapshots == [true])
            #expect(second.delegate.record.messages == [message])
            let record = files.record
            #expect(record.databases[9] == content)
            #expect(record.openFiles == 0 && record.discarded == 0)
            #expect(record.largestPart <= 256 << 10)
            try await waitUntil { watched == nil }

            let out = try #require(first.transport.traffic.first).counters
            #expect(out.snapshotsSent.inFlight == 0)
            #expect(out.snapshotsSent.durations.count == 1)
            #expect(out.sentBytes.total > UInt64(bytes))
            let arrived = try #require(second.transport.traffic.first).counters
            #expect(arrived.snapshotsReceived.durations.count == 1)
            #expect(arrived.snapshotsReceived.failures.total == 0)
            #expect(arrived.receivedBytes.total > UInt64(bytes))
        }
    }

    @Test("an unreadable database leaves no file")
    func unreadable() async throws {
        let files = MemorySnapshots()
        try await withMembers(files: files) { first, second in
            first.transport.sendSnapshot(
                snapshotMessage(index: 9),
                database: TestImage(bytes: 5 << 20, readable: 3 << 20))
            let sent = try await first.delegate.wait { !$0.snapshots.isEmpty }
            #expect(sent.snapshots == [false])
            #expect(sent.unreachable == [2])
            let record = try await settled(files)
            #expect(record.databases.isEmpty)
            #expect(second.delegate.record.messages.isEmpty)
            let counters = try #require(first.transport.traffic.first).counters
            #expect(counters.snapshotsSent.failures.total == 1)
        }
    }

    @Test("a sender without progress times out")
    func stalledSender() async throws {
        let files = MemorySnapshots()
        let gate = Latch()
        defer { gate.open() }
        try await withMembers(files: files, stallTimeout: .milliseconds(50)) { first, second in
            first.transport.sendSnapshot(
                snapshotMessage(index: 9), database: TestImage(bytes: 1 << 20, gate: gate))
            let sent = try await first.delegate.wait { !$0.snapshots.isEmpty }
            #expect(sent.snapshots == [false])
            gate.open()
            #expect(try await settled(files).databases.isEmpty)
            #expect(second.delegate.record.messages.isEmpty)
        }
    }

    @Test("slow transfers are logged periodically, until they end")
    func reminders() async throws {
        let log = RecordedLog()
        let gate = Latch()
        defer { gate.open() }
        try await withMembers(
            files: MemorySnapshots(), reminderInterval: .milliseconds(5), logger: log.logger
        ) { first, _ in
            let text = "snapshotting taking too long to transfer"
            let message = snapshotMessage(index: 9)
            first.transport.sendSnapshot(
                message, database: TestImage(bytes: 1_000_000, gate: gate))
            try await waitUntil { log.fields(of: text).count >= 2 }
            gate.open()
            _ = try await first.delegate.wait { !$0.snapshots.isEmpty }
            let reported = log.fields(of: text)
            #expect(reported[1]["bytes"] == "\(1_000_000 + framed(message).count)")
            #expect(reported[1]["size"] == "1.0 MB")
            #expect(reported[1]["remote-peer-id"] == "2")
            #expect(reported[1]["transferring duration"] != nil)
            try await Task.sleep(for: .milliseconds(50))
            #expect(log.fields(of: text).count == reported.count)
        }
    }

    @Test("a sender that stalls or disconnects leaves no file", arguments: [true, false])
    func half(closes: Bool) async throws {
        let files = MemorySnapshots()
        let stallTimeout = closes ? TimeAmount.seconds(50) : .milliseconds(50)
        try await withMembers(files: files, stallTimeout: stallTimeout) { _, second in
            let message = framed(snapshotMessage(index: 9))
            let channel = try await RawPost.begin(
                with: second.listener,
                SnapshotPost(status: 0).head
                    + "Content-Length: \(message.count + 1_000_000)\r\n\r\n",
                message + [UInt8](repeating: 1, count: 600_000))
            try await waitUntil { files.record.largestPart > 0 }
            if closes { try await channel.close().get() }
            let record = try await settled(files)
            #expect(record.discarded == 1 && record.databases.isEmpty)
            try await channel.closeFuture.get()
            #expect(second.delegate.record.messages.isEmpty)
            try await waitUntil {
                let received = second.transport.traffic.first?.counters.snapshotsReceived
                return received?.failures.total == 1 && received?.inFlight == 0
            }
        }
    }

    @Test("a full disk is reported to the sender, and the file deleted")
    func fullDisk() async throws {
        let files = MemorySnapshots(capacity: 1 << 20)
        try await withMembers(files: files) { first, second in
            first.transport.sendSnapshot(
                snapshotMessage(index: 9), database: TestImage(bytes: 5 << 20))
            let sent = try await first.delegate.wait { !$0.snapshots.isEmpty }
            #expect(sent.snapshots == [false])
            #expect(try await settled(files).databases.isEmpty)
            #expect(second.delegate.record.messages.isEmpty)
        }
    }

    @Test("a slow receiver delays the sender instead of filling memory")
    func slowReceiver() async throws {
        let bytes = 128 << 20
        let image = TestImage(bytes: bytes)
        let (appends, ahead) = (Atomic<Int>.Box(), Atomic<Int>.Box())
        let files = MemorySnapshots {
            let count = appends.value.wrappingAdd(1, ordering: .sequentiallyConsistent).oldValue
            // Every earlier part had at most this length.
            let lead = image.readBytes - count * (256 << 10)
            _ = ahead.value.max(lead, ordering: .sequentiallyConsistent)
            usleep(2_000)
        }
        try await withMembers(files: files) { first, _ in
            first.transport.sendSnapshot(snapshotMessage(index: 9), database: image)
            let sent = try await first.delegate.wait { !$0.snapshots.isEmpty }
            #expect(sent.snapshots == [true])
            #expect(files.record.databases[9]?.count == bytes)
            // The kernel's buffers on both sides (Linux allows 36 MiB), and a few chunks.
            #expect(ahead.value.load(ordering: .sequentiallyConsistent) < 48 << 20)
        }
    }

    @Test("the number of concurrent snapshots is limited to sixteen")
    func many() async throws {
        let files = MemorySnapshots()
        let gate = Latch()
        defer { gate.open() }
        try await withMembers(files: files) { first, second in
            let images = (0..<17).map {
                TestImage(bytes: 700_000 + $0, seed: UInt64($0), gate: gate)
            }
            for (index, image) in images.enumerated() {
                first.transport.sendSnapshot(
                    snapshotMessage(index: UInt64(index + 1)), database: image)
            }
            #expect(first.delegate.record.snapshots == [false])
            gate.open()
            let sent = try await first.delegate.wait { $0.snapshots.count == 17 }
            #expect(sent.snapshots == [false] + [Bool](repeating: true, count: 16))
            let record = files.record
            for (index, image) in images.dropLast().enumerated() {
                #expect(record.databases[UInt64(index + 1)] == image.content)
            }
            #expect(record.databases.count == 16 && record.openFiles == 0)
            #expect(second.delegate.record.messages.count == 16)
        }
    }

    @Test("a stopping transport cancels snapshots in flight")
    func stop() async throws {
        let files = MemorySnapshots()
        let gate = Latch()
        defer { gate.open() }
        try await withMembers(files: files) { first, second in
            first.transport.sendSnapshot(
                snapshotMessage(index: 9), database: TestImage(bytes: 1 << 20, gate: gate))
            first.transport.stop()
            let sent = try await first.delegate.wait { !$0.snapshots.isEmpty }
            #expect(sent.snapshots == [false])
            gate.open()
            #expect(try await settled(files).databases.isEmpty)
            first.transport.sendSnapshot(snapshotMessage(index: 10), database: nil)
            #expect(first.delegate.record.snapshots == [false, false])
        }
    }

    @Test("a snapshot for an unknown member fails")
    func unknown() async throws {
        try await withMembers(files: MemorySnapshots()) { first, _ in
            first.transport.sendSnapshot(
                snapshotMessage(index: 9, to: 99), database: TestImage(bytes: 10))
            #expect(first.delegate.record.snapshots == [false])
        }
    }

    @Test("the database of a removed member is rejected before it is read")
    func removed() async throws {
        let files = MemorySnapshots()
        try await withMembers(files: files, removed: [1]) { first, second in
            first.transport.sendSnapshot(
                snapshotMessage(index: 9), database: TestImage(bytes: 200_000))
            let sent = try await first.delegate.wait { !$0.snapshots.isEmpty }
            #expect(sent.snapshots == [false])
            #expect(files.record.databases.isEmpty && files.record.openFiles == 0)
            #expect(second.delegate.record.messages.isEmpty)
        }
    }

    @Test("a snapshot without its database is not sent")
    func withoutDatabase() async throws {
        try await withMembers(files: MemorySnapshots()) { first, _ in
            first.transport.send([snapshotMessage(index: 9)])
            first.transport.sendSnapshot(snapshotMessage(index: 10), database: nil)
            #expect(first.delegate.record.snapshots == [false, false])
        }
    }

    @Test("a received snapshot without its database is rejected", arguments: posts)
    func responses(_ case: SnapshotPost) async throws {
        let files = MemorySnapshots()
        try await withMembers(files: files) { _, second in
            let response = try await RawPost.exchange(
                with: second.listener, `case`.head,
                [framed(snapshotMessage(index: 5)), `case`.database],
                isChunked: `case`.isChunked)
            #expect(response.hasPrefix("HTTP/1.1 \(`case`.status) "))
            #expect(response.hasSuffix("\r\n\r\n" + `case`.text))
            #expect(response.contains("X-Etcd-Cluster-Id: c1\r\n"))
            let record = try await settled(files)
            let isTaken = `case`.status == 204
            #expect(record.databases[5] == (isTaken ? `case`.database : nil))
            #expect(second.delegate.record.messages.count == (isTaken ? 1 : 0))
        }
    }
}

struct SnapshotPost: Sendable {
    var version = "3.5.33"
    var cluster = "c1"
    var isChunked = false
    var databaseBytes = 0
    let status: Int
    var text = ""

    var database: [UInt8] { [UInt8](repeating: 7, count: databaseBytes) }

    /// Without the fields that frame the body.
    var head: String {
        "POST /raft/snapshot HTTP/1.1\r\nHost: x\r\nConnection: close\r\nX-Server-From: 1\r\n"
            + "X-Server-Version: \(version)\r\nX-Min-Cluster-Version: 3.0.0\r\n"
            + "X-Etcd-Cluster-ID: \(cluster)\r\n"
    }
}

private let missing = "failed to save KV snapshot (no database follows the message)\n"
private let posts = [
    SnapshotPost(status: 500, text: missing),
    SnapshotPost(databaseBytes: 10, status: 204),
    SnapshotPost(isChunked: true, databaseBytes: 300_000, status: 204),
    SnapshotPost(isChunked: true, status: 500, text: missing),
    SnapshotPost(version: "3.6.1", status: 500, text: missing),
    SnapshotPost(version: "3.6.1", databaseBytes: 10, status: 204),
    SnapshotPost(
        cluster: "c2", databaseBytes: 10, status: 412, text: "cluster ID mismatch\n"),
    SnapshotPost(
        version: "2.3.8", databaseBytes: 10, status: 412, text: "incompatible version\n"),
]
