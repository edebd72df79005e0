//  Runs a procedure on an event loop.

package import EtcdRequests
package import EtcdStateMachine
package import NIOCore
package import RuntimeCore

/// Sends the queries of procedures to other members. The daemon implements it with the peer client.
package protocol QueryRelay: Sendable {
    /// The future belongs to `eventLoop`. Its error counts as the response `.failed`.
    func send(_ query: PeerQuery, on eventLoop: any EventLoop) -> EventLoopFuture<PeerResponse>
}

/// The timer, reply port and network of a `Coordinator`. Use on the dispatcher's loop only. It
/// keeps itself alive while the procedure waits.
package final class ProcedureDriver<Body: CoordinatedProcedure>: ReplyReceiver {
    private var coordinator: Coordinator<Body>
    private let dispatcher: ReplyDispatcher
    private let relay: any QueryRelay
    private var done: ((Body.Outcome) -> Void)?
    /// The registration for the latest query to the replica.
    private var token: UInt64?
    private var timer: (due: Instant, task: Scheduled<Void>)?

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

    /// Passes an input, `.start` at first. May call `done` before it returns.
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

    /// Not called: the coordinator limits the time of queries.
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
        timer?.task.cancel()
        timer = nil
        guard let due else { return }
        let deadline = NIODeadline.uptimeNanoseconds(due.nanoseconds)
        let task = dispatcher.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) {
            self.timer = nil
            self.run(.wake)
        }
        timer = (due, task)
    }
}

extension EventLoop {
    /// The time of the procedures on this loop.
    package var instant: Instant { Instant(nanoseconds: now.uptimeNanoseconds) }
}
