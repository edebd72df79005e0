//  Creates the data directory of a new cluster from the database of a backup.

import EtcdBackend
import EtcdMVCC
package import EtcdMembership
import EtcdProto
package import EtcdStateMachine
import EtcdV2Store
import EtcdWAL
package import Raft
package import RuntimeCore

extension Bootstrap {
    /// Creates the files of an initial member of a new cluster. The database must already be at its
    /// place in `directory`; the cluster starts with its content.
    ///
    /// The directories of all initial members must be created from the same database. Keys of both
    /// APIs, leases, users and alarms are kept; the membership is replaced by the initial members.
    ///
    /// - Parameters:
    ///   - initialMembers: include at least the local member.
    ///   - revisionBump: the amount by which the newest revision is raised; may be 0.
    ///   - matchesEtcd: whether etcd's tool may restore other members. An unused v2 store then
    ///     gets the index that it has there, instead of a raised one.
    /// - Returns: the reason if the v2 keys are missing or outdated.
    @discardableResult
    package static func restore(
        _ directory: DataDirectory, in fileSystem: any FileSystem & Sendable, localID: MemberID,
        initialMembers: [Member], revisionBump: UInt64, matchesEtcd: Bool = false,
        segmentBytes: Int = Limits.walSegmentBytes
    ) throws(BootstrapError) -> V2KeysCorruption? {
        let initialMembers = initialMembers.sorted { $0.id < $1.id }
        // The state after the initial membership entries have been applied.
        let metadata = SnapshotMetadata(
            confState: ConfState(voters: initialMembers.map(\.id)),
            index: LogIndex(UInt64(initialMembers.count)), term: 1)
        do {
            let backend = try Backend.open(directory.database, in: fileSystem)
            defer { backend.close() }
            let cluster = Cluster(members: initialMembers)
            DatabaseRecords.replaceMembership(with: cluster, in: backend)
            var keys = SavedV2Keys?.none
            var corruption = V2KeysCorruption?.none
            do throws(V2KeysCorruption) {
                keys = try SavedV2Keys.load(from: backend)
                if keys?.status.isCurrent == false { corruption = .notCurrent }
            } catch {
                corruption = error
            }
            let image = try adopt(
                keys, at: metadata, cluster, in: backend, steps: v2Steps(for: revisionBump),
                matchesEtcd: matchesEtcd)
            let data = try (image ?? ClusterRecords.image(of: cluster))
                .saved(temporary: directory.temporaryV2Store, in: fileSystem)
            if revisionBump > 0 { _ = try RevisionBump.apply(revisionBump, to: backend) }
            DatabaseRecords.setApplied(
                metadata.index, metadata.term, metadata.confState, in: backend)
            try backend.commit()
            let opened = try createWAL(
                directory, in: fileSystem, localID: localID,
                clusterID: clusterID(of: initialMembers.map(\.id)), initialMembers: initialMembers,
                release: .etcd35, vote: initialMembers[0].id, segmentBytes: segmentBytes)
            defer { opened.wal.close() }
            try opened.snapshotter.save(Snapshot(metadata: metadata, data: data))
            try opened.wal.saveSnapshot(WALSnapshot(metadata))
            return corruption
        } catch let error as BootstrapError {
            throw error
        } catch {
            throw BootstrapError(description: "\(error)", adviceTopic: AdviceTopic(of: error))
        }
    }

    /// The most steps by which a restore raises the v2 index.
    package static let v2StepsMax = 64

    /// Returns by how many steps a restore raises the v2 index: one for each billion of its bump,
    /// which is the same on all members, and grows when a backup is restored again. A far higher
    /// bump says nothing about earlier restores, and must not use up the 32 bits of an index.
    package static func v2Steps(for revisionBump: UInt64) -> Int {
        let billions = Int((revisionBump / 500_000_000 + 1) / 2)
        return (1...v2StepsMax).contains(billions) ? billions : 1
    }

    /// Makes the v2 keys in the database those of the new cluster at its first snapshot, and raises
    /// their index.
    ///
    /// - Returns: the v2 store if the snapshot must contain it, because etcd before 3.6 reads
    ///   the keys from there; otherwise `nil`.
    private static func adopt(
        _ record: SavedV2Keys?, at metadata: SnapshotMetadata, _ cluster: Cluster,
        in backend: Backend, steps: Int, matchesEtcd: Bool
    ) throws -> V2Image? {
        let v2State = V2State()
        // A member with the same ID must not inherit client URLs, which show that it has run.
        v2State.replace(by: record?.image, at: metadata.index, membership: Cluster())
        v2State.change { ClusterRecords.match(cluster, in: $0) }
        let isOnlyCopy = V2KeysRecords.areOnlyCopy(in: backend)
        let raises = !matchesEtcd || v2State.isInUse || record != nil && isOnlyCopy
        if raises { v2State.change { $0.raiseIndex(steps: steps) } }
        if record != nil || raises && isOnlyCopy {
            try v2State.copy(at: metadata.index, metadata.term).save(in: backend)
        }
        return raises && !isOnlyCopy ? v2State.image : nil
    }
}
