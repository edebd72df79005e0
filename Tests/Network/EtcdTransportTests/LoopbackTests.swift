//  Two transports connected by real sockets.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdMembership
import EtcdTransport
import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore
import TestSupport
import Testing

@Suite("Two members over loopback", .oneAtATime, .timeLimit(.minutes(1)))
struct LoopbackTests {
    private func appends(_ count: Int, bytes: Int) -> [Message] {
        (0..<UInt64(count)).map { index in
            Message(
                .append, to: 2, from: 1, term: 1, logTerm: 1, index: LogIndex(index + 1),
                entries: [
                    Entry(
                        term: 1, index: LogIndex(index + 2),
                        data: Bytes([UInt8](repeating: UInt8(index % 251), count: bytes)))
                ], commit: LogIndex(index))
        }
    }

    @Test("messages of any size are delivered complete and in order")
    func order() async throws {
        try await withLoops { loops in
            let first = try await LoopbackMember(1, loops: loops)
            let second = try await LoopbackMember(2, loops: loops)
            first.transport.add(second.member)
            second.transport.add(first.member)
            try await first.waitForStreams(with: second)
            let sent = appends(300, bytes: 10) + appends(40, bytes: 200_000)
            for message in sent { first.transport.send([message]) }
            let responses = (1...UInt64(100)).map {
                Message(.appendResponse, to: 1, from: 2, term: 1, index: LogIndex($0))
            }
            second.transport.send(responses)
            let received = try await second.delegate.wait { $0.messages.count >= sent.count }
            #expect(received.messages == sent)
            let responded = try await first.delegate.wait { $0.messages.count >= responses.count }
            #expect(responded.messages == responses)
            #expect(first.transport.activeSince(2) != nil)
            #expect(first.transport.program(of: 2)?.v2Keys == testV2Keys)
            #expect(second.transport.program(of: 1)?.v2Keys == testV2Keys)

            // The sender counts a message after its write, when the receiver may have it already.
            try await waitUntil {
                let follower = first.transport.leaderStatistics.followers.first
                return follower?.id == 2 && follower?.statistics.successes == 340
                    && first.transport.serverStatistics.sentAppends == 340
            }
            #expect(second.transport.serverStatistics.receivedAppends == 340)
            #expect(second.transport.serverStatistics.appendSource?.id == 1)
            let traffic = try #require(second.transport.traffic.first)
            #expect(traffic.id == 1 && traffic.counters.receivedBytes.total > 8_000_000)
            await first.stop()
            await second.stop()
        }
    }

    @Test("messages are posted without streams, and unknown members receive responses")
    func posts() async throws {
        try await withLoops { loops in
            let first = try await LoopbackMember(1, loops: loops)
            let second = try await LoopbackMember(2, loops: loops)
            // The second member does not know the first one, so that it rejects the streams.
            first.transport.add(second.member)
            let heartbeat = Message(.heartbeat, to: 2, from: 1, term: 1)
            first.transport.send([heartbeat])
            let received = try await second.delegate.wait { !$0.messages.isEmpty }
            #expect(received.messages == [heartbeat])
            let response = Message(.heartbeatResponse, to: 1, from: 2, term: 1)
            second.transport.send([response])
            let responded = try await first.delegate.wait { !$0.messages.isEmpty }
            #expect(responded.messages == [response])
            await first.stop()
            await second.stop()
        }
    }

    @Test("members of two clusters log a warning with the correction")
    func twoClusters() async throws {
        try await withLoops { loops in
            let logs = [RecordedLog(), RecordedLog()]
            let first = try await LoopbackMember(1, loops: loops, logger: logs[0].logger)
            let second = try await LoopbackMember(
                2, loops: loops, clusterID: 0xC2, logger: logs[1].logger)
            first.transport.add(second.member)
            second.transport.add(first.member)
            first.transport.send([Message(.preVote, to: 2, from: 1, term: 2)])
            second.transport.send([Message(.preVote, to: 1, from: 2, term: 2)])
            for (log, other) in zip(logs, ["c2", "c1"]) {
                for text in [
                    "request sent was ignored due to cluster ID mismatch",
                    "request cluster ID mismatch",
                    "request sent was ignored by remote peer due to cluster ID mismatch",
                ] {
                    try await waitUntil { !log.fields(of: text).isEmpty }
                    let fields = try #require(log.fields(of: text).first)
                    #expect(fields["remote-peer-cluster-id"] == other)
                    #expect(fields["recommended"]?.contains("--initial-cluster-token") == true)
                }
            }
            await first.stop()
            await second.stop()
        }
    }

    @Test("snapshots are posted and acknowledged")
    func snapshot() async throws {
        try await withLoops { loops in
            let first = try await LoopbackMember(1, loops: loops)
            let second = try await LoopbackMember(2, loops: loops)
            first.transport.add(second.member)
            let message = Message(
                .snapshot, to: 2, from: 1, term: 2,
                snapshot: Snapshot(
                    metadata: SnapshotMetadata(index: 9, term: 2),
                    data: Bytes([UInt8](repeating: 7, count: 3_000_000))))
            first.transport.sendSnapshot(message, database: TestImage(bytes: 10))
            let sent = try await first.delegate.wait { !$0.snapshots.isEmpty }
            #expect(sent.snapshots == [true])
            #expect(second.delegate.record.messages == [message])
            await second.stop()
            first.transport.sendSnapshot(message, database: TestImage(bytes: 10))
            let record = try await first.delegate.wait { $0.snapshots.count == 2 }
            #expect(record.snapshots == [true, false])
            #expect(record.unreachable.contains(2))
            await first.stop()
        }
    }

