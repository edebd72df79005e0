//  The steps that `undo` and `import` share: show a preview, ask for confirmation, write the keys,
//  and verify them.

import CommandLineParser
import EtcdClient
import EtcdMembership
import EtcdProto
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// One run of `undo` or `import`, which gives some keys of a cluster the state in `wanted`.
struct Restoration {
    enum Purpose {
        /// A new undo. The old keys may be compacted at any time, so they are saved to a file
        /// before the first write.
        case undo(KeyArguments, isV2: Bool)
        /// Continues the undo that has saved this file.
        case resumption(path: String)
        case fileImport
    }

    static let flags: [ToolFlag] = [
        .boolean("dry-run", "Show all changes that would be made, and change nothing"),
        .boolean("yes", "Do not ask for confirmation", shorthand: "y"),
    ]

    /// Changes below this size usually fit into one transaction, so the undo writes them even if
    /// the old keys cannot be saved.
    private static let smallBytes = 16 << 10
    /// How long to wait until the sizes of the members include a write. By default, they commit
    /// their databases every 100 ms.
    private static let commitPause = Duration.milliseconds(250)

    let keys: any UndoKeys
    let wanted: KeySet
    /// The point after which changes by other clients are kept; `nil` overwrites all earlier
    /// changes.
    var start: UndoPlan.Start?
    let purpose: Purpose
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
        if let start, present.revision < start.revision {
            throw ToolError(
                "the undo began at revision \(start.revision), but the cluster has only reached "
                    + "\(present.revision), as after a restore. Nothing was changed; `import` can "
                    + "write the old keys of the file.")
        }
        if wanted.absent == nil, wanted.pairs.isEmpty, present.pairs.isEmpty {
            throw ToolError(
                "there is no such key, neither now nor in the old state. Check --prefix, --v2 and "
                    + "--to; see troubleshooting.md#there-is-no-such-key")
        }
        let plan = UndoPlan(old: wanted, present: present, start: start, keepsNew: keepsNew)
        plan.show(isWhole: invocation.isOn("dry-run"))
        let deletions = plan.changes.filter { $0.value == nil }
        let puts = plan.changes.filter { $0.value != nil }
        if !deletions.isEmpty {
            let when: String = wanted.absent == nil ? "since" : "by these revisions"
            ToolOutput.writeError(
                "Keys that were created \(when) are deleted, unless you give --keep-new.\n")
        }
        for key in plan.conflicts { report(.conflict, of: key) }
        let isSmall = Room.size(ofRecords: puts.map(\.length)) <= Self.smallBytes
        let needed = Room.needed(for: puts)
        let freed = Room.size(
            ofRecords: deletions.map { $0.key.count + ($0.present?.value.count ?? 0) })
        let space = await space(for: needed, warns: !isSmall)
        // If deleting the new keys frees enough space, continue: a compaction helps only after that
        // deletion.
        if let lack = space.lack, space.free + freed < needed {
            // The database is nearly full, so an automatic compaction may soon delete the old keys.
            if saved == nil, !invocation.isOn("dry-run") { saved = try? await save(present) }
            throw ToolError("\(lack). Nothing was changed. " + (await wayToRoom(saved: saved)))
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
        let outcomes = try await write(deletions, then: puts, saved: saved)
        try await check(plan, outcomes, saved: saved)
        if let saved { try? PosixFileSystem().remove(saved) }
    }

    // MARK: Before the writes

    /// Returns the free space of the member that has the least, or `Int.max` if no limit is
    /// known. `lack` is the text of an error if that is less than `needed`.
    ///
    /// - Parameter warns: whether to name the members that cannot be asked.
    private func space(for needed: Int, warns: Bool = false) async -> (free: Int, lack: String?) {
        guard needed > 0, let context = keys.v3 else { return (.max, nil) }
        let room = await Room(context)
        if warns, !room.unknown.isEmpty {
            ToolOutput.writeError(
                "Warning: the changes need up to \(SizeText.text(needed)), and the quota of "
                    + "\(room.unknown.joined(separator: ", ")) could not be read.\n")
        }
        // etcd does not count v2 keys.
        let limited = room.members.filter { $0.quota > 0 && !($0.runsEtcd && keys is V2UndoKeys) }
        guard let member = limited.min(by: { $0.free < $1.free }) else { return (.max, nil) }
        if room.alarms.contains(.nospace) { return (0, "the alarm NOSPACE allows no writes") }
        if needed <= member.free { return (member.free, nil) }
        let sizes = [needed, member.free, member.quota].map { SizeText.text($0) }
        return (
            member.free,
            "the changes need up to \(sizes[0]), but \(member.endpoint) has only \(sizes[1]) left "
                + "of its quota of \(sizes[2]), beyond which all writes of the cluster fail"
        )
    }

