//  What distinguishes clusters that have the same ids, but not the same past.

/// The identity of a history: of one initial state, and of all log entries that have followed it.
///
/// The ids of a cluster follow from its URLs and its token. A cluster that was formed again on
/// empty disks, or restored, has those of the original, but terms and indexes that mean something
/// else.
package struct HistoryID: Sendable, Hashable {
    /// A digest of the initial state, which all members that were restored from equal backups
    /// share; 0 if it is not known.
    package var origin: UInt64
    /// The same for all members from the first entry with a request on; 0 before that entry, and if
    /// it is not known.
    package var value: UInt64

    /// That of a member of etcd, and of one that has not received anything yet.
    package static let unknown = HistoryID(origin: 0, value: 0)

    package init(origin: UInt64, value: UInt64) { (self.origin, self.value) = (origin, value) }

    /// Returns true if the histories are known to be different ones. What is unknown never differs.
    package func differs(from other: HistoryID) -> Bool {
        if value != 0, other.value != 0 { return value != other.value }
        return origin != 0 && other.origin != 0 && origin != other.origin
    }
}
