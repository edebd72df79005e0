//  Runs a procedure on one member.

import EtcdProto
import EtcdReplica
package import EtcdStateMachine
package import RuntimeCore

/// Runs one procedure: passes its queries to the replica, applies timeouts to them, and matches
/// replies and responses with their queries. The caller (the driver) provides a timer, a reply port
/// and the network.
package struct Coordinator<Body: CoordinatedProcedure> {
    package enum Input {
        /// The first input. It carries the procedure's first step if the caller has already run
        /// that step. A caller can do so to avoid creating a driver for a procedure that finishes
        /// at once.
        case start(CoordinatorStep<Body.Outcome>?)
        /// The timer has fired. Ignored before `wakeAt`.
        case wake
        case termStarted
        case reply(Reply, token: UInt64)
        case response(PeerResponse, number: Int)
    }

    package enum Output {
        /// Send this query to a peer. The driver must pass the response back with the same number.
        case send(PeerQuery, number: Int)
        case finished(Body.Outcome)
    }

    private struct OpenQuery {
        let token: UInt64
        let request: RequestID?
        let deadline: Instant?
    }

    private let handler: RequestHandler
    /// The procedure; `nil` after it has ended.
    private var procedure: Body?
    /// The number of the latest query.
    private var queries = 0
    /// The query to which the replica has yet to reply.
    private var open: OpenQuery?

    package init(_ procedure: Body, handler: RequestHandler) {
        self.procedure = procedure
        self.handler = handler
    }

    /// When the driver must pass `.wake`; `nil` for never.
    package var wakeAt: Instant? {
        guard let deadline = open?.deadline else { return procedure?.wakeAt }
        return min(deadline, procedure?.wakeAt ?? deadline)
    }

    /// Processes an input, and returns what the driver must do, if anything. Inputs after the end
    /// of the procedure are ignored.
    ///
    /// - Parameter address: returns an address with a new token, for a query to the replica.
    package mutating func run(_ input: Input, now: Instant, address: () -> ReplyAddress) -> Output?
    {
        var step = step(after: input, now: now)
        while true {
            switch step {
            case nil, .wait?: return nil
            case .ask(.replica(let query))?:
                closeQuery()
                guard let error = start(query, address(), now: now) else { return nil }
                step = procedure?.run(.rejected(error), now: now)
            case .ask(.peer(let query))?:
                closeQuery()
                return .send(query, number: queries)
            case .finish(let outcome)?:
                cancel()
                return .finished(outcome)
            }
        }
    }

    /// Ends the procedure without an outcome.
    package mutating func cancel() {
        closeQuery()
        procedure = nil
    }

    private mutating func step(after input: Input, now: Instant) -> CoordinatorStep<Body.Outcome>? {
        guard procedure != nil else { return nil }
        let event: CoordinatorEvent
        switch input {
        case .start(let step): return step ?? procedure?.run(.wake, now: now)
        case .wake:
            if let due = procedure?.wakeAt, due <= now { return procedure?.run(.wake, now: now) }
            guard let deadline = open?.deadline, deadline <= now else { return nil }
            closeQuery()
            event = .reply(.failed(.timeout))
        case .termStarted: event = .termStarted
        case .reply(let reply, let token):
            guard open?.token == token else { return nil }
            open = nil
            event = .reply(reply)
        case .response(let response, let number):
            event = number == queries ? .response(response) : .lateResponse(response)
        }
        return procedure?.run(event, now: now)
    }

    /// Passes a query to the replica. Returns an error if the replica rejects it.
    private mutating func start(_ query: ReplicaQuery, _ address: ReplyAddress, now: Instant)
        -> ServerError?
    {
        let result: Result<RequestID, ServerError>
        switch query {
        case .barrier: result = handler.reads.linearizableBarrier(address: address)
        case .applied(let index): result = handler.reads.awaitApplied(index, address: address)
        case .checkpoint(let checkpoint, let term):
            result = handler.proposer.propose(
                .leaseCheckpoint(LeaseCheckpointRequest(checkpoints: [checkpoint])),
                forwarding: .leaderOnly(term), CallContext(), address)
        case .beginComparison:
            result = handler.proposer.propose(
                LineageChange.comparison.request, CallContext(), address)
        case .hash(let request):
            let error = handler.maintenance.hashKV(request, address: address)
            if error == nil { open = OpenQuery(token: address.token, request: nil, deadline: nil) }
            return error
        }
        switch result {
        case .failure(let error): return error
        case .success(let request):
            let deadline = now.advanced(byMilliseconds: handler.requestTimeoutMilliseconds)
            open = OpenQuery(token: address.token, request: request, deadline: deadline)
            return nil
        }
    }

    /// Stops waiting for the latest query.
    private mutating func closeQuery() {
        if let request = open?.request { handler.proposer.unregister(request) }
        open = nil
        queries += 1
    }
}
