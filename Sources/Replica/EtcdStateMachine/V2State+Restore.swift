//  Replaces the v2 keys with those of a snapshot, of the database, or of the leader. V2Keys.md
//  describes which copy counts as current.

package import EtcdBackend
package import EtcdMembership
package import EtcdV2Store
package import Raft
import RuntimeCore

/// A saved store cannot be read.
package struct RestoreError: Error, Sendable, CustomStringConvertible {
    package let description: String
}

extension V2State {
    /// Replaces the v2 keys with those of a snapshot, ends all watches, and returns the membership
    /// in the snapshot.
    ///
    /// Snapshots of etcd 3.6 and later contain only the membership. The present keys then stay, but
    /// are marked as not current. Call `restore(_:databaseIndex:membership:)` next.
    ///
    /// Use in the apply role, or before the roles start.
    ///
    /// - Parameter endWatch: called for each address that receives no more events.
    package func restore(
        _ snapshot: Snapshot, endWatch: (ReplyAddress) -> Void = { _ in }
    ) -> Result<Cluster, RestoreError> {
        let store: V2Store
        let cluster: Cluster
        do {
            store = V2Store(try V2Image(saved: snapshot.data))
            cluster = try ClusterRecords.cluster(in: store)
        } catch {
            return .failure(RestoreError(description: "\(error)"))
        }
        let ended = content.write { content in
            let release = cluster.version.flatMap { SemanticVersion($0) }
            let isWhole = !ClusterRecords.isMembershipOnly(store)
            if isWhole || !release.hasV2KeysEntries && !ClusterRecords.hasKeys(content.store) {
                content.store.replace(by: store.image)
                content.status = V2KeysStatus()
                content.status.lastChange = snapshot.metadata.index
                noteBareRequest(at: isWhole ? snapshot.metadata.index : 0)
            } else {
                content.status.outdate()
                ClusterRecords.match(cluster, in: content.store)
            }
            content.status.index = snapshot.metadata.index
            content.status.term = snapshot.metadata.term
            return endWatches(&content)
        }
        ended.forEach(endWatch)
        return .success(cluster)
    }

    /// Frees the clients' keys before other ones are read, because there may be no memory for both.
    /// Until then, this member has no current copy, and the oldest of all.
    package func releaseKeys() {
        content.write { content in
            content.status.outdate()
            content.status.lastChange = 0
            content.store.releaseKeys()
            publishValues(of: content)
        }
    }

    /// Returns whether the whole v2 store can be rebuilt from the newest snapshot, whose keys are
    /// in memory now, and the entries after it. If so, the copy in the database is not needed, and
    /// it is safer to ignore it: after a restore by etcd, that copy belongs to another Raft log,
    /// and this may be impossible to detect.
    package func followsFromLog(beside backend: Backend) -> Bool {
        if V2KeysRecords.areOnlyCopy(in: backend) || DatabaseRecords.hasDowngrade(in: backend) {
            return false
        }
        return content.write { content in
            // The first snapshot of a restored cluster, of term 1, has all keys, or there are none.
            content.status.isCurrent && content.status.index > 0
                && (!ClusterRecords.isMembershipOnly(content.store) || content.status.term == 1)
        }
    }

    /// Replaces the keys in memory, which are those of the newest snapshot, with those in the
    /// database if these are newer, as they usually are.
    ///
    /// - Parameters:
    ///   - record: the copy in the database.
    ///   - databaseIndex: the applied index of the database.
    ///   - membership: the membership as of the snapshot.
    /// - Returns: the addresses of the watches that this has ended.
    @discardableResult
    package func restore(
        _ record: SavedV2Keys, databaseIndex: LogIndex, membership: Cluster
    ) -> [ReplyAddress] {
        content.write { content in
            let saved = V2Store(record.image)
            let present = content.status
            var status = record.status
            // The saved keys may belong to another Raft log, if etcd has restored this database.
            let isOfThisLog =
                status.index <= databaseIndex
                && (status.index != present.index || status.term == present.term)
            if isOfThisLog, status.index >= present.index {
                if !status.isCurrent, !present.isCurrent, present.lastChange > status.lastChange {
                    return []
                }
            } else {
                let isNewer =
                    present.isCurrent
                    ? ClusterRecords.hasKeys(saved)
                        && ClusterRecords.isMembershipOnly(content.store)
                    : min(status.lastChange, present.index) > present.lastChange
                guard isNewer else { return [] }
                status.lastChange = min(status.lastChange, present.index)
                status.index = present.index
                status.term = present.term
                status.outdate()
                ClusterRecords.match(membership, in: saved)
            }
            content.store.replace(by: saved.image)
            content.status = status
            // The saved index may refer to another, longer Raft log.
            noteBareRequest(at: max(min(status.lastBareRequest, status.index), lastBareRequest))
            return endWatches(&content)
        }
    }

    /// Marks the copy as not current if it comes from a snapshot that has only the membership.
    ///
    /// Call it after `restore` in a cluster whose version was lowered below 3.6. There, etcd 3.6 or
    /// later may have written the snapshot and dropped the keys. Such a snapshot looks the same as
    /// a snapshot of etcd 3.5 from a cluster that has no v2 keys.
    package func rejectMembershipOnly(at index: LogIndex) {
        content.write { content in
            guard content.status.isCurrent, content.status.lastChange == index,
                ClusterRecords.isMembershipOnly(content.store)
            else { return }
            content.status.outdate()
            content.status.lastChange = 0
            publishValues(of: content)
        }
    }

    /// Replaces the keys by the leader's, which all members receive with the entry at `index`.
    ///
    /// - Parameter image: `nil` if the present keys are equal to the leader's.
    /// - Returns: the addresses of the watches that this has ended.
    @discardableResult
    package func replace(by image: V2Image?, at index: LogIndex, membership: Cluster)
        -> [ReplyAddress]
    {
        content.write { content in
            if let image { content.store.replace(by: image) }
            ClusterRecords.match(membership, in: content.store)
            content.status.suspension = nil
            content.status.isCurrent = true
            content.status.lastChange = index
            return endWatches(&content)
        }
    }

    /// Ends the replay of the entries that the restored store already contains.
    ///
    /// - Parameter term: the term of the last of these entries. If it differs from the term in the
    ///   saved status, the store belongs to another Raft log, and is marked as not current.
    package func finishReplay(in term: Term, membership: Cluster) {
        content.write { content in
            if content.status.term == term { return }
            content.status.outdate()
            // Indexes of another Raft log cannot be compared. Use the lowest index, so that any
            // member that has changed its keys in this Raft log counts as having a newer copy.
            content.status.lastChange = min(content.status.lastChange, 1)
            ClusterRecords.match(membership, in: content.store)
            publishValues(of: content)
        }
    }

    private func endWatches(_ content: inout Content) -> [ReplyAddress] {
        let addresses = content.watchers.sorted { $0.key < $1.key }.map(\.value)
        for id in content.watchers.keys { content.store.cancelWatch(id) }
        content.watchers.removeAll()
        publishValues(of: content)
        _ = content.store.takeDeliveries()
        return addresses
    }
}