    /// Returns the path of the file for `--resume`; `nil` if the purpose needs none.
    private func save(_ present: KeySet) async throws(ToolError) -> String? {
        guard case .undo(let range, let isV2) = purpose else { return nil }
        let permanent = Set(present.pairs.values.filter { $0.lease == 0 }.map(\.key))
        let attempt = KeyFile.Attempt(
            cluster: try await keys.clusterID(), history: await keys.v3?.lineageID() ?? .unknown,
            range: range, isV2: isV2, keepsNew: keepsNew,
            start: start ?? UndoPlan.Start(revision: present.revision, found: permanent))
        do throws(FileError) {
            return try KeyFile(keys: wanted, attempt: attempt).save(for: attempt.cluster)
        } catch {
            throw ToolError(
                "cannot save the old keys to a file, so a compaction could interrupt the undo: "
                    + "\(error). Nothing was changed; set TMPDIR to a directory with free space.")
        }
    }

    /// Returns advice on how to free space without losing the old keys.
    private func wayToRoom(saved: String?) async -> String {
        let resumption = saved.map { "undo --resume \(Bytes($0).shellText)" }
        let advice =
            (saved.map { "The old keys are safe in \($0). " } ?? "") + "Raise --quota-backend-bytes"
        guard let context = keys.v3, case let commands = await Room(context).remedies,
            !commands.isEmpty
        else {
            return advice + ", or delete other keys and compact; there is no history to drop. Then "
                + (resumption.map { "run:\n  " + invocation.suggestion($0) }
                    ?? "repeat this command.")
        }
        // `--from-backup` would reset all keys, and not only those of some revisions. So it cannot
        // replace the saved file here.
        if saved == nil, case .undo = purpose, wanted.absent != nil {
            return advice
                + ". Or repeat this command without --dry-run and with free space in TMPDIR. It "
                + "then saves the old keys, and prints the steps that free space. Do not compact "
                + "before that."
        }
        // `snapshot save` overwrites its file, so each advice must suggest a new name.
        let file = "history-\(CivilDate(SystemClock().now().wall).unixSeconds).db"
        let lines =
            [
                invocation.suggestion(
                    "snapshot save \(file)", among: context.settings.client.endpoints)
            ]
            + (commands + [resumption].compactMap(\.self)).map { invocation.suggestion($0) }
        var next = "\nThen repeat this command"
        if case .undo = purpose, !invocation.isGiven("from-backup") {
            next += " with --from-backup \(file) --to \(wanted.revision)"
        }
        return advice
            + ". Or, if old versions take the space, save the history and then drop it:\n  "
            + lines.joined(separator: " &&\n  ") + (saved == nil ? next + "." : "")
    }

    // MARK: The writes

