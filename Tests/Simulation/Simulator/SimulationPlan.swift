//  The meaning of a seed: the size of the cluster, and the faults of the run with their
//  frequencies.

import RuntimeCore
package import TestSupport

/// An injected bug that a checker must find.
package enum Mutation: String, Sendable, CaseIterable {
    /// An fsync has no effect.
    case syncDoesNothing
    /// Linearizable reads return the local state at once.
    case readsWithoutBarrier
    /// The SYNC requests that end TTLs are five seconds ahead.
    case expiresEarly
    /// One member does not apply a committed entry.
    case skipsAnEntry
    /// A member restarts without its term and vote.
    case forgetsVote
    /// One member does not apply a v3 write.
    case skipsKVWrite
    /// A record of an old revision changes in one member's database.
    case changesOldRecord
    /// The applied index in one member's database is too high: writes are lost.
    case indexRunsAhead
    /// The applied index in one member's database is too low: writes are applied twice.
    case indexStaysBehind
    /// A snapshot arrives without its database.
    case snapshotWithoutDatabase
    /// A snapshot arrives with an older database.
    case snapshotWithOldDatabase
    /// Granted leases expire early.
    case leasesEndEarly
    /// Keep-alives are confirmed, but have no effect.
    case renewsNothing
    /// Deliveries of a watch are lost.
    case watchDropsEvents
    /// The events of one revision are delivered separately.
    case watchTearsRevisions
    /// Some events lack the previous value.
    case watchForgetsPrevious
    /// One member does not apply the revocation of a permission.
    case keepsRevokedRights
    /// The reports by which a newcomer decides that a member is lost show no traffic.
    case reportsNoTraffic
    /// A member counts as unreachable for the time that a survey takes after the leader's report.
    case countsSurveyAsDowntime
    /// A replacement is added as a voter beside the lost member.
    case joinsAsVoter
    /// The promotion of a newcomer is confirmed, but has no effect.
    case promotesNothing
    /// Corrupted backups pass their checks.
    case trustsCorruptedBackups
    /// The members keep fewer backups than the plan says.
    case keepsTooFewBackups
    /// The members mistake the backups of another backup line for their own.
    case continuesOtherLine
    /// A member makes no more backups after a failure.
    case stopsBackups
    /// v2 requests stay bare in clusters of version 3.6 or later.
    case writesBareRequests
    /// v2 writes continue while a member cannot store v2 keys.
    case staysWritable
    /// A member that has received its state from etcd uses its old v2 keys.
    case keepsStaleKeys
    /// The database file is truncated before the meta page of the smaller state is durable.
    case truncatesEarly
    /// The database does not record what compactions delete from the saved index.
    case keepsRemovedRevisions
    /// Hashes do not say which compaction they follow, so intact members seem to differ.
    case comparesAcrossCompactions
    /// Files are corrupted, and no scrub reads them.
    case scrubsNothing
    /// The last bootstrap offer of a machine still counts when the machine does not respond.
    case reusesLastOffer
    /// A machine offers the same ID after it has lost its disk.
    case offersOneID
    /// A follower gets a snapshot whenever its entries are no longer in the leader's memory.
    case readsNoEntries
    /// The entries of a closed log are dropped from memory, but still read from the WAL.
    case sendsClosedEntries
    /// The leader expires v2 keys by its clock alone, so an outage counts against them.
    case countsOutages
    /// Heartbeats lack the leader's outages, so its successor holds no v2 keys for them.
    case forgetsOutages
    /// Heartbeats do not say until when the leader has served, so each election holds v2 keys for a
    /// minute.
    case inventsOutages
    /// Members report no room for stored data, so one full voter raises the alarm.
    case hidesRoom
    /// Members report unlimited room for stored data, so a full quorum raises no alarm.
    case inventsRoom
    /// A listing of the backup store that fails looks as if the backups were deleted.
    case failedListingEndsWait
    /// One member serves without waiting for authentication.
    case skipsAuthSetup

    var isOfOperator: Bool { self == .reusesLastOffer || self == .offersOneID || isOfLastChecks }
    var isOfLastChecks: Bool { self == .failedListingEndsWait || self == .skipsAuthSetup }
}

