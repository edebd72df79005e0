//  Handles requests of other members apart from Raft messages: leases, promotions, hashes.

import EtcdFrontEnd
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdServer
import EtcdTransport
import NIOCore
import Raft
import RuntimeCore
import Synchronization

struct ReplicaPeerServices: PeerServices {
    let handler: RequestHandler
    /// That of any loop, on which requests wait.
    let dispatcher: ReplyDispatcher
    let relay: any QueryRelay

    private var loop: any EventLoop { dispatcher.eventLoop }

    func renewLease(_ id: Int64, done: @escaping Done<Int64>) {
        serve(.renew(id)) { done($0.map(\.ttl)) }
    }

    func leaseTimeToLive(
        _ id: Int64, withKeys: Bool, done: @escaping Done<LeaseTimeToLiveResponse>
    ) {
        serve(.timeToLive(id, withKeys: withKeys), done: done)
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

    func promote(_ id: MemberID, token: String?, done: @escaping Done<[Member]>) {
        if let rejection = handler.adminPermissionError(CallContext(token: token)) {
            return done(.failure(.failed(rejection.text)))
        }
        let waiting = ReplyFuture(loop, limit: limit)
        switch handler.promoteMember(id, address: waiting.address) {
        case .failure(let error): done(.failure(PeerServiceError(promotion: error)))
        case .success(let request):
            waiting.whenReplied { reply in
                if reply == nil { handler.unregister(request) }
                switch reply {
                case .members(let members)?: done(.success(members))
                case .failed(let error)?: done(.failure(PeerServiceError(promotion: error)))
                default: done(.failure(.timeout))
                }
            }
        }
    }

    func hashKV(revision: Int64, done: @escaping Done<HashKVResponse>) {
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
        let request = HashKVRequest(revision: revision)
        if let error = handler.hashKV(request, address: reply.address) {
            reply.give(.failed(error))
        }
    }

    func status() -> StatusResponse { handler.statusResponse() }

    func downgradeEnabled(done: @escaping Done<Bool>) {
        let waiting = ReplyFuture(loop, limit: limit)
        switch handler.linearizableBarrier(address: waiting.address) {
        case .failure(let error): done(.failure(.failed(error.text)))
        case .success(let request):
            waiting.whenReplied { reply in
                if reply == nil { handler.unregister(request) }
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

/// A port for a single reply, or for the end of the wait.
final class ReplyFuture: ReplyPort {
    private enum State {
        case waiting
        case wanted(@Sendable (Reply?) -> Void)
        /// The reply arrived before `whenReplied`.
        case early(Reply?)
        case done
    }

    let number = -1
    private let state = Mutex(State.waiting)

    /// - Parameter limit: the timeout, after which the reply is `nil`; `nil` for no timeout.
    init(_ loop: any EventLoop, limit: TimeAmount?) {
        guard let limit else { return }
        loop.scheduleTask(in: limit) { [weak self] in self?.give(nil) }
    }

    var address: ReplyAddress { ReplyAddress(port: self, token: 0) }

    /// Calls `body` once, now or later, on any thread.
    func whenReplied(_ body: @escaping @Sendable (Reply?) -> Void) {
        let early: Reply?? = state.withLock { state in
            switch state {
            case .waiting:
                state = .wanted(body)
                return nil
            case .early(let reply):
                state = .done
                return .some(reply)
            case .wanted, .done: return nil
            }
        }
        if let early { body(early) }
    }

    func deliver(_ replies: [AddressedReply]) { for each in replies { give(each.reply) } }

    func give(_ reply: Reply?) {
        let body: (@Sendable (Reply?) -> Void)? = state.withLock { state in
            switch state {
            case .waiting:
                state = .early(reply)
                return nil
            case .wanted(let body):
                state = .done
                return body
            case .early, .done: return nil
            }
        }
        body?(reply)
    }
}
