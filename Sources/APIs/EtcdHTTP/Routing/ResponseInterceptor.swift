//  Intercepts the head of a response, to add CORS fields or to record its status.

import EtcdHTTPServer
import EtcdRequestDispatch
import NIOCore

import struct NIOHTTP1.HTTPHeaders

/// Forwards all calls to another responder. Confined to its event loop.
final class ResponseInterceptor: HTTPResponder, AuditedResponder {
    private let inner: any HTTPResponder
    private let fields: [(String, String)]
    let audit: PendingRecord?

    /// Adds fields to the response.
    init(_ inner: any HTTPResponder, adding fields: [(String, String)]) {
        self.inner = inner
        self.fields = fields
        audit = (inner as? ResponseInterceptor)?.audit
    }

    /// Records the status of the response.
    init(_ inner: any HTTPResponder, audit: PendingRecord) {
        self.inner = inner
        fields = []
        self.audit = audit
    }

    private func head(_ status: Int, _ headers: HTTPHeaders) -> HTTPHeaders {
        audit?.note(status: status)
        return fields.isEmpty ? headers : HTTPHeaders(fields + headers.map { ($0.name, $0.value) })
    }

    var eventLoop: any EventLoop { inner.eventLoop }
    var isOpen: Bool { inner.isOpen }
    var isWritable: Bool { inner.isWritable }

    var onClose: (() -> Void)? {
        get { inner.onClose }
        set { inner.onClose = newValue }
    }

    var onWritable: (() -> Void)? {
        get { inner.onWritable }
        set { inner.onWritable = newValue }
    }

    func respond(status: Int, headers: HTTPHeaders, body: ByteBuffer) {
        inner.respond(status: status, headers: head(status, headers), body: body)
    }

    func start(status: Int, headers: HTTPHeaders) {
        inner.start(status: status, headers: head(status, headers))
    }

    func startFinite(status: Int, headers: HTTPHeaders) {
        inner.startFinite(status: status, headers: head(status, headers))
    }

    func write(_ part: ByteBuffer) { inner.write(part) }
    func finish() { inner.finish() }
    func abort() { inner.abort() }
    func beginWaiting() { inner.beginWaiting() }
}
