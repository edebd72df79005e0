//  Ends a part of a command when the process is interrupted.

import EtcdClient
import EtcdNet
import UnixSignals

/// A trap for SIGINT and SIGTERM. Once it exists, these signals no longer end the process, so that
/// a command can release its lock first.
struct Interruption: Sendable {
    private let trap: Task<Void, Never>

    init() async {
        let signals = await UnixSignalsSequence(trapping: .sigint, .sigterm)
        trap = Task { for await _ in signals { return } }
    }

    /// Returns once a signal has arrived, or when the task is cancelled.
    func wait() async {
        // Awaiting `trap.value` would ignore cancellation, which the iteration of a stream does
        // not.
        let (arrival, continuation) = AsyncStream<Never>.makeStream()
        Task {
            await trap.value
            continuation.finish()
        }
        for await _ in arrival {}
    }

    /// Runs `work`. After a signal, cancels it and throws `GRPCStatus.canceled`.
    func cancelling<Value: Sendable>(
        _ work: @escaping @Sendable () async throws(GRPCStatus) -> Value
    ) async throws(GRPCStatus) -> Value {
        try await firstToFinish(work) { () throws(GRPCStatus) in
            await wait()
            throw .canceled
        }
    }
}
