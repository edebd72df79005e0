//  The steps of `import`: check the changes, show them, ask, write, and tell how to undo them.

import CommandLineParser
import EtcdClient
import EtcdMembership
import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

/// One run of `import`. It writes nothing if it can know that a change would fail.
struct Importation {
    let keys: any UndoKeys
    let wanted: KeySet
    let present: KeySet
    let plan: UndoPlan
    /// The value of `--prefix`, if it is given.
    let prefix: Bytes?
    /// See `KeySource.git`.
    var git = Git()
    /// The checksum of the source.
    let checksum: UInt64
    /// What to show after the diff.
    var notes = OutputText()
    /// The file of the import that this one continues.
    var resumed: String?
    let invocation: ToolInvocation

    private var writer: ChangeWriter {
        ChangeWriter(keys: keys, wanted: wanted, purpose: .fileImport, invocation: invocation)
    }

    func run() async throws(ToolError) {
        let (isAtomic, free) = try await check()
        plan.show(isWhole: invocation.isOn("dry-run"), below: prefix ?? .empty, in: git)
        notes.print()
        for key in plan.conflicts { writer.report(.conflict, of: key) }
        if invocation.isOn("dry-run") { return }
        SavedFile.removeExpired(except: resumed)
        if plan.changes.isEmpty {
            try await writer.check(plan, [:], saved: resumed)
            if resumed != nil { await showUndo(saved: resumed) }
            return
        }
        if !invocation.isOn("yes") { try await ask(isAtomic: isAtomic) }
        var saved = resumed
        let outcomes: [Bytes: UndoOutcome]
        if isAtomic, let keys = keys as? V3UndoKeys {
            try refuse(changed: try await keys.writeAtOnce(plan.changes))
            outcomes = Dictionary(uniqueKeysWithValues: plan.changes.map { ($0.key, .restored) })
        } else {
            // v2 keys have no history, so the file is the only copy of the old values.
            let isNeeded = keys is V2UndoKeys && plan.changes.contains { $0.present != nil }
            if saved == nil { saved = try await save(isNeeded: isNeeded) }
            if let saved {
                ToolOutput.writeError("If this is interrupted, repeat it with --resume \(saved)\n")
            }
            do throws(ToolError) {
                outcomes = try await writer.write(
                    plan.changes, saved: saved, free: invocation.isOn("yes") ? free : nil)
            } catch {
                guard let saved else { throw error }
                throw ToolError("\(error.message)\nOr take it back:\n  \(undoCommand(of: saved))")
            }
        }
        var failure: ToolError?
        do throws(ToolError) { try await writer.check(plan, outcomes, saved: saved) } catch {
            failure = error
        }
        await showUndo(saved: saved, keepsFile: failure != nil)
        if let failure { throw failure }
    }

    // MARK: Before the writes

    /// Throws if the cluster would refuse a change, and returns whether one transaction holds all,
    /// and the free space.
    private func check() async throws(ToolError) -> (isAtomic: Bool, free: Int) {
        if plan.changes.isEmpty { return (true, .max) }
        var forecast = try await Forecast(of: plan.changes, in: keys, present: present)
        // The key belongs to a running service, and no undo could give it its lease again.
        for change in plan.changes where change.present?.lease ?? 0 != 0 {
            forecast.add(
                change, "it has a lease or a TTL; delete the key, or remove it from the source")
        }
        if let error = forecast.error(ending: "Nothing was changed.") { throw error }
        let space = await writer.space(for: plan.changes, warns: !forecast.isAtomic)
        if let lack = space.lack {
            throw ToolError(
                "\(lack). Nothing was changed. " + (await writer.way(to: space, saved: resumed)))
        }
        return (forecast.isAtomic, space.free)
    }

    private func ask(isAtomic: Bool) async throws(ToolError) {
        let place: String = prefix.map { " below \($0.shellText)" } ?? ""
        let manner: String = isAtomic ? "in one transaction" : "in several steps"
        try ToolInput.confirm("Write these changes\(place), \(manner)?")
        if isAtomic { return }
        // The answer may have taken long, and a conflict is better found before the first write.
        let now = try await keys.present(comparedWith: wanted)
        try refuse(changed: plan.changes.filter { $0.isOutdated(by: now) }.map(\.key))
    }

