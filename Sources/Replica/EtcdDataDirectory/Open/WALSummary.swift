//  What the opened files of a member say about it, before the WAL is replayed.

package import EtcdMembership
import EtcdProto
package import EtcdReplica
package import EtcdStateMachine
package import Raft
import RuntimeCore

/// The membership and the position in the Raft log that a member's WAL and database show at
/// startup.
package struct WALSummary: Sendable {
    /// The membership after the last committed entry, with the names and client URLs.
    package private(set) var cluster: Cluster
    package let commit: LogIndex
    package let end: LogEnd
    /// The term of the last entry.
    let lastTerm: Term
    /// Whether this is the WAL of an initial member that has never seen an election. The initial
    /// entries have term 1, and every election has a higher term.
    package let isNew: Bool
    /// Whether the WAL is new, and `snapshot restore` has created it.
    package let isRestored: Bool
    /// The index of the last entry that the database has applied.
    package let applied: LogIndex
    /// Whether etcd, and not this program, has applied that last entry.
    package let wasUsedByEtcd: Bool

    /// - Parameters:
    ///   - snapshot: the membership in the newest snapshot.
    ///   - stored: the membership in the database, whose last entry is `applied`.
    ///   - lineage: the lineage record in that database.
    package init(
        _ log: borrowing OpenedWAL, snapshot: Cluster, stored: Cluster, applied: LogIndex,
        lineage: LineageRecord
    ) {
        self.applied = applied
        wasUsedByEtcd = !lineage.isCurrent
        commit = max(log.hardState.commit, log.isBehindDatabase ? 0 : applied)
        end = LogEnd(
            term: max(log.hardState.term, log.entries.last?.term ?? 0, log.snapshotMetadata.term),
            index: log.entries.last?.index ?? log.snapshotMetadata.index)
        lastTerm = log.entries.last?.term ?? log.snapshotMetadata.term
        isNew = end.term == 1
        isRestored = isNew && log.snapshot != nil
        cluster = snapshot.applying(log.entries, upTo: commit)
        // Do not take names from the database of a new WAL: older restore tools leave the members
        // of the original cluster in it.
        if isNew { return }
        let logged = log.committed.drop { $0.index <= applied }.compactMap(\.publishedMember)
        for member in stored.members + logged where member.isStarted {
            cluster.setAttributes(name: member.name, clientURLs: member.clientURLs, of: member.id)
        }
    }
}

extension Entry {
    /// The ID, name and client URLs that this entry publishes, if it does.
    fileprivate var publishedMember: Member? {
        guard hasRequest else { return nil }
        let request: V2Request
        switch try? EntryPayload.decode(data) {
        case .v2(let bare)?: request = bare
        case .internalRequest(let wrapped)?:
            if case .clusterMemberAttributesSet(let id, let attributes) = wrapped.kind {
                return Member(
                    id: MemberID(id), peerURLs: [], name: attributes.name,
                    clientURLs: attributes.clientURLs)
            }
            guard case .v2(let inner) = wrapped.kind else { return nil }
            request = inner
        default: return nil
        }
        guard let id = ClusterRecords.member(publishingTo: request.path) else { return nil }
        var member = Member(id: id, peerURLs: [])
        try? member.readAttributes(request.value)
        return member
    }
}
