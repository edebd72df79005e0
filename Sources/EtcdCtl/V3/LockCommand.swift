//  `lock`: holds a lock until it is interrupted, or while a command runs.

import EtcdClient
import EtcdCommandLine
import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore
import Synchronization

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
            // Of a command that has ended by itself.
            let exitCode = Mutex<Int32?>(nil)
            do throws(GRPCStatus) {
                try await Session.run(context.cluster, seconds: invocation.signed("ttl")) {
                    (session) throws(GRPCStatus) in
                    let interruption = await Interruption()
                    let (lock, state) = try await acquire(
                        ArgumentText.bytes(name), in: session, until: interruption)
                    try await lock.hold {
                        if command.isEmpty {
                            try? context.output.show(state)
                            return await interruption.wait()
                        }
                        let code = await run(command, lock, state, in: session)
                        if code == 0 || !Task.isCancelled { exitCode.withLock { $0 = code } }
                    }
                }
            } catch {
                // The command has run under the lock. A script must not take it for failed.
                guard exitCode.withLock({ $0 }) != nil else { throw ToolError(error) }
                ToolOutput.writeError("cannot release the lock: \(error.toolText)\n")
            }
            return exitCode.withLock { $0 } ?? 0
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
    /// command and its descendants are ended within the session's margin.
    private static func run(
        _ command: [String], _ lock: Lock, _ state: RangeResponse, in session: Session
    ) async -> Int32 {
        let environment: [OutputText] = [
            "ETCD_LOCK_KEY=\(lock.key)", "ETCD_LOCK_REV=\(state.header?.revision ?? 0)",
        ]
        return await withTaskCancellationHandler {
            do throws(ChildProcess.Failure) {
                try await ChildProcess.run(
                    command, environment: environment,
                    grace: .nanoseconds(session.margin.nanoseconds / 2),
                    deadlines: session.deadlines)
                return 0
            } catch {
                ToolOutput.writeError("Error: \(error)\n")
                return error.exitCode
            }
        } onCancel: {
            // At once, because a command of another user cannot be killed. By another thread,
            // because the command must be ended even if the output is blocked.
            Task.detached { ToolOutput.writeError("the lock is lost; ending the command\n") }
        }
    }
}
