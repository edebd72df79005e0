//  A stream with a slow, stalled or disconnected peer.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import HTTPTestSupport
import Logging
import NIOCore
import NIOEmbedded
import NIOHTTP1
import NIOPosix
import Raft
import RuntimeCore
import RuntimePosix
import Synchronization
import TestSupport
import Testing

@testable import EtcdTransport

@Suite("Peer stream writer", .oneAtATime)
struct PeerStreamWriterTests {
    let loop = EmbeddedEventLoop()
    let responder: RecordingResponder
    let writer: PeerStreamWriter
    let closed: Atomic<Int>.Box

    init() {
        responder = RecordingResponder(loop)
        closed = Atomic<Int>.Box()
        let logger = Logger.silent
        let counters = PeerCounters()
        let context = PeerContext(
            peer: remoteID, identity: testIdentity,
            members: makeDirectory([]),
            client: HTTPClient(loops: MultiThreadedEventLoopGroup.singleton), loop: loop,
            probeLoop: loop, clock: SystemClock(), delegate: RecordingDelegate(),
            statistics: PeerStatistics(), counters: counters,
            activity: PeerActivity(peer: remoteID, counters: counters, logger: logger),
            disagreements: PeerDisagreements(identity: testIdentity, logger: logger),
            snapshots: SnapshotTransfers(files: MemorySnapshots()), logger: logger)
        writer = PeerStreamWriter(kind: .message, context: context, responder: responder) {
            [closed] _ in closed.value.wrappingAdd(1, ordering: .sequentiallyConsistent)
        }
    }

    let now = Instant(nanoseconds: 1)

    func message(_ number: UInt64) -> Message {
        Message(.heartbeat, to: remoteID, from: localID, term: Term(number))
    }

    /// The messages without link heartbeats.
    func written() throws -> [Message] {
        var decoder = MessageDecoder()
        var messages: [Message] = []
        try decoder.feed(responder.bytes, into: &messages)
        return messages
    }

    @Test("a batch is sent in order, in one write")
    func batch() throws {
        #expect(writer.post([message(1), message(2)], at: now) == 0)
        #expect(writer.post([message(3)], at: now) == 0)
        loop.run()
        #expect(try written() == [message(1), message(2), message(3)])
    }

    @Test("messages wait for room, up to a limit")
    func backlog() throws {
        responder.isWritable = false
        let messages = (1...UInt64(Limits.peerQueueMax)).map { message($0) }
        #expect(writer.post(messages, at: now) == 0)
        loop.run()
        #expect(writer.post([message(0), message(0)], at: now) == 2)
        #expect(try written().isEmpty)
        responder.isWritable = true
        responder.onWritable?()
        loop.run()
        #expect(try written() == messages)
        #expect(writer.post([message(9)], at: now) == 0)
        loop.run()
        #expect(try written().last == message(9))
    }

    func append(_ commit: UInt64, entries: [Entry] = [], term: UInt64 = 1) -> Message {
        Message(
            .append, to: remoteID, from: localID, term: Term(term), logTerm: 1, index: 7,
            entries: entries, commit: LogIndex(commit))
    }

    @Test("messages that may wait are sent after a short delay")
    func batchDelay() throws {
        #expect(writer.post([append(5)], at: now, mayWait: true) == 0)
        loop.run()
        #expect(try written().isEmpty)
        loop.advanceTime(by: PeerStreamWriter.batchDelay)
        #expect(try written() == [append(5)])
    }

    @Test("delayed messages are sent with urgent ones, or replaced by them")
    func urgentMessages() throws {
        let next = append(6, entries: [Entry(term: 1, index: 8)])
        _ = writer.post([append(5)], at: now, mayWait: true)
        _ = writer.post([append(6)], at: now, mayWait: true)
        _ = writer.post([next], at: now)
        loop.run()
        #expect(try written() == [next])
        // A message of another term does not replace them.
        _ = writer.post([append(6)], at: now, mayWait: true)
        _ = writer.post([append(6, term: 2)], at: now)
        loop.run()
        #expect(try written() == [next, append(6), append(6, term: 2)])
        loop.advanceTime(by: PeerStreamWriter.batchDelay)
        #expect(try written().count == 3)
    }

    @Test("delayed messages can be flushed")
    func flush() throws {
        _ = writer.post([append(5)], at: now, mayWait: true)
        writer.flush()
        loop.run()
        #expect(try written() == [append(5)])
        writer.flush()
        loop.run()
        #expect(try written().count == 1)
    }

    @Test("an idle stream sends link heartbeats")
    func heartbeats() {
        loop.advanceTime(by: .seconds(4))
        #expect(responder.bytes.readableBytes == 2 * 26)
    }

    @Test("a full stream stays open while bytes flow, and is closed when they stop")
    func slowLink() {
        responder.isWritable = false
        for _ in 0..<20 {
            responder.acknowledgedBytes += 1_400
            loop.advanceTime(by: .seconds(3))
        }
        #expect(!responder.isAborted)
        loop.advanceTime(by: .seconds(7))
        #expect(responder.isAborted && closed.value.load(ordering: .sequentiallyConsistent) == 1)
    }

    @Test("a stream that the peer has closed rejects messages, and is reported once")
    func closedByPeer() {
        responder.isWritable = false
        #expect(writer.post([message(1)], at: now) == 0)
        loop.run()
        responder.onClose?()
        #expect(closed.value.load(ordering: .sequentiallyConsistent) == 1)
        #expect(responder.onClose == nil && responder.onWritable == nil)
        #expect(writer.post([message(1)], at: now) == 1)
    }

    @Test("closing sends the earlier messages")
    func close() throws {
        _ = writer.post([message(1)], at: now)
        writer.close()
        loop.run()
        #expect(try written() == [message(1)])
        #expect(responder.isFinished && closed.value.load(ordering: .sequentiallyConsistent) == 0)
    }
}

extension Atomic<Int> {
    /// A counter shared by closures.
    final class Box: Sendable {
        let value = Atomic<Int>(0)
    }
}
