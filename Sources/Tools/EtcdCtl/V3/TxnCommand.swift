//  `txn`: reads conditions and operations from standard input, and carries them out together.

import CommandLineParser
import EtcdClient
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum TxnCommand {
    static let command = ToolCommand(
        use: "txn [options]", short: "Txn processes all the requests in one transaction",
        long: """
            Txn reads multiple etcd requests from standard input and applies them as a single \
            atomic transaction.

            A transaction consists of three components:
            1) a list of conditions,
            2) a list of requests to apply if all the conditions are true,
            3) a list of requests to apply if any condition is false.

            Example interactive stdin usage:

            ---
            etcdctl txn -i
            # compares:
            mod("key1") > "0"

            # success requests (get, put, delete):
            put key1 "overwrote-key1"

            # failure requests (get, put, delete):
            put key1 "created-key1"
            put key2 "some extra key"
            ---

            Refer to https://github.com/etcd-io/etcd/blob/main/etcdctl/README.md#txn-options.
            """,
        group: V3Program.keys,
        flags: [.boolean("interactive", "Input transaction in interactive mode", shorthand: "i")],
        body: { invocation in
            if !invocation.arguments.isEmpty {
                throw ToolError.arguments("txn command does not accept argument")
            }
            let context = try await CommandContext(invocation)
            func prompt(_ text: String) {
                if invocation.isOn("interactive") { ToolOutput.write(text + "\n") }
            }
            prompt("compares:")
            let compares = try lines().map { (line) throws(ToolError) in
                try TxnSyntax.compare(line)
            }
            prompt("success requests (get, put, del):")
            let success = try await operations()
            prompt("failure requests (get, put, del):")
            let failure = try await operations()
            let response = try await context.call(
                TxnRequest(compare: compares, success: success, failure: failure),
                isTimed: invocation.isGiven("command-timeout"))
            try context.output.show(response)
            return 0
        })

    private static func operations() async throws(ToolError) -> [RequestOp] {
        var found: [RequestOp] = []
        for line in try lines() { found.append(try await TxnSyntax.operation(line)) }
        return found
    }

    /// Reads lines from standard input up to the next blank line.
    private static func lines() throws(ToolError) -> [[UInt8]] {
        var lines: [[UInt8]] = []
        while true {
            guard let line = ToolInput.line() else {
                throw ToolError("EOF", exitCode: ToolExit.badInput)
            }
            let isBlank: (UInt8) -> Bool = { $0 == 0x20 || (9...13).contains($0) }
            let text = line.drop(while: isBlank)
            guard let last = text.lastIndex(where: { !isBlank($0) }) else { return lines }
            lines.append(Array(text[...last]))
        }
    }
}
