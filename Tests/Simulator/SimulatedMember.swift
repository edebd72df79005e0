//  A member with its disk, clock, roles and mailboxes. The roles are those of production; the
//  scheduler runs them.

import EtcdMembership
package import EtcdServer
import EtcdWAL
import Logging
package import Raft
package import RuntimeCore
import Synchronization
import TestSupport

/// A mailbox emptied by the scheduler. Sendable because request handlers use it as a port; the run
/// has one thread.
final class SimulatedMailbox<Message: Sendable>: Port {
    private let waiting = Mutex<[Message]>([])

    func post(_ message: Message) -> Bool {
        waiting.withLock { $0.append(message) }
        return true
    }

    var count: Int { waiting.withLock { $0.count } }

    func take(_ number: Int) -> [Message] {
        waiting.withLock { waiting in
            let taken = Array(waiting.prefix(number))
            waiting.removeFirst(taken.count)
            return taken
        }
    }
}

/// Background work, which the scheduler runs at a random time.
final class SimulatedBackground: BackgroundPool {
    private let waiting = Mutex<[@Sendable () -> Void]>([])

    func submit(_ work: @escaping @Sendable () -> Void) { waiting.withLock { $0.append(work) } }

    func take() -> [@Sendable () -> Void] {
        waiting.withLock { waiting in
            let taken = waiting
            waiting = []
            return taken
        }
    }
}

/// What the transport knows about other members.
package final class SimulatedConnectivity: PeerConnectivity {
    private let since: Mutex<[MemberID: Instant]>
    /// By member, with the number of its start.
    private let reported = Mutex<[MemberID: (start: Int, keys: PeerV2Keys)]>([:])

    package init(since: [MemberID: Instant] = [:]) { self.since = Mutex(since) }

    func set(_ id: MemberID, _ instant: Instant?) { since.withLock { $0[id] = instant } }
    package func activeSince(_ id: MemberID) -> Instant? { since.withLock { $0[id] } }
    package func v2Keys(of id: MemberID) -> PeerV2Keys {
        reported.withLock { $0[id]?.keys ?? .unknown }
    }

    /// Records what `peer` reports when a connection to its process begins, and in the response to
    /// a request for its version.
    func note(_ peer: SimulatedMember, isResponse: Bool = false) {
        guard let start = peer.process?.incarnation else { return }
        reported.withLock { reported in
            if isResponse || reported[peer.id]?.start != start {
                reported[peer.id] = (start, peer.reportedV2Keys)
            }
        }
    }
}

final class SimulatedMember {
    /// What a member has promised others after a write.
    struct Promise {
        /// The last entry, and its term.
        var index: LogIndex = 0
        var lastTerm: Term = 0
        var term: Term = 0
    }

    enum RoleName: CaseIterable {
        case consensus, log, apply
    }

    /// The state of a process.
    final class Process {
        /// The number of the start, so that events of an earlier process can be ignored.
        let incarnation: Int
        let replica: Replica
        let v3State: V3State
        /// The index of the last entry or snapshot in the log at the start.
        let logEnd: LogIndex
        /// Writes requested from the log role, until their completion.
        var unwritten: [UInt64: Promise] = [:]
        let handler: RequestHandler
        let consensusMailbox: SimulatedMailbox<ConsensusInput>
        let logMailbox = SimulatedMailbox<LogInput>()
        let applyMailbox = SimulatedMailbox<ApplyInput>()
        let background = SimulatedBackground()
        let connectivity = SimulatedConnectivity()
        var consensus: ConsensusRole
        var log: LogRole
        var apply: ApplyRole
        /// The outputs of the log role are delayed by the latency of the disk.
        var logBusyUntil: UInt64 = 0
        /// The last state of the v2 keys in the trace.
        var tracedV2Keys = "writable"
        /// Whether clients know this start of the member.
        var isPublished = false
        /// Only in members of etcd.
        var unknownBucket: UnknownBucket?