    /// Writes the changes, and returns the outcome for each key. If space is short, writes the
    /// deletions first and separately, because only they succeed in a full database.
    private func write(
        _ deletions: [UndoChange], then puts: [UndoChange], saved: String?
    ) async throws(ToolError) -> [Bytes: UndoOutcome] {
        var outcomes: [Bytes: UndoOutcome] = [:]
        let total = deletions.count + puts.count
        outcomes.reserveCapacity(total)
        let progress = ProgressLine("writing", of: total, unit: "keys")
        defer { progress.finish() }
        func note(_ change: UndoChange, _ outcome: UndoOutcome) {
            outcomes[change.key] = outcome
            report(outcome, of: change.key)
            progress.advance(to: outcomes.count, of: total)
        }
        var isFull = false
        do throws(ToolError) {
            var rest = (deletions + puts)[...]
            // A reading is too high if the fullest member has not responded.
            var leastFree = Int.max
            while !rest.isEmpty {
                // Checks the space again and again, because other clients write, too, and the need
                // is only an estimate.
                let (free, lack) = await space(for: Room.needed(for: rest))
                leastFree = min(leastFree, free)
                let portion =
                    lack == nil
                    ? Room.portion(of: rest, free: leastFree)
                    : Array(rest.prefix { $0.value == nil })
                if let lack, portion.isEmpty {
                    isFull = true
                    throw ToolError(lack)
                }
                try await keys.write(portion, ended: note)
                rest = rest.dropFirst(portion.count)
                if !rest.isEmpty { try? await Task.sleep(for: Self.commitPause) }
            }
            return outcomes
        } catch {
            let written = outcomes.values.count { $0 == .restored }
            let next =
                isFull || error.message.contains("database space exceeded")
                ? await wayToRoom(saved: saved)
                : "To continue, repeat the command" + (saved.map { " with --resume \($0)" } ?? "")
            throw ToolError(
                "\(error.message); at least \(written) of \(total) keys are \(done). " + next)
        }
    }

    private var done: String { if case .fileImport = purpose { "imported" } else { "restored" } }

    private func report(_ outcome: UndoOutcome, of key: Bytes) {
        let text: String
        switch outcome {
        case .restored: return
        case .conflict: text = "has changed meanwhile, and is not overwritten"
        case .denied: text = "is not written: permission denied"
        case .impossible(let reason): text = "is not \(done): \(reason)"
        }
        OutputText.line("! \(quoted: key) \(text)").print()
    }

    // MARK: After the writes

    /// Reads the keys again, and lists those that still differ and have not been listed yet.
    private func check(_ plan: UndoPlan, _ outcomes: [Bytes: UndoOutcome], saved: String?)
        async throws(ToolError)
    {
        var rest = plan
        if !outcomes.isEmpty {
            do throws(ToolError) {
                let now = try await keys.present(comparedWith: wanted)
                rest = UndoPlan(old: wanted, present: now, keepsNew: keepsNew)
            } catch {
                throw ToolError(
                    "the writes have ended, but their result could not be read: \(error.message)"
                        + (saved.map { ". To check it, repeat the command with --resume \($0)" }
                            ?? ""))
            }
        }
        let listed = Set(plan.leased.prefix(UndoPlan.linesMax))
        let conflicts = Set(plan.conflicts)
        for key in rest.leased where !listed.contains(key) { UndoPlan.showLeased(key) }
        let differing = rest.changes.filter {
            !conflicts.contains($0.key) && outcomes[$0.key] ?? .restored == .restored
        }
        for change in differing {
            let reason: String =
                change.present?.lease ?? 0 == 0
                ? "it has changed meanwhile" : "it has a lease or a TTL, or its directory has"
            OutputText.line("! \(quoted: change.key) still differs: \(reason)").print()
        }
        func count(_ outcome: UndoOutcome) -> Int { outcomes.values.count { $0 == outcome } }
        let restored = count(.restored) - differing.count { outcomes[$0.key] != nil }
        ToolOutput.write(
            "\(restored) \(done)"
                + (rest.leased.isEmpty ? "\n" : "; \(rest.leased.count) with leases still differ\n")
        )
        let impossible = outcomes.count - count(.restored) - count(.denied) - count(.conflict)
        let problems = [
            ("with permission denied", count(.denied)), ("that cannot be \(done)", impossible),
            (
                "that have changed meanwhile, and were not overwritten",
                plan.conflicts.count + count(.conflict)
            ), ("that still differ", differing.count),
        ].filter { $0.1 > 0 }.map { "keys \($0): \($1)" }
        if problems.isEmpty { return }
        var text = problems.joined(separator: "; ")
        if wanted.absent != nil, !plan.conflicts.isEmpty {
            text += "\nTo take back the later changes of a key as well, undo that key with "
            text += "--to \(wanted.revision)."
        }
        throw ToolError(text + (saved.map { "\nThe old keys stay in \($0)." } ?? ""))
    }
}
