//  A connection with much input or output yields to the other connections of its event loop.

import EtcdNet
import HTTPTestSupport
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdHTTPServer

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

    var left: Int
    let memoryBytes = 0
    let eventBytes = 0
    let isInPlace = false

    var isAtEnd: Bool { left == 0 }

    mutating func next(bytes: Int) -> [UInt8] {
        left -= 1
        return [UInt8](repeating: 7, count: Parts.bytes)
    }
}

/// Has work for ten flushes.
private final class BusyConnection: ServerConnection {
    typealias InboundIn = ByteBuffer

    private let loop: ListenerLoop
    private(set) var flushes = 0

    init(_ loop: ListenerLoop) { self.loop = loop }

    func flush() {
        flushes += 1
        if flushes < 10 { loop.turns.append(flush) }
    }

    func drain() {}
    func closeNow() {}
    func connectionLost() {}
}

@Suite("The work budget of HTTP/2 connections", .oneAtATime, .timeLimit(.minutes(1)))
struct HTTP2WorkBudgetTests {
    private let client: CallClient
    private var eventLoop: EmbeddedEventLoop { client.channel.embeddedEventLoop }

    /// A client with an open call, and large windows.
    init() throws {
        client = try CallClient()
        try client.call("/a", stream: 1, [], ends: false)
        try client.send(
            HTTP2Wire.windowUpdate(1 << 26, stream: 0) + HTTP2Wire.windowUpdate(1 << 26, stream: 1))
    }

    private func expectYields(forBytes count: Int) throws {
        let first = try client.channel.bytesSentNow()
        #expect((HTTP2Limits.writtenBytes..<3 * HTTP2Limits.writtenBytes).contains(first.count))
        eventLoop.advanceTime(by: TurnQueue.delay)
        let frames = HTTP2Wire.frames(first + (try client.channel.sentBytes()))
        #expect(frames.filter { $0.type == 0 }.map(\.payload.count).reduce(0, +) == count)
    }

    @Test("a stream that always has more to send has to yield")
    func endlessOutput() throws {
        EagerSender(client.script.streams[0], count: 10).streamBecameWritable()
        try expectYields(forBytes: 10 * 300_005)
    }

    @Test("a long message is sent in several flushes, although the client accepts it at once")
    func longOutput() throws {
        client.script.streams[0].send(size: 3_000_000) {
            $0 += [UInt8](repeating: 7, count: 3_000_000)
        }
        try expectYields(forBytes: 3_000_005)
    }

    @Test("the parts of a long message wait for no timer, although another connection has work")
    func parts() throws {
        let other = BusyConnection(client.loop)
        client.loop.add(other)
        client.loop.flushLater(other)
        client.script.streams[0].send(size: 3 * Parts.bytes, Parts(left: 3), on: ImmediatePool())
        #expect(try client.channel.bytesSentNow().count / Parts.bytes == 3)
    }

    @Test("many short messages are received in several flushes, and in order")
    func manyMessages() throws {
        let messages = (0..<1_000).map { "message \($0)" }
        try client.send(
            messages.flatMap {
                HTTP2Wire.frame(type: 0, stream: 1, CallClient.framed(Array($0.utf8)))
            })
        #expect(
            (HTTP2Limits.workBudget..<2 * HTTP2Limits.workBudget).contains(client.script.log.count))
        try client.send(HTTP2Wire.frame(type: 0, flags: 1, stream: 1, []))
        eventLoop.advanceTime(by: .milliseconds(1))
        #expect(client.script.log == ["/a t"] + messages + ["end"])
    }

    /// With tasks of their own, one connection would be due whenever the other has been served,
    /// and the event loop would never poll.
    @Test("busy connections yield together")
    func sharedYield() {
        let connections = [BusyConnection(client.loop), BusyConnection(client.loop)]
        for connection in connections {
            client.loop.flushLater(connection)
            eventLoop.advanceTime(by: .microseconds(2))
        }
        #expect(connections.map(\.flushes) == [1, 1])
        eventLoop.advanceTime(by: .microseconds(1))
        #expect(connections.map(\.flushes) == [2, 2])
        eventLoop.advanceTime(by: .microseconds(4))
        #expect(connections.map(\.flushes) == [2, 2])
        eventLoop.advanceTime(by: .milliseconds(1))
        #expect(connections.map(\.flushes) == [10, 10])
    }
}