        init(
            incarnation: Int, replica: Replica, opened: OpenedLog, database: V3State,
            random: RandomSource
        ) {
            self.incarnation = incarnation
            self.replica = replica
            v3State = database
            logEnd = max(
                opened.entries.last?.index ?? LogIndex(0), opened.snapshotMetadata.index)
            consensusMailbox = SimulatedMailbox()
            handler = replica.makeRequestHandler(
                consensus: consensusMailbox, apply: applyMailbox,
                pools: BlockingWorkPools(background),
                connectivity: connectivity)
            consensus = replica.makeConsensusRole(
                Replica.ConsensusStart(opened), random: random)
            log = replica.makeLogRole(wal: opened.wal, snapshotter: opened.snapshotter)
            apply = replica.makeApplyRole(v3: database, peers: connectivity)
        }
    }

    static let directory = DataDirectory(root: "/data", walDirectory: "")

    let number: Int
    let id: MemberID
    let disk = SimulatedDisk()
    let clock: SimulatedClock
    let plan: SimulationPlan
    /// The program of the next start, or of the running process.
    var release: Release
    var random: RandomSource
    var process: Process?
    /// The index of the newest snapshot on the disk.
    var diskSnapshot: LogIndex = 0
    private var starts = 0
    /// The state that must survive every crash.
    private(set) var promise = Promise()
    /// Removed from the cluster, or stopped by a fatal error.
    var isRetired = false
    /// Its removal was requested.
    var isLeaving = false

    init(
        number: Int, id: MemberID, release: Release, clock: SimulatedClock, plan: SimulationPlan,
        random: RandomSource
    ) {
        self.number = number
        self.id = id
        self.release = release
        self.clock = clock
        self.plan = plan
        self.random = random
    }

    var isRunning: Bool { process != nil }

    /// First start, as an initial member of the cluster or to join it (`initialMembers` empty).
    func create(clusterID: UInt64, initialMembers: [Member], known: [Member]) throws(BootstrapError)
    {
        let opened = try Bootstrap.create(
            SimulatedMember.directory, in: disk, localID: id, clusterID: clusterID,
            initialMembers: initialMembers, segmentBytes: plan.segmentBytes)
        try start(opened, cluster: Cluster(), v2State: V2State())
    }

    func restart() throws(BootstrapError) {
        var opened = try Bootstrap.open(
            SimulatedMember.directory, in: disk, segmentBytes: plan.segmentBytes)
        if plan.mutation == .forgetsVote {
            opened.hardState = HardState(
                term: opened.entries.last?.term ?? 0, vote: .none,
                commit: opened.hardState.commit)
        } else {
            try checkPromise(opened)
        }
        diskSnapshot = opened.snapshotMetadata.index
        let v2State = V2State()
        let cluster = try Bootstrap.restoreState(of: opened, into: v2State)
        try start(opened, cluster: cluster, v2State: v2State)
    }

    private func start(_ opened: OpenedLog, cluster: Cluster, v2State: V2State)
        throws(BootstrapError)
    {
        let hidden = try hideV2Keys(opened.snapshotMetadata.index)
        let database = try Bootstrap.openV3State(
            SimulatedMember.directory, in: disk, snapshot: opened.snapshotMetadata,
            cluster: cluster, settings: v3Settings, random: random.split(),
            savesIndex: release.program == .etcdSwift)
        sabotage(database)
        var configuration = ReplicaConfiguration(
            name: "m\(number)", clientURLs: ["http://m\(number):2379"])
        configuration.snapshotCount = plan.snapshotCount
        configuration.snapshotCatchUpEntries = plan.catchUpEntries
        configuration.preVote = plan.preVote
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
        process = Process(
            incarnation: starts, replica: replica, opened: opened, database: database,
            random: random.split())
        if let hidden { try keepUnknownBucket(hidden) }
    }

    /// The log role must store this before any message depends on it.
    func willWrite(_ request: LogRequest) {
        guard request.number > 0 else { return }
        let last = request.entries.last?.index ?? request.snapshot?.metadata.index
        let lastTerm = request.entries.last?.term ?? request.snapshot?.metadata.term
        process?.unwritten[request.number] = Promise(
            index: last ?? LogIndex(0), lastTerm: lastTerm ?? Term(0),
            term: request.hardState?.term ?? Term(0))
    }

