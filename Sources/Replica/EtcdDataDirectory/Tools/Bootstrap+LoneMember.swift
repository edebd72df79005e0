//  Turns one member of a larger cluster into a cluster of its own.

import EtcdBackupPolicy
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdWAL
import Protobuf
package import Raft
import RuntimeCore

extension Bootstrap {
    /// The result of `forceNewCluster`.
    package struct LoneMember: Sendable, Equatable {
        /// The other members, which are no longer part of the cluster.
        package var removed: [MemberID] = []
        /// Number of entries that were not known to be committed before.
        package var uncommitted = 0
        /// Whether the member was a learner; it is a voter now.
        package var wasLearner = false
        /// The last entry of the WAL. Everything up to it is committed now.
        package var last = LogIndex(0)
    }

    /// Turns the opened WAL into that of a cluster with only this member. It appends committed
    /// entries that remove the other members, end the backup line and raise the v2 index, in one
    /// write that is durable on return.
    ///
    /// Entries that are not known to be committed are kept. They may be acknowledged writes,
    /// because a follower learns of a commit only from a later message. Keeping them is safe,
    /// because no other member will return with a different WAL. The only exception is such an
    /// entry that removes this member: it is dropped, with all entries after it. A WAL that ends
    /// before the database's applied index is rejected and not changed, because it would have a
    /// gap.
    ///
    /// - Parameters:
    ///   - applied: the last entry whose effects the database contains. It was committed, even if
    ///     the WAL does not contain that commit index yet.
    ///   - peerURLs: the peer URLs of this member, in case the WAL does not contain it.
    ///   - movesTo: new peer URLs of this member; `nil` keeps the present ones.
    ///   - requestID: a random number. Right after a restore, the ID of the lineage is derived from
    ///     it.
    package static func forceNewCluster(
        _ opened: inout OpenedWAL, applied: LogIndex, peerURLs: [String],
        movesTo: [String]? = nil, requestID: UInt64 = 0
    ) throws(BootstrapError) -> LoneMember {
        let end = max(opened.snapshotMetadata.index, opened.entries.last?.index ?? 0)
        guard applied <= end, !opened.isBehindDatabase else {
            throw BootstrapError(
                description: "cannot force a new cluster: the database holds entries up to "
                    + "\(applied), but the WAL ends at \(end): its end is lost, or the two do not "
                    + "belong together. Run `etcd-swift check` to find the step that loses the "
                    + "least data",
                adviceTopic: .offlineTool)
        }
        let known = max(opened.hardState.commit, applied, opened.snapshotMetadata.index)
        let local = opened.localID
        if let removal = opened.entries.firstIndex(where: { $0.index > known && $0.removes(local) })
        {
            opened.entries.removeSubrange(removal...)
        }
        let kept = max(known, opened.entries.last?.index ?? 0)
        var result = LoneMember()
        result.uncommitted = kept - known

        let (voters, learners) = members(of: opened)
        result.removed = voters.union(learners).filter { $0 != local && $0 != .none }.sorted()
        result.wasLearner = learners.contains(local)
        let isUnknown = !result.wasLearner && !voters.contains(local)
        // Promotes this member first, because raft rejects the removal of the last voter.
        var changes: [ConfChange] = []
        if result.wasLearner {
            changes.append(
                ConfChange(
                    id: 0, kind: .addNode, node: local,
                    context: Bytes(ConfChangeContext.promotionJSON(of: local))))
        } else if isUnknown {
            // Add the member without URLs, and set them after the removals. A copy has a new member
            // ID, but may have the URLs of its original member, which are taken until that member
            // is removed.
            changes.append(
                ConfChange(
                    id: 0, kind: .addNode, node: local,
                    context: Bytes(Member(id: local, peerURLs: []).json())))
        }
        changes += result.removed.map { ConfChange(id: 0, kind: .removeNode, node: $0) }
        if let urls = movesTo ?? (isUnknown ? peerURLs : nil) {
            changes.append(
                ConfChange(
                    id: 0, kind: .updateNode, node: local,
                    context: Bytes(Member(id: local, peerURLs: urls).json())))
        }

        var appended: [Entry] = []
        for (offset, change) in changes.enumerated() {
            appended.append(
                Entry(
                    term: opened.hardState.term,
                    index: LogIndex(kept.rawValue + UInt64(offset) + 1), kind: .confChange,
                    data: Bytes(change.encoded)))
        }
        result.last = (appended.last?.index ?? kept).next
        var change = LineageChange(branch: LineageBranch(0, index: kept.rawValue))
        change.raisesV2Index = true
        var lineEnd: [UInt8] = []
        InternalRaftRequest(
            header: RequestHeader(id: requestID, username: "", authRevision: 0),
            kind: change.request
        ).encode(into: &lineEnd)
        appended.append(
            Entry(term: opened.hardState.term, index: result.last, data: Bytes(lineEnd)))
        opened.entries += appended
        opened.hardState.commit = result.last
        do throws(WALError) {
            try opened.wal.append(
                entries: appended, hardState: opened.hardState, mustSync: true)
        } catch {
            throw BootstrapError("cannot force a new cluster", cause: error)
        }
        return result
    }

    /// The voters and learners after all entries are applied, as raft counts them.
    private static func members(of opened: OpenedWAL) -> (
        voters: Set<MemberID>, learners: Set<MemberID>
    ) {
        let start = opened.snapshotMetadata.confState
        var voters = Set(start.voters)
        var learners = Set(start.learners)
        for entry in opened.entries where entry.kind == .confChange {
            guard let change = try? ConfChange(decoding: entry.data) else { continue }
            switch change.kind {
            case .addNode:
                voters.insert(change.node)
                learners.remove(change.node)
            case .addLearnerNode:
                learners.insert(change.node)
                voters.remove(change.node)
            case .removeNode:
                voters.remove(change.node)
                learners.remove(change.node)
            case .updateNode: break
            }
        }
        return (voters, learners)
    }
}

extension Entry {
    func removes(_ id: MemberID) -> Bool {
        guard kind == .confChange, let change = try? ConfChange(decoding: data) else {
            return false
        }
        return change.kind == .removeNode && change.node == id
    }
}
