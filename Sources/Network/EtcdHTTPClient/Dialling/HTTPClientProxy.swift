//  HTTP proxies for outgoing requests: they forward `http` requests, and tunnel `https` (CONNECT).

import EtcdTLS
import NIOCore

/// The address and the credentials of a proxy.
package struct HTTPClientProxy: Sendable, Hashable {
    let address: HTTPClientAddress
    /// The value of Proxy-Authorization.
    let authorization: String?

    /// - Parameters:
    ///   - origin: `http://host:port` or `https://host:port`.
    ///   - authorization: such as `Basic …`.
    package init(origin: String, authorization: String? = nil) throws(HTTPClientError) {
        let address = try HTTPClientAddress(origin: origin)
        guard case .tcp = address else {
            throw HTTPClientError(.badAddress, "bad proxy \"\(origin)\": neither http nor https")
        }
        self.address = address
        self.authorization = authorization
    }
}

/// Opens a tunnel through a proxy with CONNECT. Add it in front of the handlers for the server:
/// they receive `channelActive` once the tunnel exists, and this handler removes itself.
final class ProxyTunnel: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// Longest accepted response head of a proxy, in bytes.
    private static let maxResponseBytes = 16 << 10

    private let proxy: HTTPClientProxy
    private let server: HTTPClientAddress
    private var response = ByteBuffer()

    init(_ proxy: HTTPClientProxy, to server: HTTPClientAddress) {
        self.proxy = proxy
        self.server = server
    }

    func channelActive(context: ChannelHandlerContext) {
        let place = server.hostAndPort
        var request = "CONNECT \(place) HTTP/1.1\r\nHost: \(place)\r\n"
        if let authorization = proxy.authorization {
            request += "Proxy-Authorization: \(authorization)\r\n"
        }
        context.writeAndFlush(
            wrapOutboundOut(ByteBuffer(string: request + "\r\n")), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        response.writeImmutableBuffer(unwrapInboundIn(data))
        let text = Array(response.readableBytesView)
        guard let end = text.firstRange(of: Array("\r\n\r\n".utf8)) else {
            if text.count > Self.maxResponseBytes { fail(context, "response head too long") }
            return
        }
        let line = String(decoding: text.prefix { $0 != UInt8(ascii: "\r") }, as: UTF8.self)
        let words = line.split(separator: " ", maxSplits: 2)
        guard words.count >= 2, words[0].hasPrefix("HTTP/1."), words[1] == "200" else {
            let status = words.dropFirst().joined(separator: " ")
            return fail(context, status.isEmpty ? "malformed HTTP response" : status)
        }
        response.moveReaderIndex(forwardBy: end.upperBound)
        context.fireChannelActive()
        if response.readableBytes > 0 {
            context.fireChannelRead(wrapInboundOut(response))
            context.fireChannelReadComplete()
        }
        context.pipeline.syncOperations.removeHandler(self, promise: nil)
    }

    /// Does not pass the event on, because the next handler would write before the tunnel exists.
    func channelReadComplete(context: ChannelHandlerContext) {}

    private func fail(_ context: ChannelHandlerContext, _ reason: String) {
        context.fireErrorCaught(
            TLSError("proxy \(proxy.address.hostAndPort) rejected CONNECT: \(reason)"))
        context.close(promise: nil)
    }
}
