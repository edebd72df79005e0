//  Runs a role whose outputs are requests, in the calling task.

import RuntimeCore
import RuntimePosix

extension Role {
    /// Runs the role until it neither waits for a response nor has a `wakeAt`.
    ///
    /// - Parameter perform: executes an output, and returns the response if it has one.
    mutating func drive(_ perform: (Output) async throws -> Input?) async throws {
        let clock = SystemClock()
        var inputs: [Input] = []
        while true {
            var outputs: [Output] = []
            run(inputs, now: clock.now(), outputs: &outputs)
            inputs = []
            // Only now, so that the role has logged a change that it has completed.
            try Task.checkCancellation()
            for output in outputs {
                if let response = try await perform(output) { inputs.append(response) }
            }
            guard inputs.isEmpty else { continue }
            guard let wakeAt else { return }
            try await Task.sleep(for: .nanoseconds(wakeAt.nanoseconds(since: clock.monotonic())))
        }
    }
}
