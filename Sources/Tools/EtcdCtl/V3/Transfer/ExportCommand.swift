//  `export`: keys as a JSON file, or as a directory. etcdctl does not have it.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum ExportCommand {
    static let command = ToolCommand(
        use: "export [options] <key>",
        short: "Export keys as JSON to standard output, or as files to a directory.",
        example: """
              # Write one file for each key with a prefix
              etcd-swift ctl export --prefix /staging/pay/ --dir pay

              # Save all keys with a prefix to one file
              etcd-swift ctl export --prefix /shop/ > shop.json
            """,
        group: V3Program.keys,
        flags: KeyArguments.flags + [
            .text("dir", "Write one file for each key below the prefix to this directory"),
            .signed("rev", "Export the keys as they were at this revision"),
            .boolean("v2", "Export a key or a directory of the v2 API"),
            .boolean("yes", "With --dir, overwrite edited files without asking", shorthand: "y"),
            .boolean("force", "With --dir, leave out the keys whose names no file can have"),
        ],
        argumentsMax: 1,
        body: { invocation in
            if invocation.isOn("v2"), invocation.isGiven("rev") {
                throw ToolError.arguments("v2 keys have no revisions; omit --rev")
            }
            if invocation.isGiven("dir") {
                try await writeDirectory(invocation)
            } else {
                try await writeJSON(invocation)
            }
            return 0
        })

    private static func read(_ keys: V3UndoKeys, _ invocation: ToolInvocation)
        async throws(ToolError) -> KeySet
    {
        do throws(GRPCStatus) {
            return try await keys.read(at: max(0, invocation.signed("rev")))
        } catch {
            throw ToolError(error)
        }
    }

    // MARK: JSON

    private static func writeJSON(_ invocation: ToolInvocation) async throws(ToolError) {
        let range = try UndoCommand.range(invocation)
        ToolOutput.reserveOutput(holdingNotes: true)
        defer { ToolOutput.writeError(ToolOutput.takeNotes()) }
        func write(_ file: KeyFile, notes: String) throws(ToolError) {
            var file = file
            let isHeld = ToolOutput.holdsNotes
            if isHeld { ToolOutput.writeError(notes) }
            file.notes = ToolOutput.takeNotes()
            try ToolOutput.writeWhole(ProgressLine.during("encoding the keys") { file.bytes })
            if !isHeld { ToolOutput.writeError(notes) }
        }
        if invocation.isOn("v2") {
            let settings = try await CommandSettings(invocation)
            return try await V2Transfer.export(range.key, settings, to: write)
        }
        let keys = V3UndoKeys(try await CommandContext(invocation), range)
        let found = try await read(keys, invocation)
        let hint = await keys.context.prefixHint(
            for: range, isFound: !found.pairs.isEmpty, at: found.revision)
        var file = KeyFile(keys: found)
        file.selection = range
        try write(
            file,
            notes: "\(found.pairs.count) exported at revision \(found.revision)\n" + (hint ?? ""))
    }

    // MARK: Directories

    private static func writeDirectory(_ invocation: ToolInvocation) async throws(ToolError) {
        let isV2 = invocation.isOn("v2")
        let range = try UndoCommand.range(invocation)
        let name = invocation.text("dir")
        guard isV2 || invocation.isOn("prefix"), !name.isEmpty, name != "-" else {
            throw .arguments("--dir takes the name of a directory, and needs --prefix")
        }
        let prefix = try KeyPath.prefix(ExactText.bytes(invocation.arguments[0]), isV2: isV2)
        let found: KeySet
        var export: DirectoryExport
        if isV2 {
            let keys = try await V2UndoKeys(
                try await CommandSettings(invocation), path: prefix, isTransfer: true)
            let paths = (try? KeyDirectory(name).list()).map { $0.files + $0.ignored } ?? []
            found = try await V2Transfer.files(of: keys, below: prefix, beside: paths)
            export = DirectoryExport(prefix: prefix, cluster: try await keys.clusterID()) { _ in [:]
            }
        } else {
            let keys = V3UndoKeys(try await CommandContext(invocation), range)
            found = try await read(keys, invocation)
            export = DirectoryExport(prefix: prefix, cluster: try await keys.clusterID()) {
                (try? await keys.pastValues(of: $0)) ?? [:]
            }
        }
        export.asks = !invocation.isOn("yes")
        export.skipsFlawed = invocation.isOn("force")
        let summary = try await export.write(found, to: name)
        ToolOutput.writeError(
            "\(summary.count) exported at \(isV2 ? "index" : "revision") \(found.revision)"
                + "\(summary.text)\n")
    }
}

extension V3UndoKeys {
    /// Returns the values that some keys of the range have had since the last compaction.
    fileprivate func pastValues(of keys: Set<Bytes>) async throws(GRPCStatus) -> [Bytes: [Bytes]] {
        guard let first = keys.min(), let last = keys.max() else { return [:] }
        var values: [Bytes: [Bytes]] = [:]
        let oldest = try await context.oldestRevision(asking: first)
        let newest = try await context.read(Array(keys), at: oldest) { values[$0.key] = [$0.value] }
        guard oldest < newest else { return values }
        let events = try await context.events(
            of: KeyArguments(key: first, end: last + [0]), in: (oldest + 1)...newest,
            keepsValue: keys.contains)
        for event in events where event.type == .put {
            guard let pair = event.kv, keys.contains(pair.key) else { continue }
            values[pair.key, default: []].append(pair.value)
        }
        return values
    }
}
