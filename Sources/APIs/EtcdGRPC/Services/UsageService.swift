//  The Usage service, which etcd does not have: the clients of all members (Usage.md).

import EtcdMembership
import EtcdNet
import EtcdProto
package import EtcdRequests
package import EtcdUsage
import NIOCore
import RuntimeCore

package struct UsageService: Sendable {
    private static let name = "etcdswift.Usage"
    private static let prefixBytesMax = 32 << 10

    private let handler: RequestHandler
    private let survey: UsageSurvey
    private let peers: any PeerUsageSource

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
        respond(to: call, request) { reports, _ in survey.clients(request, in: reports) }
    }

    @Sendable private func top(_ request: TopRequest, _ call: ServerCall<UsageReport>) {
        respond(to: call, UsageRequest()) { reports, _ in survey.top(request, in: reports) }
    }

    @Sendable private func leases(_ search: LeaseSearch, _ call: ServerCall<OwnedLeases>) {
        var request = UsageRequest()
        request.isLeasesOnly = true
        request.lease = search.id
        call.catchUp(on: handler, isLocal: true) { [request] in
            call.verifyV2Token(on: handler) {
                respond(to: call, request) { survey.leases(search, in: $0, $1) }
            }
        }
    }

    /// Collects the reports of all members, and evaluates them in the background.
    private func respond<Response>(
        to call: ServerCall<Response>, _ request: UsageRequest,
        _ evaluate: @escaping @Sendable ([UsageReport], CallContext) -> Response
    ) {
        // The reports grow with the clients and so with their budget. Few surveys run at once.
        let bytes = min(call.memory.budget.limit / 8, 64 << 20)
        call.withMemory(bytes, .responses) {
            survey.reports(request, peers: peers, on: call.eventLoop).assumeIsolated().whenComplete
            { result in
                guard call.isOpen else { return }
                guard case .success(let reports) = result else { return call.fail(.memberStops) }
                call.readInBackground(on: handler.reads.longReads) {
                    evaluate(reports, $0)
                } then: {
                    call.respond($0)
                }
            }
        }
    }
}
