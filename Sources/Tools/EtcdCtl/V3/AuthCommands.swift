//  `auth`: enables and disables users and permissions.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport

enum AuthCommands {
    static let command = ToolCommand(
        use: "auth <enable or disable>",
        short: "Enable or disable authentication. Use `etcdctl auth --help` to see subcommands",
        long: "Enable or disable authentication", group: V3Program.authentication,
        subcommands: [
            ToolCommand(
                use: "enable", short: "Enables authentication",
                body: { invocation in
                    try requireNoArguments(invocation)
                    let context = try await CommandContext(invocation)
                    try await enable(context)
                    ToolOutput.write("Authentication Enabled\n")
                    return 0
                }),
            ToolCommand(
                use: "disable", short: "Disables authentication",
                body: { invocation in
                    try requireNoArguments(invocation)
                    let context = try await CommandContext(invocation)
                    try await context.call(AuthDisableRequest())
                    ToolOutput.write("Authentication Disabled\n")
                    return 0
                }),
            ToolCommand(
                use: "status", short: "Returns authentication status",
                body: { invocation in
                    try requireNoArguments(invocation)
                    let context = try await CommandContext(invocation)
                    let response = try await context.call(
                        AuthStatusRequest())
                    try context.output.show(
                        response, header: response.header,
                        simple: {
                            """
                            Authentication Status: \(response.enabled)
                            AuthRevision: \(response.authRevision)

                            """
                        }, fields: nil)
                    return 0
                }),
        ])

    private static func requireNoArguments(_ invocation: ToolInvocation) throws(ToolError) {
        try MaintenanceCommands.requireNoArguments(
            invocation,
            "auth \(invocation.words[1]) command does not accept any arguments")
    }

    /// Enables authentication. If the user root lacks the role root, grants that first.
    private static func enable(_ context: CommandContext) async throws(ToolError) {
        func enable() async throws(ToolError) {
            try await context.call(AuthEnableRequest())
        }
        do throws(ToolError) {
            try await enable()
        } catch {
            guard error.message == "etcdserver: root user does not have root role" else {
                throw error
            }
            try await context.call(AuthRoleAddRequest(name: "root"))
            try await context.call(
                AuthUserGrantRoleRequest(user: "root", role: "root"))
            try await enable()
        }
    }
}
