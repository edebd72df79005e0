//  Gives keys a wanted state, for `undo` and `import`: preview, question, writes and check.

import EtcdClient
import EtcdCommandLine
import EtcdConfig
import EtcdProto
import RuntimeCore
import RuntimePosix

struct Restoration {
    enum Purpose {
        /// The old keys may be compacted at any time, so they are saved before the first write.
        case undo(KeyArguments, isV2: Bool)
        /// Continues the undo that has saved this file.
        case resumption(path: String, UndoPlan.Start)
        case fileImport
    }

    static let flags: [ToolFlag] = [
        .boolean("dry-run", "Show the whole difference, and change nothing"),
        .boolean("yes", "Do not ask", shorthand: "y"),
    ]

    /// Changes that need less space usually take a single transaction.
    private static let smallBytes = 16 << 10

    let keys: any UndoKeys
    let wanted: KeySet
    let purpose: Purpose
    /// Whether the keys that `wanted` lacks are left alone.
    let keepsNew: Bool
    let invocation: ToolInvocation

    /// - Throws: unless all keys have the wanted state in the end, except those that belong to
    ///   leases.
    func run() async throws(ToolError) {
        var start: UndoPlan.Start?
        var saved: String?
        if case .resumption(let path, let first) = purpose { (saved, start) = (path, first) }
        let present = try await keys.present(comparedWith: wanted)
        if let start, present.revision < start.revision {
            throw ToolError(
                "the undo began at revision \(start.revision), but the cluster has only reached "
                    + "\(present.revision), as after a restore. Nothing was changed; `import` can "
                    + "write the old keys of the file.")
        }
        let plan = UndoPlan(old: wanted, present: present, start: start, keepsNew: keepsNew)
        plan.show(isWhole: invocation.isOn("dry-run"))
        if plan.changes.contains(where: { $0.value == nil }) {
            ToolOutput.writeError(
                "Keys that were created since are deleted, unless you give --keep-new.\n")
        }
        for key in plan.conflicts { Self.report(.conflict, of: key) }
        let needed = Room.needed(for: plan.changes)
        try await checkRoom(for: needed, present, saved: saved)
        if invocation.isOn("dry-run") { return }
        if !plan.changes.isEmpty {
            if !invocation.isOn("yes") {
                try Self.confirm()
                try await checkRoom(for: needed, present, saved: saved)
            }
            do throws(ToolError) {
                if saved == nil { saved = try await save(present) }
            } catch {
                if needed > Self.smallBytes { throw error }
            }
            if let saved {
                ToolOutput.writeError("If this is interrupted, repeat it with --resume \(saved)\n")
            }
        }
        let outcomes = try await write(plan.changes, at: present.revision, saved: saved)
        try await check(plan, outcomes, saved: saved)
        if let saved { try? PosixFileSystem().remove(saved) }
    }

    // MARK: Before the writes

    private static func confirm() throws(ToolError) {
        ToolOutput.writeError("Write these changes? [y/N] ")
        let answer = String(decoding: ToolInput.line() ?? [], as: UTF8.self)
        guard ["y", "yes"].contains(answer.trimmingBlanks.lowercased()) else {
            throw ToolError("nothing was changed; answer y, or give --yes")
        }
    }

    /// Saves the old keys before it throws, because an automatic compaction is then likely.
    private func checkRoom(for needed: Int, _ present: KeySet, saved: String?)
        async throws(ToolError)
    {
        guard needed > 0 else { return }
        guard let room = await keys.room() else {
            if needed <= Self.smallBytes { return }
            return ToolOutput.writeError(
                "Warning: no member tells a quota, and this needs \(SizeText.text(needed)).\n"
            )
        }
        if needed <= room.free { return }
        var path = saved
        if path == nil, !invocation.isOn("dry-run") { path = try? await save(present) }
        let sizes = [needed, room.free, room.quota].map { SizeText.text($0) }
        throw ToolError(
            "the changes need up to \(sizes[0]), but \(room.endpoint) has only \(sizes[1]) left of "
                + "its quota of \(sizes[2]), beyond which all writes of the cluster fail. Nothing "
                + "was changed. "
                + wayToRoom(at: present.revision, shrinks: room.shrinks, saved: path))
    }

