//  A machine with its disk, clock and settings, and the process on it. The roles are those of
//  production; the scheduler runs them.

import EtcdAdmission
import EtcdBackupPolicy
import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import EtcdWAL
import Logging
import Raft
import RuntimeCore
import TestSupport

/// The port through which clients post to a mailbox. It counts the rejected messages.
struct CountingPort<Message: Sendable>: Port {
    let port: any Port<Message>
    let rejections: RecordingPort<Occurrence>

    func post(_ message: Message) -> Bool {
        if port.post(message) { return true }
        _ = rejections.post(.rejectedRequest)
        return false
    }
}

/// Background work, which the scheduler runs at a random time.
final class SimulatedBackground: BackgroundPool {
    private let waiting = Locked<[@Sendable () -> Void]>([])

    func submit(_ work: @escaping @Sendable () -> Void) { waiting.withLock { $0.append(work) } }

    func take() -> [@Sendable () -> Void] {
        waiting.withLock { waiting in
            let taken = waiting
            waiting = []
            return taken
        }
    }
}

final class SimulatedMember {
    /// The state that a member has acknowledged to its peers after a WAL write.
    struct Promise {
        /// The last entry, and its term.
        var index: LogIndex = 0
        var lastTerm: Term = 0
        var term: Term = 0
        /// The member's vote in that term.
        var vote = MemberID.none
    }

    enum RoleName: Int, CaseIterable {
        case consensus, log, apply
    }

    final class Roles {
        var consensus: ConsensusRole
        var log: WALRole
        var apply: ApplyRole

        init(consensus: consuming ConsensusRole, log: consuming WALRole, apply: consuming ApplyRole)
        {
            self.consensus = consensus
            self.log = log
            self.apply = apply
        }
    }

    /// Until when the apply role uses the processor, in nanoseconds on the member's clock.
    private final class ApplyWork: Sendable {
        let end = Locked<UInt64>(0)
    }

    /// The replica of a process.
    final class Process {
        /// The number of the startup, so that events of an earlier process can be ignored.
        let incarnation: Int
        let replica: Replica
        let v3State: V3State
        /// The index of the last entry or snapshot in the WAL at startup.
        let logEnd: LogIndex
        /// Writes requested from the WAL role, until their completion.
        var unwritten: [UInt64: Promise] = [:]
        let handler: RequestHandler
        let mailboxes: RoleMailboxes
        let router: RoleRouter
        /// What the router has passed to its listeners, until the scheduler takes it.
        let sent = RecordingPort<[Message]>()
        let events = RecordingPort<ReplicaEvent>()
        let rejections = RecordingPort<Occurrence>()
        let background = SimulatedBackground()
        let connectivity = SimulatedConnectivity()
        let procedures = ProcedureHost()
        /// The roles, which `startRoles` creates.
        private(set) var roles: Roles!
        private var opened: OpenedWAL?
        /// For each role, the virtual time before which it cannot run: it is paused, or waits for
        /// the disk.
        private(set) var blockedUntil: [UInt64] = [0, 0, 0]
        /// The virtual time before which the whole process does nothing.
        private(set) var pausedUntil: UInt64 = 0
        /// The bytes from each peer, and the virtual time at which the last ones arrived.
        var received: [MemberID: (bytes: Int, time: UInt64)] = [:]
        /// The last state of the v2 keys in the trace.
        var tracedV2Keys = "writable"
        /// Whether this process has published its attributes, so that clients use it.
        var isPublished = false
        /// Whether its files were corrupted, so that it may fail to read them.
        var mayBeCorrupted = false
        /// Whether the database has come from a peer, and may be ahead of the WAL.
        let hasFetchedDatabase: Bool
        /// Set only in etcd members.
        var unknownBucket: UnknownBucket?
        /// The last entry that the consensus role has been told not to send.
        var closedIndex = LogIndex(0)
        /// The index of the snapshot from which the process has started.
        let startIndex: LogIndex
        private let applyWork = ApplyWork()

