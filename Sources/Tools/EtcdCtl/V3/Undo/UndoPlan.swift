//  The difference between the present keys and an earlier state.

import EtcdProto
import EtcdToolSupport
import RuntimeCore

/// A set of keys with their values at one revision.
struct KeySet: Sendable {
    var revision: Int64 = 0
    var pairs: [Bytes: KeyValue] = [:]
    /// The keys that are known not to have existed, if the set describes only some keys. If this is
    /// `nil`, the set is complete: no key outside `pairs` existed.
    var absent: Set<Bytes>?
    var v2 = V2Details()

    /// What a v2 listing has shown besides its keys. Directories have no final slash here.
    struct V2Details: Sendable {
        /// False if it may have left out names that begin with `_`.
        var hasHidden = true
        /// The directories that the user may not list, so that they may or may not exist.
        var unlisted: Set<Bytes> = []
        /// The directories with a TTL above those that were listed.
        var expiringParents: Set<Bytes> = []
    }
}

/// A write that gives a key its earlier state, without a lease.
struct UndoChange: Sendable {
    let key: Bytes
    /// The value to write; `nil` deletes the key.
    let value: Bytes?
    /// The key as it was read; `nil` if it did not exist.
    let present: KeyValue?

    /// The bytes of the key and the value.
    var length: Int { key.count + (value?.count ?? 0) }

    /// The revision that the key must still have; 0 if it must not exist.
    var expectedRevision: Int64 { present?.modRevision ?? 0 }

    /// What happens to the key.
    var verb: String { present == nil ? "created" : value == nil ? "deleted" : "changed" }

    /// Returns whether the key has changed since it was read.
    func isOutdated(by now: KeySet) -> Bool { now.pairs[key]?.modRevision ?? 0 != expectedRevision }

    /// Returns whether `pair`, which is `nil` for a missing key, already has the state that this
    /// change writes.
    func isMet(by pair: KeyValue?) -> Bool { pair?.value == value && pair?.lease ?? 0 == 0 }
}

/// The writes that turn the current keys into an earlier state, and the keys that are skipped.
struct UndoPlan: Sendable {
    /// The point after which changes by other clients are kept. It is the first attempt of a
    /// resumed undo, or the last revision that is reverted.
    struct Start: Sendable {
        let revision: Int64
        /// The keys that existed at or after that point. If one is missing now, it was deleted
        /// later, and stays deleted.
        let found: Set<Bytes>
        /// The keys as an import has left them. If they are known, a key has changed if it differs
        /// from them, whatever its revision is.
        var written: [Bytes: KeyValue]?

        /// Returns whether a key, which is `now` or missing, has changed after this point.
        func isBeforeChange(of key: Bytes, _ now: KeyValue?) -> Bool {
            if let written { return written[key]?.value != now?.value || now?.lease ?? 0 != 0 }
            return now.map { $0.modRevision > revision } ?? found.contains(key)
        }

        /// Throws if the cluster has gone back to an earlier revision.
        func check(_ present: KeySet) throws(ToolError) {
            guard present.revision < revision else { return }
            throw ToolError(
                "the first attempt began at revision \(revision), but the cluster has only reached "
                    + "\(present.revision), as after a restore. Nothing was changed; `import` can "
                    + "write the keys of the file.")
        }
    }

    /// The maximum number of keys of each kind that a shortened preview names.
    static let linesMax = 50

    /// The deletions, and then the other changes, each in the order of the keys.
    private(set) var changes: [UndoChange] = []
    /// The keys that differ but are skipped because of a lease. Such a key either had a lease in
    /// the old state, or did not exist then and has a lease now.
    private(set) var leased: [Bytes] = []
    /// The keys that differ but are skipped, because they have changed after `Start`.
    private(set) var conflicts: [Bytes] = []

    /// Computes the changes that turn `present` into `old`.
    ///
    /// - Parameters:
    ///   - start: changes after this point are kept; `nil` overwrites all changes.
    ///   - keepsNew: whether to keep the keys that are not in `old`.
    init(old: KeySet, present: KeySet, start: Start? = nil, keepsNew: Bool = false) {
        var writes: [UndoChange] = []
        func compare(_ key: Bytes, _ earlier: KeyValue?, _ now: KeyValue?) {
            let hadLease = earlier?.lease ?? 0 != 0
            let hasLease = now?.lease ?? 0 != 0
            if earlier?.value == now?.value, hadLease == hasLease { return }
            if hadLease || earlier == nil && hasLease {
                leased.append(key)
            } else if start?.isBeforeChange(of: key, now) == true {
                conflicts.append(key)
            } else if let earlier {
                writes.append(UndoChange(key: key, value: earlier.value, present: now))
            } else {
                changes.append(UndoChange(key: key, value: nil, present: now))
            }
        }
        for (key, earlier) in old.pairs { compare(key, earlier, present.pairs[key]) }
        for (key, now) in keepsNew ? [:] : present.pairs
        where old.pairs[key] == nil && old.absent?.contains(key) != false {
            compare(key, nil, now)
        }
        changes.sort(byKey: { $0.key })
        writes.sort(byKey: { $0.key })
        changes += writes
        leased = leased.radixSorted()
        conflicts = conflicts.radixSorted()
    }

    /// Prints the diff, the skipped keys, and the totals.
    ///
    /// - Parameters:
    ///   - isWhole: whether to show all, or only as much as a person will read.
    ///   - prefix: the start of all keys, which the diff replaces by the folder of `git`.
    func show(isWhole: Bool, below prefix: Bytes = .empty, in git: Git = Git()) {
        Preview(changes, below: prefix, in: git, isWhole: isWhole).text.print()
        for key in leased.prefix(isWhole ? .max : Self.linesMax) { Self.showLeased(key) }
        if !isWhole, leased.count > Self.linesMax {
            ToolOutput.write("! and \(leased.count - Self.linesMax) more are skipped\n")
        }
        let created = changes.count { $0.present == nil }
        let deleted = changes.count { $0.value == nil }
        ToolOutput.write(
            "\(created) to create, \(changes.count - created - deleted) to change, "
                + "\(deleted) to delete, \(leased.count) skipped"
                + (conflicts.isEmpty ? "\n" : ", \(conflicts.count) left alone\n"))
    }

    static func showLeased(_ key: Bytes) {
        OutputText.line("! \(quoted: key) is skipped: it had or has a lease or a TTL").print()
    }
}
