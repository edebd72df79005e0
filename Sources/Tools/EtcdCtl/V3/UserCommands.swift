//  `user`: users, their passwords and roles.

import CommandLineParser
import EtcdClient
import EtcdConfig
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
            let hasPassword = !invocation.isOn("no-password")
            var given = invocation.values("new-user-password").last
            // Scripts make a user for a certificate with an empty password. With the flag, etcd
            // would ask for another one.
            let mayBeEmpty = given == nil
            if !hasPassword {
                guard given?.isEmpty != false else {
                    throw ToolError.arguments(
                        "--no-password and --new-user-password exclude each other")
                }
            } else if given == nil {
                (name, given) = PasswordText.split(name)
                if name.isEmpty, given != nil {
                    throw ToolError.arguments("empty user name is not allowed")
                }
            }
            let (password, context) =
                hasPassword
                ? try await newPassword(
                    of: name, given: given, mayBeEmpty: mayBeEmpty && name != "root", invocation)
                : ("", try await CommandContext(invocation))
            let response = try await context.call(
                AuthUserAddRequest(
                    name: name, password: password,
                    options: UserAddOptions(noPassword: password.isEmpty)))
            try context.output.show(response, simple: "User \(name) created")
            if hasPassword, password.isEmpty {
                ToolOutput.writeError(
                    "The password is empty, so the user has none, and can log in only with a "
                        + "certificate.\n")
            }
            return 0
        })

    private static let delete = ToolCommand(
        use: "delete <user name>", short: "Deletes a user",
        body: { invocation in
            let name = try argument(
                invocation, "user delete command requires user name as its argument")
            let context = try await CommandContext(invocation)
            let (response, notice) = try await context.callWithNotice(
                AuthUserDeleteRequest(name: name))
            try context.output.show(response, simple: "User \(name) deleted")
            await Namesakes.reportV2User(name, notice, context.settings)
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
                AuthUserGetRequest(name: name))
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
                AuthUserListRequest())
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
            let (password, context) = try await newPassword(of: name, given: nil, invocation)
            let (response, notice) = try await context.callWithNotice(
                AuthUserChangePasswordRequest(name: name, password: password))
            if !notice.takesNoPassword {
                try context.output.show(response, simple: "Password updated")
            }
            await Namesakes.reportV2User(name, notice, context.settings)
            if notice.takesNoPassword {
                throw ToolError(
                    "the password was not set, because the user was created with --no-password; "
                        + "delete the user, and add it again with a password")
            }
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
                AuthUserGrantRoleRequest(user: user, role: role))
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
                AuthUserRevokeRoleRequest(name: user, role: role))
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

    /// Returns a new password, and connects to the cluster. Unless the password is given, prompts
    /// for it twice, or reads it from standard input with `--interactive=false`.
    ///
    /// - Parameter mayBeEmpty: whether it may be empty, unless it comes from a prompt.
    private static func newPassword(
        of name: String, given: String?, mayBeEmpty: Bool = false, _ invocation: ToolInvocation
    ) async throws(ToolError) -> (String, CommandContext) {
        let prompts = given == nil && invocation.isOn("interactive")
        let password =
            if let given {
                try PasswordInput.given(given)
            } else if prompts {
                try PasswordInput.prompt("Password of \(name): ")
            } else {
                try PasswordInput.line()
            }
        if password.isEmpty, prompts || !mayBeEmpty {
            throw .arguments(
                "empty password; give a password, or create a user without one with "
                    + "user add --no-password")
        }
        if prompts {
            let again = try PasswordInput.prompt(
                "Type password of \(name) again for confirmation: ")
            // Equal strings may have different bytes, and the member compares the bytes.
            guard again.utf8.elementsEqual(password.utf8) else {
                throw .arguments("given passwords are different")
            }
        }
        // The next line of the input may be the password of `--user`.
        let settings = try await CommandSettings(invocation)
        if given == nil, !prompts { try PasswordInput.requireEnd(after: password) }
        return (password, try await CommandContext(settings))
    }
}
