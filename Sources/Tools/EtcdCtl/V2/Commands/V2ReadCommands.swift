//  `get` and `ls`.

import CommandLineParser
import EtcdToolSupport
import RuntimeCore

enum V2ReadCommands {
    private static let sort = ToolFlag.boolean("sort", "returns result in sorted order")
    private static let quorum = ToolFlag.boolean(
        "quorum", "require quorum for get request", shorthand: "q")

    static let get = ToolCommand(
        use: "get <key>", short: "retrieve the value of a key",
        flags: [sort, quorum],
        body: { invocation in
            let keys = try await V2Keys(invocation)
            let response = try await keys.get(try keys.key())
            if response.node.isDirectory {
                throw V2CommandError.plain("\(response.node.key.text): is a directory")
            }
            response.show(keys.format)
            return 0
        })

    static let list = ToolCommand(
        use: "ls [key]", short: "retrieve a directory",
        flags: [
            sort,
            .boolean(
                "recursive", "returns all key names recursively for the given path",
                shorthand: "r"),
            .boolean("p", "append slash (/) to directories"), quorum,
        ],
        body: { invocation in
            let keys = try await V2Keys(invocation)
            let response = try await keys.get(
                invocation.arguments.first.map { ExactText.bytes($0) } ?? [0x2F])
            guard keys.format == "simple" else {
                response.show(keys.format)
                return 0
            }
            var text = OutputText()
            if !response.node.isDirectory { text.add(line: "\(response.node.key)") }
            let marksDirectories = invocation.isOn("p")
            func add(_ nodes: [V2ResponseNode]) {
                for node in nodes {
                    text.add(
                        line: "\(node.key)\(marksDirectories && node.isDirectory ? "/" : "")")
                    add(node.nodes ?? [])
                }
            }
            add(response.node.nodes ?? [])
            text.print()
            return 0
        })
}
