//  One replica: the objects that its roles share, and the creation of the roles. Starts no threads
//  and opens no sockets; the server and the simulator each do that in their own way.

import EtcdAuth
import EtcdBackend
package import EtcdBackupPolicy
package import EtcdMembership
import EtcdProto
package import EtcdStateMachine
package import EtcdWAL
package import Logging
package import Raft
package import RuntimeCore

/// The settings of one replica.
package struct ReplicaConfiguration: Sendable {
    package var name: String
    package var clientURLs: [String]
    package var heartbeatMilliseconds: UInt64
    package var electionMilliseconds: UInt64
    package var preVote: Bool
    package var initialElectionTickAdvance: Bool
    package var snapshotCount: UInt64
    /// `nil` unless the operator has set `--snapshot-catchup-entries`.
    package var snapshotCatchUpEntries: UInt64?
    package var maxSnapshots: Int
    package var maxWALs: Int
    package var maxLearners: Int
    package var maxRequestBytes: Int
    package var strictReconfigCheck: Bool
    package var slowApplyMilliseconds: UInt64
    package var maxTxnOperations: Int
    package var compaction: AutoCompactor.Mode
    /// The directory of snapshots and received databases.
    package var snapshotDirectory: String
    /// The release of etcd that the member reports, and whose behaviour it has.
    package var serverVersion: SemanticVersion
    /// Whether the member serves the v2 API.
    package var servesV2 = true
    /// Whether `--enable-v2` is given. As in etcd, v3 authentication then does not protect the v2
    /// keys, and a client certificate identifies a v2 user.
    package var isV2Open = false
    /// Whether this member refuses snapshots until its Raft log has been found to match a leader's.
    package var refusesSnapshots = false
    /// The value of `Standing.ownVerdict` when the member stopped. `.none` stands for this member.
    package var verdict: [DataPart: [MemberID]] = [:]
    /// A member with a higher value is preferred as leader.
    package var leaderPriority: Int8 = 0
    /// Whether leadership also moves in cases in which etcd would keep its leader, such as a slow
    /// disk.
    package var changesLeaderProactively = true
    /// Bounds the Raft log in memory.
    package var memory = MemoryShares.unlimited
    /// Receives the applied entries; `nil` without an archive.
    package var archive: ArchiveBuffer?
    /// Without this file, a member does not know how long it was down.
    package var outageFile: OutageFile?

    package init(
        name: String, clientURLs: [String], heartbeatMilliseconds: UInt64 = 100,
        electionMilliseconds: UInt64 = 1_000, preVote: Bool = true,
        initialElectionTickAdvance: Bool = true, snapshotCount: UInt64 = 100_000,
        snapshotCatchUpEntries: UInt64? = nil,
        maxSnapshots: Int = 5, maxWALs: Int = 5, maxLearners: Int = 1,
        maxRequestBytes: Int = Limits.requestBytesMax, strictReconfigCheck: Bool = true,
        slowApplyMilliseconds: UInt64 = 100, maxTxnOperations: Int = 128,
        compaction: AutoCompactor.Mode = .off, snapshotDirectory: String = "",
        serverVersion: SemanticVersion = .etcd37
    ) {
        self.name = name
        self.clientURLs = clientURLs
        self.heartbeatMilliseconds = heartbeatMilliseconds
        self.electionMilliseconds = electionMilliseconds
        self.preVote = preVote
        self.initialElectionTickAdvance = initialElectionTickAdvance
        self.snapshotCount = snapshotCount
        self.snapshotCatchUpEntries = snapshotCatchUpEntries
        self.maxSnapshots = maxSnapshots
        self.maxWALs = maxWALs
        self.maxLearners = maxLearners
        self.maxRequestBytes = maxRequestBytes
        self.strictReconfigCheck = strictReconfigCheck
        self.slowApplyMilliseconds = slowApplyMilliseconds
        self.maxTxnOperations = maxTxnOperations
        self.compaction = compaction
        self.snapshotDirectory = snapshotDirectory
        self.serverVersion = serverVersion
    }

    /// How long a request may take: 5 s and two election timeouts (7 s with defaults).
    package var requestTimeoutMilliseconds: UInt64 {
        Limits.requestTimeoutMilliseconds + 2 * electionMilliseconds
    }
}

