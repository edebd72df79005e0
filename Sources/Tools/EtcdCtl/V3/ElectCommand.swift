//  `elect`: takes part in an election, or observes it.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum ElectCommand {
    private static let ttl: Int64 = 60

    static let command = ToolCommand(
        use: "elect <election-name> [proposal]",
        short: "Observes and participates in leader election", group: V3Program.concurrency,
        flags: [.boolean("listen", "observation mode", shorthand: "l")],
        body: { invocation in
            let arguments = invocation.arguments.map { ExactText.bytes($0) }
            guard (1...2).contains(arguments.count) else {
                throw ToolError.arguments(
                    "elect takes one election name argument and an optional proposal argument")
            }
            let context = try await CommandContext(invocation)
            let listens = invocation.isOn("listen")
            if arguments.count == 1, !listens {
                throw ToolError.arguments("no proposal argument but -l not set")
            }
            if arguments.count == 2, listens {
                throw ToolError.arguments("proposal given but -l is set")
            }
            do throws(GRPCStatus) {
                if listens {
                    try await observe(arguments[0], context)
                } else {
                    try await campaign(arguments[0], arguments[1], context)
                }
            } catch {
                throw ToolError((error.code == .aborted ? "elect: " : "") + error.toolText)
            }
            return 0
        })

    /// Campaigns in an election. After winning, stays the leader until the process is interrupted.
    private static func campaign(
        _ name: Bytes, _ proposal: Bytes, _ context: CommandContext
    ) async throws(GRPCStatus) {
        try await Session.run(context.cluster, seconds: ttl) { (session) throws(GRPCStatus) in
            let interruption = await Interruption()
            let (leadership, state) = try await LockCommand.acquire(
                name, value: proposal, in: session, until: interruption)
            try? context.output.show(state)
            try await leadership.hold { await interruption.wait() }
        }
    }

    /// Shows each leader, and each of its proposals, until the process is interrupted.
    private static func observe(_ name: Bytes, _ context: CommandContext) async throws(GRPCStatus) {
        do throws(GRPCStatus) {
            try await Interruption().cancelling { () throws(GRPCStatus) -> Void in
                try await context.cluster.observe(election: name) { try? context.output.show($0) }
            }
        } catch {
            if error != .canceled {
                throw GRPCStatus(.aborted, "observer lost: \(error.toolText)")
            }
        }
    }
}
