//  An outgoing HTTP/1.1 connection, which runs one exchange at a time.

import EtcdTLS
import NIOCore
import NIOHTTP1

/// Receives the response to one request. Called on the connection's event loop. The last call is
/// either `ended` or `failed`; the connection has released the exchange before it.
protocol HTTPClientExchange: AnyObject {
    func head(_ head: HTTPResponseHead)
    func body(_ part: ByteBuffer)
    func ended()
    /// The exchange has failed. `nothingReceived` is true if no response head has arrived.
    func failed(_ error: HTTPClientError, nothingReceived: Bool)
}

/// The last handler of an outgoing connection. Use on its event loop only.
final class HTTPClientConnection: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart

    /// A longer body is written in parts of this size, because TLS copies all that is written.
    private static let partBytes = 256 << 10

    let address: HTTPClientAddress
    let channel: any Channel
    private var exchange: (any HTTPClientExchange)?
    private var hasHead = false
    private var keepsAlive = false
    /// Whether `send` has parts of a body left. No other request may follow then.
    private var isSendingParts = false
    /// Called when an exchange has ended and the connection can be reused.
    var onIdle: ((HTTPClientConnection) -> Void)?
    /// Called when the connection closes while idle.
    var onIdleClose: ((HTTPClientConnection) -> Void)?

    init(address: HTTPClientAddress, channel: any Channel) {
        self.address = address
        self.channel = channel
    }

    var isActive: Bool { channel.isActive }

    /// Whether the channel reads. Reset to true when the exchange ends.
    var reads = true {
        didSet {
            guard reads != oldValue else { return }
            // Fails only if the channel is closed.
            try? channel.syncOptions?.setOption(.autoRead, value: reads)
        }
    }

    /// Sends a complete request.
    ///
    /// - Parameter written: completed when the kernel has taken the whole request.
    func send(
        _ request: HTTPClientRequest, for exchange: any HTTPClientExchange,
        written: EventLoopPromise<Void>? = nil
    ) {
        begin(request, length: request.body.readableBytes, for: exchange)
        send(rest: request.body, written)
    }

    private func send(rest: ByteBuffer, _ written: EventLoopPromise<Void>?) {
        var rest = rest
        isSendingParts = rest.readableBytes > Self.partBytes
        guard isSendingParts, let part = rest.readSlice(length: Self.partBytes) else {
            if rest.readableBytes > 0 {
                channel.write(HTTPClientRequestPart.body(.byteBuffer(rest)), promise: nil)
            }
            return finishRequest(written)
        }
        sendPart(part).assumeIsolated().whenComplete { [rest] result in
            // A failed write closes the channel, which fails the exchange.
            if case .failure(let error) = result {
                written?.fail(error)
            } else {
                self.send(rest: rest, written)
            }
        }
    }

    /// Sends the request head. Supply `length` bytes of body with `sendPart`, then call
    /// `finishRequest`.
    func begin(_ request: HTTPClientRequest, length: Int, for exchange: any HTTPClientExchange) {
        precondition(self.exchange == nil)
        self.exchange = exchange
        hasHead = false
        keepsAlive = false
        let proxy = address.forwardingProxy
        var head = NIOHTTP1.HTTPRequestHead(
            version: .http1_1, method: HTTPMethod(rawValue: request.method),
            uri: proxy == nil ? request.target : "http://\(address.hostHeader)\(request.target)",
            headers: request.headers)
        if let authorization = proxy?.authorization {
            head.headers.replaceOrAdd(name: "Proxy-Authorization", value: authorization)
        }
        if !head.headers.contains(name: "Host") {
            head.headers.add(name: "Host", value: address.hostHeader)
        }
        if length > 0 || !["GET", "HEAD"].contains(request.method) {
            head.headers.replaceOrAdd(name: "Content-Length", value: String(length))
        }
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
    }

    /// Sends a part of the body. The future completes when the kernel has taken the part.
    func sendPart(_ part: ByteBuffer) -> EventLoopFuture<Void> {
        channel.writeAndFlush(HTTPClientRequestPart.body(.byteBuffer(part)))
    }

    func finishRequest(_ written: EventLoopPromise<Void>? = nil) {
        channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: written)
    }

    /// Closes the connection and fails the exchange with `error`.
    func abort(_ error: HTTPClientError) {
        fail(error)
        channel.close(promise: nil)
    }

    /// Closes the connection without notifying the exchange.
    func discard() {
        exchange = nil
        onIdleClose = nil
        channel.close(promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let exchange else {
            // A response without a request. The next exchange could mistake it for its own.
            context.close(promise: nil)
            return
        }
        switch unwrapInboundIn(data) {
        case .head(let head):
            hasHead = true
            keepsAlive = head.isKeepAlive
            exchange.head(head)
        case .body(let part):
            exchange.body(part)
        case .end:
            self.exchange = nil
            reads = true
            if keepsAlive, !isSendingParts, channel.isActive, let onIdle {
                // `onIdle` first, so that a request made by `ended` can reuse the connection.
                onIdle(self)
                exchange.ended()
            } else {
                exchange.ended()
                context.close(promise: nil)
            }
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        if exchange != nil {
            fail(HTTPClientError(.closed, "\(address.description) closed the connection"))
        } else {
            onIdleClose?(self)
        }
        onIdle = nil
        onIdleClose = nil
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let reason = TLSFailure.clientText(error)
        let kind: HTTPClientError.Kind =
            if error is HTTPParserError {
                .malformed
            } else if TLSFailure.isHandshakeFailure(error) {
                .connect
            } else {
                .closed
            }
        fail(HTTPClientError(kind, "\(address.description): \(reason)"))
        context.close(promise: nil)
    }

    private func fail(_ error: HTTPClientError) {
        guard let exchange else { return }
        self.exchange = nil
        exchange.failed(error, nothingReceived: !hasHead)
    }
}
