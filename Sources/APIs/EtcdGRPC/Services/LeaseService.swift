//  The Lease service. Only the leader renews leases; other members forward renewals to it.

package import EtcdFrontEnd
import EtcdMVCC
import EtcdNet
import EtcdProto
package import EtcdRequests
import EtcdStateMachine
import NIOCore
import RuntimeCore

package struct LeaseService: Sendable {
    private let handler: RequestHandler
    private let relay: any QueryRelay

    package init(handler: RequestHandler, relay: any QueryRelay) {
        self.handler = handler
        self.relay = relay
    }

    private static let name = "etcdserverpb.Lease"

    package var methods: [MethodDescriptor] {
        [
            .unary(Self.name, "LeaseGrant", gateway: "/v3/lease/grant", body: grant),
            .unary(
                Self.name, "LeaseRevoke", gateway: "/v3/lease/revoke", "/v3/kv/lease/revoke",
                body: revoke),
            .stream(Self.name, "LeaseKeepAlive", gateway: "/v3/lease/keepalive") { call in
                KeepAliveStream(call: call, handler: handler, relay: relay)
            },
            .unary(
                Self.name, "LeaseTimeToLive", gateway: "/v3/lease/timetolive",
                "/v3/kv/lease/timetolive", body: timeToLive),
            .unary(
                Self.name, "LeaseLeases", gateway: "/v3/lease/leases", "/v3/kv/lease/leases",
                body: leases),
        ]
    }

    @Sendable private func grant(
        _ request: LeaseGrantRequest, _ call: ServerCall<LeaseGrantResponse>
    ) {
        call.waitForResult(
            on: handler,
            { handler.leases.grant(request, context: call.context, address: $0) },
            response: { if case .leaseGrant(let response) = $0 { response } else { nil } })
    }

    @Sendable private func revoke(
        _ request: LeaseRevokeRequest, _ call: ServerCall<LeaseRevokeResponse>
    ) {
        call.waitForResult(
            on: handler,
            { handler.leases.revoke(request, context: call.context, address: $0) },
            response: { if case .leaseRevoke(let response) = $0 { response } else { nil } })
    }

    @Sendable private func timeToLive(
        _ request: LeaseTimeToLiveRequest, _ call: ServerCall<LeaseTimeToLiveResponse>
    ) {
        let header = handler.header(revision: handler.v3.reader.currentRevision)
        let query = LeaseQuery(
            .timeToLive(request.id, withKeys: request.keys), from: .client(call.context),
            handler: handler)
        let driver = ProcedureDriver(
            query, handler: handler, dispatcher: call.dispatcher, relay: relay
        ) { outcome in
            switch outcome {
            case .success(var response):
                // Replace the leader's header, if it sent one, by that of this member.
                response.header = header
                // Check the returned keys: this member may not have known all of them before.
                if let rejection = handler.leases.readError(response.keys, call.context) {
                    return call.fail(rejection)
                }
                call.respond(response)
            case .failure(.leaseNotFound):
                call.respond(LeaseTimeToLiveResponse(header: header, id: request.id, ttl: -1))
            case .failure(let error): call.fail(error)
            }
        }
        call.onClose = { driver.cancel() }
        driver.run(.start(nil))
    }

    @Sendable private func leases(
        _ request: LeaseLeasesRequest, _ call: ServerCall<LeaseLeasesResponse>
    ) {
        if let rejection = handler.leases.listError(call.context) { return call.fail(rejection) }
        call.respond(handler.leases.list())
    }
}

/// Renews leases for one client, in the order of its requests.
private final class KeepAliveStream: RequestStreamHandler {
    private let call: ServerCall<LeaseKeepAliveResponse>
    private let handler: RequestHandler
    private let relay: any QueryRelay
    /// The renewal that waits for the leader or for a barrier.
    private var query: ProcedureDriver<LeaseQuery>?
    /// The span of the renewal in progress.
    private var span: Span?

    init(
        call: ServerCall<LeaseKeepAliveResponse>, handler: RequestHandler, relay: any QueryRelay
    ) {
        self.call = call
        self.handler = handler
        self.relay = relay
        // Even if the client can read more, requests wait until the pending one has its response.
        call.onWritable = {
            if self.query == nil, call.pendingRead == nil { call.resumeRequests() }
        }
    }

    func receive(_ request: LeaseKeepAliveRequest) {
        let id = request.id
        guard handler.leases.renewalError(id, call.context) != nil else { return renew(id) }
        // This member may lag behind the client's login or a grant.
        call.holdRequests()
        call.catchUp(on: handler, isLocal: true) { [self] in
            if let rejection = handler.leases.renewalError(id, call.context) {
                return call.fail(rejection)
            }
            renew(id)
        }
    }

    private func renew(_ id: Int64) {
        let header = handler.header(revision: handler.v3.reader.currentRevision)
        span = call.trace?.begin(TracedOperation(renewing: id))
        // The next request waits until this one has its response.
        call.holdRequests()
        var renewal = LeaseQuery(.renew(id), from: .client(call.context), handler: handler)
        let step = renewal.run(.wake, now: call.eventLoop.instant)
        // Most renewals end here, without an allocation.
        if case .finish(let outcome) = step { return respond(outcome, id, header) }
        let driver = ProcedureDriver(
            renewal, handler: handler, dispatcher: call.dispatcher, relay: relay
        ) { self.respond($0, id, header) }
        query = driver
        driver.run(.start(step))
    }

    /// - Parameter header: read before the renewal, as in etcd.
    private func respond(_ outcome: LeaseQuery.Outcome, _ id: Int64, _ header: ResponseHeader) {
        query = nil
        endSpan()
        switch outcome {
        case .success(let lease):
            send(LeaseKeepAliveResponse(header: header, id: id, ttl: lease.ttl))
        case .failure(.leaseNotFound): send(LeaseKeepAliveResponse(header: header, id: id, ttl: 0))
        case .failure(let error): call.fail(error)
        }
    }

    private func send(_ response: LeaseKeepAliveResponse) {
        call.audit?.note(.ok)
        call.send(response)
        if call.isWritable { call.resumeRequests() }
    }

    private func endSpan() {
        if let span { call.trace?.end(span) }
        span = nil
    }

    func requestsEnded() { call.finish() }

    func closed() {
        endSpan()
        query?.cancel()
        query = nil
    }
}
