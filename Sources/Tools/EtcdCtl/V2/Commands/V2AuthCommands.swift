//  `auth`: enables and disables users and permissions.

import CommandLineParser
import EtcdToolSupport

enum V2AuthCommands {
    static let command = ToolCommand(
        use: "auth", short: "overall auth controls",
        subcommands: [
            ToolCommand(
                use: "enable  ", short: "enable auth access controls",
                body: { try await change($0, "PUT", "Enabled") }),
            ToolCommand(
                use: "disable  ", short: "disable auth access controls",
                body: { try await change($0, "DELETE", "Disabled") }),
        ])

    private static func change(
        _ invocation: ToolInvocation, _ method: String, _ result: String
    ) async throws(V2CommandError) -> Int32 {
        if !invocation.arguments.isEmpty { throw V2CommandError.plain("No arguments accepted") }
        let accounts = try await V2Accounts(invocation)
        _ = try await accounts.send(method, "enable")
        ToolOutput.write("Authentication \(result)\n")
        return 0
    }
}
