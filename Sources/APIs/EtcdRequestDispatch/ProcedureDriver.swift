//  Runs a procedure on an event loop. A procedure is a state machine that queries the replica or
//  other members, one step at a time.

import EtcdNet
package import EtcdRequests
package import EtcdStateMachine
package import NIOCore
package import RuntimeCore

/// Sends the queries of procedures to other members. A running member implements it with
/// `PeerRelay`.
package protocol QueryRelay: Sendable {
    /// Sends one query. The future belongs to `eventLoop`, and its error counts as the response
    /// `.failed`.
    func send(_ query: PeerQuery, on eventLoop: any EventLoop) -> EventLoopFuture<PeerResponse>
}

/// Runs one procedure, and provides the timer, the reply port and the network that its
/// `Coordinator` needs. Use on the dispatcher's event loop only. It keeps itself alive while the
/// procedure waits.
package final class ProcedureDriver<Body: CoordinatedProcedure>: ReplyReceiver {
    private var coordinator: Coordinator<Body>
    private let dispatcher: ReplyDispatcher
    private let relay: any QueryRelay
    private var done: ((Body.Outcome) -> Void)?
    /// The registration for the latest query to the replica.
    private var token: UInt64?
    private var timer: (due: Instant, task: TimerQueue.Timer)?

    /// - Parameter done: called once with the outcome, unless `cancel` comes first.
    package init(
        _ procedure: Body, handler: RequestHandler, dispatcher: ReplyDispatcher,
        relay: any QueryRelay, done: @escaping (Body.Outcome) -> Void
    ) {
        coordinator = Coordinator(procedure, handler: handler)
        self.dispatcher = dispatcher
        self.relay = relay
        self.done = done
    }

    /// Passes an input to the procedure. The first input must be `.start`. May call `done` before
    /// it returns.
    package func run(_ input: Coordinator<Body>.Input) {
        let loop = dispatcher.eventLoop
        let output = coordinator.run(input, now: loop.instant, address: newAddress)
        setTimer()
        switch output {
        case nil: break
        case .send(let query, let number)?:
            relay.send(query, on: loop).assumeIsolated().whenComplete { result in
                switch result {
                case .success(let response): self.run(.response(response, number: number))
                case .failure(let error):
                    let error = error as? ServerError ?? .other("\(error)")
                    self.run(.response(.failed(error), number: number))
                }
            }
        case .finished(let outcome)?:
            let done = done
            cancel()
            done?(outcome)
        }
    }

    package func cancel() {
        coordinator.cancel()
        setTimer()
        if let token { dispatcher.cancel(token) }
        token = nil
        done = nil
    }

    package func receive(_ reply: Reply, token: UInt64) { run(.reply(reply, token: token)) }

    /// Never called: queries are registered without a timeout, because the coordinator has its own.
    package func timedOut(token: UInt64) {}

    private func newAddress() -> ReplyAddress {
        if let token { dispatcher.cancel(token) }
        let next = dispatcher.register(self, timeoutMilliseconds: nil)
        token = next
        return ReplyAddress(port: dispatcher, token: next)
    }

    private func setTimer() {
        let due = coordinator.wakeAt
        guard due != timer?.due else { return }
        let timers = dispatcher.timers.value
        timers.cancel(timer.take()?.task)
        guard let due else { return }
        let deadline = NIODeadline.uptimeNanoseconds(due.nanoseconds)
        let task = timers.schedule(at: deadline) {
            self.timer = nil
            self.run(.wake)
        }
        timer = (due, task)
    }
}

extension EventLoop {
    /// The current time of this event loop, in the form that procedures use.
    package var instant: Instant { Instant(nanoseconds: now.uptimeNanoseconds) }
}
