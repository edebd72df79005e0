//  `undo`: writes an earlier state of keys as new revisions. etcdctl does not have it.

import CommandLineParser
import EtcdMembership
import EtcdProto
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

enum UndoCommand {
    private static let flags: [ToolFlag] = [
        .text(
            "revision", "Undo this revision, or a range such as 5..9, and keep all other changes"),
        .text("to", "Undo all changes after \(PastPoint.forms)"),
        .boolean(
            "keep-new", "Keep keys that did not exist in the old state, instead of deleting them"),
        .text(
            "from-backup",
            "Read the old values from this backup file, or from the backups at this URL"),
        .boolean("other-history", "With --yes, accept a backup of another cluster or lineage"),
        .boolean("v2", "Restore a key or a directory of the v2 API; needs --from-backup"),
        .text(
            "resume",
            "Resume an undo, or take back an import, from the file that it saved"),
    ]

    private static let examples = """
          # Undo revision 42, and keep all other changes. history shows the revisions.
          etcd-swift ctl undo --prefix /shop/ --revision 42

          # Preview going back ten minutes. This would also delete the keys created since then.
          etcd-swift ctl undo --prefix /shop/ --to "10m ago" --dry-run

          # Give one key the value that it has in a backup
          etcd-swift ctl undo /shop/color --from-backup backup.db
        """

    static func command(_ backups: BackupReader) -> ToolCommand {
        ToolCommand(
            use: "undo [options] <key> --revision <N[..M]> | --to <revision|time>",
            short: "Undo changes to a key or a prefix, by writing the old values again.",
            example: examples, group: V3Program.keys,
            flags: KeyArguments.flags + flags + Restoration.flags + backups.flags, argumentsMax: 1,
            body: { invocation in
                let output = try Output(invocation)
                guard output.format == .simple else { throw output.unsupported }
                try await restoration(invocation, backups).run()
                return 0
            })
    }

    private static func restoration(_ invocation: ToolInvocation, _ backups: BackupReader)
        async throws -> Restoration
    {
        let revisions = try revisions(invocation)
        if invocation.isGiven("resume") { return try await resumption(of: revisions, invocation) }
        let range = try range(invocation)
        if invocation.isGiven("from-backup") {
            return try await restoration(of: range, from: backups, invocation)
        }
        if invocation.isOn("v2") {
            throw ToolError.arguments("v2 keys have no history; name a backup by --from-backup")
        }
        if let revisions {
            let keys = V3UndoKeys(try await CommandContext(invocation), range)
            let reversal = try await keys.reversal(of: revisions)
            ToolOutput.write("Taking back \(Reversal.name(of: revisions)):\n")
            return Restoration(
                keys: keys, wanted: reversal.wanted, start: reversal.start,
                purpose: .undo(range, isV2: false), keepsNew: invocation.isOn("keep-new"),
                invocation: invocation)
        }
        guard invocation.isGiven("to") else {
            throw ToolError.arguments(
                "give --revision to undo some revisions, or --to to undo all changes after a "
                    + "revision or time; `history` lists the changes")
        }
        let point = try PastPoint("to", of: invocation)
        let context = try await CommandContext(invocation)
        let keys = V3UndoKeys(context, range)
        let old = try await keys.old(point)
        let known = await context.times(of: [old.revision]).first
        ToolOutput.write("Back to \(known?.text ?? ""):\n")
        return Restoration(
            keys: keys, wanted: old, purpose: .undo(range, isV2: false),
            keepsNew: invocation.isOn("keep-new"), invocation: invocation)
    }

    /// Returns the range in `--revision`; `nil` if that flag is not given.
    private static func revisions(_ invocation: ToolInvocation) throws(ToolError)
        -> ClosedRange<Int64>?
    {
        guard invocation.isGiven("revision") else { return nil }
        guard invocation.values("revision").count == 1, !invocation.isGiven("to") else {
            throw .arguments("give either --to, or --revision once; it takes a range such as 5..9")
        }
        guard !invocation.isGiven("from-backup"), !invocation.isOn("v2") else {
            throw .arguments(
                "--revision needs the history of v3 keys in the cluster. With --from-backup, "
                    + "name only the keys that are to have their old state, and omit --revision.")
        }
        return try Reversal.revisions(invocation.text("revision"))
    }

    /// Returns the keys to undo. With `--v2`, the key is a path, and includes everything below it.
    static func range(_ invocation: ToolInvocation) throws(ToolError) -> KeyArguments {
        guard invocation.isOn("v2") else { return try KeyArguments(requiredBy: invocation) }
        guard invocation.arguments.count == 1, !invocation.isOn("from-key"),
            !invocation.isGiven("range-end")
        else {
            throw .arguments("--v2 takes one key or directory, and no range")
        }
        return KeyArguments(key: ExactText.bytes(invocation.arguments[0]), end: .empty)
    }