/// The objects that the roles and event loops of one member share.
package final class Replica: Sendable {
    /// The initial state of the consensus role. The replica does not keep a copy, because there may
    /// be many entries.
    package struct ConsensusStart: Sendable {
        package let hardState: HardState
        package let snapshot: SnapshotMetadata
        package let entries: [Entry]
        /// The first of these entries, whose data must be read from the WAL.
        let omitted: [WALPiece]

        package init(
            hardState: HardState, snapshot: SnapshotMetadata, entries: [Entry], omitted: [WALPiece]
        ) {
            self.hardState = hardState
            self.snapshot = snapshot
            self.entries = entries
            self.omitted = omitted
        }
    }

    package let configuration: ReplicaConfiguration
    package let status: ReplicaStatus
    package let v2State: V2State
    package let v3: V3ReadState
    package let databases = SnapshotDatabases()
    package let members: MemberDirectory
    package let registry = ProposalRegistry()
    package let ids: RequestIDs
    package let metrics = ReplicaMetrics()
    package let clock: any Clock
    package let logger: Logger
    private let snapshot: SnapshotMetadata

    /// Creates the shared objects of a replica from its restored state.
    ///
    /// - Parameters:
    ///   - v3: the readable part of the state that is passed to `makeApplyRole`.
    ///   - v2State: the v2 store, restored from the newest snapshot (`Bootstrap.restoreState`).
    ///   - cluster: the membership in that snapshot; for a joining member, the members known so
    ///     far.
    package init(
        configuration: ReplicaConfiguration, localID: MemberID, clusterID: UInt64,
        snapshot: SnapshotMetadata, v2State: V2State, v3: V3ReadState, cluster: Cluster,
        clock: any Clock, logger: Logger
    ) {
        self.configuration = configuration
        self.v2State = v2State
        self.v3 = v3
        self.snapshot = snapshot
        self.clock = clock
        self.logger = logger
        ids = RequestIDs(member: localID, now: clock.now().wall)
        members = MemberDirectory(localID: localID, clusterID: clusterID, cluster: cluster)
        var standing = Standing()
        standing.localID = localID
        standing.isAuthEnabled = v3.auth.isEnabled
        standing.isV2Open = configuration.isV2Open
        standing.outvoted = configuration.verdict.mapValues {
            $0.map { $0 == .none ? localID : $0 }
        }
        status = ReplicaStatus(standing)
    }

    /// Whether the replica has started from the first snapshot of a restore. No leader ever has
    /// term 1.
    package var isRestored: Bool { snapshot.index > 0 && snapshot.term <= 1 }

    /// Creates the consensus role.
    ///
    /// - Parameter applyNanoseconds: returns the processor time that the apply role has used.
    package func makeConsensusRole(
        _ start: ConsensusStart, random: RandomSource, peers: (any PeerConnectivity)? = nil,
        applyNanoseconds: @escaping @Sendable () -> UInt64 = { 0 }
    ) -> ConsensusRole {
        var sensors = ConsensusRole.Sensors()
        sensors.link = { peers?.link(to: $0) }
        sensors.applyNanoseconds = applyNanoseconds
        sensors.memory = v3.memory
        if let peers { sensors.takesNotices = { peers.lineage(of: $0) != nil } }
        sensors.snapshotTransfer = { [databases] in databases.transfer(to: $0) }
        let electionTicks = Int(
            configuration.electionMilliseconds / configuration.heartbeatMilliseconds)
        let now = clock.now()
        let settings = ConsensusRole.Settings(
            localID: members.localID, tickMilliseconds: configuration.heartbeatMilliseconds,
            electionTicks: electionTicks,
            advancesFirstElection: configuration.initialElectionTickAdvance,
            preVote: configuration.preVote,
            firstReadContext: RequestIDs.first(member: members.localID, now: now.wall),
            catchUpEntries: configuration.snapshotCatchUpEntries,
            leaderPriority: configuration.leaderPriority,
            changesLeaderProactively: configuration.changesLeaderProactively,
            memory: configuration.memory)
        var raft = RaftConfiguration(
            id: members.localID, electionTicks: electionTicks, heartbeatTicks: 1)
        raft.preVote = configuration.preVote
        raft.maxInflightBytes = configuration.memory.inflightBytes
        raft.maxTotalInflightBytes = configuration.memory.followersBytes
        raft.maxMessageBytes = configuration.memory.appendMessageBytes
        var node = RawNode(
            configuration: raft, random: random, hardState: start.hardState,
            snapshot: start.snapshot, entries: start.entries, applied: start.snapshot.index,
            lastOmitted: start.omitted.last?.last ?? 0)
        if configuration.refusesSnapshots { node.refuseSnapshots() }
        node.recall(status.recalledTerm)
        return ConsensusRole(
            settings: settings, sensors: sensors, node: node, omitted: start.omitted,
            confState: start.snapshot.confState, status: status,
            metrics: metrics, logger: logger, now: now.monotonic)
    }

    /// Creates the WAL role.
    ///
    /// - Parameter onWritten: receives the index up to which replies may be sent to clients.
    package func makeWALRole(
        wal: WAL, snapshotter: Snapshotter, onWritten: @escaping (LogIndex) -> Void = { _ in }
    ) -> WALRole {
        WALRole(
            settings: WALRole.Settings(
                maxSnapshots: configuration.maxSnapshots, maxWALs: configuration.maxWALs,
                groupBytes: max(Limits.batchBytesMin, configuration.memory.walWriteBytes),
                databaseBytes: { [v3] in v3.backend.sizeBytes }),
            wal: wal, snapshotter: snapshotter, status: status, metrics: metrics, clock: clock,
            logger: logger, now: clock.monotonic(), onWritten: onWritten)
    }

    package func makeApplyRole(v3: V3State, peers: (any PeerConnectivity)? = nil) -> ApplyRole {
        let settings = ApplyRole.Settings(
            maxLearners: configuration.maxLearners, name: configuration.name,
            clientURLs: configuration.clientURLs,
            electionMilliseconds: configuration.electionMilliseconds,
            heartbeatMilliseconds: configuration.heartbeatMilliseconds,
            slowApplyMilliseconds: configuration.slowApplyMilliseconds,
            compaction: configuration.compaction, outageFile: configuration.outageFile)
        return ApplyRole(of: self, settings: settings, start: snapshot, v3: v3, peers: peers)
    }
}
