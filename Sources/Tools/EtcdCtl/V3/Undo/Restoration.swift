//  The steps of `undo`: show a preview, ask for confirmation, save the old keys, and write them.

import CommandLineParser
import EtcdClient
import EtcdMembership
import EtcdProto
import EtcdToolSupport
import RuntimeCore

/// One run of `undo`, which gives some keys of a cluster the state in `wanted`.
struct Restoration {
    static let flags: [ToolFlag] = [
        .boolean("dry-run", "Show all changes that would be made, and change nothing"),
        .boolean("yes", "Do not ask for confirmation", shorthand: "y"),
    ]

    /// Changes below this size usually fit into one transaction, so the undo writes them even if
    /// the old keys cannot be saved.
    private static let smallBytes = 16 << 10

    let keys: any UndoKeys
    let wanted: KeySet
    /// The point after which changes by other clients are kept; `nil` overwrites all earlier
    /// changes.
    var start: UndoPlan.Start?
    let purpose: ChangeWriter.Purpose
    /// Whether to keep the keys that are not in `wanted`, instead of deleting them.
    let keepsNew: Bool
    let invocation: ToolInvocation

    /// Shows the preview, asks for confirmation, and writes the keys.
    ///
    /// - Throws: unless all keys have the wanted state in the end, except those with a lease.
    func run() async throws(ToolError) {
        var saved: String?
        if case .resumption(let path) = purpose { saved = path }
        let present = try await keys.present(comparedWith: wanted)
        try start?.check(present)
        if wanted.absent == nil, wanted.pairs.isEmpty, present.pairs.isEmpty {
            throw ToolError(
                "there is no such key, neither now nor in the old state. Check --prefix, --v2 and "
                    + "--to; see troubleshooting.md#there-is-no-such-key")
        }
        let writer = ChangeWriter(
            keys: keys, wanted: wanted, purpose: purpose, keepsNew: keepsNew, invocation: invocation
        )
        let plan = ProgressLine.during("comparing the keys") {
            UndoPlan(old: wanted, present: present, start: start, keepsNew: keepsNew)
        }
        plan.show(isWhole: invocation.isOn("dry-run"))
        let deletions = plan.changes.filter { $0.value == nil }
        let puts = plan.changes.filter { $0.value != nil }
        if !deletions.isEmpty, start?.written == nil {
            let when: String = wanted.absent == nil ? "since" : "by these revisions"
            ToolOutput.writeError(
                "Keys that were created \(when) are deleted, unless you give --keep-new.\n")
        }
        for key in plan.conflicts { writer.report(.conflict, of: key) }
        let isSmall = Room.size(ofRecords: puts.map(\.length)) <= Self.smallBytes
        let needed = Room.needed(for: plan.changes)
        let freed = Room.size(
            ofRecords: deletions.map { $0.key.count + ($0.present?.value.count ?? 0) })
        let space = await writer.space(for: plan.changes, warns: !isSmall)
        // If deleting the new keys frees enough space, continue: a compaction helps only after that
        // deletion.
        if let lack = space.lack, space.isOfMemory || space.free + freed < needed {
            // The database is nearly full, so an automatic compaction may soon delete the old keys.
            if saved == nil, !invocation.isOn("dry-run") { saved = try? await save(present) }
            throw ToolError(
                "\(lack). Nothing was changed. " + (await writer.way(to: space, saved: saved)))
        }
        // Unlike an import, an undo restores what it can. But its preview must not promise more.
        if !plan.changes.isEmpty, invocation.isOn("dry-run") || !invocation.isOn("yes") {
            let forecast = try await Forecast(of: plan.changes, in: keys, present: present)
            if let error = forecast.error(ending: "The undo writes only the other keys.") {
                if invocation.isOn("dry-run") { throw error }
                ToolOutput.writeError("Warning: \(error.message)\n")
            }
        }
        if invocation.isOn("dry-run") { return }
        if !plan.changes.isEmpty {
            if !invocation.isOn("yes") { try ToolInput.confirm("Write these changes?") }
            do throws(ToolError) {
                if saved == nil { saved = try await save(present) }
            } catch {
                if !isSmall { throw error }
            }
            if let saved {
                ToolOutput.writeError("If this is interrupted, repeat it with --resume \(saved)\n")
            }
        }
        let outcomes = try await writer.write(plan.changes, saved: saved)
        try await writer.check(plan, outcomes, saved: saved)
        if let saved { SavedFile.remove(saved) }
    }

    /// Returns the path of the file for `--resume`; `nil` if the purpose needs none.
    private func save(_ present: KeySet) async throws(ToolError) -> String? {
        guard case .undo(let range, let isV2) = purpose else { return nil }
        let permanent = Set(present.pairs.values.filter { $0.lease == 0 }.map(\.key))
        let attempt = KeyFile.Attempt(
            cluster: try await keys.clusterID(), history: await keys.v3?.lineageID() ?? .unknown,
            range: range, isV2: isV2, keepsNew: keepsNew,
            start: start ?? UndoPlan.Start(revision: present.revision, found: permanent))
        do throws(ToolError) {
            return try SavedFile.save(KeyFile(keys: wanted, attempt: attempt), for: attempt.cluster)
        } catch {
            throw ToolError(
                "cannot save the old keys to a file, so a compaction could interrupt the undo: "
                    + "\(error.message). Nothing was changed; select fewer keys, or set TMPDIR "
                    + "to a directory with free space.")
        }
    }
}
