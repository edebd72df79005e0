//  Lease requests that only the leader can serve. Other members forward them over the leader's peer
//  URLs. Without a response, they retry until the request timeout.

import EtcdFrontEnd
package import EtcdProto
import EtcdServer
package import NIOCore
import RuntimeCore

/// Forwards requests to the leader's `/leases` (Protocol/peer-and-disk.md). The daemon implements
/// it with the peer client.
///
/// `leader` contains the leader's peer URLs, to be tried in order. Futures fail with
/// `ServerError.leaseNotFound` if the leader does not know the lease, and with any other error if
/// the request failed.
package protocol LeaderRelay: Sendable {
    /// Renews a lease. Returns its TTL.
    func keepAlive(_ id: Int64, leader: [String], on eventLoop: any EventLoop)
        -> EventLoopFuture<Int64>
    /// Returns the remaining TTL of a lease. The header may be empty.
    func timeToLive(
        _ request: LeaseTimeToLiveRequest, leader: [String], on eventLoop: any EventLoop
    ) -> EventLoopFuture<LeaseTimeToLiveResponse>
}

/// One lease request. Confined to its event loop.
final class LeaseQuery<Response: Sendable>: ReplyReceiver {
    /// Pause between attempts, as in etcd.
    static var retryMilliseconds: Int64 { 50 }
    static var leaderCheckMilliseconds: Int64 { 200 }

    private let handler: RequestHandler
    private let dispatcher: ReplyDispatcher
    private let here: (_ isConfirmed: Bool, () -> ReplyAddress) -> LeaseResponse<Response>
    private let elsewhere: ([String]) -> EventLoopFuture<Response>
    private var done: ((Result<Response, ServerError>) -> Void)?
    private var token: UInt64?
    /// A response that is valid once its lease checkpoint is applied.
    private var pending: (request: RequestID, response: Response)?
    /// The ReadIndex request that confirms that this member leads and is up to date.
    private var barrier: RequestID?
    /// The number of the latest attempt. The failures of earlier ones are ignored.
    private var attempts = 0

    init(
        handler: RequestHandler, dispatcher: ReplyDispatcher,
        here: @escaping (_ isConfirmed: Bool, () -> ReplyAddress) -> LeaseResponse<Response>,
        elsewhere: @escaping ([String]) -> EventLoopFuture<Response>
    ) {
        self.handler = handler
        self.dispatcher = dispatcher
        self.here = here
        self.elsewhere = elsewhere
    }

    /// Calls `done` once, unless `cancel` comes first; on the leader usually before it returns.
    func run(_ done: @escaping (Result<Response, ServerError>) -> Void) {
        self.done = done
        attempt()
    }

    func cancel() {
        done = nil
        release()
    }

    private func attempt(isConfirmed: Bool = false) {
        guard done != nil else { return }
        attempts += 1
        let number = attempts
        switch here(isConfirmed, { self.address() }) {
        case .here(let response): finish(.success(response))
        case .afterCheckpoint(let request, let response): pending = (request, response)
        case .afterBarrier(let request): barrier = request
        case .forward(let leader):
            startClock()
            elsewhere(leader).hop(to: dispatcher.eventLoop).assumeIsolated().whenComplete {
                outcome in
                switch outcome {
                case .success(let response): self.finish(.success(response))
                case .failure(ServerError.leaseNotFound): self.finish(.failure(.leaseNotFound))
                case .failure: if number == self.attempts { self.attemptLater() }
                }
            }
            attemptIfReplaced(leader, attempt: number)
        case .failed(.noLeader), .failed(.notPrimaryLessor):
            startClock()
            attemptLater()
        case .failed(let error): finish(.failure(error))
        }
    }

    /// Does not wait for a leader that has stopped responding once another one is elected: a lease
    /// may be shorter than the timeout of the forwarded request.
    private func attemptIfReplaced(_ leader: [String], attempt number: Int) {
        dispatcher.eventLoop.assumeIsolated().scheduleTask(
            in: .milliseconds(Self.leaderCheckMilliseconds)
        ) {
            guard self.done != nil, number == self.attempts else { return }
            if self.handler.leaderURLs == leader {
                self.attemptIfReplaced(leader, attempt: number)
            } else {
                self.attempt()
            }
        }
    }

    private func attemptLater() {
        guard done != nil else { return }
        attempts += 1
        dispatcher.eventLoop.assumeIsolated().scheduleTask(
            in: .milliseconds(Self.retryMilliseconds)
        ) {
            self.attempt()
        }
    }

    private func startClock() {
        guard token == nil else { return }
        token = dispatcher.register(self, timeoutMilliseconds: handler.requestTimeoutMilliseconds)
    }

    private func address() -> ReplyAddress {
        startClock()
        return ReplyAddress(port: dispatcher, token: token ?? 0)
    }

    func receive(_ reply: Reply, token: UInt64) {
        if barrier != nil {
            barrier = nil
            if case .barrier = reply { attempt(isConfirmed: true) } else { attemptLater() }
            return
        }
        guard let pending else { return }
        switch reply {
        case .v3(.success): finish(.success(pending.response))
        case .failed(.notLeader):
            // The member lost its leadership before the checkpoint was applied.
            self.pending = nil
            attemptLater()
        case .v3(.failure(let error)), .failed(let error): finish(.failure(error))
        default: finish(.failure(.unknownMethod))
        }
    }

    func timedOut(token: UInt64) {
        self.token = nil
        finish(.failure(handler.knowsLeader ? .timeout : .noLeader))
    }

    private func finish(_ outcome: Result<Response, ServerError>) {
        let callback = done
        done = nil
        release()
        callback?(outcome)
    }

    private func release() {
        if let token { dispatcher.cancel(token) }
        token = nil
        if let barrier { handler.unregister(barrier) }
        barrier = nil
        if let pending { handler.unregister(pending.request) }
        pending = nil
    }
}