        init(
            incarnation: Int, replica: Replica, opened: OpenedWAL, database: V3State,
            mailboxes: RoleMailboxes, disk: SimulatedDisk
        ) {
            self.opened = opened
            startIndex = opened.snapshotMetadata.index
            self.incarnation = incarnation
            self.replica = replica
            self.mailboxes = mailboxes
            v3State = database
            hasFetchedDatabase = opened.isBehindDatabase
            logEnd = max(
                opened.entries.last?.index ?? LogIndex(0), opened.snapshotMetadata.index)
            router = RoleRouter(
                replica: replica, mailboxes: mailboxes,
                listeners: RoleRouter.Listeners(
                    send: { [sent] in _ = sent.post($0) }, background: background,
                    syncs: background, walReads: background, files: disk, peers: { _ in },
                    event: { [events] in _ = events.post($0) }))
            handler = RequestHandler(
                replica,
                consensus: CountingPort(port: mailboxes.consensusPort, rejections: rejections),
                apply: CountingPort(port: mailboxes.applyPort, rejections: rejections),
                pools: BlockingWorkPools(background), connectivity: connectivity)
        }

        func startRoles(diskFaults: DiskFaults, random: RandomSource) {
            guard let opened = opened.take() else { preconditionFailure("the roles have started") }
            let consensus = replica.makeConsensusRole(
                Replica.ConsensusStart(opened), random: random
            ) { [replica, applyWork] in
                min(replica.clock.monotonic().nanoseconds, applyWork.end.withLock { $0 })
            }
            let log = replica.makeWALRole(wal: opened.wal, snapshotter: opened.snapshotter) {
                [router] in if diskFaults.crashImage == nil { router.releaseReplies(upTo: $0) }
            }
            let apply = replica.makeApplyRole(v3: v3State, peers: connectivity)
            roles = Roles(consensus: consensus, log: log, apply: apply)
        }

        func block(_ role: RoleName, until end: UInt64) {
            blockedUntil[role.rawValue] = max(blockedUntil[role.rawValue], end)
        }

        /// Lets the apply role use the processor for a snapshot, and do nothing else.
        func beginRestore(until end: UInt64, onOwnClock own: Instant) {
            block(.apply, until: end)
            applyWork.end.withLock { $0 = own.nanoseconds }
        }

        func pause(until end: UInt64) {
            pausedUntil = end
            for role in RoleName.allCases { block(role, until: end) }
        }
    }

    static let directory = DataDirectory(root: "/data", walDirectory: "")

    let number: Int
    /// The member ID in the data directory that was opened last. Before that, the expected ID.
    var id: MemberID
    /// The settings for the next startup.
    var settings: AdmissionSettings
    /// Whether an operator has added it with `member add`, and takes its settings from the cluster.
    var wasAdded = false
    /// Whether the member has the credentials to join a cluster with authentication.
    var hasCredentials = true
    /// The current process; `nil` while the machine runs none.
    var start: Start?
    /// Why the last process has exited, until the roles run again.
    var refusal: BootstrapError?
    /// Whether the next startup comes from a process that restarts itself.
    var restartsItself = false
    /// The last reason for which the member waited or exited.
    var lastReason = ""
    var corruption = CorruptionState()
    /// The member's last report with a bootstrap offer, for a planted bug.
    var lastOffer: PeerReport?
    /// The messages that the admission has logged on this machine.
    var logged: Set<String> = []
    /// The machines to which a join cannot connect, and those that cannot connect to it.
    var hidden: Set<Int> = []
    var blocked: Set<Int> = []
    let disk = SimulatedDisk()
    let diskFaults: DiskFaults
    let time: VirtualTime
    let clock: SimulatedClock
    let plan: SimulationPlan
    /// The program of the next startup, or of the running process.
    var release: Release
    var random: RandomSource
    var process: Process?
    /// The index of the newest snapshot on the disk.
    var diskSnapshot: LogIndex = 0
    /// The memory for stored data at the next startup. Only `MemorySimulation` limits it.
    var storedBytesMax = Int.max
    /// How long the member takes to restore a received snapshot.
    var restoreSeconds: UInt64 = 0
    /// The number of snapshots that leaders have sent to this machine, by their terms.
    var snapshotsSent: [Term: Int] = [:]
    private var starts = 0
    /// The state that must survive every crash.
    private(set) var promise = Promise()
    /// Whether the member was removed from the cluster, or stopped by a fatal error.
    var isRetired = false
    /// Whether the member has applied its own removal.
    var wasRemoved = false
    /// Whether the removal of the member was requested.
    var isLeaving = false
    /// Whether a process that is not simulated has locked the data directory.
    var isDirectoryInUse = false
    /// The last entry whose response this member has sent since its disk last lost or rejected a
    /// write (Ordering.md, *commit index before replies*).
    private var respondedUpTo: LogIndex = 0