    private func refuse(changed: [Bytes]) throws(ToolError) {
        if changed.isEmpty { return }
        throw ToolError(
            "the diff is no longer right",
            changed.map { Obstacle(name: $0, reason: "it has changed meanwhile") },
            ending: "Nothing was changed. Repeat the command to see the new diff.")
    }

    /// Saves the new and the old state of the changed keys, and returns the path of that file.
    ///
    /// - Parameter isNeeded: whether a failure is an error.
    private func save(isNeeded: Bool) async throws(ToolError) -> String? {
        var file = KeyFile(keys: KeySet(revision: present.revision, absent: []))
        var replaced: [Bytes: KeyValue] = [:]
        for change in plan.changes {
            replaced[change.key] = change.present
            if let value = change.value {
                file.keys.pairs[change.key] = KeyValue(key: change.key, value: value)
            } else {
                file.keys.absent?.insert(change.key)
            }
        }
        let isV2 = keys is V2UndoKeys
        let top = prefix ?? (isV2 ? V2Transfer.path(of: wanted) : .empty)
        // An undo also deletes the v2 directories that the keys have created.
        for parent in isV2 ? KeyPath.parents(of: file.keys.pairs.keys) : [] {
            let key = parent + [KeyPath.slash]
            guard key.count > 1, key.hasPrefix(top), present.pairs[key] == nil,
                !present.v2.unlisted.contains(parent)
            else { continue }
            file.keys.pairs[key] = KeyValue(key: key)
        }
        do throws(ToolError) {
            let cluster = try await keys.clusterID()
            file.attempt = KeyFile.Attempt(
                cluster: cluster, history: await keys.v3?.lineageID() ?? .unknown,
                range: KeyArguments(prefix: isV2 ? top : prefix, of: wanted), isV2: isV2,
                start: UndoPlan.Start(revision: present.revision, found: Set(replaced.keys)),
                replaced: replaced, sourceChecksum: checksum)
            return try SavedFile.save(file, for: cluster)
        } catch {
            let text =
                "cannot save the changes for --resume and for an undo: "
                + "\(error.message). Import fewer keys, or set TMPDIR to a writable directory."
            if isNeeded { throw ToolError("\(text) Nothing was changed.") }
            ToolOutput.writeError("Warning: \(text)\n")
            return nil
        }
    }

    // MARK: After the writes

    /// Prints the command that takes back this import. If that needs the saved file, it gets an
    /// encrypted copy, unless `--resume` may follow.
    private func showUndo(saved: String?, keepsFile: Bool = false) async {
        var (plain, command) = (saved, keepsFile ? nil : await undoByRevisions())
        if command == nil {
            if plain == nil { plain = try? await save(isNeeded: false) }
            guard let path = plain else { return }
            let sealed = keepsFile ? nil : SavedFile.seal(path)
            if sealed == nil { plain = nil }
            command =
                undoCommand(of: sealed ?? path) + "\nThat file is kept for \(SavedFile.days) days."
        }
        ToolOutput.writeError("To take this import back:\n  \(command ?? "")\n")
        // Until that line is out, the plain file is the only way back.
        if let plain { SavedFile.remove(plain) }
    }

    private func undoCommand(of saved: String) -> String {
        invocation.suggestion("undo --resume \(Bytes(saved).shellText)")
    }

    /// Returns an `undo --revision`; `nil` if the revisions of the import are not known, if it
    /// would take back other changes, or if the user may not read the keys that it would select.
    private func undoByRevisions() async -> String? {
        guard resumed == nil, let keys = keys as? V3UndoKeys else { return nil }
        let names = plan.changes.map(\.key)
        let isSingle = prefix == nil && names.count == 1 && names[0].firstIndex(of: 0) == nil
        let key = prefix ?? (isSingle ? names[0] : KeyPath.commonDirectory(of: names))
        let range = isSingle ? KeyArguments(key: key, end: .empty) : KeyArguments(prefix: key)
        if prefix == nil, (try? await keys.count(range.key, range.end)) == nil { return nil }
        guard let revisions = await keys.ownRevisions(of: names.count, in: range) else {
            return nil
        }
        return Reversal.command(revisions, key: key, flags: isSingle ? "" : " --prefix", invocation)
    }
}
