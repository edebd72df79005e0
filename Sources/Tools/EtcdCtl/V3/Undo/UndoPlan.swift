//  The difference between the present keys and an earlier state.

import EtcdCommandLine
import EtcdProto
import RuntimeCore

/// Some keys at one revision.
struct KeySet: Sendable {
    var revision: Int64 = 0
    var pairs: [Bytes: KeyValue] = [:]
    /// The keys that did not exist, if the set says nothing about any others; `nil` if no key
    /// outside `pairs` existed.
    var absent: Set<Bytes>?
}

/// A write that gives a key its earlier state, without a lease.
struct UndoChange: Sendable {
    let key: Bytes
    /// `nil` deletes the key.
    let value: Bytes?
    /// The key as it was read; `nil` if it did not exist.
    let present: KeyValue?

    /// The revision that the key must still have; 0 if it must not exist.
    var expectedRevision: Int64 { present?.modRevision ?? 0 }

    /// Whether a key, or its absence, is what this change makes it.
    func isMet(by pair: KeyValue?) -> Bool { pair?.value == value && pair?.lease ?? 0 == 0 }
}

struct UndoPlan: Sendable {
    /// The point after which changes are spared: the first attempt of an undo that is resumed, or
    /// the last revision that is taken back.
    struct Start: Sendable {
        let revision: Int64
        /// The keys that have been deleted after that point if they are missing now.
        let found: Set<Bytes>
    }

    /// The most keys of one kind in a preview that is not whole.
    static let linesMax = 50

    /// The deletions, and then the other changes, each in the order of the keys.
    private(set) var changes: [UndoChange] = []
    /// Keys that differ, and belong to the holder of a lease: they had one, or are new and have
    /// one.
    private(set) var leased: [Bytes] = []
    /// Keys that differ, but have changed since the start.
    private(set) var conflicts: [Bytes] = []

    /// - Parameters:
    ///   - start: `nil` if no changes are spared.
    ///   - keepsNew: whether the keys that `old` lacks are left alone.
    init(old: KeySet, present: KeySet, start: Start? = nil, keepsNew: Bool = false) {
        var writes: [UndoChange] = []
        for key in (old.absent ?? Set(present.pairs.keys)).union(old.pairs.keys).sorted() {
            let earlier = old.pairs[key]
            let now = present.pairs[key]
            if keepsNew, earlier == nil { continue }
            let hadLease = earlier?.lease ?? 0 != 0
            let hasLease = now?.lease ?? 0 != 0
            if earlier?.value == now?.value, hadLease == hasLease { continue }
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
        changes += writes
    }

    /// Writes the difference, with a line for each key and one with the sums.
    ///
    /// - Parameter isWhole: whether all keys and whole values are shown, or only the first ones of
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

    /// Returns one or two values in quotes. Long ones begin shortly before their first difference.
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