    /// Returns the path of the file for `--resume`; `nil` if the purpose needs none.
    private func save(_ present: KeySet) async throws(ToolError) -> String? {
        guard case .undo(let range, let isV2) = purpose else { return nil }
        let permanent = Set(present.pairs.values.filter { $0.lease == 0 }.map(\.key))
        let attempt = KeyFile.Attempt(
            cluster: try await keys.clusterID(), range: range, isV2: isV2, keepsNew: keepsNew,
            start: UndoPlan.Start(revision: present.revision, permanent: permanent))
        do throws(FileError) {
            return try KeyFile(keys: wanted, attempt: attempt).save(for: attempt.cluster)
        } catch {
            throw ToolError(
                "cannot save the old keys, without which a compaction could end the undo half-way: "
                    + "\(error). Nothing was changed; set TMPDIR to a directory with room.")
        }
    }

    /// Returns the steps that free space without losing the old keys.
    private func wayToRoom(at revision: Int64, shrinks: Bool, saved: String?) -> String {
        // `snapshot save` replaces a file, and so must not get the name of an earlier advice.
        let file = "history-\(CivilDate(SystemClock().now().wall).unixSeconds).db"
        var next = "Then repeat this command"
        var commands =
            ["compaction --physical \(revision)"]
            + (shrinks ? [] : ["defrag --cluster", "alarm disarm"])
        if let saved {
            commands.append("undo --resume \(Bytes(saved).shellText)")
        } else if case .undo = purpose, !invocation.isGiven("from-backup") {
            next += " with --from-backup \(file) --to \(wanted.revision)"
        }
        let snapshot = invocation.suggestion(
            "snapshot save \(file)", among: keys.settings.client.endpoints)
        return (saved.map { "The old keys are safe in \($0). " } ?? "")
            + "Raise --quota-backend-bytes, or save the history and then drop it:\n  "
            + ([snapshot] + commands.map { invocation.suggestion($0) }).joined(separator: " &&\n  ")
            + (saved == nil ? "\n\(next)." : "")
    }

    // MARK: The writes

    private func write(_ changes: [UndoChange], at revision: Int64, saved: String?)
        async throws(ToolError) -> [Bytes: UndoOutcome]
    {
        var outcomes: [Bytes: UndoOutcome] = [:]
        let progress = ProgressLine("writing", of: changes.count, unit: "keys")
        defer { progress.finish() }
        do throws(ToolError) {
            try await keys.write(changes) { change, outcome in
                outcomes[change.key] = outcome
                Self.report(outcome, of: change.key)
                progress.advance(to: outcomes.count, of: changes.count)
            }
            return outcomes
        } catch {
            let written = outcomes.values.count { $0 == .restored }
            var next =
                "To continue, repeat the command" + (saved.map { " with --resume \($0)" } ?? "")
            if error.message.hasSuffix("database space exceeded") {
                let shrinks = await keys.room()?.shrinks ?? false
                next = wayToRoom(at: revision, shrinks: shrinks, saved: saved)
            }
            throw ToolError(
                "\(error.message); at least \(written) of \(changes.count) keys are \(done). "
                    + next
            )
        }
    }

    private var done: String { if case .fileImport = purpose { "imported" } else { "restored" } }

    private static func report(_ outcome: UndoOutcome, of key: Bytes) {
        let text: String
        switch outcome {
        case .restored: return
        case .conflict: text = "has changed meanwhile, and is not overwritten"
        case .denied: text = "is not written: permission denied"
        case .impossible(let reason): text = "is not restored: \(reason)"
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
        let (listed, conflicts) = (Set(plan.leased.prefix(UndoPlan.linesMax)), Set(plan.conflicts))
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
        throw ToolError(
            problems.joined(separator: "; ") + (saved.map { "\nThe old keys stay in \($0)." } ?? "")
        )
    }
}
