//  The parts of a replica, for tests that need only some of them.

package import EtcdBackend
package import EtcdBackupPolicy
import EtcdDataDirectory
package import EtcdMembership
package import EtcdReplica
package import EtcdRequests
package import EtcdStateMachine
import Logging
package import Raft
package import RuntimeCore
package import TestSupport

/// Returns the v3 state of a member's first start.
package func emptyV3State(
    on disk: SimulatedDisk = SimulatedDisk(), settings: V3State.Settings = V3State.Settings()
) -> V3State {
    let directory = DataDirectory(root: "/data", walDirectory: "")
    do {
        try disk.createDirectory(directory.snapshots, permissions: 0o700)
        return try Bootstrap.openV3State(
            directory, in: disk, snapshot: SnapshotMetadata(index: 0, term: 0),
            cluster: Cluster(), settings: settings, random: RandomSource(seed: 1))
    } catch {
        preconditionFailure("cannot create an empty v3 state: \(error)")
    }
}

extension BlockingWorkPools {
    /// Uses one pool for all kinds of work.
    package init(_ pool: any BackgroundPool) {
        self.init(passwords: pool, scans: pool, reads: pool, coldReads: pool)
    }
}

/// Member 1 without running roles: its request handler posts to ports that tests read.
package struct ReplicaFixture {
    package let replica: Replica
    /// The disk of the database.
    package let disk: SimulatedDisk
    package let v3: V3State
    package let consensus = RecordingPort<ConsensusInput>()
    package let apply = RecordingPort<ApplyInput>()
    package let handler: RequestHandler
    package let replyPort = RecordingReplyPort()

    package init(
        members: [Member] = [Member(id: 1, peerURLs: ["http://a:1"], name: "a")],
        connectivity: SimulatedConnectivity = SimulatedConnectivity(),
        disk: SimulatedDisk = SimulatedDisk(), snapshotCount: UInt64 = 100_000,
        settings: V3State.Settings = V3State.Settings(), servesV2: Bool = true,
        archive: ArchiveBuffer? = nil, snapshotDirectory: String = "",
        snapshot: SnapshotMetadata? = nil
    ) {
        self.disk = disk
        v3 = emptyV3State(on: disk, settings: settings)
        var configuration = ReplicaConfiguration(name: "a", clientURLs: ["http://a:2"])
        configuration.maxRequestBytes = 1_000
        configuration.snapshotCount = snapshotCount
        configuration.serverVersion = settings.serverVersion
        configuration.servesV2 = servesV2
        configuration.archive = archive
        configuration.snapshotDirectory = snapshotDirectory
        replica = Replica(
            configuration: configuration, localID: 1, clusterID: 7,
            snapshot: snapshot
                ?? SnapshotMetadata(
                    confState: ConfState(voters: members.map(\.id)), index: 0, term: 0),
            v2State: V2State(), v3: v3.views, cluster: Cluster(members: members),
            clock: ManualClock(), logger: .silent)
        handler = RequestHandler(
            replica, consensus: consensus, apply: apply, pools: BlockingWorkPools(ImmediatePool()),
            connectivity: connectivity)
    }

    /// Takes the database of the snapshot at `index`, as the transport does.
    package func database(at index: LogIndex, for peer: MemberID) -> BackendSnapshot? {
        let snapshot = Snapshot(metadata: SnapshotMetadata(index: index, term: 1))
        return replica.databases.take(for: Message(.snapshot, to: peer, snapshot: snapshot))
    }

    package func address(_ token: UInt64 = 1) -> ReplyAddress {
        ReplyAddress(port: replyPort, token: token)
    }
}

package final class RecordingReplyPort: ReplyPort {
    package let number = 0
    private let received = Locked<[AddressedReply]>([])

    package init() {}

    package var replies: [AddressedReply] { received.withLock { $0 } }
    package func deliver(_ replies: [AddressedReply]) { received.withLock { $0 += replies } }
}