    init(
        number: Int, id: MemberID, settings: AdmissionSettings, release: Release, time: VirtualTime,
        clock: SimulatedClock, plan: SimulationPlan, random: RandomSource
    ) {
        self.number = number
        self.id = id
        self.settings = settings
        self.release = release
        self.time = time
        self.clock = clock
        self.plan = plan
        self.random = random
        diskFaults = DiskFaults(of: disk)
    }

    var isRunning: Bool { process != nil }
    /// Whether the member runs and is not paused.
    var isResponsive: Bool { process.map { $0.pausedUntil <= time.now } ?? false }

    var name: String { settings.newcomer.name }
    var peerURL: String { settings.newcomer.peerURLs[0] }
    var clientURL: String { "http://m\(number):2379" }

    /// Opens or creates the files, and makes a replica whose roles do not run yet.
    ///
    /// - Returns: also whether the end of the WAL was torn.
    func open(_ mode: BootstrapMode) throws -> (Process, WALSummary, wasTorn: Bool) {
        var opened = try openWAL(mode)
        if plan.mutation == .forgetsVote {
            opened.hardState = HardState(
                term: opened.entries.last?.term ?? 0, vote: .none,
                commit: opened.hardState.commit)
        } else if opened.localID != id {
            forgetPromises()
            if case .restart = mode {} else { corruption = CorruptionState() }
        } else if corruption.wasCorrupted {
            corruption.hasForgotten = (try? checkPromise(opened)) == nil
        } else if plan.hasOneLineage {
            try checkPromise(opened)
        }
        id = opened.localID
        diskSnapshot = opened.snapshotMetadata.index
        let v2State = V2State()
        let cluster = try Bootstrap.restoreState(of: opened, into: v2State)
        let hidden = try hideV2Keys(opened.snapshotMetadata.index)
        let database = try Bootstrap.openV3State(
            SimulatedMember.directory, in: disk, snapshot: opened.snapshotMetadata,
            committed: opened.committed, cluster: cluster, settings: v3Settings,
            random: random.split(),
            savesIndex: release.program == .etcdSwift)
        sabotage(database)
        if mode == .restart(forcesNewCluster: true) {
            _ = try Bootstrap.forceNewCluster(
                &opened, applied: database.appliedIndex, peerURLs: [peerURL],
                requestID: random.next())
        }
        var configuration = ReplicaConfiguration(
            name: name, clientURLs: [clientURL])
        configuration.refusesSnapshots = start?.local.disk.record.conflict != nil
        if comparesKeys { configuration.verdict = start?.local.disk.record.verdict ?? [:] }
        configuration.maxLearners = settings.newcomer.maxLearners
        configuration.snapshotCount = plan.snapshotCount
        configuration.snapshotCatchUpEntries = plan.catchUpEntries
        configuration.memory = memory
        configuration.archive = plan.backups?.archiveBytes.map(ArchiveBuffer.init)
        configuration.outageFile = OutageFile(path: Self.directory.outages, in: disk)
        configuration.preVote = plan.preVote
        configuration.leaderPriority = plan.leadership?.priority(of: number) ?? 0
        configuration.strictReconfigCheck = false
        configuration.snapshotDirectory = SimulatedMember.directory.snapshots
        configuration.serverVersion = release.version
        var logger = Logger(label: "m\(number)") { _ in SwiftLogNoOpLogHandler() }
        logger.logLevel = .critical
        let replica = Replica(
            configuration: configuration, localID: id, clusterID: opened.clusterID,
            snapshot: opened.snapshotMetadata, v2State: v2State, v3: database.views,
            cluster: cluster, clock: clock, logger: logger)
        starts += 1
        let process = Process(
            incarnation: starts, replica: replica, opened: opened, database: database,
            mailboxes: RoleMailboxes(capacity: plan.mailboxCapacity), disk: disk)
        process.mayBeCorrupted = corruption.wasCorrupted
        if let hidden { try process.keepUnknownBucket(hidden) }
        let summary = WALSummary(
            opened, snapshot: cluster,
            stored: DatabaseRecords.membership(in: database.backend, otherwise: cluster),
            applied: database.appliedIndex, lineage: LineageRecord(in: database.backend))
        return (process, summary, opened.tear != nil)
    }

