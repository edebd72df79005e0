//  A pending HTTP request, as the handlers of this module see it, and the functions that respond to
//  it.

import EtcdHTTPServer
import EtcdNet
import EtcdRequestDispatch
import NIOCore
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// The response writer of a request. A request that waits keeps only this value in memory.
struct ClientResponder {
    let responder: any HTTPResponder
    /// Header fields of every response (CORS).
    var fields: [(String, String)]

    /// The audit record of the request; `nil` without an audit log.
    var audit: PendingRecord? { (responder as? ResponseInterceptor)?.audit }

    /// The header of a response: the common fields and `extra`.
    func headers(_ extra: [(String, String)]) -> HTTPHeaders {
        // Adding fields one by one would validate every byte, which our own fields do not need.
        HTTPHeaders(fields + extra)
    }
}

/// A request with its response writer. Confined to the event loop of its responder.
struct Exchange {
    let head: HTTPRequestHead
    /// The path of the request, percent-decoded and cleaned. It starts with a slash.
    let path: Bytes
    /// The query, still percent-encoded, and without the `?`.
    let query: Bytes
    var client: ClientResponder

    var method: String { head.method }
    var eventLoop: any EventLoop { client.responder.eventLoop }

    /// Responds with a body and its content type.
    func respond(
        status: Int, contentType: String, body: [UInt8], extra: [(String, String)] = []
    ) {
        client.responder.respond(
            status: status, headers: client.headers([("Content-Type", contentType)] + extra),
            body: ByteBuffer(bytes: body))
    }

    /// Responds without a content type. The listener then adds `text/plain`.
    func respondUntyped(status: Int, body: [UInt8]) {
        client.responder.respond(
            status: status, headers: client.headers([]), body: ByteBuffer(bytes: body))
    }

    /// Responds without a body and content type.
    func respondEmpty(status: Int, extra: [(String, String)] = []) {
        client.responder.respond(
            status: status, headers: client.headers(extra), body: ByteBuffer())
    }

    /// Responds with a line of plain text that browsers must not interpret otherwise, like Go's
    /// `http.Error`.
    func respondPlain(status: Int, text: String, extra: [(String, String)] = []) {
        respond(
            status: status, contentType: ContentType.text, body: Array((text + "\n").utf8),
            extra: [("X-Content-Type-Options", "nosniff")] + extra)
    }

    var remoteAddress: String { head.connection.remoteAddress }

    var memory: ClientMemory { head.connection.memory }

    /// Calls `body` with a reservation of memory as soon as there is room for it, unless the client
    /// has disconnected by then. The memory is reserved as long as `body` retains the reservation.
    func withMemory(
        _ bytes: Int, _ kind: MemoryBudget.Kind, _ body: @escaping (MemoryReservation) -> Void
    ) {
        var waiting: MemoryReservation?
        let reservation = MemoryReservation(bytes, kind, for: memory, on: eventLoop) {
            if let granted = waiting.take() { body(granted) }
        }
        guard reservation.isWaiting else { return body(reservation) }
        guard client.responder.isOpen else { return }
        waiting = reservation
        let earlier = client.responder.onClose
        client.responder.onClose = {
            waiting = nil
            earlier?()
        }
    }

    func respondNotFound() { respondPlain(status: 404, text: "404 page not found") }

    /// Returns true if `method` is one of `allowed`; otherwise responds with 405.
    func allows(_ allowed: [String]) -> Bool {
        if allowed.contains(method) { return true }
        respondPlain(
            status: 405, text: "Method Not Allowed",
            extra: [("Allow", allowed.joined(separator: ","))])
        return false
    }

    /// All values of a query parameter.
    func queryValues(_ name: String) -> [String] {
        if query.isEmpty { return [] }
        let wanted = Bytes(name)
        return FormFields(query).fields.filter { $0.name == wanted }.map(\.value.text)
    }
}

extension HTTPRequestHead {
    /// The size of the target and the header fields.
    var byteCount: Int {
        headers.reduce(target.utf8.count) { $0 + $1.name.utf8.count + $1.value.utf8.count }
    }

    /// The token of a v3 user in the Authorization field.
    var token: String? {
        guard let field = headers.first(name: "authorization"), !field.isEmpty else { return nil }
        return field.hasPrefix("Bearer ") ? String(field.dropFirst("Bearer ".count)) : field
    }
}

enum ContentType {
    static let json = "application/json"
    static let text = "text/plain; charset=utf-8"
    static let html = "text/html; charset=utf-8"
    static let metrics = "text/plain; version=0.0.4; charset=utf-8"
    static let jsonUTF8 = "application/json; charset=utf-8"
}
