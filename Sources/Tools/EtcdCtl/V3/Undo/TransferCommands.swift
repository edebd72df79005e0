//  `export` and `import`: keys as a file that people can read and edit. etcdctl has neither.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum ExportCommand {
    static let command = ToolCommand(
        use: "export [options] <key>",
        short: "Export keys and their values as JSON to standard output.",
        example: """
              # Save all keys with a prefix to a file
              etcd-swift ctl export --prefix /shop/ > shop.json
            """,
        group: V3Program.keys,
        flags: KeyArguments.flags + [
            .signed("rev", "Export the keys as they were at this revision"),
            .boolean("v2", "Export a key or a directory of the v2 API"),
        ],
        argumentsMax: 1,
        body: { invocation in
            if invocation.isOn("v2") {
                try await V2Transfer.export(invocation)
                return 0
            }
            let range = try KeyArguments(requiredBy: invocation)
            let keys = V3UndoKeys(try await CommandContext(invocation), range)
            let found: KeySet
            do throws(GRPCStatus) {
                found = try await keys.read(at: max(0, invocation.signed("rev")))
            } catch {
                throw ToolError(error)
            }
            try ToolOutput.writeWhole(KeyFile(keys: found).bytes)
            ToolOutput.writeError("\(found.pairs.count) exported at revision \(found.revision)\n")
            if let hint = await keys.context.prefixHint(
                for: range, isFound: !found.pairs.isEmpty, at: found.revision)
            {
                ToolOutput.writeError(hint)
            }
            return 0
        })
}

enum ImportCommand {
    static let command = ToolCommand(
        use: "import [options] <file>",
        short: "Import keys from a JSON file made by `export`.",
        example: """
              # Show which keys would be created or overwritten
              etcd-swift ctl import shop.json --dry-run

              # Import them without a confirmation. An import never deletes keys.
              etcd-swift ctl import shop.json --yes
            """,
        group: V3Program.keys,
        flags: Restoration.flags + [.boolean("v2", "Write the keys through the v2 API")],
        argumentCount: 1, argumentsMax: 1,
        body: { invocation in
            let path = invocation.arguments[0]
            if path == "-", !invocation.isOn("yes"), !invocation.isOn("dry-run") {
                throw ToolError.arguments("a file on standard input needs --yes or --dry-run")
            }
            let file = try KeyFile(path: path)
            let wanted = file.keys
            if invocation.isOn("v2"), !wanted.pairs.isEmpty || !file.directories.isEmpty {
                try await V2Transfer.import(file, invocation)
                return 0
            }
            for directory in file.directories {
                V2Transfer.skipped(directory, "the v3 API has no directories").print()
            }
            if wanted.pairs.isEmpty { throw ToolError("\(path) has no keys") }
            let all = KeyArguments(key: [0], end: RangeEnd.unbounded)
            let keys = ImportedKeys(V3UndoKeys(try await CommandContext(invocation), all))
            try await Restoration(
                keys: keys, wanted: wanted, purpose: .fileImport, keepsNew: true,
                invocation: invocation
            ).run()
            return 0
        })
}

/// Access to exactly the keys that an imported file lists. They are read one by one, so the user
/// needs no permission for the keys between them.
private struct ImportedKeys: UndoKeys {
    private let all: V3UndoKeys

    init(_ all: V3UndoKeys) { self.all = all }

    var v3: CommandContext? { all.context }

    func clusterID() async throws(ToolError) -> String { try await all.clusterID() }

    func write(_ changes: [UndoChange], ended: (UndoChange, UndoOutcome) -> Void)
        async throws(ToolError)
    {
        try await all.write(changes, ended: ended)
    }

    func present(comparedWith old: KeySet) async throws(ToolError) -> KeySet {
        var found = KeySet()
        do throws(GRPCStatus) {
            let revision = try await all.context.read(Array(old.pairs.keys), at: 0) {
                found.pairs[$0.key] = $0
            }
            found.revision = revision
        } catch {
            throw ToolError(error)
        }
        return found
    }
}