    private static func keys(_ range: KeyArguments, isV2: Bool, _ invocation: ToolInvocation)
        async throws(ToolError) -> any UndoKeys
    {
        if isV2 {
            return try await V2UndoKeys(try await CommandSettings(invocation), path: range.key)
        }
        return V3UndoKeys(try await CommandContext(invocation), range)
    }

    /// Prepares `undo --resume`. The saved file takes the place of `--revision`, `--to` and
    /// `--from-backup`, so the user can add `--resume` to the original command.
    private static func resumption(of revisions: ClosedRange<Int64>?, _ invocation: ToolInvocation)
        async throws(ToolError) -> Restoration
    {
        let path = invocation.text("resume")
        let (file, attempt) = try KeyFile.attempt(at: path)
        if !invocation.arguments.isEmpty, try range(invocation) != attempt.range {
            throw .arguments("\(path) is the undo of other keys; give --resume without a key")
        }
        if let revisions,
            file.keys.absent == nil || attempt.start.revision != revisions.upperBound
                || file.keys.revision != max(1, revisions.lowerBound - 1)
        {
            throw .arguments("\(path) is the undo of other revisions; omit --revision or --resume")
        }
        let keys = try await attempt.keys(savedAt: path, invocation)
        var wanted = file.keys
        var start = attempt.start
        if let replaced = attempt.replaced {
            wanted.pairs = replaced
            wanted.absent = Set(file.keys.pairs.keys.filter { replaced[$0] == nil })
            start.written = file.keys.pairs
            ToolOutput.write("Taking back the import in \(path):\n")
        } else {
            ToolOutput.write("Back to the keys in \(path):\n")
        }
        return Restoration(
            keys: keys, wanted: wanted, start: start, purpose: .resumption(path: path),
            keepsNew: attempt.keepsNew || invocation.isOn("keep-new"),
            invocation: invocation)
    }

    // MARK: Backups

    private static func restoration(
        of range: KeyArguments, from backups: BackupReader, _ invocation: ToolInvocation
    ) async throws -> Restoration {
        let isV2 = invocation.isOn("v2")
        var query = BackupReader.Query(
            source: invocation.text("from-backup"),
            range: isV2 ? nil : RangeRequest(key: range.key, rangeEnd: range.end), time: nil)
        switch invocation.isGiven("to") ? try PastPoint("to", of: invocation) : nil {
        case nil: break
        case .revision? where isV2:
            throw ToolError.arguments("v2 keys have no revisions; give a time, or omit --to")
        case .revision(let revision)?: query.range?.revision = revision
        case .time(let time)?: query.time = time
        case .age(let nanoseconds)?:
            let now = SystemClock().now().wall
            query.time = WallTime(unixNanoseconds: now.unixNanoseconds - nanoseconds)
        }
        let keys = try await keys(range, isV2: isV2, invocation)
        query.cluster = try await keys.clusterID()
        let backup = try await backups.read(query, invocation)
        var old = KeySet(revision: backup.revision)
        let doubt: String?
        if let keys = keys as? V2UndoKeys {
            old = keys.select(backup.pairs)
            ToolOutput.write("Back to the v2 keys of \(backup.file):\n")
            doubt = await keys.v3?.difference(from: backup.origin)
        } else {
            for pair in backup.pairs { old.pairs[pair.key] = pair }
            ToolOutput.write("Back to revision \(backup.revision) of \(backup.file):\n")
            doubt = try await (keys as? V3UndoKeys)?.difference(from: old, of: backup.origin)
        }
        if let doubt { try warn(ofOtherLineage: doubt, invocation) }
        return Restoration(
            keys: keys, wanted: old, purpose: .undo(range, isV2: isV2),
            keepsNew: invocation.isOn("keep-new"), invocation: invocation)
    }

    /// Warns that the backup is of another lineage. Throws instead if `--yes` would write the keys
    /// before anyone reads the warning, unless `--other-history` is given.
    private static func warn(ofOtherLineage reason: String, _ invocation: ToolInvocation)
        throws(ToolError)
    {
        let text = "is of another cluster, or from before a restore: \(reason)"
        let isExpected = invocation.isOn("other-history")
        guard isExpected || !invocation.isOn("yes") || invocation.isOn("dry-run") else {
            throw ToolError(
                "the backup \(text). Nothing was changed. To use it, omit --yes and read the "
                    + "difference, or add --other-history.")
        }
        ToolOutput.writeError("Warning: the backup \(text).\n")
    }
}