/// The v3 part of a run. Most options are disabled in most runs.
package struct KVPlan: Sendable {
    package var clients: Int
    package var watchers: Int
    /// The numbers of keys that are written alone, and of other keys.
    package var registers: Int
    package var keys: Int
    package var valueBytesMax: Int
    /// Some values are as large as a request may be.
    package var writesLargeValues = false
    package var pauseMilliseconds: Int
    /// How long clients wait for a response. With a long timeout, they send few requests during a
    /// fault.
    package var timeoutNanoseconds: UInt64 = 7_000_000_000
    package var transacts: Bool
    package var deletes: Bool
    package var leases: Bool
    /// Most requests concern leases.
    package var prefersLeases = false
    package var compacts: Bool
    package var defragments: Bool
    /// The database file shrinks however little of it is free.
    package var shrinks = false
    /// The v2 keys are saved in many steps, and again after every change.
    package var savesV2Slowly = false
    /// The key index is saved after so many changes, or practically never.
    package var indexChangesMin = 1_000_000
    package var indexSaveMilliseconds: UInt64 = 300
    package var readsLocally: Bool
    package var readsOldRevisions: Bool
    package var slowReaders: Bool
    /// Users and roles change, and auth is enabled for a part of the run.
    package var usesAuth: Bool
    package var minimumLeaseSeconds: Int64
    package var commitMilliseconds: UInt64
    package var commitOperations: Int
    package var compactionBatch: Int
    package var progressMilliseconds: UInt64

    static func draw(_ random: inout RandomSource) -> KVPlan {
        KVPlan(
            clients: 2 + random.below(4), watchers: random.below(4),
            registers: 1 + random.below(3), keys: 1 + random.below(6),
            valueBytesMax: [0, 0, 0, 200, 6_000][random.below(5)],
            pauseMilliseconds: [15, 40, 200, 200][random.below(4)],
            transacts: random.oneIn(2), deletes: random.oneIn(2), leases: random.oneIn(2),
            compacts: random.oneIn(2), defragments: random.oneIn(3),
            readsLocally: random.oneIn(2), readsOldRevisions: random.oneIn(2),
            slowReaders: random.oneIn(2), usesAuth: false,
            minimumLeaseSeconds: Int64(1 + random.below(2)),
            commitMilliseconds: [10, 100, 1_000][random.below(3)] as UInt64,
            commitOperations: [4, 40, 10_000][random.below(3)],
            compactionBatch: [1, 10, 1_000][random.below(3)],
            progressMilliseconds: [100, 1_000, 600_000][random.below(3)] as UInt64)
    }

    /// Disables the v3 clients.
    mutating func disableClients() {
        clients = 0
        watchers = 0
    }

    package var summary: String {
        "kv=\(clients)+\(watchers) keys=\(registers)+\(keys)/\(valueBytesMax) txn=\(transacts) "
            + "delete=\(deletes) lease=\(leases)/\(minimumLeaseSeconds)s compact=\(compacts)/"
            + "\(compactionBatch) defragment=\(defragments) shrink=\(shrinks) "
            + "index=\(indexChangesMin)/\(indexSaveMilliseconds)ms slowV2=\(savesV2Slowly) "
            + "local=\(readsLocally) old=\(readsOldRevisions) slow=\(slowReaders) auth=\(usesAuth) "
            + "commit=\(commitMilliseconds)ms/\(commitOperations) large=\(writesLargeValues)"
    }
}

