//  A summary of the data of a member, for its peers and its operator.

import EtcdMVCC
package import EtcdMembership
import EtcdProto
package import EtcdReplica
import EtcdStateMachine
package import Raft
import RuntimeCore

/// How much data a member has, and of which lineage. Peers compare it, and log messages show it.
package struct DataSummary: Sendable, Hashable, CustomStringConvertible {
    package var lineage = LineageID.unknown
    /// The number of v3 keys; `nil` if it is not known.
    package var keys: Int?
    /// The newest revision; 0 if it is not known.
    package var revision: Int64 = 0
    /// When the member first saw its last revision, in milliseconds since 1970; 0 if it is not
    /// known.
    package var changedAt: Int64 = 0
    /// How far the member's Raft log is known to reach; `nil` for a member that runs etcd.
    package var end: LogEnd?
    /// The term of the last entry that the member had at startup; 0 if it is not known.
    package var lastTerm = Term(0)

    package init() {}

    /// Summarizes the data of a running replica.
    ///
    /// - Parameter start: the state of the WAL at startup. The replica's commit index may still be
    ///   lower than the end of that WAL.
    package init(_ replica: Replica, start: WALSummary, changedAt: Int64) {
        let reader = replica.v3.reader
        let status = replica.status
        lineage = replica.v3.lineageID
        keys = reader.keyCount
        revision = reader.currentRevision
        self.changedAt = changedAt
        lastTerm = start.lastTerm
        end = LogEnd(
            term: max(start.end.term, status.term), index: max(start.end.index, status.committed))
    }

    /// Whether the data is a restored backup, to which no request has been applied yet.
    package var isJustRestored: Bool {
        lineage.value == 0 && lineage.origin != 0 && lineage.origin != Lineage.emptyOrigin
    }

    package var description: String {
        guard revision > 0 else { return "keys that cannot be counted" }
        let time = RevisionTime(revision: revision, time: changedAt).timeText
        return (keys.map { "\($0) key\($0 == 1 ? "" : "s") at " } ?? "") + "revision \(revision)"
            + (end.map { " and Raft index \($0.index)" } ?? "")
            + (time.map { ", last changed at \($0)" } ?? "")
    }
}
