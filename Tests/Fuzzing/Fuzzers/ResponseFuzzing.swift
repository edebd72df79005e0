//  What servers send to our clients of HTTP/1.1 and gRPC. Every call must end exactly once.

import NIOCore
import NIOEmbedded
import NIOHTTP1
import RuntimeCore

@testable import EtcdHTTPClient
@testable import EtcdHTTPServer
@testable import EtcdNet

/// Receives a streamed response or the messages of a call, and checks their order.
private final class AnyReceiver: HTTPClientStreamDelegate, GRPCClientCallDelegate {
    private var hasStarted = false
    /// Whether the call has succeeded; `nil` until it ends.
    private(set) var outcome: Bool?

    func started(status: Int, headers: HTTPHeaders) {
        promise(!hasStarted && outcome == nil, "a response begins twice, or after its end")
        hasStarted = true
    }

    func received(_ part: ByteBuffer) {
        promise(hasStarted && outcome == nil, "a part of a body arrives outside of its response")
    }

    func received(_ message: Bytes) {
        promise(outcome == nil, "a message arrives after the end of its call")
        promise(message.count <= ResponseFuzzing.bytesMax, "a message exceeds the limit")
    }

    func ended(_ error: HTTPClientError?) { end(succeeded: error == nil) }
    func ended(_ status: GRPCStatus) { end(succeeded: status.code == .ok) }

    func end(succeeded: Bool) {
        promise(outcome == nil, "a call ends twice")
        outcome = succeeded
    }
}

enum ResponseFuzzing {
    /// The limit of bodies and messages.
    static let bytesMax = 1_000

    private static let origin = "http://a:1"
    private static let address = HTTPClientAddress.tcp(host: "a", port: 1, isSecure: false)

    /// Runs exchanges on one connection for as long as the client keeps it.
    ///
    /// The first byte determines how the input is split. The bits of the second one select the
    /// method HEAD, streamed responses, and the tunnel of a proxy.
    static func http1(_ input: [UInt8]) -> Bool {
        let options = input.dropFirst().first ?? 0
        let channel = EmbeddedChannel()
        let loop = channel.embeddedEventLoop
        let connection = HTTPClientConnection(address: address, channel: channel)
        succeeding {
            let pipeline = channel.pipeline.syncOperations
            if options & 4 != 0 {
                try pipeline.addHandler(ProxyTunnel(HTTPClientProxy(origin: origin), to: address))
            }
            try pipeline.addHTTPClientHandlers(leftOverBytesStrategy: .dropBytes)
            try pipeline.addHandler(connection)
        }
        connect(channel)
        let pool = HTTPClientPool(loop: loop, tls: nil, localAddress: nil)
        pool.keep(connection)
        // A retry would open a new connection.
        let request = HTTPClientRequest(
            method: options & 1 != 0 ? "HEAD" : "GET", origin: origin, target: "/",
            isRepeatable: false)
        var receivers: [AnyReceiver] = []
        for part in FuzzPieces(Array(input.prefix(1) + input.dropFirst(2))) {
            if let idle = pool.take(address) {
                pool.keep(idle)
                receivers.append(begin(request, in: pool, isStreamed: options & 2 != 0))
                loop.run()
            }
            feed(part, to: channel)
        }
        pool.close()
        return finish(channel, receivers)
    }

    private static func begin(
        _ request: HTTPClientRequest, in pool: HTTPClientPool, isStreamed: Bool
    ) -> AnyReceiver {
        let receiver = AnyReceiver()
        if isStreamed {
            let limits = HTTPClientRelayLimits(dial: .seconds(1), write: nil, read: nil)
            HTTPClientRelayCall(
                request, pool: pool, keepsConnection: true, limits: limits, delegate: receiver
            ).start(to: address)
            return receiver
        }
        let response = pool.loop.makePromise(of: HTTPClientResponse.self)
        response.futureResult.assumeIsolated().whenComplete { result in
            let body = try? result.get().body
            promise(body?.readableBytes ?? 0 <= bytesMax, "a body exceeds the limit")
            receiver.end(succeeded: body != nil)
        }
        HTTPClientCall(
            request, to: address, pool: pool, keepsConnection: true, timeout: .seconds(1),
            maximumBody: bytesMax, promise: response
        ).start()
        return receiver
    }

    /// Runs a unary call, a stream, and a paused stream on one connection.
    static func grpc(_ input: [UInt8]) -> Bool {
        let channel = EmbeddedChannel()
        let loop = channel.embeddedEventLoop
        var settings = GRPCClientSettings()
        settings.messageBytesMax = bytesMax
        let connection = GRPCClientConnection(
            address, settings, loop: loop, dialDeadline: loop.now + .seconds(2),
            ready: loop.makePromise())
        succeeding { try channel.pipeline.syncOperations.addHandler(connection) }
        connect(channel)
        let receivers = [AnyReceiver(), AnyReceiver(), AnyReceiver()]
        let calls = receivers.map {
            connection.begin("/s/m", metadata: [:], timeout: .seconds(1), receiver: $0)
        }
        for call in calls { call.send { $0 += [8, 1] } }
        calls[0].halfClose()
        calls[2].pause()
        loop.run()
        for part in FuzzPieces(input) { feed(part, to: channel) }
        calls[2].resume()
        return finish(channel, receivers)
    }

    private static func connect(_ channel: EmbeddedChannel) {
        succeeding {
            try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        }
    }

    private static func feed(_ part: ArraySlice<UInt8>, to channel: EmbeddedChannel) {
        guard channel.isActive else { return }
        // Errors that no handler has caught are not relevant here.
        _ = try? channel.writeInbound(ByteBuffer(bytes: part))
        channel.embeddedEventLoop.run()
    }

    /// Closes the connection. Returns whether the first call has succeeded.
    private static func finish(_ channel: EmbeddedChannel, _ receivers: [AnyReceiver]) -> Bool {
        channel.close(promise: nil)
        channel.embeddedEventLoop.run()
        promise(receivers.allSatisfy { $0.outcome != nil }, "a call outlives its connection")
        _ = try? channel.finish(acceptAlreadyClosed: true)
        return receivers.first?.outcome == true
    }
}
