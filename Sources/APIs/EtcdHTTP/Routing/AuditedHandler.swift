//  Writes audit records for the HTTP requests of a client listener, including those that are
//  rejected before they reach their handler. Calls that the JSON gateway starts have records of
//  their own.

package import EtcdHTTPServer
import EtcdNet
package import EtcdRequestDispatch
package import EtcdRequests
package import NIOCore
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// A handler that audits requests and passes them to another handler. Shared by all event loops.
package struct AuditedHandler: HTTPHandler {
    /// The first path components of the monitoring endpoints, whose requests are not audited.
    private static let monitoring = Set(
        ["health", "livez", "readyz", "metrics", "version"].map { Bytes($0) })
    private static let keysPath = Bytes("/v2/keys")
    /// Paths that are followed by the name of an object.
    private static let objects = [
        (Bytes("/v2/auth/users/"), "target_user"), (Bytes("/v2/auth/roles/"), "role"),
        (Bytes("/v2/members/"), "member"),
    ]

    private let inner: any HTTPHandler
    private let trail: any AuditTrail
    private let handler: RequestHandler

    package init(_ inner: any HTTPHandler, trail: any AuditTrail, handler: RequestHandler) {
        self.inner = inner
        self.trail = trail
        self.handler = handler
    }

    package var grpcHandler: (any GRPCServerHandler)? { inner.grpcHandler }

    package func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan {
        guard let audit = record(of: head) else {
            return inner.plan(for: head, responder: responder)
        }
        let plan = inner.plan(for: head, responder: ResponseInterceptor(responder, audit: audit))
        switch plan {
        case .collect where responder.isOpen:
            let body = AwaitedBody(audit, responder)
            responder.onClose = { withExtendedLifetime(body) {} }
        case .ignore: audit.discard()
        default: break
        }
        return plan
    }

    package func handle(_ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder) {
        guard let audit = record(of: head) else {
            return inner.handle(head, body: body, responder: responder)
        }
        // Releases the `AwaitedBody`.
        responder.onClose = nil
        inner.handle(head, body: body, responder: ResponseInterceptor(responder, audit: audit))
    }

    package func noteRejection(of head: HTTPRequestHead, status: Int) {
        guard let audit = record(of: head) else { return }
        if let origin = head.headers.first(name: "origin") { audit.record.set("origin", origin) }
        audit.note(status: status)
    }

    /// Begins the audit record of a request, or returns `nil` for a monitoring endpoint. The record
    /// omits the query, which may contain values.
    private func record(of head: HTTPRequestHead) -> PendingRecord? {
        let path: Bytes
        if case .clean(let clean, _) = RequestPath.resolve(head.target, redirects: false) {
            path = clean
        } else {
            path = Bytes(RequestTarget(head.target).rawPath)
        }
        let first = path.dropFirst(1).prefix(8).array.prefix { $0 != UInt8(ascii: "/") }
        if AuditedHandler.monitoring.contains(Bytes(Array(first))) { return nil }
        let api: AuditRecord.API =
            switch Bytes(Array(first)).text {
            case "v2", "config": .v2
            case "v3", "v3beta", "v3alpha": .gateway
            case "console": .console
            default: .http
            }
        var record = AuditRecord(
            api: api, method: "\(head.method) \(path.text)",
            isWrite: !["GET", "HEAD", "OPTIONS"].contains(head.method) || head.requestsWebSocket,
            remoteAddress: head.connection.remoteAddress, commonName: head.connection.commonName)
        if path.prefix(AuditedHandler.keysPath.count) == AuditedHandler.keysPath {
            record.keys = [NamedKeys(path.dropFirst(AuditedHandler.keysPath.count))]
        }
        for (prefix, name) in AuditedHandler.objects
        where path.count > prefix.count && path.prefix(prefix.count) == prefix {
            record.set(name, path.dropFirst(prefix.count))
        }
        let credentials = head.basicCredentials
        let context = CallContext(token: credentials == nil ? head.token : nil)
        let audit = PendingRecord(record, trail) { [handler] in handler.access.auditedUser(context)
        }
        audit.claimedUser = credentials?.name.text ?? ""
        return audit
    }
}

/// Writes the audit record of a request whose body never arrives in full, because it is too long or
/// its client disconnects. The listener calls no handler in that case, but it releases the
/// responder's callbacks, and with them this object.
private final class AwaitedBody {
    private let audit: PendingRecord
    private weak var responder: (any HTTPResponder)?

    init(_ audit: PendingRecord, _ responder: any HTTPResponder) {
        self.audit = audit
        self.responder = responder
    }

    deinit {
        if responder?.isOpen == true {
            audit.discard()
        } else {
            audit.note("incomplete", isDenied: true)
        }
    }
}
