//  What distinguishes clusters that have the same ids, but not the same past.

package import Raft

/// The identity of a history: of one initial state, and of all log entries that have followed it.
///
/// The ids of a cluster follow from its URLs and its token. A cluster that was formed again on
/// empty disks, or restored, has those of the original, but terms and indexes that mean something
/// else.
package struct LineageID: Sendable, Hashable {
    /// Enough for the elections between a copy of a directory and the return of that copy.
    private static let marksMax = 16

    /// A digest of the initial state, which all members that were restored from equal backups
    /// share; 0 if it is not known.
    package var origin: UInt64
    /// The same for all members from the first entry with a request on; 0 before that entry, and if
    /// it is not known.
    package var value: UInt64
    /// For some of the last terms: the term in the upper half, and a hash of its first request in
    /// the lower one. Members that are put back to older copies use these terms a second time.
    private var marks: [UInt64] = []

    /// That of a member of etcd, and of one that has not received anything yet.
    package static let unknown = LineageID(origin: 0, value: 0)

    package init(origin: UInt64, value: UInt64) {
        self.origin = origin
        self.value = value
    }

    /// Whether `origin` or `value` is known.
    package var hasBeginning: Bool { origin != 0 || value != 0 }

    /// Records the hash of the first request of a later term than those before.
    package mutating func mark(_ term: Term, with hash: UInt64) {
        marks = marks.suffix(Self.marksMax - 1) + [term.rawValue << 32 | hash >> 32]
    }

    /// Returns true if the histories are known to be different ones. What is unknown never differs.
    package func differs(from other: LineageID) -> Bool {
        if beginsDifferently(from: other) { return true }
        if marks == other.marks { return false }
        return marks.contains { own in other.marks.contains { $0 >> 32 == own >> 32 && $0 != own } }
    }

    /// Returns true if the histories are known to have no entry with a request in common.
    package func beginsDifferently(from other: LineageID) -> Bool {
        // With one log, different origins are different keys, which the comparison judges.
        if value != 0, other.value != 0 { return value != other.value }
        return origin != 0 && other.origin != 0 && origin != other.origin
    }

    /// Hexadecimal numbers with dots between them.
    package var text: String {
        ([origin, value] + marks).map { String($0, radix: 16) }.joined(separator: ".")
    }

    /// An invalid text gives `unknown`.
    package init(text: some StringProtocol) {
        let numbers = text.split(separator: ".").compactMap { UInt64($0, radix: 16) }
        self = .unknown
        guard numbers.count >= 2 else { return }
        origin = numbers[0]
        value = numbers[1]
        marks = Array(numbers.dropFirst(2).suffix(Self.marksMax))
    }
}
