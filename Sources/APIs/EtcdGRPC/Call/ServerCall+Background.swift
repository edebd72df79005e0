//  Calls that read on a background thread.

import EtcdHTTPServer
import EtcdRequests
import EtcdStateMachine
import NIOCore
import Synchronization

extension ServerCall {
    /// Reads in the background, and passes the result to `body` on the event loop unless the call
    /// has ended by then.
    func readInBackground<Outcome: Sendable>(
        on executor: BoundedExecutor, _ read: @escaping @Sendable (CallContext) -> Outcome,
        then body: @escaping (Outcome) -> Void
    ) {
        let loop = eventLoop
        let bound = NIOLoopBound(body, eventLoop: loop)
        let context = context
        let cancellation = CancellationFlag()
        onClose = { cancellation.set() }
        let isTaken = executor.submit(for: metadata.connection.remoteAddress) {
            // The client may have disconnected while the read was queued.
            let outcome = cancellation.isSet ? nil : read(context)
            loop.execute { if let outcome, !cancellation.isSet { bound.value(outcome) } }
        }
        if !isTaken { fail(.tooManyRequests) }
    }
}

/// Tells a background thread that the client no longer waits for its result.
private final class CancellationFlag: Sendable {
    private let hasEnded = Atomic<Bool>(false)

    var isSet: Bool { hasEnded.load(ordering: .sequentiallyConsistent) }

    func set() { hasEnded.store(true, ordering: .sequentiallyConsistent) }
}
