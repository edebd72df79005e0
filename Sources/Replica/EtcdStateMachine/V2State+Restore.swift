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
    /// are marked as not current. Restore the copy in the database next.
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
            store = V2Store(try V2Image(saved: snapshot.data, memory: shares))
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

    /// Has peers told of the copy in the database until the apply role has loaded it, if the
    /// snapshot had no keys. Call it at startup, before peers can ask.
    package func expectCopy(in backend: Backend) {
        guard case let present = status, !present.isCurrent,
            var saved = try? SavedV2Keys.status(in: backend)
        else { return }
        if saved.index < present.index || saved.index > DatabaseRecords.appliedIndex(in: backend) {
            saved.outdate()
            saved.lastChange = min(saved.lastChange, present.index)
        }
        publish(loading: saved)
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
    ///
    /// Snapshots of format 3 and earlier have lost the bytes that are not UTF-8. The copy has them,
    /// and is of this Raft log if the snapshot was saved after etcd has last used the database.
    package func followsFromLog(beside backend: Backend) -> Bool {
        if V2KeysRecords.areOnlyCopy(in: backend) || DatabaseRecords.hasDowngrade(in: backend) {
            return false
        }
        if LineageRecord(in: backend).lastEntryOfEtcd < status.index, image.mayHaveLostBytes,
            let saved = try? SavedV2Keys.status(in: backend), saved.isCurrent,
            status.index <= saved.index, saved.index <= DatabaseRecords.appliedIndex(in: backend)
        {
            return false
        }
        return content.write { content in
            // The first snapshot of a restored cluster, of term 1, has all keys, or there are none.
            content.status.isCurrent && content.status.index > 0
                && (!ClusterRecords.isMembershipOnly(content.store) || content.status.term == 1)
        }
    }

    /// Replaces the keys in memory, which are those of the newest snapshot, with those in the
    /// database if these are newer, as they usually are. It never holds both.
    ///
    /// - Parameters:
    ///   - record: the status of the copy in the database, whose checksums have been verified.
    ///   - databaseIndex: the applied index of the database.
    ///   - membership: the membership as of the snapshot.
    ///   - load: returns that copy.
    /// - Returns: the addresses of the watches that this has ended.
    @discardableResult
    package func restore(
        _ record: V2KeysStatus, databaseIndex: LogIndex, membership: Cluster,
        load: () throws -> V2Image?
    ) rethrows -> [ReplyAddress] {
        let present = status
        var status = record
        // The saved keys may belong to another Raft log, if etcd has restored this database.
        let isOfThisLog =
            status.index <= databaseIndex
            && (status.index != present.index || status.term == present.term)
        let continues = isOfThisLog && status.index >= present.index
        let mayBeNewer =
            if continues {
                status.isCurrent || present.isCurrent || status.lastChange >= present.lastChange
            } else if present.isCurrent {
                content.read { ClusterRecords.isMembershipOnly($0.store) }
            } else {
                min(status.lastChange, present.index) > present.lastChange
            }
        guard mayBeNewer else { return [] }
        if content.read({ $0.store.nodeCount > 0 }) { releaseKeys() }
        guard let image = try load() else { return [] }
        let saved = V2Store(image)
        if !continues {
            if present.isCurrent, !ClusterRecords.hasKeys(saved) { return [] }
            status.lastChange = min(status.lastChange, present.index)
            status.index = present.index
            status.term = present.term
            status.outdate()
            ClusterRecords.match(membership, in: saved)
        }
        // The saved index may refer to another, longer Raft log.
        noteBareRequest(at: max(min(status.lastBareRequest, status.index), lastBareRequest))
        return replace(by: SavedV2Keys(status: status, image: saved.image))
    }

    /// Replaces the keys and their status.
    ///
    /// - Returns: the addresses of the watches that this has ended.
    @discardableResult
    package func replace(by copy: SavedV2Keys) -> [ReplyAddress] {
        content.write { content in
            content.store.replace(by: copy.image)
            content.status = copy.status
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

    /// Makes the keys the current ones as of the entry at `index`.
    ///
    /// - Parameter image: replaces the present keys, unless it is `nil`.
    /// - Returns: the addresses of the watches that this has ended.
    @discardableResult
    package func replace(
        by image: V2Image?, at index: LogIndex, membership: Cluster, suspension: String? = nil
    ) -> [ReplyAddress] {
        content.write { content in
            if let image { content.store.replace(by: image) }
            ClusterRecords.match(membership, in: content.store)
            content.status.suspension = suspension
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
