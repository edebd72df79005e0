//  The status of the replica, which any thread may read without a message to a role.

import EtcdWAL
package import Raft
package import RuntimeCore
import Synchronization

/// A leader that has transferred its leadership to this member.
package struct Predecessor: Sendable, Hashable {
    package let member: MemberID
    /// The term that the previous leader has led. This member has campaigned for the next term.
    package let term: Term
}

/// The current status of a replica, which any thread may read. The roles write it, unless a
/// property says otherwise. Each value is current on its own, but two values may be from different
/// moments.
package final class ReplicaStatus: Sendable {
    private let leaderValue = Atomic<UInt64>(0)
    private let termValue = Atomic<UInt64>(0)
    private let committedValue = Atomic<UInt64>(0)
    private let appliedValue = Atomic<UInt64>(0)
    private let roleValue = Atomic<UInt8>(0)
    private let leaderChangesValue = Atomic<UInt64>(0)
    private let stoppingValue = Atomic<Bool>(false)
    private let leaderLostValue = Atomic<UInt64>(0)
    private let earlyElectionValue = Atomic<UInt64>(0)
    private let conflictingTermValue = Atomic<UInt64>(0)
    private let storageFullValue = Atomic<Bool>(false)
    private let databaseFullValue = Atomic<Bool>(false)
    private let undisputedValue = Atomic<Bool>(false)
    private let leadsUntilValue = Atomic<UInt64>(0)
    private let lastProgressValue = Atomic<UInt64>(0)
    private let restoresValue = Atomic(false)
    private let waitedValue = Atomic<UInt64>(0)
    private let applyStalledValue = Atomic<Bool>(false)
    private let slowDiskValue = Atomic<UInt64>(0)
    private let healthValue = Atomic<UInt8>(0)
    private let durableWALValue = Locked<DurableWAL?>(nil)
    private let watchBacklogValue = Atomic<Int>(0)
    private let standingValue = Locked(Standing())
    /// A bit for each `Duty` that `standingValue` refuses, so that requests need no lock.
    private let refusedValue = Atomic<UInt16>(0)
    private let lostEntriesValue = Atomic(false)
    private let recalledTermValue = Atomic<UInt64>(0)
    private let damageValue = Locked<StorageCorruption?>(nil)
    private let failureTopicValue = Locked<AdviceTopic?>(nil)
    private let healedWALValue = Locked<WALHealing.Finding?>(nil)
    private let acknowledgements = Locked<[MemberID: Acknowledgement]>([:])
    private let predecessorValue = Locked<Predecessor?>(nil)
    private let partingTermValue = Atomic<UInt64>(0)
    private let followerLagsValue = Locked<[FollowerLag]>([])
    private let commitsUntilValue = Atomic<UInt64>(0)
    private let ownOutagesValue = Locked(Bytes.empty)
    private let leaderOutagesValue = Locked<Bytes?>(nil)
    let revocations = PendingRevocations()
    package let retention = WALRetention()

    package init(_ standing: Standing = Standing()) { updateStanding { $0 = standing } }

    /// The facts that decide what this member may do.
    package var standing: Standing { standingValue.withLock { $0 } }

    /// Changes these facts, from any thread.
    package func updateStanding(_ change: (inout Standing) -> Void) {
        standingValue.withLock { standing in
            change(&standing)
            let refused: [Duty] = Duty.allCases.filter { standing.refusal(of: $0) != nil }
            refusedValue.store(
                refused.reduce(0) { $0 | 1 << $1.rawValue }, ordering: .sequentiallyConsistent)
        }
    }

    /// Returns whether this member performs a duty. Takes no lock.
    package func may(_ duty: Duty) -> Bool {
        refusedValue.load(ordering: .sequentiallyConsistent) & 1 << duty.rawValue == 0
    }

    /// Returns why this member does not perform a duty; `nil` if it does.
    package func refusal(of duty: Duty) -> Refusal? { standing.refusal(of: duty) }

    /// The kinds of requests that this member refuses.
    package var refusedServices: [Duty] { Duty.services.map(\.duty).filter { !may($0) } }

    /// Returns false if comparisons keep a member from leading.
    package func mayLead(_ id: MemberID) -> Bool { standing.excluded(from: .lead)[id] == nil }

    /// The ID of the current leader; `.none` if no leader is known.
    package var leader: MemberID { MemberID(leaderValue.load(ordering: .sequentiallyConsistent)) }
    package var term: Term { Term(termValue.load(ordering: .sequentiallyConsistent)) }
    package var committed: LogIndex {
        LogIndex(committedValue.load(ordering: .sequentiallyConsistent))
    }
    package var applied: LogIndex { LogIndex(appliedValue.load(ordering: .sequentiallyConsistent)) }
    package var leaderChanges: UInt64 { leaderChangesValue.load(ordering: .sequentiallyConsistent) }
    package var isStopping: Bool { stoppingValue.load(ordering: .sequentiallyConsistent) }

    /// Whether the disk of the WAL or of the database is full. Writes are rejected until it has
    /// space again.
    package var isStorageFull: Bool {
        storageFullValue.load(ordering: .sequentiallyConsistent) || isDatabaseFull
    }
    /// Whether the disk of the database is full. Pending writes then accumulate in memory.
    var isDatabaseFull: Bool { databaseFullValue.load(ordering: .sequentiallyConsistent) }
    /// Whether this member is the leader and the only member. No other member can then have
    /// accepted a write, so reads are linearizable without a ReadIndex round. The value becomes
    /// false before a vote or a membership change that would end this state can have an effect.
    package var leadsUndisputed: Bool { undisputedValue.load(ordering: .sequentiallyConsistent) }
    /// Returns whether this member considers itself the leader, has recently heard from a quorum,
    /// and has not been suspended since (`LeaderTickMonitor`).
    ///
    /// This is enough to serve lease requests, but not linearizable reads. If the result is false
    /// although `raftState` is `.leader`, a ReadIndex round shows whether this member still leads.
    package func leads(at now: Instant) -> Bool {
        raftState == .leader
            && now.nanoseconds < leadsUntilValue.load(ordering: .sequentiallyConsistent)
    }
    /// Returns whether this member leads a quorum that commits its entries.
    func commits(at now: Instant) -> Bool {
        raftState == .leader && !isStorageFull
            && now.nanoseconds < commitsUntilValue.load(ordering: .sequentiallyConsistent)
    }

    /// The encoded `V2Outages` for this member's heartbeats. The apply role sets them.
    var ownOutages: Bytes {
        get { ownOutagesValue.withLock { $0 } }
        set { ownOutagesValue.withLock { $0 = newValue } }
    }

    /// Returns the outages in the leader's last heartbeat; `nil` if none have arrived since the
    /// last call.
    func takeLeaderOutages() -> Bytes? { leaderOutagesValue.withLock { $0.take() } }

    /// The last time at which all three roles were known to make progress; `nil` before the first
    /// tick. Normally it is the last tick of the consensus role. If work is waiting for the WAL
    /// role or the apply role, it is the time when that wait began.
    package var lastProgressAt: Instant? {
        let value = lastProgressValue.load(ordering: .sequentiallyConsistent)
        return value == 0 ? nil : Instant(nanoseconds: value)
    }

    /// For how long the WAL role or the apply role had kept work waiting at the last tick. A pause
    /// of the whole process does not count.
    package var waitedMilliseconds: UInt64 { waitedValue.load(ordering: .sequentiallyConsistent) }
    /// Whether a snapshot of the leader was waiting or being restored at the last tick.
    package var restoresSnapshot: Bool { restoresValue.load(ordering: .sequentiallyConsistent) }

    /// Returns the faults of this member.
    ///
    /// - Parameter stallMilliseconds: for how long a role may keep work waiting.
    package func health(at now: Instant, stallMilliseconds: UInt64) -> MemberHealth {
        var health = MemberHealth(rawValue: healthValue.load(ordering: .sequentiallyConsistent))
        if isStorageFull { health.insert(.full) }
        if corruption != nil { health.insert(.corrupted) }
        if !may(.lead) { health.insert(may(.vote) ? .differs : .behind) }
        if isStopping { health.insert(.stopping) }
        if let lastProgressAt, now > lastProgressAt.advanced(byMilliseconds: stallMilliseconds) {
            health.insert(.stalled)
        }
        return health
    }

    /// Whether this member has applied nothing for a whole request timeout, although the leader is
    /// another member and is healthy. Clients should then move to another member.
    package var hasApplyStalled: Bool { applyStalledValue.load(ordering: .sequentiallyConsistent) }
    /// The latency of WAL writes while they are persistently slow or one hangs; otherwise 0.
    package var slowDiskMilliseconds: UInt64 {
        slowDiskValue.load(ordering: .sequentiallyConsistent)
    }
    /// When this member last lost its leader; `nil` if it never did.
    package var leaderLostAt: Instant? {
        let value = leaderLostValue.load(ordering: .sequentiallyConsistent)
        return value == 0 ? nil : Instant(nanoseconds: value)
    }
    /// The last term in which this member has campaigned before the election timeout; 0 if none.
    var earlyElection: Term { Term(earlyElectionValue.load(ordering: .sequentiallyConsistent)) }

    /// The previous leader, if it has transferred leadership to this member and has not yet been
    /// asked for the remaining TTLs of its leases. The consensus role sets it.
    package var predecessor: Predecessor? {
        get { predecessorValue.withLock { $0 } }
        set { predecessorValue.withLock { $0 = newValue } }
    }

    /// The last term whose leadership this member gives up in order to stop or to be removed; 0 if
    /// there is none. The consensus role sets it before the transfer.
    package var partingTerm: Term { Term(partingTermValue.load(ordering: .sequentiallyConsistent)) }

    /// Whether followers may have applied a revocation of the lease that this leader has not
    /// applied yet.
    package func lacksRevocation(of lease: Int64) -> Bool {
        revocations.contain(lease, after: applied, upTo: committed)
    }

    /// Clears `predecessor`, unless there has been another transfer since.
    package func forget(_ predecessor: Predecessor) {
        predecessorValue.withLock { if $0 == predecessor { $0 = nil } }
    }

    /// Whether the present leader lacks entries that this member has committed.
    package var conflictsWithLeader: Bool {
        term > 0 && conflictingTermValue.load(ordering: .sequentiallyConsistent) == term.rawValue
    }

    func publish(conflictingTerm term: Term) {
        conflictingTermValue.store(term.rawValue, ordering: .sequentiallyConsistent)
    }

    /// Removes and returns a corrupted WAL segment that is no longer needed, and that the caller
    /// should move aside; `nil` if there is none.
    package func takeHealedWAL() -> WALHealing.Finding? { healedWALValue.withLock { $0.take() } }

    func publish(healedLog: WALHealing.Finding) { healedWALValue.withLock { $0 = healedLog } }

    /// The number of watch commands that the apply role has received but not executed.
    package var watchBacklog: Int { watchBacklogValue.load(ordering: .sequentiallyConsistent) }

    /// The followers that are catching up with this leader.
    package internal(set) var followerLags: [FollowerLag] {
        get { followerLagsValue.withLock { $0 } }
        set { followerLagsValue.withLock { $0 = newValue } }
    }

    /// The part of the WAL that other threads may read; `nil` before the WAL role exists.
    var durableWAL: DurableWAL? { durableWALValue.withLock { $0 } }

    func publish(durableWAL: DurableWAL) { durableWALValue.withLock { $0 = durableWAL } }

    /// Whether this member has lost entries that it had acknowledged to the current leader.
    package var hasLostEntries: Bool { lostEntriesValue.load(ordering: .sequentiallyConsistent) }

    /// A term that this member has had before, according to its peers. The startup checks
    /// (`EtcdAdmission`) set it before the roles start.
    package var recalledTerm: Term {
        get { Term(recalledTermValue.load(ordering: .sequentiallyConsistent)) }
        set { recalledTermValue.store(newValue.rawValue, ordering: .sequentiallyConsistent) }
    }

    /// The corruption that this member has found in its data directory; `nil` if there is none.
    package var corruption: StorageCorruption? { damageValue.withLock { $0 } }

    /// The topic of the file error that has stopped a role, for the advice in the last log message.
    /// The role sets it before it reports its failure.
    package internal(set) var failureTopic: AdviceTopic? {
        get { failureTopicValue.withLock { $0 } }
        set { failureTopicValue.withLock { $0 = newValue } }
    }

    /// Records corruption, from any thread. Keeps the first report, except that corruption of the
    /// WAL replaces corruption of the database.
    package func report(_ corruption: StorageCorruption) {
        damageValue.withLock { known in
            if known == nil || (known?.part == .database && corruption.part == .log) {
                known = corruption
            }
        }
    }

    /// Returns the highest term and index that a peer has confirmed as durable since this member
    /// started.
    package func acknowledgement(of id: MemberID) -> Acknowledgement? {
        acknowledgements.withLock { $0[id] }
    }

    /// Records an acknowledgement of a peer if it is higher than the known one. Ignores members
    /// that were not passed to `trackAcknowledgements`.
    func publish(_ new: Acknowledgement, of id: MemberID) {
        acknowledgements.withLock {
            if let old = $0[id], (old.term, old.index) < (new.term, new.index) { $0[id] = new }
        }
    }

    func trackAcknowledgements(of members: some Sequence<MemberID>) {
        acknowledgements.withLock { known in
            let pairs = members.map { ($0, known[$0] ?? Acknowledgement(term: 0, index: 0)) }
            known = Dictionary(pairs) { first, _ in first }
        }
    }

    package var raftState: RaftState {
        switch roleValue.load(ordering: .sequentiallyConsistent) {
        case 1: .preCandidate
        case 2: .candidate
        case 3: .leader
        default: .follower
        }
    }

    /// Publishes the leader and this member's Raft state. Only the consensus role calls this, and
    /// tests that stand in for it.
    package func publish(leader: MemberID, raftState: RaftState) {
        let previous = leaderValue.exchange(leader.rawValue, ordering: .sequentiallyConsistent)
        if leader != .none, previous != leader.rawValue {
            leaderChangesValue.wrappingAdd(1, ordering: .sequentiallyConsistent)
        }
        let code: UInt8 =
            switch raftState {
            case .follower: 0
            case .preCandidate: 1
            case .candidate: 2
            case .leader: 3
            }
        roleValue.store(code, ordering: .sequentiallyConsistent)
    }

    package func publish(term: Term, committed: LogIndex) {
        termValue.store(term.rawValue, ordering: .sequentiallyConsistent)
        committedValue.store(committed.rawValue, ordering: .sequentiallyConsistent)
    }

    func publish(leadsUndisputed: Bool) {
        undisputedValue.store(leadsUndisputed, ordering: .sequentiallyConsistent)
    }

    func publish(leadsUntil instant: Instant) {
        leadsUntilValue.store(instant.nanoseconds, ordering: .sequentiallyConsistent)
    }

    func publish(commitsUntil instant: Instant) {
        commitsUntilValue.store(instant.nanoseconds, ordering: .sequentiallyConsistent)
    }

    func publish(leaderOutages: Bytes) { leaderOutagesValue.withLock { $0 = leaderOutages } }

    func publish(applied: LogIndex) {
        appliedValue.store(applied.rawValue, ordering: .sequentiallyConsistent)
    }

    func publishProgress(at instant: Instant) {
        lastProgressValue.store(instant.nanoseconds, ordering: .sequentiallyConsistent)
    }

    func publish(restoresSnapshot: Bool) {
        restoresValue.store(restoresSnapshot, ordering: .sequentiallyConsistent)
    }

    func publish(waitedMilliseconds: UInt64) {
        waitedValue.store(waitedMilliseconds, ordering: .sequentiallyConsistent)
    }

    /// Publishes the faults that only the consensus role knows. `health(at:)` adds the others.
    func publish(health: MemberHealth) {
        healthValue.store(health.rawValue, ordering: .sequentiallyConsistent)
    }

    func publish(hasApplyStalled: Bool) {
        applyStalledValue.store(hasApplyStalled, ordering: .sequentiallyConsistent)
    }

    func publish(slowDiskMilliseconds: UInt64) {
        slowDiskValue.store(slowDiskMilliseconds, ordering: .sequentiallyConsistent)
    }

    func publish(partingTerm term: Term) {
        // `Atomic.max` of Swift 6.3 would compare the values as signed numbers.
        partingTermValue.store(max(term, partingTerm).rawValue, ordering: .sequentiallyConsistent)
    }

    func publish(hasLostEntries: Bool) {
        lostEntriesValue.store(hasLostEntries, ordering: .sequentiallyConsistent)
    }

    func publishLeaderLost(at instant: Instant) {
        leaderLostValue.store(instant.nanoseconds, ordering: .sequentiallyConsistent)
    }

    func publish(earlyElection term: Term) {
        earlyElectionValue.store(term.rawValue, ordering: .sequentiallyConsistent)
    }

    /// Publishes whether the disk of the WAL is full.
    func publish(storageFull: Bool) {
        storageFullValue.store(storageFull, ordering: .sequentiallyConsistent)
    }

    func publish(databaseFull: Bool) {
        databaseFullValue.store(databaseFull, ordering: .sequentiallyConsistent)
    }

    func publish(watchBacklog: Int) {
        watchBacklogValue.store(watchBacklog, ordering: .sequentiallyConsistent)
    }

    package func publishStopping() { stoppingValue.store(true, ordering: .sequentiallyConsistent) }
}