    private func openWAL(_ mode: BootstrapMode) throws(BootstrapError) -> OpenedWAL {
        try Bootstrap.open(
            Self.directory, in: disk, mode: mode, release: .etcd37, memory: memory,
            segmentBytes: plan.segmentBytes)
    }

    /// Records a request that the WAL role must store before any message depends on it.
    func willWrite(_ request: WALRequest) {
        guard request.number > 0 else { return }
        let last = request.entries.last?.index ?? request.snapshot?.metadata.index
        let lastTerm = request.entries.last?.term ?? request.snapshot?.metadata.term
        process?.unwritten[request.number] = Promise(
            index: last ?? LogIndex(0), lastTerm: lastTerm ?? Term(0),
            term: request.hardState?.term ?? Term(0), vote: request.hardState?.vote ?? .none)
    }

    /// Records that the writes up to this number were acknowledged.
    func wrote(upTo number: UInt64) {
        guard let process else { return }
        for each in process.unwritten.keys.filter({ $0 <= number }).sorted() {
            wrote(process.unwritten.removeValue(forKey: each)!)
        }
    }

    private func wrote(_ written: Promise) {
        // A later leader can replace the end of the Raft log with fewer entries.
        if written.index > 0 {
            promise.index = written.index
            promise.lastTerm = written.lastTerm
        }
        if written.term >= promise.term {
            promise.term = written.term
            promise.vote = written.vote
        }
    }

    /// Records that a client has received the response to the entry at `index`.
    func responded(to index: LogIndex) {
        // Replies do not wait for a disk that rejects writes.
        if !plan.diskFills, !plan.interruptions.diskErrors {
            respondedUpTo = max(respondedUpTo, index)
        }
    }

    func forgetPromises() {
        promise = Promise()
        respondedUpTo = 0
    }

    func checkPromise(_ opened: OpenedWAL) throws {
        let start = opened.snapshotMetadata
        let last = max(opened.entries.last?.index ?? LogIndex(0), start.index)
        let lastTerm = opened.entries.last?.term ?? start.term
        // A later leader can replace the end of the Raft log with fewer entries, which the member
        // may not have acknowledged yet.
        let isShort = last < promise.index && lastTerm <= promise.lastTerm
        if isShort || lastTerm < promise.lastTerm || opened.hardState.term < promise.term {
            throw Violation(
                description:
                    "m\(number) cannot start: its WAL ends at \(last) of term \(lastTerm) in term "
                    + "\(opened.hardState.term), but it had promised \(promise.index) of term "
                    + "\(promise.lastTerm) in term \(promise.term)")
        }
        let state = opened.hardState
        if state.term == promise.term, promise.vote != .none, state.vote != promise.vote {
            throw Violation(
                description:
                    "m\(number) cannot start: its WAL lacks its vote for \(promise.vote) "
                    + "in term \(promise.term)"
            )
        }
        if state.commit < respondedUpTo {
            throw Violation(
                description:
                    "m\(number) cannot start: its WAL is committed up to \(state.commit), "
                    + "but it had responded to entry \(respondedUpTo)")
        }
    }

