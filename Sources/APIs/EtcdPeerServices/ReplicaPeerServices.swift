//  Handles requests of other members apart from Raft messages: leases, promotions, hashes.

import EtcdLease
import EtcdMVCC
package import EtcdMembership
package import EtcdProto
package import EtcdRequestDispatch
package import EtcdRequests
import EtcdStateMachine
package import EtcdTransport
import NIOCore
package import Raft
package import RuntimeCore

package struct ReplicaPeerServices: PeerServices {
    private let handler: RequestHandler
    private let dispatcher: ReplyDispatcher
    private let relay: any QueryRelay
    private let background: any BackgroundPool

    /// - Parameters:
    ///   - dispatcher: the dispatcher of any event loop. The requests wait on that loop.
    ///   - background: sorts and encodes the keys of a lease, of which there may be millions.
    package init(
        handler: RequestHandler, dispatcher: ReplyDispatcher, relay: any QueryRelay,
        background: any BackgroundPool
    ) {
        self.handler = handler
        self.dispatcher = dispatcher
        self.relay = relay
        self.background = background
    }

    private var loop: any EventLoop { dispatcher.eventLoop }

    package func renewLease(_ id: Int64, done: @escaping Done<Int64>) {
        serve(.renew(id)) { done($0.map(\.ttl)) }
    }

    package func leaseTimeToLive(
        _ id: Int64, withKeys: Bool, done: @escaping Done<LeaseTimeToLiveResponse>
    ) {
        serve(.timeToLive(id, withKeys: false)) { result in
            guard withKeys, case .success(let lease) = result else { return done(result) }
            background.submit {
                let lessor = handler.v3.lessor
                guard
                    let view = lessor.timeToLive(id, withKeys: true, now: handler.clock.monotonic())
                else { return done(.failure(.leaseNotFound)) }
                var lease = lease
                lease.ttl = min(lease.ttl, view.ttl)
                lease.keys = view.keys
                done(.success(lease))
            }
        }
    }

    package func leaseTimes(_ request: LeaseTimesRequest) -> LeaseTimes? {
        handler.leases.handOver(request)
    }

    private func serve(_ request: LeaseQuery.Request, done: @escaping Done<LeaseTimeToLiveResponse>)
    {
        var query = LeaseQuery(request, from: .peer, handler: handler)
        let step = query.run(.wake, now: loop.instant)
        if case .finish(let outcome) = step {
            return done(outcome.mapError { PeerServiceError(lease: $0) })
        }
        loop.execute { [query] in
            ProcedureDriver(query, handler: handler, dispatcher: dispatcher, relay: relay) {
                done($0.mapError { PeerServiceError(lease: $0) })
            }.run(.start(step))
        }
    }

    package func promote(
        _ id: MemberID, token: String?, isPermitted: Bool, done: @escaping Done<[Member]>
    ) {
        if !isPermitted,
            let rejection = handler.access.denial(.administrator, CallContext(token: token))
        {
            return done(.failure(.failed(rejection.text)))
        }
        let waiting = ReplyFuture(loop, limit: limit)
        switch handler.cluster.promoteMember(id, address: waiting.address) {
        case .failure(let error): done(.failure(PeerServiceError(promotion: error)))
        case .success(let request):
            waiting.whenReplied { reply in
                if reply == nil { handler.proposer.unregister(request) }
                switch reply {
                case .members(let members)?: done(.success(members))
                case .failed(let error)?: done(.failure(PeerServiceError(promotion: error)))
                default: done(.failure(.timeout))
                }
            }
        }
    }

    package func hashKV(_ request: HashKVRequest, done: @escaping Done<HashKVResponse>) {
        let reply = ReplyFuture(loop, limit: nil)
        reply.whenReplied { reply in
            switch reply {
            case .v3(.success(.hashKV(let response)))?: done(.success(response))
            case .v3(.failure(.compacted))?: done(.failure(.revisionCompacted))
            case .v3(.failure(.futureRevision))?: done(.failure(.revisionInFuture))
            case .v3(.failure(let error))?, .failed(let error)?:
                done(.failure(.failed(error.text)))
            default: done(.failure(.timeout))
            }
        }
        if let error = handler.maintenance.hashKV(request, address: reply.address) {
            reply.complete(.failed(error))
        }
    }

    package func status() -> StatusResponse { handler.maintenance.statusResponse() }

    package func downgradeEnabled(done: @escaping Done<Bool>) {
        let waiting = ReplyFuture(loop, limit: limit)
        switch handler.reads.linearizableBarrier(address: waiting.address) {
        case .failure(let error): done(.failure(.failed(error.text)))
        case .success(let request):
            waiting.whenReplied { reply in
                if reply == nil { handler.proposer.unregister(request) }
                switch reply {
                case .barrier?: done(.success(handler.v3.downgrade.isEnabled))
                case .failed(let error)?: done(.failure(.failed(error.text)))
                default: done(.failure(.timeout))
                }
            }
        }
    }

    private var limit: TimeAmount {
        .milliseconds(Int64(clamping: handler.requestTimeoutMilliseconds))
    }
}

extension PeerServiceError {
    init(lease error: ServerError) {
        self =
            switch error {
            case .leaseNotFound: .leaseNotFound
            case .timeoutWaitingForApply: .notCaughtUp
            case .timeout: .timeout
            default: .notPrimary
            }
    }

    init(promotion error: ServerError) {
        self =
            switch error {
            case .memberNotFound, .memberIDRemoved: .memberNotFound
            case .memberNotLearner: .memberNotLearner
            case .learnerNotReady: .learnerNotReady
            case .timeout: .timeout
            default: .failed(error.text)
            }
    }
}
