//  Tells apart clusters that have the same cluster ID and member IDs, but not the same past.

package import Raft

/// The identity of a lineage: one initial state, and all Raft entries that have followed it.
///
/// The cluster ID and the member IDs follow from the peer URLs and the cluster token. A cluster
/// that was bootstrapped again on empty disks, or restored from a backup, has the same IDs as the
/// original, but its terms and indexes refer to other entries.
package struct LineageID: Sendable, Hashable {
    /// The number of marks that are kept. It should cover the elections between making a copy of a
    /// data directory and starting a member from that copy.
    private static let marksMax = 16

    /// A digest of the initial state, which all members that were restored from equal backups
    /// share; 0 if it is not known.
    package var origin: UInt64
    /// An identifier that is derived from the first entry with a request, and is the same on all
    /// members; 0 before that entry, and if it is not known.
    package var value: UInt64
    /// One mark for each of the last terms that had a request: the term in the upper 32 bits, and a
    /// hash of its first request in the lower 32 bits. Members that are reset to older copies of
    /// their data use these terms a second time, with other hashes.
    private var marks: [UInt64] = []

    /// The lineage ID of a member that runs etcd, or that has not received any entry yet.
    package static let unknown = LineageID(origin: 0, value: 0)

    package init(origin: UInt64, value: UInt64) {
        self.origin = origin
        self.value = value
    }

    /// Whether `origin` or `value` is known.
    package var hasBeginning: Bool { origin != 0 || value != 0 }

    /// Adds the mark for `term`, with the hash of its first request. The term must be later than
    /// those of all existing marks.
    package mutating func mark(_ term: Term, with hash: UInt64) {
        marks = marks.suffix(Self.marksMax - 1) + [term.rawValue << 32 | hash >> 32]
    }

    /// Returns true if the lineages are known to be different. Unknown values never count as
    /// different.
    package func differs(from other: LineageID) -> Bool {
        if beginsDifferently(from: other) { return true }
        if marks == other.marks { return false }
        return marks.contains { own in other.marks.contains { $0 >> 32 == own >> 32 && $0 != own } }
    }

    /// Returns true if the lineages are known to have no entry with a request in common.
    package func beginsDifferently(from other: LineageID) -> Bool {
        // Equal values mean the same Raft log. Different origins are then a data inconsistency,
        // which the comparison of keys reports.
        if value != 0, other.value != 0 { return value != other.value }
        return origin != 0 && other.origin != 0 && origin != other.origin
    }

    /// The text form: `origin`, `value` and the marks as hexadecimal numbers, separated by dots.
    package var text: String {
        ([origin, value] + marks).map { String($0, radix: 16) }.joined(separator: ".")
    }

    /// Parses the text form. An invalid text gives `unknown`.
    package init(text: some StringProtocol) {
        let numbers = text.split(separator: ".").compactMap { UInt64($0, radix: 16) }
        self = .unknown
        guard numbers.count >= 2 else { return }
        origin = numbers[0]
        value = numbers[1]
        marks = Array(numbers.dropFirst(2).suffix(Self.marksMax))
    }
}
