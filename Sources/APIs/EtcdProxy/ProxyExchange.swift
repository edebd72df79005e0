//  Forwards a request to one endpoint after the other until one responds, and streams the response
//  back.

import EtcdHTTPClient
import EtcdHTTPServer
import JSON
import Logging
import NIOCore
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// One request on its way through the proxy. Use on the event loop of its responder only. Retained
/// by the responder and by the forwarded request.
final class ProxyExchange: HTTPClientStreamDelegate {
    private enum Response {
        case none
        /// Short and of known length: sent in one piece.
        case collecting(status: Int, headers: HTTPHeaders, ByteBuffer)
        case streaming
    }

    /// Maximum length in bytes of a response that is sent in one piece.
    private static let collectedMax = 2_048

    private let proxy: ProxyHandler
    private let head: HTTPRequestHead
    private let body: ByteBuffer
    private let fields: HTTPHeaders
    private let responder: any HTTPResponder
    private let endpoints: [ProxyDirector.Endpoint]
    private var next = 0
    /// How often the request was sent to the endpoints that have failed.
    private var timesSent = 0
    private var relay: (any HTTPClientRelay)?
    private var response = Response.none
    private var holdsSlot = false
    private let startTime = NIODeadline.now()

    init(
        _ proxy: ProxyHandler, head: HTTPRequestHead, body: ByteBuffer,
        responder: any HTTPResponder
    ) {
        self.proxy = proxy
        self.head = head
        // A TRACE request has no body. The HTTP encoder would send one without its length, and the
        // member would parse it as the next request.
        self.body = head.method == "TRACE" ? ByteBuffer() : body
        self.responder = responder
        fields = ProxyFields.forMember(head)
        endpoints = proxy.director.candidates
    }

    func start() {
        proxy.metrics.received(head.method)
        if endpoints.isEmpty {
            proxy.metrics.dropped(head.method, .zeroEndpoints)
            reject(status: 503, "zero endpoints currently available")
            return
        }
        guard proxy.exchangeBegins() else {
            proxy.metrics.dropped(head.method, .tooMany)
            reject(status: 503, "too many requests in progress")
            return
        }
        holdsSlot = true
        responder.onClose = { self.clientLeft() }
        tryNext()
    }

    private var isWrite: Bool { head.method != "GET" && head.method != "HEAD" }

    private func tryNext() {
        // A second POST would create a second key.
        if isWrite, timesSent > 0, head.method == "POST" || next == endpoints.count {
            return reportUnknownResult()
        }
        guard next < endpoints.count else {
            proxy.metrics.dropped(head.method, .failedGettingResponse)
            reject(status: 502, "unable to get response from \(endpoints.count) endpoint(s)")
            return
        }
        relay = proxy.client.relay(
            HTTPClientRequest(
                method: head.method, origin: endpoints[next].origin, target: head.target,
                headers: fields, body: body), on: responder.eventLoop,
            limits: proxy.settings.limits, delegate: self)
    }

    private func reportUnknownResult() {
        proxy.metrics.dropped(head.method, .failedGettingResponse)
        reject(status: 502, "an endpoint has not responded; the write may have been applied")
    }

    /// Stops counting this exchange against the limit of concurrent ones.
    private func releaseSlot() {
        guard holdsSlot else { return }
        holdsSlot = false
        proxy.exchangeEnded()
    }

    private func reject(status: Int, _ message: String) {
        releaseSlot()
        proxy.noteFailure("\(message)")
        let text = "{\"message\":" + JSONValue.quoted("httpproxy: \(message)") + "}"
        let fields = proxy.corsFields(for: head) + [("Content-Type", "application/json")]
        responder.respond(
            status: status, headers: HTTPHeaders(fields), body: ByteBuffer(string: text))
    }

    private func clientLeft() {
        guard let relay else { return }
        self.relay = nil
        relay.cancel()
        releaseSlot()
        proxy.logger.info(
            "client closed request prematurely",
            metadata: ["remote-address": "\(head.connection.remoteAddress)"])
    }

    // MARK: The response

    func started(status: Int, headers: HTTPHeaders) {
        if status >= 500, headers.contains(name: HTTPHeaders.refusedField),
            next + 1 < endpoints.count, relay?.timesSent == 1
        {
            relay?.cancel()
            proxy.director.failed(endpoints[next])
            next += 1
            return tryNext()
        }
        // The first attempt may be the reason why a comparison fails now, or a key is missing.
        if isWrite, status >= 300, timesSent + (relay?.timesSent ?? 0) > 1 {
            relay.take()?.cancel()
            return reportUnknownResult()
        }
        let seconds = Double((NIODeadline.now() - startTime).nanoseconds) / 1e9
        proxy.metrics.handled(head.method, status: status, seconds: seconds)
        let headers = ProxyFields.forClient(headers, corsFields: proxy.corsFields(for: head))
        let length = headers.first(name: "Content-Length").flatMap { Int($0) }
        if let length, length <= ProxyExchange.collectedMax, head.method != "HEAD" {
            response = .collecting(status: status, headers: headers, ByteBuffer())
        } else {
            response = .streaming
            responder.onWritable = { self.relay?.resume() }
            responder.start(status: status, headers: headers)
        }
    }

    func received(_ part: ByteBuffer) {
        switch response {
        case .collecting(let status, let headers, var body):
            // Leaves `body` as the only reference to its bytes, so that they are not copied.
            response = .none
            body.writeImmutableBuffer(part)
            response = .collecting(status: status, headers: headers, body)
        case .streaming:
            responder.write(part)
            if !responder.isWritable { relay?.pause() }
        case .none: break
        }
    }

    func ended(_ error: HTTPClientError?) {
        timesSent += relay.take()?.timesSent ?? 0
        switch response {
        case .none: failed(error)
        case .collecting(let status, let headers, let body):
            releaseSlot()
            if error == nil {
                responder.respond(status: status, headers: headers, body: body)
            } else {
                responder.abort()
            }
        case .streaming:
            releaseSlot()
            if error == nil { responder.finish() } else { responder.abort() }
        }
    }

    /// Handles an endpoint that has sent no response: forwards the request to the next endpoint. As
    /// in etcd's proxy, a PUT or DELETE is repeated even if that endpoint may have executed it.
    private func failed(_ error: HTTPClientError?) {
        let endpoint = endpoints[next]
        proxy.metrics.dropped(head.method, .failedSending)
        proxy.logger.info(
            "failed to direct request",
            metadata: [
                "endpoint": "\(endpoint.origin)", "error": "\(error?.description ?? "no response")",
            ])
        proxy.director.failed(endpoint)
        next += 1
        tryNext()
    }
}
