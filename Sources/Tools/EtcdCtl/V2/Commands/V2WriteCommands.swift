//  Commands that change keys and directories: `mk`, `set`, `update`, `rm` and similar ones.

import CommandLineParser
import EtcdToolSupport

enum V2WriteCommands {
    private static let ttl = ToolFlag.signed("ttl", "key time-to-live in seconds")

    // MARK: Keys

    static let make = ToolCommand(
        use: "mk <key> <value>", short: "make a new key with a given value",
        flags: [
            .boolean("in-order", "create in-order key under directory <key>"), ttl,
        ],
        body: { invocation in
            let keys = try await V2Keys(invocation)
            let key = try keys.key()
            let value = try keys.value()
            let response =
                invocation.isOn("in-order")
                ? try await keys.append(value, to: key)
                : try await keys.set(key, value, mustExist: false)
            response.show(keys.format)
            return 0
        })

    static let set = ToolCommand(
        use: "set <key> <value>", short: "set the value of a key",
        long: """
            Set sets the value of a key.

               When <value> begins with '-', <value> is interpreted as a flag.
               Insert '--' for workaround:

               $ set -- <key> <value>
            """,
        flags: [
            ttl, .text("swap-with-value", "previous value"),
            .signed("swap-with-index", "previous index"),
        ], body: { try await write($0, mustExist: nil) })

    static let update = ToolCommand(
        use: "update <key> <value>", short: "update an existing key with a given value",
        flags: [ttl], body: { try await write($0, mustExist: true) })

    private static func write(
        _ invocation: ToolInvocation, mustExist: Bool?
    ) async throws(V2CommandError) -> Int32 {
        let keys = try await V2Keys(invocation)
        let response = try await keys.set(
            try keys.key(), try keys.value(), mustExist: mustExist)
        response.show(keys.format)
        return 0
    }

    // MARK: Directories

    static let makeDirectory = ToolCommand(
        use: "mkdir <key>", short: "make a new directory", flags: [ttl],
        body: { try await writeDirectory($0, mustExist: false) })

    static let setDirectory = ToolCommand(
        use: "setdir <key>", short: "create a new directory or update an existing directory TTL",
        flags: [ttl], body: { try await writeDirectory($0, mustExist: nil) })

    static let updateDirectory = ToolCommand(
        use: "updatedir <key> <value>", short: "update an existing directory",
        flags: [ttl], body: { try await writeDirectory($0, mustExist: true) })

    private static func writeDirectory(
        _ invocation: ToolInvocation, mustExist: Bool?
    ) async throws(V2CommandError) -> Int32 {
        let keys = try await V2Keys(invocation)
        let response = try await keys.set(try keys.key(), nil, mustExist: mustExist)
        if keys.format != "simple" { response.show(keys.format) }
        return 0
    }

    // MARK: Deletions

    static let remove = ToolCommand(
        use: "rm <key>", short: "remove a key or a directory",
        flags: [
            .boolean("dir", "removes the key if it is an empty directory or a key-value pair"),
            .boolean(
                "recursive", "removes the key and all child keys(if it is a directory)",
                shorthand: "r"),
            .text("with-value", "previous value"),
            .signed("with-index", "previous index"),
        ], body: { try await delete($0, isDirectory: $0.isOn("dir")) })

    static let removeDirectory = ToolCommand(
        use: "rmdir <key>",
        short: "removes the key if it is an empty directory or a key-value pair",
        body: { try await delete($0, isDirectory: true) })

    private static func delete(
        _ invocation: ToolInvocation, isDirectory: Bool
    ) async throws(V2CommandError) -> Int32 {
        let keys = try await V2Keys(invocation)
        let response = try await keys.delete(try keys.key(), isDirectory: isDirectory)
        if !response.node.isDirectory || keys.format != "simple" { response.show(keys.format) }
        return 0
    }
}
