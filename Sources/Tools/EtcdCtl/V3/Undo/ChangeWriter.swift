//  The steps that `undo` and `import` share: check the space, write the keys, and verify them.

import CommandLineParser
import EtcdClient
import EtcdProto
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// Gives some keys of a cluster the state in `wanted`.
struct ChangeWriter {
    enum Purpose {
        /// A new undo. The old keys may be compacted at any time, so they are saved to a file
        /// before the first write.
        case undo(KeyArguments, isV2: Bool)
        /// Continues the undo that has saved this file.
        case resumption(path: String)
        case fileImport
    }

    /// How long to wait until the sizes of the members include a write. By default, they commit
    /// their databases every 100 ms.
    private static let commitPause = Duration.milliseconds(250)

    let keys: any UndoKeys
    let wanted: KeySet
    let purpose: Purpose
    /// Whether to keep the keys that are not in `wanted`, instead of deleting them.
    var keepsNew = false
    let invocation: ToolInvocation

    // MARK: Space

    struct Space {
        /// The free bytes in the fullest database, or fewer if the memory ends first; `Int.max` if
        /// no limit is known.
        var free = Int.max
        /// The text of an error, if the changes do not fit.
        var lack: String?
        /// Whether they do not fit into the memory.
        var isOfMemory = false
    }

    /// Returns the room for the changes.
    ///
    /// - Parameter warns: whether to name the members that cannot be asked.
    func space(for changes: some Collection<UndoChange>, warns: Bool = false) async -> Space {
        let needed = Room.needed(for: changes)
        guard needed > 0 else { return Space() }
        let room = await Room(keys)
        if warns, !room.unknown.isEmpty {
            ToolOutput.writeError(
                "Warning: the changes need up to \(SizeText.text(needed)), and the quota of "
                    + "\(room.unknown.joined(separator: ", ")) could not be read.\n")
        }
        var space = Space()
        let isFromHistory =
            !isImport && !["from-backup", "resume"].contains(where: invocation.isGiven)
        let memory = Room.memory(for: changes, isV2: keys is V2UndoKeys, hasNames: isFromHistory)
        if memory > 0, let member = room.decisive, member.freeMemory < 1 << 50 {
            space.free = Int(min(1e15, Double(needed) / Double(memory) * Double(member.freeMemory)))
            if memory > member.freeMemory {
                let text =
                    "the changes need up to \(SizeText.text(memory)) of memory, but "
                    + "\(member.endpoint) has only \(SizeText.text(member.freeMemory)) left for "
                    + "stored data, beyond which all writes of the cluster fail"
                return Space(free: 0, lack: text, isOfMemory: true)
            }
        }
        // etcd does not count v2 keys.
        let limited = room.members.filter { $0.quota > 0 && !($0.runsEtcd && keys is V2UndoKeys) }
        guard let member = limited.min(by: { $0.free < $1.free }) else { return space }
        if room.alarms.contains(.nospace) {
            return Space(free: 0, lack: "the alarm NOSPACE allows no writes")
        }
        if needed <= member.free { return Space(free: min(space.free, member.free)) }
        let sizes = [needed, member.free, member.quota].map { SizeText.text($0) }
        return Space(
            free: member.free,
            lack: "the changes need up to \(sizes[0]), but \(member.endpoint) has only \(sizes[1]) "
                + "left of its quota of \(sizes[2]), beyond which all writes of the cluster fail")
    }

    /// Returns advice on how to free space without losing the old keys.
    func way(to space: Space, saved: String?) async -> String {
        let words = isImport ? "import" : "undo"
        let resumption = saved.map {
            "\(words) --resume \(Bytes($0).shellText)" + (invocation.isOn("yes") ? " --yes" : "")
        }
        let advice =
            (saved.map { "The \(kept) are safe in \($0). " } ?? "")
            + (space.isOfMemory ? "Give the members more memory" : "Raise --quota-backend-bytes")
        // Deleted v3 keys take memory until a compaction. Other history takes little.
        guard !space.isOfMemory || !isImport && keys is V3UndoKeys, let context = keys.v3,
            case let commands = await Room(keys).remedies,
            !commands.isEmpty
        else {
            return advice
                + (space.isOfMemory
                    ? ", or delete other keys; see space.md#the-memory-is-full. Then "
                    : ", or delete other keys and compact; there is no history to drop. Then ")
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
    ///
    /// - Parameters:
    ///   - changes: the deletions, and then the others.
    ///   - free: the free space, if it has just been read and is enough.
    func write(_ changes: [UndoChange], saved: String?, free known: Int? = nil)
        async throws(ToolError) -> [Bytes:
        UndoOutcome]
    {
        var outcomes: [Bytes: UndoOutcome] = [:]
        let total = changes.count
        outcomes.reserveCapacity(total)
        let progress = ProgressLine("writing", of: total, unit: "keys")
        defer { progress.finish() }
        func note(_ change: UndoChange, _ outcome: UndoOutcome) {
            outcomes[change.key] = outcome
            report(outcome, of: change.key)
            progress.advance(to: outcomes.count, of: total)
        }
        var room = Space()
        do throws(ToolError) {
            var rest = changes[...]
            // A reading is too high if the fullest member has not responded.
            var leastFree = Int.max
            while !rest.isEmpty {
                // Checks the space again and again, because other clients write, too, and the need
                // is only an estimate.
                room =
                    if let known, rest.count == total { Space(free: known) } else {
                        await space(for: rest)
                    }
                leastFree = min(leastFree, room.free)
                let portion =
                    room.lack == nil
                    ? Room.portion(of: rest, free: leastFree)
                    : Array(rest.prefix { $0.value == nil })
                if let lack = room.lack, portion.isEmpty { throw ToolError(lack) }
                try await keys.write(portion, ended: note)
                rest = rest.dropFirst(portion.count)
                if !rest.isEmpty { try? await Task.sleep(for: Self.commitPause) }
            }
            return outcomes
        } catch {
            let written = outcomes.values.count { $0 == .restored }
            let next =
                error.message == room.lack || error.message.contains("database space exceeded")
                ? await way(to: room, saved: saved)
                : "To continue, repeat the command" + (saved.map { " with --resume \($0)" } ?? "")
            throw ToolError(
                "\(error.message); at least \(written) of \(total) keys are \(done). " + next)
        }
    }

    private var isImport: Bool { if case .fileImport = purpose { true } else { false } }
    private var done: String { isImport ? "imported" : "restored" }
    /// What the saved file has.
    private var kept: String { isImport ? "changes" : "old keys" }

    func report(_ outcome: UndoOutcome, of key: Bytes) {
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

    /// Lists the keys that still differ and have not been listed yet. An undo reads the keys again
    /// for that, because it promises their state, and an import only its writes.
    func check(_ plan: UndoPlan, _ outcomes: [Bytes: UndoOutcome], saved: String?)
        async throws(ToolError)
    {
        var rest = plan
        if !outcomes.isEmpty, !isImport {
            do throws(ToolError) {
                let now = try await keys.present(comparedWith: wanted)
                rest = ProgressLine.during("comparing the keys") {
                    UndoPlan(old: wanted, present: now, keepsNew: keepsNew)
                }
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
        let differing = (isImport ? [] : rest.changes).filter {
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
        if !isImport, keys is V3UndoKeys, wanted.absent != nil, !plan.conflicts.isEmpty {
            text += "\nTo take back the later changes of a key as well, undo that key with "
            text += "--to \(wanted.revision)."
        }
        throw ToolError(text + (saved.map { "\nThe \(kept) stay in \($0)." } ?? ""))
    }
}
