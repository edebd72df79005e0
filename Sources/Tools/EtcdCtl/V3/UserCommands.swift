//  `user`: users, their passwords and roles.

import CommandLineParser
import EtcdClient
import EtcdProto
import EtcdToolSupport

enum UserCommands {
    static let command = ToolCommand(
        use: "user <subcommand>",
        short: "User related commands. Use `etcdctl user --help` to see subcommands",
        long: "User related commands", group: V3Program.authentication,
        subcommands: [add, delete, get, list, changePassword, grantRole, revokeRole])

    private static let add = ToolCommand(
        use: "add <user name or user:password> [options]", short: "Adds a new user",
        flags: [
            .boolean(
                "interactive", "Read password from stdin instead of interactive terminal",
                initial: true),
            .text("new-user-password", "Supply password from the command line flag"),
            .boolean("no-password", "Create a user without password (CN based auth only)"),
        ],
        body: { invocation in
            var name = try argument(
                invocation, "user add command requires user name as its argument")
            var password = invocation.text("new-user-password")
            let hasPassword = !invocation.isOn("no-password")
            if !hasPassword {
                password = ""
            } else if password.isEmpty {
                // Searches the bytes, because a colon and a combining mark would form one
                // `Character`.
                if let colon = name.utf8.firstIndex(of: UInt8(ascii: ":")) {
                    password = String(decoding: name.utf8[colon...].dropFirst(), as: UTF8.self)
                    name = String(decoding: name.utf8[..<colon], as: UTF8.self)
                    if name.isEmpty {
                        throw ToolError.arguments("empty user name is not allowed")
                    }
                } else {
                    password = try newPassword(of: name, invocation)
                }
            }
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthUserAddRequest(
                    name: name, password: password,
                    options: UserAddOptions(noPassword: !hasPassword)), isTimed: false)
            try context.output.show(response, simple: "User \(name) created")
            return 0
        })

    private static let delete = ToolCommand(
        use: "delete <user name>", short: "Deletes a user",
        body: { invocation in
            let name = try argument(
                invocation, "user delete command requires user name as its argument")
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthUserDeleteRequest(name: name), isTimed: false)
            try context.output.show(response, simple: "User \(name) deleted")
            return 0
        })

    private static let get = ToolCommand(
        use: "get <user name> [options]", short: "Gets detailed information of a user",
        flags: [.boolean("detail", "Show permissions of roles granted to the user")],
        body: { invocation in
            let name = try argument(
                invocation, "user get command requires user name as its argument")
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthUserGetRequest(name: name), isTimed: false)
            if invocation.isOn("detail") {
                ToolOutput.write("User: \(name)\n")
                for role in response.roles {
                    ToolOutput.write("\n")
                    try await RoleCommands.show(role, context)
                }
                return 0
            }
            try context.output.show(
                response, header: response.header,
                simple: {
                    "User: \(name)\nRoles:\(response.roles.map { " \($0)" }.joined())\n"
                }, fields: nil)
            return 0
        })

    private static let list = ToolCommand(
        use: "list", short: "Lists all users",
        body: { invocation in
            try MaintenanceCommands.requireNoArguments(
                invocation, "user list command requires no arguments")
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthUserListRequest(), isTimed: false)
            try context.output.show(
                response, header: response.header,
                simple: { "\(response.users.map { "\($0)\n" }.joined())" }, fields: nil)
            return 0
        })

    private static let changePassword = ToolCommand(
        use: "passwd <user name> [options]", short: "Changes password of user",
        flags: [
            .boolean(
                "interactive",
                "If true, read password from stdin instead of interactive terminal",
                initial: true)
        ],
        body: { invocation in
            let name = try argument(
                invocation, "user passwd command requires user name as its argument")
            let password = try newPassword(of: name, invocation)
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthUserChangePasswordRequest(name: name, password: password), isTimed: false)
            try context.output.show(response, simple: "Password updated")
            return 0
        })

    private static let grantRole = ToolCommand(
        use: "grant-role <user name> <role name>", short: "Grants a role to a user",
        body: { invocation in
            guard invocation.arguments.count == 2 else {
                throw ToolError.arguments(
                    "user grant command requires user name and role name as its argument")
            }
            let user = invocation.arguments[0]
            let role = invocation.arguments[1]
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthUserGrantRoleRequest(user: user, role: role),
                isTimed: false)
            try context.output.show(response, simple: "Role \(role) is granted to user \(user)")
            return 0
        })

    private static let revokeRole = ToolCommand(
        use: "revoke-role <user name> <role name>", short: "Revokes a role from a user",
        body: { invocation in
            guard invocation.arguments.count == 2 else {
                throw ToolError.arguments(
                    "user revoke-role requires user name and role name as its argument")
            }
            let user = invocation.arguments[0]
            let role = invocation.arguments[1]
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthUserRevokeRoleRequest(name: user, role: role),
                isTimed: false)
            try context.output.show(response, simple: "Role \(role) is revoked from user \(user)")
            return 0
        })

    /// Returns the only argument.
    static func argument(
        _ invocation: ToolInvocation, _ usage: String
    ) throws(ToolError) -> String {
        guard invocation.arguments.count == 1 else { throw .arguments(usage) }
        return invocation.arguments[0]
    }

    /// Prompts for a password twice, or reads it from standard input with `--interactive=false`.
    private static func newPassword(
        of name: String, _ invocation: ToolInvocation
    ) throws(ToolError) -> String {
        guard invocation.isOn("interactive") else {
            let line = String(decoding: ToolInput.line() ?? [], as: UTF8.self)
            return line.split(whereSeparator: \.isWhitespace).first.map { String($0) } ?? ""
        }
        let password = ToolInput.password("Password of \(name): ")
        if password.isEmpty { throw .arguments("empty password") }
        let again = ToolInput.password("Type password of \(name) again for confirmation: ")
        if again != password { throw .arguments("given passwords are different") }
        return password
    }
}