    @Test("the v2 keys arrive without a database, and Raft is not told", arguments: [9, 3_000_000])
    func v2Keys(bytes: Int) async throws {
        try await withLoops { loops in
            let first = try await LoopbackMember(1, loops: loops)
            let second = try await LoopbackMember(2, loops: loops)
            first.transport.add(second.member)
            let data = Bytes((0..<bytes).map { UInt8(truncatingIfNeeded: $0 >> 10) })
            let message = Message(
                .snapshot, to: 2, from: 1, term: 2,
                snapshot: Snapshot(metadata: SnapshotMetadata(index: 9, term: 2), data: data),
                context: [1])
            first.transport.send([message])
            #expect(try await second.delegate.wait { !$0.messages.isEmpty }.messages == [message])
            await first.stop()
            await second.stop()
            #expect(first.delegate.record.snapshots.isEmpty)
        }
    }

    @Test("a removed member is notified")
    func removed() async throws {
        try await withLoops { loops in
            let first = try await LoopbackMember(1, loops: loops)
            let second = try await LoopbackMember(2, loops: loops, removed: [1])
            first.transport.add(second.member)
            _ = try await first.delegate.wait { $0.removals > 0 }
            #expect(second.delegate.record.messages.isEmpty)
            await first.stop()
            await second.stop()
        }
    }

    @Test("a disconnected peer is reported, and connected again when it returns")
    func reconnects() async throws {
        try await withLoops { loops in
            let first = try await LoopbackMember(1, loops: loops)
            let second = try await LoopbackMember(2, loops: loops)
            first.transport.add(second.member)
            second.transport.add(first.member)
            try await first.waitForStreams(with: second)
            try await waitUntil { first.transport.activeSince(2) != nil }
            second.transport.stop()
            _ = try await first.delegate.wait { !$0.unreachable.isEmpty }
            // Its port still accepts connections.
            #expect(first.delegate.record.refused.isEmpty)
            await second.stop()
            _ = try await first.delegate.wait { $0.refused.contains(2) }
            try await waitUntil { first.transport.activeSince(2) == nil }
            let third = try await LoopbackMember(2, loops: loops)
            first.transport.update(third.member)
            third.transport.add(first.member)
            try await first.waitForStreams(with: third)
            let heartbeat = Message(.heartbeat, to: 2, from: 1, term: 1)
            first.transport.send([heartbeat])
            _ = try await third.delegate.wait { $0.messages.contains(heartbeat) }
            await first.stop()
            await third.stop()
        }
    }

    @Test("invalid messages of a peer close only the stream", arguments: lies)
    func invalidMessages(lie: String) async throws {
        try await withLoops { loops in
            let handler = RepeatingHandler(frames: [hex(lie)])
            let listener = try await Listener.bind(
                .tcp(host: "127.0.0.1", port: 0), loops: loops, handler: handler)
            let first = try await LoopbackMember(1, loops: loops)
            first.transport.add(
                Member(id: 2, peerURLs: ["http://\(listener.localAddress)"]))
            try await waitUntil {
                (first.transport.traffic.first?.counters.receivedFailures.total ?? 0) >= 4
            }
            #expect(first.delegate.record.messages.isEmpty)
            let program = try #require(first.transport.program(of: 2))
            #expect(program.release?.line == .etcd35 && program.v2Keys == nil)
            await first.stop()
            await listener.drain(graceMilliseconds: 0)
        }
    }

    @Test("a snapshot on a stream is ignored, and later messages are received")
    func snapshotOverStream() async throws {
        try await withLoops { loops in
            let heartbeat = Message(.heartbeat, to: 1, from: 2, term: 1)
            let snapshot = Message(
                .snapshot, to: 1, from: 2, term: 1,
                snapshot: Snapshot(metadata: SnapshotMetadata(index: 9, term: 1)))
            let frames = [snapshot, heartbeat].map { message -> ByteBuffer in
                var bytes: [UInt8] = []
                MessageCodec.encode(message, into: &bytes)
                return ByteBuffer(bytes: bytes)
            }
            let listener = try await Listener.bind(
                .tcp(host: "127.0.0.1", port: 0), loops: loops,
                handler: RepeatingHandler(frames: frames))
            let first = try await LoopbackMember(1, loops: loops)
            first.transport.add(
                Member(id: 2, peerURLs: ["http://\(listener.localAddress)"]))
            // One from each kind of stream.
            try await waitUntil {
                (first.transport.traffic.first?.counters.receivedFailures.total ?? 0) >= 2
            }
            let received = try await first.delegate.wait { $0.messages.count >= 2 }
            #expect(received.messages.allSatisfy { $0 == heartbeat })
            await first.stop()
            await listener.drain(graceMilliseconds: 0)
        }
    }
}

private let lies = [
    "ffffffffffffffff", "7fffffffffffffff00", "0000000000000004 08080000",
    // A vote in an unreachable term.
    "0000000000000011 0805 1001 1802 20ffffffffffffffffff01",
]

/// Sends the same frames on every stream.
private struct RepeatingHandler: HTTPHandler {
    /// Of the message stream.
    let frames: [ByteBuffer]

    func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        .ignore
    }

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        responder.start(status: 200, headers: ["X-Server-Version": "3.5.33"])
        for frame in frames {
            // On the append stream as a full message, so that both have the same checks.
            if head.target.contains("msgapp") { responder.write(ByteBuffer(bytes: [2])) }
            responder.write(frame)
        }
    }
}
