//  Connections through the TCP gateway.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdNet
import NIOCore
import NIOPosix
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdProxy

/// Sends `hello` first, and returns all received bytes when the client has closed its output.
private final class Echo: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer
    private var got = ByteBuffer()

    func channelActive(context: ChannelHandlerContext) {
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: "hello ")), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        got.writeImmutableBuffer(unwrapInboundIn(data))
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .inputClosed? = event as? ChannelEvent else { return }
        let channel = context.channel
        channel.writeAndFlush(got).whenComplete { _ in channel.close(promise: nil) }
    }
}

/// Collects all bytes until the connection is closed.
private final class Collector: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private var got = ByteBuffer()
    private let done: EventLoopPromise<ByteBuffer>

    init(done: EventLoopPromise<ByteBuffer>) { self.done = done }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        got.writeImmutableBuffer(unwrapInboundIn(data))
    }

    func channelInactive(context: ChannelHandlerContext) { done.succeed(got) }
}

/// Counts the bytes until the client has closed its output. Reads only if automatic reads are
/// enabled.
private final class Counter: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private var count = 0
    private let done: EventLoopPromise<Int>

    init(done: EventLoopPromise<Int>) { self.done = done }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        count += unwrapInboundIn(data).readableBytes
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .inputClosed? = event as? ChannelEvent else { return }
        done.succeed(count)
        context.close(promise: nil)
    }
}

@Suite("TCP gateway", .oneAtATime, .timeLimit(.minutes(2)))
struct GatewayTests {
    private let loops = EventLoops(count: 2)

    private func listen(_ targets: [GatewayTarget], retryMilliseconds: UInt64 = 60_000)
        async throws -> Listener
    {
        try await TCPGateway(targets, retryMilliseconds: retryMilliseconds, logger: .silent).listen(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, maxConnections: 100)
    }

    private func echo() async throws -> Listener {
        try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, maxConnections: 100
        ) { channel in try channel.pipeline.syncOperations.addHandler(Echo()) }
    }

    private func target(_ listener: Listener) -> GatewayTarget {
        GatewayTarget(host: "127.0.0.1", port: UInt16(listener.port!))
    }

    /// Sends, closes the output, and returns all received bytes.
    private func talk(_ listener: Listener, _ words: ByteBuffer) async throws -> ByteBuffer {
        let loop = loops.next()
        let done = loop.makePromise(of: ByteBuffer.self)
        let channel = try await ClientBootstrap(group: loop)
            .channelOption(.allowRemoteHalfClosure, value: false)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Collector(done: done))
                }
            }
            .connect(to: SocketAddress(ipAddress: "127.0.0.1", port: listener.port!)).get()
        // The server may close at once, so that nothing can be sent.
        try? await channel.writeAndFlush(words)
        try? await channel.close(mode: .output)
        return try await done.futureResult.get()
    }

    @Test("bytes are forwarded in both directions, which close independently")
    func halfClose() async throws {
        let server = try await echo()
        let gateway = try await listen([target(server)])
        for size in [0, 1, 5_000_000] {
            let words = ByteBuffer(bytes: (0..<size).map { UInt8(truncatingIfNeeded: $0 / 3) })
            var response = try await talk(gateway, words)
            #expect(response.readString(length: 6) == "hello ")
            #expect(response == words, "\(size)")
        }
        await gateway.drain(graceMilliseconds: 0)
        await server.drain(graceMilliseconds: 0)
        try await loops.shutdown()
    }

    @Test("a failed target is skipped, and used again when it works")
    func failures() async throws {
        let stopped = try await echo()
        let port = stopped.port!
        await stopped.drain(graceMilliseconds: 0)
        let server = try await echo()
        let gateway = try await listen(
            [GatewayTarget(host: "127.0.0.1", port: UInt16(port)), target(server)],
            retryMilliseconds: 20)
        for _ in 0..<4 {
            #expect(String(buffer: try await talk(gateway, ByteBuffer(string: "x"))) == "hello x")
        }
        await server.drain(graceMilliseconds: 0)
        // Without a target, the connection is closed.
        #expect(try await talk(gateway, ByteBuffer(string: "x")).readableBytes == 0)
        let back = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: port), loops: loops, maxConnections: 100
        ) { channel in try channel.pipeline.syncOperations.addHandler(Echo()) }
        try await waitUntil {
            String(buffer: try await talk(gateway, ByteBuffer(string: "y"))) == "hello y"
        }
        await gateway.drain(graceMilliseconds: 0)
        await back.drain(graceMilliseconds: 0)
        try await loops.shutdown()
    }

    @Test("one side is not read faster than the other receives")
    func backPressure() async throws {
        let accepted = Locked<(any Channel)?>(nil)
        let counted = loops.next().makePromise(of: Int.self)
        let deaf = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, maxConnections: 100
        ) { channel in
            try channel.syncOptions?.setOption(.autoRead, value: false)
            try channel.pipeline.syncOperations.addHandler(Counter(done: counted))
            accepted.withLock { $0 = channel }
        }
        let gateway = try await listen([target(deaf)])
        let channel = try await ClientBootstrap(group: loops.next())
            .connect(to: SocketAddress(ipAddress: "127.0.0.1", port: gateway.port!)).get()
        let part = ByteBuffer(repeating: 1, count: 1 << 20)
        let taken = Locked(0)
        for _ in 0..<256 {
            channel.writeAndFlush(part).whenSuccess { taken.withLock { $0 += 1 } }
        }
        try await waitUntil { accepted.withLock { $0 != nil } }
        #expect(try await settledValue { taken.withLock { $0 } } < 128)
        let other = try #require(accepted.withLock { $0 })
        try await other.setOption(.autoRead, value: true).get()
        try await waitUntil { taken.withLock { $0 } == 256 }
        try await channel.close(mode: .output)
        #expect(try await counted.futureResult.get() == 256 << 20)
        await gateway.drain(graceMilliseconds: 0)
        await deaf.drain(graceMilliseconds: 0)
        try await loops.shutdown()
    }
}
