//  A connection with much input or output lets the others of its event loop have their turn.

import HTTPTestSupport
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdNet

/// Sends messages whenever its stream is writable.
private final class EagerSender: GRPCServerStreamDelegate {
    private let stream: GRPCServerStream
    private var left: Int

    init(_ stream: GRPCServerStream, count: Int) {
        self.stream = stream
        left = count
        stream.receiver = self
    }

    func streamBecameWritable() {
        while left > 0, stream.isWritable {
            stream.send(size: 300_000) { $0 += [UInt8](repeating: 7, count: 300_000) }
            left -= 1
        }
    }

    func received(_ message: Bytes, flags: UInt8) {}
    func receivedMalformed(_ error: GRPCFramingError) {}
    func requestEnded() {}
    func streamClosed() {}
}

private struct Parts: MessageParts {
    static let bytes = 20_000

    func next() -> [UInt8] { [UInt8](repeating: 7, count: Parts.bytes) }
    func detach() {}
}

/// Has work for ten turns.
private final class BusyConnection: ServerConnection {
    typealias InboundIn = ByteBuffer

    private let loop: ListenerLoop
    private(set) var turns = 0

    init(_ loop: ListenerLoop) { self.loop = loop }

    func flush() {
        turns += 1
        if turns < 10 { loop.flushAfterPause(self) }
    }

    func drain() {}
    func closeNow() {}
    func connectionLost() {}
}

@Suite("Turns of HTTP/2 connections", .oneAtATime, .timeLimit(.minutes(1)))
struct HTTP2TurnTests {
    private let client: CallClient
    private var eventLoop: EmbeddedEventLoop { client.channel.embeddedEventLoop }

    /// A client with an open call, and large windows.
    init() throws {
        client = try CallClient()
        try client.call("/a", stream: 1, [], ends: false)
        try client.send(
            HTTP2Wire.windowUpdate(1 << 26, stream: 0) + HTTP2Wire.windowUpdate(1 << 26, stream: 1))
    }

    private func expectTurns(forBytes count: Int) throws {
        let first = try client.channel.bytesOfTurn()
        #expect((HTTP2Limits.writtenBytes..<3 * HTTP2Limits.writtenBytes).contains(first.count))
        eventLoop.advanceTime(by: HTTP2Limits.turnPause)
        let frames = HTTP2Wire.frames(first + (try client.channel.sentBytes()))
        #expect(frames.filter { $0.type == 0 }.map(\.payload.count).reduce(0, +) == count)
    }

    @Test("a stream that always has more to send has to pause")
    func endlessOutput() throws {
        EagerSender(client.script.streams[0], count: 10).streamBecameWritable()
        try expectTurns(forBytes: 10 * 300_005)
    }

    @Test("a long message is sent in several turns, although the client accepts it at once")
    func longOutput() throws {
        client.script.streams[0].send(size: 3_000_000) {
            $0 += [UInt8](repeating: 7, count: 3_000_000)
        }
        try expectTurns(forBytes: 3_000_005)
    }

    @Test("the turns of a connection become long until another one has work")
    func alone() throws {
        client.script.streams[0].send(size: 30_000_000) {
            $0 += [UInt8](repeating: 7, count: 30_000_000)
        }
        func nextTurn() throws -> Int {
            defer { eventLoop.advanceTime(by: HTTP2Limits.turnPause) }
            return try client.channel.bytesOfTurn().count
        }
        let sizes = try (0..<40).map { _ in try nextTurn() }
        #expect(sizes[0] < 300_000 && sizes[39] > 1_000_000)
        client.loop.flushLater(BusyConnection(client.loop))
        _ = try nextTurn()
        #expect((1..<300_000).contains(try nextTurn()))
    }

    @Test(
        "the parts of a long message are read with pauses while another connection has work",
        arguments: [false, true])
    func parts(isShared: Bool) throws {
        if isShared {
            let other = BusyConnection(client.loop)
            client.loop.add(other)
            client.loop.flushLater(other)
        }
        client.script.streams[0].send(size: 3 * Parts.bytes, Parts(), on: ImmediatePool())
        let counts = try (0..<3).map { _ in
            defer { eventLoop.advanceTime(by: LongMessage.sharingPause) }
            return try client.channel.bytesOfTurn().count / Parts.bytes
        }
        #expect(counts == (isShared ? [1, 1, 1] : [3, 0, 0]))
    }

    @Test("many short messages are received in several turns, and in order")
    func manyMessages() throws {
        let messages = (0..<1_000).map { "message \($0)" }
        try client.send(
            messages.flatMap {
                HTTP2Wire.frame(type: 0, stream: 1, CallClient.framed(Array($0.utf8)))
            })
        #expect((HTTP2Limits.turnWork..<2 * HTTP2Limits.turnWork).contains(client.script.log.count))
        try client.send(HTTP2Wire.frame(type: 0, flags: 1, stream: 1, []))
        eventLoop.advanceTime(by: .milliseconds(1))
        #expect(client.script.log == ["/a t"] + messages + ["end"])
    }

    /// With pauses of their own, one connection would be due whenever the other has had its turn,
    /// and the event loop would never poll.
    @Test("busy connections pause together")
    func sharedPause() {
        let connections = [BusyConnection(client.loop), BusyConnection(client.loop)]
        for connection in connections {
            client.loop.flushLater(connection)
            eventLoop.advanceTime(by: .microseconds(20))
        }
        #expect(connections.map(\.turns) == [1, 1])
        eventLoop.advanceTime(by: .microseconds(10))
        #expect(connections.map(\.turns) == [2, 2])
        eventLoop.advanceTime(by: .microseconds(49))
        #expect(connections.map(\.turns) == [2, 2])
        eventLoop.advanceTime(by: .milliseconds(1))
        #expect(connections.map(\.turns) == [10, 10])
    }
}
