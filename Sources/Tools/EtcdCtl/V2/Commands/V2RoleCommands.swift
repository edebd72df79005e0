//  `role`: roles and the paths that they permit.

import CommandLineParser
import EtcdNet
import EtcdToolSupport
import JSON
import RuntimeCore

enum V2RoleCommands {
    static let command = ToolCommand(
        use: "role", short: "role add, grant and revoke subcommands",
        subcommands: [
            ToolCommand(
                use: "add <role> ", short: "add a new role for the etcd cluster",
                body: { invocation in
                    let (accounts, name) = try await open(invocation)
                    if (try? await accounts.send("GET", "roles/\(name)")) != nil {
                        throw V2CommandError.plain("Role \(name) already exists")
                    }
                    _ = try await accounts.send(
                        "PUT", "roles/\(name)",
                        """
                        {"role":\(json: name),"permissions":{"kv":{"read":null,"write":null}}}
                        """)
                    ToolOutput.write("Role \(name) created\n")
                    return 0
                }),
            ToolCommand(
                use: "get <role>", short: "get details for a role",
                body: { invocation in
                    let (accounts, name) = try await open(invocation)
                    let role = try await accounts.send("GET", "roles/\(name)")
                    var text = "Role: \(role["role"]?.text ?? "")\n"
                    for (kind, paths) in [
                        ("Read", paths(role, "read")), ("Write", paths(role, "write")),
                    ] {
                        text += "KV \(kind):\n" + paths.map { "\t\($0)\n" }.joined()
                    }
                    ToolOutput.write(text)
                    return 0
                }),
            ToolCommand(
                use: "list  ", short: "list all roles",
                body: { invocation in
                    if !invocation.arguments.isEmpty {
                        throw V2CommandError.plain("No arguments accepted")
                    }
                    let list = try await V2Accounts(invocation).send("GET", "roles")
                    for role in list["roles"]?.elements ?? [] {
                        ToolOutput.write("\(role["role"]?.text ?? "")\n")
                    }
                    return 0
                }),
            ToolCommand(
                use: "remove <role>", short: "remove a role from the etcd cluster",
                body: { invocation in
                    let (accounts, name) = try await open(invocation)
                    _ = try await accounts.send("DELETE", "roles/\(name)")
                    ToolOutput.write("Role \(name) removed\n")
                    return 0
                }),
            ToolCommand(
                use: "grant <role>", short: "grant path matches to an etcd role",
                flags: flags("granted", grants: true), body: { try await change($0, "grant") }),
            ToolCommand(
                use: "revoke <role>", short: "revoke path matches for an etcd role",
                flags: flags("revoked", grants: false),
                body: { try await change($0, "revoke") }),
        ])

    private static func flags(_ change: String, grants: Bool) -> [ToolFlag] {
        [
            .text("path", "Path \(change) for the role to access"),
            .boolean("read", grants ? "Grant read-only access" : "Revoke read access"),
            .boolean("write", grants ? "Grant write-only access" : "Revoke write access"),
            .boolean(
                "readwrite", grants ? "Grant read-write access" : "Revoke read-write access",
                shorthand: "rw"),
        ]
    }

    private static func change(
        _ invocation: ToolInvocation, _ change: String
    ) async throws(V2CommandError) -> Int32 {
        let path = invocation.text("path")
        if path.isEmpty { throw V2CommandError.plain("No path specified; please use `--path`") }
        let canonical = PathCleaning.cleaned(Bytes(path)).text
        if canonical != path {
            throw V2CommandError.plain("Not canonical path; please use `--path=\(canonical)`")
        }
        let kinds = ["read", "write", "readwrite"].filter { invocation.isOn($0) }
        guard kinds.count == 1 else {
            throw V2CommandError.plain(
                "Please specify exactly one of --read, --write or --readwrite")
        }
        let (accounts, name) = try await open(invocation)
        let before = try await accounts.send("GET", "roles/\(name)")
        func list(_ kind: String) -> OutputText {
            kinds[0].contains(kind) ? "[\(json: path)]" : "null"
        }
        let after = try await accounts.send(
            "PUT", "roles/\(name)",
            """
            {"role":\(json: name),"permissions":{"kv":{"read":null,"write":null}},\
            "\(change)":{"kv":{"read":\(list("read")),"write":\(list("write"))}}}
            """)
        if paths(before, "read") == paths(after, "read"),
            paths(before, "write") == paths(after, "write")
        {
            // etcdctl writes no line break here.
            ToolOutput.write(
                "Role unchanged; already \(change == "grant" ? "granted" : "revoked")")
        }
        ToolOutput.write("Role \(name) updated\n")
        return 0
    }

    private static func paths(_ role: JSONValue, _ kind: String) -> [String] {
        role["permissions"]?["kv"]?[kind]?.strings ?? []
    }

    private static func open(
        _ invocation: ToolInvocation
    ) async throws(V2CommandError) -> (V2Accounts, name: String) {
        guard invocation.arguments.count == 1 else {
            throw V2CommandError.plain("Please provide a role name")
        }
        return (try await V2Accounts(invocation), invocation.arguments[0])
    }
}
