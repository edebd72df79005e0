//  `role`: roles and their permissions.

import CommandLineParser
import EtcdClient
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum RoleCommands {
    static let command = ToolCommand(
        use: "role <subcommand>",
        short: "Role related commands. Use `etcdctl role --help` to see subcommands",
        long: "Role related commands", group: V3Program.authentication,
        subcommands: [add, delete, get, list, grant, revoke])

    private static let add = ToolCommand(
        use: "add <role name>", short: "Adds a new role",
        body: { invocation in
            let name = try UserCommands.argument(
                invocation, "role add command requires role name as its argument")
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthRoleAddRequest(name: name))
            try context.output.show(response, simple: "Role \(name) created")
            return 0
        })

    private static let delete = ToolCommand(
        use: "delete <role name>", short: "Deletes a role",
        body: { invocation in
            let name = try UserCommands.argument(
                invocation, "role delete command requires role name as its argument")
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthRoleDeleteRequest(role: name))
            try context.output.show(response, simple: "Role \(name) deleted")
            return 0
        })

    private static let get = ToolCommand(
        use: "get <role name>", short: "Gets detailed information of a role",
        body: { invocation in
            let name = try UserCommands.argument(
                invocation, "role get command requires role name as its argument")
            try await show(name, try await CommandContext(invocation))
            return 0
        })

    private static let list = ToolCommand(
        use: "list", short: "Lists all roles",
        body: { invocation in
            try MaintenanceCommands.requireNoArguments(
                invocation, "role list command requires no arguments")
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthRoleListRequest())
            try context.output.show(
                response, header: response.header,
                simple: { "\(response.roles.map { "\($0)\n" }.joined())" },
                fields: {
                    let names: [OutputText] = response.roles.map { " \(quoted: $0)" }
                    return "\"Roles\" :\(names, separator: "")\n"
                })
            return 0
        })

    // MARK: Permissions

    private static let grant = ToolCommand(
        use: "grant-permission [options] <role name> <permission type> <key> [endkey]",
        short: "Grants a key to a role",
        flags: [
            .boolean("prefix", "grant a prefix permission"),
            .boolean(
                "from-key",
                "grant a permission of keys that are greater than or equal to the given key using "
                    + "byte compare"),
        ],
        body: { invocation in
            let arguments = invocation.arguments
            guard arguments.count >= 3 else {
                throw ToolError.arguments(
                    "role grant command requires role name, permission type, and key [endkey] as "
                        + "its argument")
            }
            guard
                let kind = Permission.Kind.names.firstIndex(of: arguments[1].uppercased())
            else {
                throw ToolError.arguments("invalid permission type: \(arguments[1])")
            }
            let range = try range(Array(arguments[2...]), invocation)
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthRoleGrantPermissionRequest(
                    name: arguments[0],
                    perm: Permission(
                        permType: Permission.Kind(rawValue: Int32(kind)), key: range.key,
                        rangeEnd: range.end)))
            try context.output.show(response, simple: "Role \(arguments[0]) updated")
            return 0
        })

    private static let revoke = ToolCommand(
        use: "revoke-permission <role name> <key> [endkey]", short: "Revokes a key from a role",
        flags: [
            .boolean("prefix", "revoke a prefix permission"),
            .boolean(
                "from-key",
                "revoke a permission of keys that are greater than or equal to the given key using "
                    + "byte compare"),
        ],
        body: { invocation in
            let arguments = invocation.arguments
            guard arguments.count >= 2 else {
                throw ToolError.arguments(
                    "role revoke-permission command requires role name and key [endkey] as its "
                        + "argument")
            }
            let range = try range(Array(arguments[1...]), invocation)
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                AuthRoleRevokePermissionRequest(
                    role: arguments[0], key: range.key, rangeEnd: range.end))
            let key = ExactText.bytes(arguments[1])
            let keys: OutputText =
                range.end.isEmpty
                ? "key \(key)"
                : "range \(Output.range(key, range.end))"
            try context.output.show(
                response, simple: "Permission of \(keys) is revoked from role \(arguments[0])")
            return 0
        })

    /// Returns the range of keys that a permission covers.
    ///
    /// - Parameter arguments: a key, and possibly the end of a range.
    private static func range(
        _ arguments: [String], _ invocation: ToolInvocation
    ) throws(ToolError) -> (key: Bytes, end: Bytes) {
        let isPrefix = invocation.isOn("prefix")
        let isOpen = invocation.isOn("from-key")
        let key = ExactText.bytes(arguments[0])
        if isPrefix, isOpen, key.isEmpty || arguments.count == 1 {
            throw .arguments("--from-key and --prefix flags are mutually exclusive")
        }
        // The empty key stands for the smallest possible key, a single zero byte.
        if key.isEmpty { return ([0], isPrefix || isOpen ? RangeEnd.unbounded : .empty) }
        if arguments.count > 1 {
            guard !isPrefix, !isOpen else {
                throw .arguments(
                    "unexpected endkey argument with --\(isPrefix ? "prefix" : "from-key") flag")
            }
            return (key, ExactText.bytes(arguments[1]))
        }
        return (key, isPrefix ? RangeEnd.of(prefix: key) : isOpen ? RangeEnd.unbounded : .empty)
    }

    // MARK: Output

    /// Shows the permissions of a role.
    static func show(_ name: String, _ context: CommandContext) async throws(ToolError) {
        let response = try await context.call(
            AuthRoleGetRequest(role: name))
        try context.output.show(response, role: name)
    }
}
