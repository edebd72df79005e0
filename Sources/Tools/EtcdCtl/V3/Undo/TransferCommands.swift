//  `export` and `import`: keys as a file that people can read and edit. etcdctl has neither.

import EtcdClient
import EtcdCommandLine
import EtcdConfig
import EtcdNet
import EtcdProto
import RuntimeCore

enum ExportCommand {
    static let command = ToolCommand(
        use: "export [options] <key>",
        short: "Export keys and their values as JSON to standard output.", group: V3Program.keys,
        flags: KeyArguments.flags + [
            .signed("rev", "Export the keys as they were at this revision")
        ],
        argumentsMax: 1,
        body: { invocation in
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
            return 0
        })
}

enum ImportCommand {
    static let command = ToolCommand(
        use: "import [options] <file>",
        short: "Import keys from a JSON file made by `export`.",
        group: V3Program.keys, flags: Restoration.flags, argumentCount: 1, argumentsMax: 1,
        body: { invocation in
            let path = invocation.arguments[0]
            if path == "-", !invocation.isOn("yes"), !invocation.isOn("dry-run") {
                throw ToolError.arguments("a file on standard input needs --yes or --dry-run")
            }
            let wanted = try KeyFile(path: path).keys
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
        var rest = Array(old.pairs.keys)[...]
        // The default of `--max-txn-ops`.
        var count = 128
        while !rest.isEmpty {
            var request = TxnRequest()
            request.success = rest.prefix(count).map {
                RequestOp(request: .range(RangeRequest(key: $0)))
            }
            do throws(GRPCStatus) {
                let response = try await all.context.cluster.call(
                    request, until: all.context.settings.newDeadline, isIdempotent: true)
                for case .range(let range)? in response.responses.map(\.response) {
                    for pair in range.kvs { found.pairs[pair.key] = pair }
                }
                found.revision = response.header?.revision ?? 0
                rest = rest.dropFirst(count)
            } catch {
                guard error.code == .invalidArgument, count > 1 else { throw ToolError(error) }
                count /= 2
            }
        }
        return found
    }
}