    /// The writes up to this number were acknowledged.
    func wrote(upTo number: UInt64) {
        guard let process else { return }
        for each in process.unwritten.keys.filter({ $0 <= number }).sorted() {
            wrote(process.unwritten.removeValue(forKey: each)!)
        }
    }

    private func wrote(_ written: Promise) {
        // The entries of a later leader can replace longer ones.
        if written.index > 0 {
            (promise.index, promise.lastTerm) = (written.index, written.lastTerm)
        }
        promise.term = max(promise.term, written.term)
    }

    private func checkPromise(_ opened: OpenedLog) throws(BootstrapError) {
        let start = opened.snapshotMetadata
        let last = max(opened.entries.last?.index ?? LogIndex(0), start.index)
        let lastTerm = opened.entries.last?.term ?? start.term
        // The unacknowledged entries of a later leader can replace longer ones.
        let isShort = last < promise.index && lastTerm <= promise.lastTerm
        if isShort || lastTerm < promise.lastTerm || opened.hardState.term < promise.term {
            throw BootstrapError(
                description: "its log ends at \(last) of term \(lastTerm) in term "
                    + "\(opened.hardState.term), but it had promised \(promise.index) of term "
                    + "\(promise.lastTerm) in term \(promise.term)")
        }
    }

    private var v3Settings: V3State.Settings {
        var settings = V3State.Settings(
            compactionBatch: plan.kv.compactionBatch,
            minimumLeaseSeconds: plan.kv.minimumLeaseSeconds,
            watchProgressMilliseconds: plan.kv.progressMilliseconds,
            commitMilliseconds: plan.kv.commitMilliseconds,
            commitOperations: plan.kv.commitOperations,
            freeBytesMax: plan.kv.shrinks ? 0 : Limits.databaseFreeBytesMax)
        settings.indexSaveMilliseconds = plan.kv.indexSaveMilliseconds
        settings.indexChangesMin = plan.kv.indexChangesMin
        settings.indexStepBytes = 100
        return settings
    }

    /// Ends the process as the daemon does: everything that the roles have received is written.
    func stop() {
        guard let process else { return }
        var replies: [ApplyOutput] = []
        process.apply.run([.stop], now: clock.now(), outputs: &replies)
        var written: [LogOutput] = []
        process.log.run(
            process.logMailbox.take(process.logMailbox.count) + [.close], now: clock.now(),
            outputs: &written)
        self.process = nil
        disk.endProcess()
    }

    /// Ends the process at once, and loses unsynced data.
    func crash(_ mode: CrashMode) {
        process = nil
        disk.crash(mode, random: &random)
    }

    // MARK: scheduling

    /// Roles with pending work.
    func runnable(_ now: Instant) -> [RoleName] {
        guard let process else { return [] }
        func isDue(_ wake: Instant?) -> Bool { wake.map { $0 <= now } ?? false }
        var names: [RoleName] = []
        if process.consensusMailbox.count > 0 || isDue(process.consensus.wakeAt) {
            names.append(.consensus)
        }
        if process.logBusyUntil <= now.nanoseconds,
            process.logMailbox.count > 0 || isDue(process.log.wakeAt)
        {
            names.append(.log)
        }
        if process.applyMailbox.count > 0 || isDue(process.apply.wakeAt) {
            names.append(.apply)
        }
        return names
    }

    /// The earliest `wakeAt` of the roles.
    var nextWake: UInt64? {
        guard let process else { return nil }
        var wakes = [process.consensus.wakeAt, process.apply.wakeAt].compactMap { $0?.nanoseconds }
        if let log = process.log.wakeAt { wakes.append(max(log.nanoseconds, process.logBusyUntil)) }
        if process.logMailbox.count > 0 { wakes.append(process.logBusyUntil) }
        return wakes.min()
    }
}
