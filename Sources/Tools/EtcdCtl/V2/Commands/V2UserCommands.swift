//  `user`: users, their passwords and roles.

import CommandLineParser
import EtcdConfig
import EtcdToolSupport
import JSON

enum V2UserCommands {
    private static let roles = ToolFlag.list("roles", "List of roles to grant or revoke")

    static let command = ToolCommand(
        use: "user", short: "user add, grant and revoke subcommands",
        subcommands: [
            ToolCommand(
                use: "add <user>", short: "add a new user for the etcd cluster",
                body: { invocation in
                    let (accounts, given) = try await open(invocation)
                    let (name, password) = PasswordText.split(given)
                    _ = try await accounts.send(
                        "PUT", "users/\(name)", try body(name, password: password))
                    ToolOutput.write("User \(name) created\n")
                    return 0
                }),
            ToolCommand(
                use: "get <user>", short: "get details for a user",
                body: { invocation in
                    let (accounts, name) = try await open(invocation)
                    let user = try await accounts.send("GET", "users/\(name)")
                    // Servers return names or whole roles.
                    let roles = user["roles"]?.elements ?? []
                    let names = roles.compactMap { $0.text ?? $0["role"]?.text }
                    ToolOutput.write(
                        "User: \(user["user"]?.text ?? "")\n"
                            + "Roles: \(names.joined(separator: " "))\n")
                    return 0
                }),
            ToolCommand(
                use: "list <user>", short: "list all current users",
                body: { invocation in
                    if !invocation.arguments.isEmpty {
                        throw V2CommandError.plain("No arguments accepted")
                    }
                    let list = try await V2Accounts(invocation).send("GET", "users")
                    for user in list["users"]?.elements ?? [] {
                        ToolOutput.write("\(user["user"]?.text ?? "")\n")
                    }
                    return 0
                }),
            ToolCommand(
                use: "remove <user>", short: "remove a user for the etcd cluster",
                body: { invocation in
                    let (accounts, name) = try await open(invocation)
                    try await accounts.change(user: name, "DELETE")
                    ToolOutput.write("User \(name) removed\n")
                    return 0
                }),
            ToolCommand(
                use: "grant <user>", short: "grant roles to an etcd user",
                flags: [roles], body: { try await changeRoles($0, "grant") }),
            ToolCommand(
                use: "revoke <user>", short: "revoke roles for an etcd user",
                flags: [roles], body: { try await changeRoles($0, "revoke") }),
            ToolCommand(
                use: "passwd <user>", short: "change password for a user",
                body: { invocation in
                    let (accounts, name) = try await open(invocation)
                    try await accounts.change(user: name, "PUT", try body(name, password: nil))
                    ToolOutput.write("Password updated\n")
                    return 0
                }),
        ])

    private static func changeRoles(
        _ invocation: ToolInvocation, _ change: String
    ) async throws(V2CommandError) -> Int32 {
        let roles = invocation.values("roles")
        if roles.isEmpty { throw V2CommandError.plain("No roles specified; please use `--roles`") }
        let (accounts, name) = try await open(invocation)
        _ = try await accounts.send(
            "PUT", "users/\(name)",
            """
            {"user":\(json: name),"roles":null,"\(change)":\(json: roles, { "\(json: $0)" })}
            """)
        ToolOutput.write("User \(name) updated\n")
        return 0
    }

    private static func open(
        _ invocation: ToolInvocation
    ) async throws(V2CommandError) -> (V2Accounts, name: String) {
        guard invocation.arguments.count == 1 else {
            throw V2CommandError.plain("Please provide a username")
        }
        return (try await V2Accounts(invocation), invocation.arguments[0])
    }

    /// Returns the request that sets a user's password. Prompts for it unless it is given.
    private static func body(_ name: String, password given: String?) throws(ToolError)
        -> OutputText
    {
        let password =
            if let given { try PasswordInput.given(given) } else {
                try PasswordInput.prompt("New password: ")
            }
        if password.isEmpty { throw ToolError("empty password; a v2 user needs a password") }
        if given == nil { try PasswordInput.requireEnd(after: password) }
        return "{\"user\":\(json: name),\"password\":\(json: password),\"roles\":null}"
    }
}
