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
    }

    /// The maximum number of keys of each kind that a shortened preview lists.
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
            } else if let start,
                now.map({ $0.modRevision > start.revision }) ?? start.found.contains(key)
            {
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

    /// Prints the preview: one line for each key, and one with the totals.
    ///
    /// - Parameter isWhole: whether to show all keys and whole values, or only the first keys of
    ///   each kind.
    func show(isWhole: Bool) {
        let (linesMax, bytesMax) = isWhole ? (Int.max, Int.max) : (Self.linesMax, 200)
        let deleted = changes.filter { $0.value == nil }
        let changed = changes.filter { $0.value != nil && $0.present != nil }
        let created = changes.filter { $0.present == nil }
        var isCut = max(deleted.count, changed.count, created.count, leased.count) > linesMax
        for (sign, part) in [("-", deleted), ("~", changed), ("+", created)] {
            for change in part.prefix(linesMax) {
                let whole: [Bytes] = [change.present?.value, change.value].compactMap { $0 }
                if whole.contains(where: { $0.count > bytesMax }) { isCut = true }
                let values = Self.excerpts(of: whole, bytesMax: bytesMax)
                let note: String = change.present?.lease ?? 0 == 0 ? "" : ", permanent"
                OutputText.line(
                    "\(sign) \(quoted: change.key) \(values, separator: " -> ")\(note)"
                ).print()
            }
        }
        for key in leased.prefix(linesMax) { Self.showLeased(key) }
        if isCut { ToolOutput.write("... (--dry-run shows all)\n") }
        ToolOutput.write(
            "\(created.count) to create, \(changed.count) to change, "
                + "\(deleted.count) to delete, \(leased.count) skipped"
                + (conflicts.isEmpty ? "\n" : ", \(conflicts.count) left alone\n"))
    }

    static func showLeased(_ key: Bytes) {
        OutputText.line("! \(quoted: key) is skipped: it had or has a lease or a TTL").print()
    }

    /// Returns one or two values in quotes, shortened to `bytesMax`. Long values are shown from
    /// shortly before their first difference.
    private static func excerpts(of values: [Bytes], bytesMax: Int) -> [OutputText] {
        var start = 0
        if values.count == 2, values.contains(where: { $0.count > bytesMax }) {
            let common = min(values[0].count, values[1].count)
            start = max(0, ((0..<common).first { values[0][$0] != values[1][$0] } ?? common) - 40)
        }
        return values.map { value in
            let before: String = start > 0 ? "..." : ""
            let after: String = value.count - start > bytesMax ? "..." : ""
            return "\(before)\(quoted: value.dropFirst(start).prefix(bytesMax))\(after)"
        }
    }
}