/// The options of a run, drawn from its seed. Most faults are absent in most runs (swarm testing).
package struct SimulationPlan: Sendable {
    package var memberCount: Int
    package var clientCount: Int
    package var keyCount: Int
    package var segmentBytes: Int
    package var snapshotCount: UInt64
    package var catchUpEntries: UInt64?
    /// The memory of each member, from which it derives the bounds of its Raft log, of its write
    /// buffer, and of what a start keeps of the WAL.
    package var memoryBytes = Int.max
    /// The bandwidth of each link for appends and snapshots; `nil` for no limit.
    package var linkBytesPerSecond: Int?
    package var safetyMilliseconds: UInt64
    package var latencyMicrosecondsMax: Int
    package var diskMicrosecondsMax: Int
    /// One of this number of messages is lost; 0 for none.
    package var lossOneIn: Int
    package var partitions: Bool
    package var crashes: Bool
    /// Whether the peers of a killed process find their connections refused.
    package var reportsRefusals = false
    package var crashMode: CrashMode
    package var clockSkewMilliseconds: Int
    package var clockJumps: Bool
    /// How much the monotonic clocks run too fast or too slow, at most.
    package var clockDriftPerMille = 0
    package var interruptions = InterruptionPlan()
    package var hashChecks = HashCheckPlan()
    /// `nil` for the capacities of the daemon, which no run reaches.
    package var mailboxCapacity: Int?
    package var diskFills: Bool
    package var changesMembership: Bool
    /// New members have no vote until they are promoted.
    package var addsLearners = false
    package var transfersLeadership: Bool
    package var usesTTL: Bool
    /// One member's copy of the v2 keys stops being current.
    var losesV2Keys = false
    package var kv: KVPlan
    package var releases = ReleasePlan(kind: .undecided)
    var joining: JoiningPlan?
    var backups: BackupPlan?
    var leadership: LeadershipPlan?
    var corruption: CorruptionPlan?
    var catchUp: CatchUpPlan?
    /// False if an operator makes mistakes. The checks of the Raft log and of the clients assume a
    /// single lineage, so `OperatorChecks` replaces them in such runs.
    var hasOneLineage = true
    /// Whether membership changes need credentials. The simulated stores have no real users.
    var hasUsers = false
    /// The cluster adds no member while a voter is down or has just connected, as etcd does.
    var isStrict = false
    package var preVote = true
    /// One member crashes repeatedly while the other two compete for its vote.
    package var restartsQuickly = false
    package var mutation: Mutation?

    static func draw(
        _ random: inout RandomSource, mutation: Mutation?, bug: FoundBug?, corrupts: Bool = false
    )
        -> SimulationPlan
    {
        let latencies = [200, 2_000, 20_000, 80_000]
        var plan = SimulationPlan(
            memberCount: [1, 3, 3, 3, 5][random.below(5)],
            clientCount: 2 + random.below(4),
            keyCount: 1 + random.below(4),
            segmentBytes: [4_096, 16_384, 65_536][random.below(3)],
            snapshotCount: [10, 50, 100_000][random.below(3)] as UInt64,
            catchUpEntries: [0, 5, 40, nil][random.below(4)] as UInt64?,
            safetyMilliseconds: 6_000 + UInt64(random.below(10_000)),
            latencyMicrosecondsMax: latencies[random.below(4)],
            diskMicrosecondsMax: latencies[random.below(4)],
            lossOneIn: random.oneIn(3) ? 20 + random.below(100) : 0,
            partitions: random.oneIn(2),
            crashes: random.oneIn(2),
            crashMode: CrashMode.allCases[random.below(3)],
            clockSkewMilliseconds: random.oneIn(3) ? random.below(2_000) : 0,
            clockJumps: random.oneIn(6),
            diskFills: random.oneIn(6),
            changesMembership: random.oneIn(4),
            transfersLeadership: random.oneIn(3),
            usesTTL: random.oneIn(2), kv: KVPlan.draw(&random),
            mutation: mutation)
        // The clients use the v2 API, the v3 API, or both.
        switch random.below(4) {
        case 0: plan.kv.disableClients()
        case 1: break
        default: plan.clientCount = 0
        }
        plan.kv.usesAuth = random.oneIn(3)
        plan.releases = ReleasePlan.draw(&random)
        plan.isStrict = mutation == .reportsNoTraffic || mutation == nil && random.oneIn(3)
        if mutation == nil { plan.drawRareOptions(&random) } else { plan.provoke(&random) }
        if corrupts || mutation == .scrubsNothing {
            CorruptionPlan(&random, mutation: mutation).shape(&plan)
            return plan
        }
        if bug == nil {
            plan.joining = JoiningPlan.draw(&random, for: plan)
            plan.backups = BackupPlan.draw(&random, for: plan)
        }
        bug?.shape(&plan)
        if let joining = plan.joining { joining.shape(&plan) }
        // Joins and backups wait until a member has published its attributes, which requires a
        // cluster version.
        if plan.joining != nil || plan.backups != nil {
            plan.releases = ReleasePlan(kind: .uniform)
        }
        if plan.releases.kind == .mixed { plan.mixReleases() }
        if bug == nil, let leadership = LeadershipPlan.draw(&random, for: plan) {
            plan.leadership = leadership
            leadership.shape(&plan)
        }
        if bug == nil { CatchUpPlan.draw(&random, for: plan)?.shape(&plan) }
        return plan
    }

    /// Whether the run ends with `checkLeaseTimes`, whose allowances assume that entries are
    /// committed within some tenths of a second.
    var changesLeadersOfLeases: Bool {
        kv.leases && !kv.usesAuth && mutation == nil && hasOneLineage && corruption == nil
            && releases.kind != .mixed && leadership == nil && lossOneIn == 0
            && mailboxCapacity == nil && latencyMicrosecondsMax + diskMicrosecondsMax <= 100_000
    }

    /// Whether the run ends with `checkRegistry`, which has the same assumption.
    var interruptsRegistry: Bool {
        clientCount > 0 && usesTTL && !clockJumps && hasOneLineage && corruption == nil
            && [nil, .countsOutages, .forgetsOutages, .inventsOutages].contains(mutation)
            && leadership == nil
            && releases.kind != .mixed && lossOneIn == 0 && mailboxCapacity == nil
            && latencyMicrosecondsMax + diskMicrosecondsMax <= 100_000
    }

    /// Draws the options that are left out of runs with a `Mutation`, so that only the planted bug
    /// can fail those runs.
    private mutating func drawRareOptions(_ random: inout RandomSource) {
        kv.shrinks = random.oneIn(2)
        kv.writesLargeValues = random.oneIn(12)
        if random.oneIn(2) { kv.timeoutNanoseconds = 1_000_000_000 }
        addsLearners = random.oneIn(2)
        if random.oneIn(2) {
            kv.indexChangesMin = 1 + random.below(30)
            kv.indexSaveMilliseconds = random.oneIn(2) ? 300 : 3_000
        }
        clockDriftPerMille = [0, 0, 1, 50][random.below(4)]
        interruptions = InterruptionPlan.draw(&random)
        // A watch stream must be able to open with all its watches.
        if random.oneIn(6) { mailboxCapacity = 5 + random.below(6) }
        hashChecks = HashCheckPlan.draw(&random)
        if random.oneIn(8) { pauseLeadersOfLeases() }
        reportsRefusals = !random.oneIn(4)
        interruptions.resetsConnections = random.oneIn(kv.prefersLeases ? 2 : 5)
        kv.savesV2Slowly = clientCount > 0 && kv.shrinks
        losesV2Keys = clientCount > 0
        // With a few kilobytes for the Raft log, most late followers get entries from the WAL.
        if !kv.writesLargeValues, random.oneIn(2) {
            memoryBytes = [64 << 10, 256 << 10][random.below(2)]
            if random.oneIn(2) { catchUpEntries = nil }
            if random.oneIn(2) { linkBytesPerSecond = 2_000_000 }
        }
    }

    /// Lets many lease requests meet a leader that is paused, or behind with its entries.
    private mutating func pauseLeadersOfLeases() {
        clientCount = 0
        memberCount = max(memberCount, 3)
        kv.clients = 5
        kv.leases = true
        kv.prefersLeases = true
        kv.usesAuth = false
        kv.pauseMilliseconds = 200
        interruptions = InterruptionPlan(
            pausesProcesses: true, pausesRoles: true, prefersLeaders: true,
            intervalMilliseconds: 500)
    }

    /// Lets only `ReleaseChanges` change the membership, and makes the run long enough for several
    /// changes.
    private mutating func mixReleases() {
        memberCount = max(memberCount, 3)
        clientCount = max(clientCount, 2)
        changesMembership = false
        safetyMilliseconds += 15_000
    }

    /// Makes the effect of an injected bug likely.
    private mutating func provoke(_ random: inout RandomSource) {
        releases = ReleasePlan(kind: .undecided)
        memberCount = 3
        crashes = true
        partitions = true
        changesMembership = false
        diskFills = false
        clockJumps = false
        clockSkewMilliseconds = 0
        usesTTL = true
        clientCount = max(clientCount, 2)
        kv.clients = max(kv.clients, 3)
        kv.watchers = max(kv.watchers, 2)
        kv.usesAuth = mutation == .keepsRevokedRights
        switch mutation {
        case .syncDoesNothing?: crashMode = .drop
        case .forgetsVote?:
            // Two candidates of one term, and a voter that restarts between their requests.
            crashMode = .drop
            preVote = false
            restartsQuickly = true
            latencyMicrosecondsMax = 150_000
            // Both can win only while their Raft logs are equally long, so nobody writes.
            clientCount = 0
            kv.clients = 0
            kv.watchers = 0
        case .expiresEarly?, .skipsAnEntry?, .readsWithoutBarrier?, nil: break
        case .countsOutages?, .forgetsOutages?, .inventsOutages?:
            lossOneIn = 0
            kv.disableClients()
        case .writesBareRequests?, .staysWritable?, .keepsStaleKeys?:
            releases = ReleasePlan.drawMixed(&random)
            snapshotCount = 10
            catchUpEntries = 0
        case .sendsClosedEntries?:
            releases = ReleasePlan.drawMixed(&random)
            memoryBytes = 8 << 10
            catchUpEntries = 5_000
            interruptions = InterruptionPlan(pausesRoles: true, intervalMilliseconds: 100)
        default: provokeKV()
        }
    }

    private mutating func provokeKV() {
        clientCount = 0
        kv.transacts = true
        kv.deletes = true
        kv.leases = mutation == .leasesEndEarly || mutation == .renewsNothing
        kv.minimumLeaseSeconds = 2
        kv.pauseMilliseconds = 40
        kv.commitMilliseconds = 100
        kv.compacts = false
        switch mutation {
        case .snapshotWithoutDatabase?, .snapshotWithOldDatabase?:
            snapshotCount = 10
            catchUpEntries = 0
        case .leasesEndEarly?, .renewsNothing?:
            crashes = false
            partitions = false
        case .indexRunsAhead?, .indexStaysBehind?:
            snapshotCount = 100_000
        case .keepsRemovedRevisions?:
            kv.compacts = true
            kv.indexChangesMin = 20
            kv.indexSaveMilliseconds = 3_000
        case .comparesAcrossCompactions?:
            kv.compacts = true
            hashChecks.compares = true
            crashes = false
            latencyMicrosecondsMax = 80_000
        case .truncatesEarly?:
            crashMode = .drop
            diskMicrosecondsMax = 80_000
            kv.compacts = true
            kv.valueBytesMax = 6_000
            kv.shrinks = true
        default: break
        }
    }

    private var otherTasks: String {
        [
            joining?.summary, backups?.summary, leadership?.summary, corruption?.summary,
            catchUp?.summary,
        ].compactMap { $0 }.joined()
    }

    package var summary: String {
        "members=\(memberCount) clients=\(clientCount) keys=\(keyCount) segment=\(segmentBytes) "
            + "snapshot=\(snapshotCount)/\(catchUpEntries.map { "\($0)" } ?? "size") "
            + "memory=\(memoryBytes == .max ? 0 : memoryBytes) link=\(linkBytesPerSecond ?? 0) "
            + "latency=\(latencyMicrosecondsMax)us "
            + "disk=\(diskMicrosecondsMax)us loss=\(lossOneIn) partitions=\(partitions) "
            + "crashes=\(crashes)/\(crashMode) skew=\(clockSkewMilliseconds)ms "
            + "jumps=\(clockJumps) full=\(diskFills) membership=\(changesMembership)"
            + "\(addsLearners ? "/learners" : "") "
            + "transfer=\(transfersLeadership) ttl=\(usesTTL) drift=\(clockDriftPerMille) "
            + "mailbox=\(mailboxCapacity ?? 0) refusals=\(reportsRefusals) strict=\(isStrict) "
            + kv.summary
            + releases.summary + interruptions.summary + hashChecks.summary + otherTasks
    }
}
