//  `lock`: holds a lock until it is interrupted, or while a command runs.

import EtcdClient
import EtcdCommandLine
import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore

enum LockCommand {
    static let command = ToolCommand(
        use: "lock <lockname> [exec-command arg1 arg2 ...]", short: "Acquires a named lock",
        group: V3Program.concurrency,
        flags: [.signed("ttl", "timeout for session", initial: 10)],
        body: { invocation in
            guard let name = invocation.arguments.first else {
                throw ToolError.arguments(
                    "lock takes a lock name argument and an optional command to execute")
            }
            let context = try await CommandContext(invocation)
            let command = Array(invocation.arguments.dropFirst())
            do throws(GRPCStatus) {
                return try await Session.run(context.cluster, seconds: invocation.signed("ttl")) {
                    (session) throws(GRPCStatus) in
                    let interruption = await Interruption()
                    let (lock, state) = try await acquire(
                        ArgumentText.bytes(name), in: session, until: interruption)
                    return try await lock.hold {
                        if command.isEmpty {
                            try? context.output.show(state)
                            await interruption.wait()
                            return 0
                        }
                        return await run(command, lock, state, margin: session.margin)
                    }
                }
            } catch {
                throw ToolError(error)
            }
        })

    /// Waits for a lock or for the leadership of an election, and returns it with its key.
    static func acquire(
        _ name: Bytes, value: Bytes = .empty, in session: Session, until interruption: Interruption
    ) async throws(GRPCStatus) -> (Lock, RangeResponse) {
        try await interruption.cancelling { () throws(GRPCStatus) in
            let lock = try await Lock(name, value: value, in: session)
            var progress: ProgressLine?
            defer { progress?.finish() }
            let state = try await lock.acquire { ahead in
                progress?.finish()
                progress = ProgressLine("waiting for the owner of \(ahead.text)")
            }
            return (lock, state)
        }
    }

    /// Returns the exit code of the command. If the task is cancelled because the lock is lost, the
    /// command and its descendants are ended within `margin`.
    private static func run(
        _ command: [String], _ lock: Lock, _ state: RangeResponse, margin: TimeAmount
    ) async -> Int32 {
        do throws(ChildProcess.Failure) {
            try await ChildProcess.run(
                command,
                environment: [
                    "ETCD_LOCK_KEY=\(lock.key)", "ETCD_LOCK_REV=\(state.header?.revision ?? 0)",
                ], grace: .nanoseconds(margin.nanoseconds / 2))
            return 0
        } catch {
            let context = Task.isCancelled ? "the lock is lost, so the command was ended: " : ""
            ToolOutput.writeError("Error: \(context)\(error)\n")
            return error.exitCode
        }
    }
}
