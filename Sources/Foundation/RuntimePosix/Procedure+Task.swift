//  Runs a procedure in the calling task. For procedures that have no `wakeAt` while they wait for a
//  response; the others run on an event loop.

package import RuntimeCore

extension Procedure {
    /// Runs the procedure to its end, and sleeps whenever it waits.
    ///
    /// - Parameter perform: executes a query, and returns its response if it has one.
    /// - Throws: the errors of `perform`, and `CancellationError`.
    package mutating func drive(_ perform: (Query) async throws -> Event?) async throws -> Outcome {
        let clock = SystemClock()
        while true {
            if let outcome = try await wake(by: clock, perform) { return outcome }
            try Task.checkCancellation()
            guard let wakeAt else { preconditionFailure("the procedure waits for nothing") }
            try await Task.sleep(for: .nanoseconds(wakeAt.nanoseconds(since: clock.monotonic())))
        }
    }

    /// Runs the procedure until it finishes or has to wait. Returns its outcome, or `nil` if it
    /// waits for its `wakeAt`.
    package mutating func wake(by clock: any Clock, _ perform: (Query) async throws -> Event?)
        async throws -> Outcome?
    {
        var event = Event.wake
        while true {
            let step = run(event, now: clock.monotonic())
            // Check only after the step, so that the procedure has logged any change it has
            // completed.
            try Task.checkCancellation()
            switch step {
            case .wait: return nil
            case .finish(let outcome): return outcome
            case .ask(let query):
                guard let response = try await perform(query) else { return nil }
                event = response
            }
        }
    }
}