    var memory: MemoryShares { MemoryShares(memoryBytes: plan.memoryBytes) }

    var v3Settings: V3State.Settings {
        var settings = V3State.Settings(
            compactionBatch: plan.kv.compactionBatch,
            minimumLeaseSeconds: plan.kv.minimumLeaseSeconds,
            watchProgressMilliseconds: plan.kv.progressMilliseconds,
            commitMilliseconds: plan.kv.commitMilliseconds,
            commitOperations: plan.kv.commitOperations,
            freeBytesMax: plan.kv.shrinks ? 0 : Limits.databaseFreeBytesMax, memory: memory)
        settings.bcryptCost = 4
        settings.storedBytesMax = storedBytesMax
        settings.indexSaveMilliseconds = plan.kv.indexSaveMilliseconds
        settings.indexChangesMin = plan.kv.indexChangesMin
        settings.indexStepBytes = 100
        if plan.kv.savesV2Slowly, release.program == .etcdSwift {
            settings.v2Saving = V2KeysRecords.Settings(stepBytes: 1_500, growthFactor: 0)
        }
        settings.scrubMilliseconds = plan.corruption?.scrubMilliseconds ?? 0
        return settings
    }

    /// Ends the process as the daemon does: everything that the roles have received is written.
    func stop() {
        diskFaults.cancel()
        guard let process else { return kill() }
        var (inputs, written, outputs): ([WALInput], [WALOutput], [ApplyOutput]) = ([], [], [])
        process.mailboxes.log.drain(into: &inputs)
        process.roles.apply.run([.stopping], now: clock.now(), outputs: &outputs)
        for case .log(let input) in outputs.compactMap({ try? release.translate($0) }) {
            inputs.append(input)
        }
        process.roles.log.run(inputs, now: clock.now(), outputs: &written)
        process.roles.apply.run([.stop], now: clock.now(), outputs: &outputs)
        kill()
    }

    /// Ends the process at once. What it has written stays readable, and may still be lost.
    func kill() {
        process = nil
        start = nil
        diskFaults.processEnded()
        disk.endProcess()
    }

    /// Ends the process at once, and loses unsynced data.
    func losePower() {
        kill()
        respondedUpTo = 0
        // Write no garbage into the WAL, where it would look like corruption of acknowledged
        // entries. A crash alone leaves none, because the preallocated rest of a segment reads as
        // zeros.
        disk.crash(plan.crashMode, sparing: SimulatedMember.directory.wal, random: &random)
    }

    // MARK: scheduling

    /// The virtual time from which on a role has work and can do it; `nil` if it has none.
    func readyAt(_ role: RoleName) -> UInt64? {
        guard let process else { return nil }
        // Reading the property directly would copy the whole role, at every step of a run.
        func wakeAt(_ role: inout some Role) -> Instant? { role.wakeAt }
        let (hasMail, wake) =
            switch role {
            case .consensus: (!process.mailboxes.consensus.isEmpty, process.roles.consensus.wakeAt)
            case .log: (!process.mailboxes.log.isEmpty, wakeAt(&process.roles.log))
            case .apply: (!process.mailboxes.apply.isEmpty, wakeAt(&process.roles.apply))
            }
        let due = hasMail ? 0 : wake.map(clock.time(of:))
        return due.map { max($0, process.blockedUntil[role.rawValue]) }
    }
}
