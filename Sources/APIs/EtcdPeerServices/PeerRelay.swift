//  Sends requests to the peer ports of other members.

package import EtcdDataDirectory
import EtcdGRPC
import EtcdHTTP
import EtcdHTTPClient
package import EtcdMembership
package import EtcdProto
import EtcdRequestDispatch
package import EtcdRequests
import EtcdStateMachine
package import EtcdTLS
package import EtcdTransport
package import NIOCore
package import Raft

package struct PeerRelay: QueryRelay, PromotionRelay, PeerStatusSource {
    private let client: PeerServiceClient
    private let queries: ClusterQueries
    private let transport: PeerTransport
    private let limit: TimeAmount
    private let clientOptions: TLSOptions

    /// - Parameter clientOptions: the certificates for the client ports of the peers.
    package init(
        queries: ClusterQueries, transport: PeerTransport, handler: RequestHandler,
        clientOptions: TLSOptions
    ) {
        self.clientOptions = clientOptions
        client = PeerServiceClient(
            client: queries.client, clusterID: handler.members.clusterID,
            lineage: { handler.v3.lineageID }, loop: queries.loop)
        self.queries = queries
        self.transport = transport
        limit = .milliseconds(Int64(clamping: handler.requestTimeoutMilliseconds))
    }

    package func send(_ query: PeerQuery, on loop: any EventLoop) -> EventLoopFuture<PeerResponse> {
        switch query {
        case .lease(.renew(let id), let leader, let patience):
            client.keepAlive(id, at: leader, on: loop, timeout: limit, patience: short(patience))
                .map { .lease(LeaseTimeToLiveResponse(id: id, ttl: $0)) }
                .recover { .failed(ServerError(relayed: $0)) }
        case .lease(.timeToLive(let id, let withKeys), let leader, let patience):
            client.timeToLive(
                id, withKeys: withKeys, at: leader, on: loop,
                timeout: limit, patience: short(patience)
            )
            .map { .lease($0) }.recover { .failed(ServerError(relayed: $0)) }
        case .leaseTimes(let member, let term, let timeout):
            client.leaseTimes(
                term: term, at: member.peerURLs, on: loop,
                timeout: .milliseconds(Int64(clamping: timeout))
            ).map { .leaseTimes($0) }
        case .hash(let member, let request, let timeout):
            client.hashKV(
                request, at: member.peerURLs, on: loop,
                timeout: .milliseconds(Int64(clamping: timeout))
            ).map { .hash($0) }
        case .status(let member): status(of: member, on: loop).map { .status($0) }
        case .revisions(let member, let index):
            loop.makeFutureWithTask {
                // A new client reads the certificates again, which may have been renewed.
                let client = HTTPClient(loops: loop, tls: try TLSContext(clientOptions))
                defer { client.shutdown() }
                return await ClusterQueries(client: client, loop: loop)
                    .revisions(of: member, after: index).map { .revisions($0) } ?? .failed(.timeout)
            }
        case .version(let member, let timeout):
            queries.versions(
                from: member.peerURLs[...], on: loop,
                timeout: .milliseconds(Int64(clamping: timeout))
            ).map { versions in
                guard let versions else { return .failed(.timeout) }
                transport.note(versions.program, of: member.id)
                return .version(versions.server)
            }
        }
    }

    /// Returns the time limit of an attempt, or `nil` if it may take the whole request timeout.
    private func short(_ milliseconds: UInt64) -> TimeAmount? {
        let patience = TimeAmount.milliseconds(Int64(clamping: milliseconds))
        return patience < limit ? patience : nil
    }

    package func promote(
        _ member: MemberID, leader: [String], token: String?, on loop: any EventLoop
    ) -> EventLoopFuture<[Member]> {
        client.promote(member, token: token, at: leader, on: loop, timeout: limit)
            .flatMapErrorThrowing { throw ServerError(relayed: $0) }
    }

    package func status(of member: Member, on loop: any EventLoop) -> EventLoopFuture<
        StatusResponse
    > {
        client.status(at: member.peerURLs, on: loop, timeout: .seconds(1))
    }

    package func wait(of member: Member, on loop: any EventLoop) -> EventLoopFuture<MemberWait?> {
        let waits = member.peerURLs.map { url in
            queries.client.execute(
                HTTPClientRequest(origin: url, target: MemberWait.path), on: loop,
                timeout: .seconds(1), maximumBody: 16 << 10
            ).map { $0.status == 200 ? MemberWait(text: String(buffer: $0.body)[...]) : nil }
                .recover { _ in nil }
        }
        return EventLoopFuture.whenAllSucceed(waits, on: loop).map { $0.compactMap(\.self).first }
    }
}

extension ServerError {
    /// Converts an error of a forwarded request to the client's error.
    init(relayed error: any Error) {
        self =
            switch error as? PeerServiceError {
            case .leaseNotFound: .leaseNotFound
            case .notPrimary: .notPrimaryLessor
            case .notCaughtUp: .timeoutWaitingForApply
            case .timeout: .timeout
            case .memberNotFound: .memberNotFound(0)
            case .memberNotLearner: .memberNotLearner
            case .learnerNotReady: .learnerNotReady
            // The local queue of requests for the leader is full, or the leader is overloaded.
            case .failed(let text) where text.contains("too many requests"): .tooManyRequests
            default: .other("\(error)")
            }
    }
}
