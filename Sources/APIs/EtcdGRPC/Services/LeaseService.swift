//  The Lease service. Only the leader renews leases; other members forward keep-alives to it.

import EtcdMVCC
import EtcdNet
import EtcdProto
import EtcdReplica
package import EtcdRequestDispatch
package import EtcdRequests
import EtcdStateMachine
import EtcdUsage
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
        let began = call.eventLoop.now
        call.wait(
            on: handler, { handler.leases.grant(request, context: call.context, address: $0) },
            then: { reply in
                guard case .v3(.success(.leaseGrant(let response))) = reply else {
                    return call.fail(.unknownMethod)
                }
                call.account?.renewed(lease: response.id, isGrant: true, at: began)
                let patience = TimeAmount.milliseconds(Int64(handler.settings.electionMilliseconds))
                if call.eventLoop.now - began < patience { return call.respond(response) }
                renew(response, before: call, began: began)
            })
    }

    /// Renews a lease whose grant was slow, and then responds to the grant. The TTL began when the
    /// leader applied the grant, which may have been long before this member did. If the keep-alive
    /// fails, the response has the TTL that is certainly left. If nothing is left, the call fails
    /// with a timeout.
    private func renew(
        _ granted: LeaseGrantResponse, before call: ServerCall<LeaseGrantResponse>,
        began: NIODeadline
    ) {
        let end = call.eventLoop.instant.advanced(
            byMilliseconds: 2 * handler.settings.electionMilliseconds)
        run(.renew(granted.id), for: call, deadline: end) { outcome in
            var response = granted
            if case .failure = outcome {
                response.ttl -= (call.eventLoop.now - began).nanoseconds / 1_000_000_000 + 1
            }
            if response.ttl > 0 { call.respond(response) } else { call.fail(ServerError.timeout) }
        }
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
        run(.timeToLive(request.id, withKeys: request.keys), for: call) { outcome in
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
    }

    /// Calls `done` with the outcome of the request, unless the call ends before.
    private func run<Response>(
        _ request: LeaseQuery.Request, for call: ServerCall<Response>, deadline: Instant? = nil,
        done: @escaping (LeaseQuery.Outcome) -> Void
    ) {
        let query = LeaseQuery(
            request, from: .client(call.context), handler: handler, deadline: deadline)
        let driver = ProcedureDriver(
            query, handler: handler, dispatcher: call.dispatcher, relay: relay, done: done)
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

/// One LeaseKeepAlive call of a client. Its keep-alives run concurrently, because each may wait for
/// the leader. The responses keep the order of the requests, as in etcd.
private final class KeepAliveStream: RequestStreamHandler {
    /// A keep-alive request that has no response yet.
    private final class KeepAlive {
        let id: Int64
        /// The header of the response. As in etcd, it is read before the lease is renewed.
        let header: ResponseHeader
        var query: ProcedureDriver<LeaseQuery>?
        var span: Span?
        /// The outcome of the query, and when it ended.
        var result: (outcome: LeaseQuery.Outcome, at: NIODeadline)?

        init(id: Int64, header: ResponseHeader) {
            self.id = id
            self.header = header
        }
    }

    /// The maximum number of keep-alives in progress. Further requests of the client wait.
    private static let keepAlivesMax = 128
    /// The longest time that a finished keep-alive may wait for earlier ones. After that it is
    /// executed again, because the client counts the TTL from the response.
    private static let holdMax = TimeAmount.milliseconds(50)

    private let call: ServerCall<LeaseKeepAliveResponse>
    private let handler: RequestHandler
    private let relay: any QueryRelay
    private var renewals = CircularBuffer<KeepAlive>()
    /// Whether the permission check of the latest request is still in progress, or has failed.
    private var isChecking = false
    private var haveRequestsEnded = false

    init(
        call: ServerCall<LeaseKeepAliveResponse>, handler: RequestHandler, relay: any QueryRelay
    ) {
        self.call = call
        self.handler = handler
        self.relay = relay
        call.onWritable = { self.proceed() }
    }

    func receive(_ request: LeaseKeepAliveRequest) {
        let id = request.id
        guard handler.leases.keepAliveError(id, call.context) != nil else { return renew(id) }
        // This member may not have applied the client's authentication or a grant yet.
        isChecking = true
        call.holdRequests()
        call.catchUp(on: handler, isLocal: true) { [self] in
            guard let rejection = handler.leases.keepAliveError(id, call.context) else {
                isChecking = false
                return renew(id)
            }
            let denied = KeepAlive(id: id, header: ResponseHeader())
            renewals.append(denied)
            finish(denied, .failure(rejection))
        }
    }

    private func renew(_ id: Int64) {
        let header = handler.header(revision: handler.v3.reader.currentRevision)
        let span = call.trace?.begin(TracedOperation(renewing: id))
        var query = LeaseQuery(.renew(id), from: .client(call.context), handler: handler)
        let step = query.run(.wake, now: call.eventLoop.instant)
        // Most keep-alives end here, without an allocation.
        if renewals.isEmpty, case .finish(let outcome) = step {
            if let span { call.trace?.end(span) }
            respond(outcome, id, header)
            return proceed()
        }
        let renewal = KeepAlive(id: id, header: header)
        renewal.span = span
        renewals.append(renewal)
        drive(query, of: renewal, from: step)
        proceed()
    }

    private func drive(
        _ query: LeaseQuery, of renewal: KeepAlive, from step: CoordinatorStep<LeaseQuery.Outcome>?
    ) {
        renewal.query = ProcedureDriver(
            query, handler: handler, dispatcher: call.dispatcher, relay: relay
        ) { self.finish(renewal, $0) }
        renewal.query?.run(.start(step))
    }

    private func finish(_ renewal: KeepAlive, _ outcome: LeaseQuery.Outcome) {
        release(renewal)
        let now = call.eventLoop.now
        renewal.result = (outcome, now)
        guard renewal === renewals.first else { return }
        var outdated: [KeepAlive] = []
        for next in renewals.prefix(while: { $0.result != nil }) {
            guard case (.success, let end)? = next.result, now - end > Self.holdMax else {
                continue
            }
            next.result = nil
            outdated.append(next)
        }
        while let first = renewals.first, let outcome = first.result?.outcome {
            renewals.removeFirst()
            respond(outcome, first.id, first.header)
        }
        // If `renewals` is empty now, an error has ended the call.
        for next in outdated where !renewals.isEmpty {
            let query = LeaseQuery(.renew(next.id), from: .client(call.context), handler: handler)
            drive(query, of: next, from: nil)
        }
        proceed()
    }

    private func respond(_ outcome: LeaseQuery.Outcome, _ id: Int64, _ header: ResponseHeader) {
        var response = LeaseKeepAliveResponse(header: header, id: id, ttl: 0)
        switch outcome {
        case .success(let lease):
            response.ttl = lease.ttl
            call.account?.renewed(lease: id, at: call.eventLoop.now)
        case .failure(.leaseNotFound): break
        case .failure(let error):
            closed()
            return call.fail(error)
        }
        // The open audit record is that of the last request.
        if renewals.isEmpty, !isChecking {
            call.audit?.describe(response: response)
            call.audit?.note(.ok)
        }
        // The bytes of the response count with the next request.
        call.send(response, isCounted: false)
    }

    /// Ends the call after the last response, or else takes as many requests as there is room for.
    private func proceed() {
        if haveRequestsEnded {
            if renewals.isEmpty, !isChecking { call.finish() }
        } else if call.isWritable, !isChecking, renewals.count < Self.keepAlivesMax {
            call.resumeRequests()
        } else {
            call.holdRequests()
        }
    }

    private func release(_ renewal: KeepAlive) {
        renewal.query.take()?.cancel()
        if let span = renewal.span.take() { call.trace?.end(span) }
    }

    func requestsEnded() {
        haveRequestsEnded = true
        proceed()
    }

    func closed() {
        while let renewal = renewals.popFirst() { release(renewal) }
    }
}
