//  The Usage service, which etcd does not have: the clients of all members (Usage.md).

import EtcdMembership
import EtcdNet
import EtcdProto
package import EtcdRequests
import EtcdStateMachine
package import EtcdUsage
import NIOCore
import RuntimeCore

package struct UsageService: Sendable {
    private static let name = "etcdswift.Usage"
    private static let prefixBytesMax = 32 << 10

    private let handler: RequestHandler
    private let survey: UsageSurvey
    private let peers: any PeerUsageSource
    private let rootGate = SurveyGate(places: 4)
    /// Other users cannot keep root waiting.
    private let userGate = SurveyGate(places: 1)

    package init(_ handler: RequestHandler, survey: UsageSurvey, peers: any PeerUsageSource) {
        self.handler = handler
        self.survey = survey
        self.peers = peers
    }

    package var methods: [MethodDescriptor] {
        let all: [MethodDescriptor] = [
            .unary(Self.name, "Clients", gateway: "/v3/usage/clients", body: clients),
            .unary(Self.name, "Top", gateway: "/v3/usage/top", body: top),
            .unary(Self.name, "Leases", gateway: "/v3/usage/leases", body: leases),
        ]
        return all.map { method in
            var method = method
            method.isForLearners = true
            return method
        }
    }

    @Sendable private func clients(_ request: UsageRequest, _ call: ServerCall<UsageReport>) {
        guard request.prefix.count <= Self.prefixBytesMax else {
            return call.fail(
                GRPCStatus(.invalidArgument, "the prefix exceeds \(Self.prefixBytesMax) bytes"))
        }
        respond(to: call, request, gate: rootGate) { reports, _ in
            survey.clients(request, in: reports)
        }
    }

    @Sendable private func top(_ request: TopRequest, _ call: ServerCall<UsageReport>) {
        respond(to: call, request.isSizesOnly ? nil : UsageRequest(), gate: rootGate) {
            reports, _ in
            survey.top(request, in: reports)
        }
    }

    @Sendable private func leases(_ search: LeaseSearch, _ call: ServerCall<OwnedLeases>) {
        call.catchUp(on: handler, isLocal: true) {
            call.verifyV2Token(on: handler) {
                var request = UsageRequest()
                request.isLeasesOnly = true
                request.lease = search.id
                let isRoot = handler.access.denial(.clients, call.context) == nil
                // Other users get no owner, and need the reports only to find their own leases.
                let needsReports = isRoot || search.id == 0
                respond(to: call, needsReports ? request : nil, gate: isRoot ? rootGate : userGate)
                {
                    survey.leases(search, in: $0, $1)
                }
            }
        }
    }

    /// Collects the reports of all members, and evaluates them in the background.
    ///
    /// - Parameter request: `nil` if no reports are needed.
    private func respond<Response>(
        to call: ServerCall<Response>, _ request: UsageRequest?, gate: SurveyGate,
        _ evaluate: @escaping @Sendable ([UsageReport], CallContext) -> Response
    ) {
        gate.enter(on: call.eventLoop).assumeIsolated().whenSuccess { ticket in
            guard call.isOpen else { return }
            guard let ticket else { return call.fail(.tooManyRequests) }
            let reports = request.map { survey.reports($0, peers: peers, on: call.eventLoop) }
            (reports ?? call.eventLoop.makeSucceededFuture([])).assumeIsolated().whenComplete {
                result in
                guard call.isOpen else { return }
                guard case .success(let reports) = result else { return call.fail(.memberStops) }
                call.readInBackground(on: handler.reads.longReads) { context in
                    withExtendedLifetime(ticket) { evaluate(reports, context) }
                } then: {
                    call.respond($0)
                }
            }
        }
    }
}
