//  `export` and `import`: keys as a file that people can read and edit. etcdctl has neither.

import EtcdCommandLine
import EtcdConfig
import EtcdNet
import RuntimeCore

enum ExportCommand {
    static let command = ToolCommand(
        use: "export [options] <key> [range_end]",
        short: "Writes keys and their values as JSON for import", group: V3Program.keys,
        flags: KeyArguments.flags + [.signed("rev", "Take the keys as of this revision")],
        body: { invocation in
            let range = try KeyArguments(requiredBy: invocation)
            let keys = V3UndoKeys(try await CommandContext(invocation), range)
            let found: KeySet
            do throws(GRPCStatus) {
                found = try await keys.read(at: max(0, invocation.signed("rev")))
            } catch {
                throw ToolError(error)
            }
            ToolOutput.write(KeyFile(keys: found).bytes)
            ToolOutput.writeError("\(found.pairs.count) exported at revision \(found.revision)\n")
            return 0
        })
}

enum ImportCommand {
    static let command = ToolCommand(
        use: "import [options] <file>",
        short: "Creates and changes keys as a file of export lists them, after a preview",
        group: V3Program.keys, flags: Restoration.flags, argumentCount: 1,
        body: { invocation in
            let path = invocation.arguments[0]
            if path == "-", !invocation.isOn("yes"), !invocation.isOn("dry-run") {
                throw ToolError.arguments("a file on standard input needs --yes or --dry-run")
            }
            let wanted = try KeyFile(path: path).keys
            guard let first = wanted.pairs.keys.min(), let last = wanted.pairs.keys.max() else {
                throw ToolError("\(path) has no keys")
            }
            let range = KeyArguments(key: first, end: Bytes(last.array + [0]))
            let keys = V3UndoKeys(try await CommandContext(invocation), range, sparesOthers: true)
            try await Restoration(
                keys: keys, wanted: wanted, purpose: .fileImport, invocation: invocation
            ).run()
            return 0
        })
}
