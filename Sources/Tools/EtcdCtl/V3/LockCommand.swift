//  `lock`: holds a lock until it is interrupted, or while a command runs.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import NIOCore
import RuntimeCore

enum LockCommand {
    static let command = ToolCommand(
        use: "lock <lockname> [exec-command arg1 arg2 ...]", short: "Acquires a named lock",
        group: V3Program.concurrency,
        flags: [
            .signed("ttl", "timeout for session", initial: 10),
            .duration(
                "kill-after",
                "time between SIGTERM and SIGKILL for the command of a lost lock; at most half of "
                    + "--ttl (default: a sixteenth of --ttl, up to 1s)", initial: "0"),
        ],
        body: { invocation in
            ChildProcess.noteInheritedDescriptors()
            guard let name = invocation.arguments.first else {
                throw ToolError.arguments(
                    "lock takes a lock name argument and an optional command to execute")
            }
            let grace = try grace(invocation)
            let context = try await CommandContext(invocation)
            let command = Array(invocation.arguments.dropFirst())
            // The exit code of the command, if it has ended by itself.
            let exitCode = Locked<Int32?>(nil)
            do throws(GRPCStatus) {
                try await Session.run(
                    context.cluster, seconds: invocation.signed("ttl"), grace: grace
                ) {
                    (session) throws(GRPCStatus) in
                    let interruption = await Interruption()
                    let (lock, state) = try await acquire(
                        ExactText.bytes(name), in: session, until: interruption)
                    try await lock.hold {
                        if command.isEmpty {
                            try? context.output.show(state)
                            return await interruption.wait()
                        }
                        let code = await run(command, lock, state, in: session, until: interruption)
                        if code == 0 || !Task.isCancelled { exitCode.withLock { $0 = code } }
                    }
                }
            } catch {
                // The command has completed under the lock, so a failed release must not change its
                // exit code.
                guard exitCode.withLock({ $0 }) != nil else { throw ToolError(error) }
                ToolOutput.writeError("cannot release the lock: \(error.toolText)\n")
            }
            return exitCode.withLock { $0 } ?? 0
        })

    /// Returns `--kill-after`, or `nil` if it is not given. SIGTERM is sent this long before
    /// SIGKILL. The value is limited to half of the lease's TTL, which leaves time for keep-alives.
    private static func grace(_ invocation: ToolInvocation) throws(ToolError) -> TimeAmount? {
        guard invocation.isGiven("kill-after") else { return nil }
        let grace = TimeAmount.nanoseconds(invocation.nanoseconds("kill-after"))
        let ttl = invocation.signed("ttl")
        guard grace >= .zero, grace <= .milliseconds(min(max(0, ttl), 1 << 30) * 500) else {
            throw ToolError.arguments(
                "--kill-after must be between 0 and half of --ttl, which is \(ttl) seconds")
        }
        return grace
    }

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

    /// Runs the command under the lock, and returns its exit code. If the lock is lost, the task is
    /// canceled, and the command's process group is ended within the session's safety margin.
    /// SIGINT and SIGTERM end it in the same way, and the lock is held until it has ended.
    private static func run(
        _ command: [String], _ lock: Lock, _ state: RangeResponse, in session: Session,
        until interruption: Interruption
    ) async -> Int32 {
        let environment: [OutputText] = [
            "ETCD_LOCK_KEY=\(lock.key)", "ETCD_LOCK_REV=\(state.header?.revision ?? 0)",
        ]
        return await withTaskCancellationHandler {
            await withTaskGroup(of: Int32?.self, returning: Int32.self) { group in
                group.addTask {
                    do throws(ChildProcess.Failure) {
                        try await ChildProcess.run(
                            command, environment: environment,
                            grace: .nanoseconds(session.grace.nanoseconds),
                            deadlines: session.deadlines)
                        return 0
                    } catch {
                        ToolOutput.writeError("Error: \(error)\n")
                        return error.exitCode
                    }
                }
                group.addTask {
                    await interruption.wait()
                    return nil
                }
                var code: Int32?
                for await result in group {
                    code = code ?? result
                    group.cancelAll()
                }
                return code ?? ToolExit.failure
            }
        } onCancel: {
            // The message is written at once, because a command of another user cannot be killed
            // and may never end. Another task writes it, so that blocked output does not delay the
            // end of the command.
            Task.detached { ToolOutput.writeError("the lock is lost; ending the command\n") }
        }
    }
}
