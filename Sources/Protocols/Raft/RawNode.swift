//  The interface of the core: methods for inputs, `Ready`s as outputs.

package import RuntimeCore

/// A Raft member without disk, network or clock.
///
/// The driver calls `tick()` at regular intervals and `step(_:)` for every message. While
/// `hasReady` is true, it takes a `Ready` and processes it (see there for the order). No method
/// blocks, and the same inputs give the same outputs.
package struct RawNode: ~Copyable {
    private var core: Core
    private var lastNumber: UInt64 = 0
    private var lastSoftState: SoftState
    private var lastHardState: HardState

    /// Starts or restarts a member from the data that was read from the WAL.
    ///
    /// `entries` follow `snapshot.index` without a gap (older ones are ignored) and count as
    /// durable. `applied` is the applied index of the state machine, at least `snapshot.index`; the
    /// `confState` of `snapshot` must be the one in force at `applied`.
    ///
    /// - Parameter lastOmitted: the entries up to this index, which must be committed, may lack
    ///   their data until `complete` provides it.
    package init(
        configuration: RaftConfiguration, random: RandomSource, hardState: HardState,
        snapshot: SnapshotMetadata, entries: [Entry], applied: LogIndex, lastOmitted: LogIndex = 0
    ) {
        core = Core(
            settings: configuration, random: random, hardState: hardState,
            confState: snapshot.confState,
            log: RaftLog(
                commit: hardState.commit, snapshot: snapshot, entries: entries, applied: applied,
                lastOmitted: lastOmitted))
        lastSoftState = core.softState
        lastHardState = hardState
    }

    // MARK: Inputs

    /// Advances the logical clock by one tick, the unit of the timeouts in `RaftConfiguration`.
    package mutating func tick() { core.tick() }

    /// Handles a message from a peer. Ignores kinds that a member sends only to itself, and
    /// responses from outside the configuration.
    package mutating func step(_ message: Message) { core.step(message) }

    /// Starts an election now, as if the election timeout had expired.
    package mutating func campaign() { core.startElection(.normal) }

    /// Proposes normal entries. A follower forwards them to the leader.
    ///
    /// Success does not mean that they will be committed. A forwarded proposal may be lost, and a
    /// new leader may overwrite appended entries; neither is reported. The caller recognises its
    /// entries in `Ready.committed`, or times out.
    package mutating func propose(_ data: [Bytes]) throws(ProposalError) {
        try core.propose(
            data.map { Entry(term: 0, index: 0, data: $0) }, from: core.id)
    }

    /// Proposes a membership change. If another one is pending, the leader appends an empty entry
    /// instead. Empty data of kind `confChangeV2` leaves a joint configuration.
    package mutating func proposeConfChange(
        kind: Entry.Kind, data: Bytes
    ) throws(ProposalError) {
        precondition(kind != .normal, "not a change of membership")
        try core.propose([Entry(term: 0, index: 0, kind: kind, data: data)], from: core.id)
    }

    /// Requests the index that a linearizable read must wait for. `Ready.readStates` returns it
    /// with the same context. Contexts must be unique and not empty. Requests may be lost like
    /// messages: retry after a timeout.
    package mutating func readIndex(context: Bytes) {
        precondition(!context.isEmpty, "a read needs a context")
        core.requestRead(
            Message(
                .readIndex, from: core.id, entries: [Entry(term: 0, index: 0, data: context)]))
    }

    /// Starts a leadership transfer to `member`, through the leader. Aborted after one election
    /// timeout. A leader that was elected early (see `reportRefused`) defers the transfer until one
    /// election timeout after its election.
    package mutating func transferLeadership(to member: MemberID) {
        core.transferLeadership(to: member)
    }

    /// Reports that the disk is full or has space again. While it is full, this member does not
    /// campaign, unless it is the only voter.
    package mutating func reportStorage(isFull: Bool) { core.isStorageFull = isFull }

    /// Applies the membership change committed at `index` and returns the resulting configuration.
    /// An invalid change is reported as an event and ignored. Returns `nil` if a received snapshot
    /// already includes the change, because the configuration comes with that snapshot.
    package mutating func applyConfChange(_ change: ConfChangeV2, at index: LogIndex)
        -> ConfState?
    {
        core.applyConfChange(change, at: index)
    }

    /// Reports that a message could not be sent. A leader then stops streaming entries to the
    /// member, and probes it instead.
    package mutating func reportUnreachable(_ id: MemberID) { core.reportUnreachable(id) }

    /// Reports that the connections to a member have closed, and that it has refused a new one. If
    /// that member is the leader, and a quorum finds the same, a new leader is elected before the
    /// election timeout. Such an early election begins with a pre-vote even if `preVote` is off.
    package mutating func reportRefused(_ id: MemberID) { core.reportRefused(id) }

    /// Reports that the leader lacks entries which this member has committed. The member accepts
    /// nothing from that leader for the rest of the term.
    package mutating func reportConflict() { core.reportConflict() }

    /// Whether this member neither votes nor campaigns, because it may have lost a vote or entries
    /// that it had acknowledged. The core sets it together with `hasLostEntries`; only the driver
    /// clears it.
    package var abstains: Bool {
        get { core.abstains }
        set { core.abstains = newValue }
    }

    /// Whether this member may campaign while its configuration has no other voter.
    package var mayLeadAlone: Bool {
        get { core.mayLeadAlone }
        set { core.mayLeadAlone = newValue }
    }

    /// Refuses snapshots until the log of a leader has matched this member's log.
    package mutating func refuseSnapshots() { core.refusesSnapshots = true }

    /// Reports that this member has had `term` before it lost data, so that it follows no leader of
    /// an earlier term.
    package mutating func recall(_ term: Term) {
        if term > core.term { core.becomeFollower(term: term, leader: .none) }
    }

    /// Reports the end of a snapshot transfer. `succeeded` is also false if the requested snapshot
    /// cannot be created now.
    package mutating func reportSnapshot(_ id: MemberID, succeeded: Bool) {
        core.reportSnapshot(id, succeeded: succeeded)
    }

    /// Responds to a request of `Ready.entriesWanted`, at any later time. Until then, the follower
    /// gets no entries.
    ///
    /// - Parameter stored: `nil` if the follower is to get a snapshot instead.
    /// - Returns: false if the request is outdated, so that the response has no effect.
    @discardableResult
    package mutating func provideEntries(_ stored: StoredEntries?, for request: EntriesRequest)
        -> Bool
    {
        core.provideEntries(stored, for: request)
    }

    /// Provides a snapshot requested by `Ready.snapshotsWanted`. Returns true if the next `Ready`
    /// sends it; the driver then reports the end of the transfer with `reportSnapshot`. False if
    /// the snapshot is no longer needed.
    @discardableResult
    package mutating func provideSnapshot(_ snapshot: Snapshot, to member: MemberID) -> Bool {
        core.provideSnapshot(snapshot, to: member)
    }

    /// Provides the next of the entries that were passed without their data at the start.
    package mutating func complete(_ entries: [Entry]) { core.log.complete(entries) }

    /// Lowers the size of uncommitted entries that a leader accepts, until the next call.
    package mutating func limitUncommitted(toBytes bytes: Int) { core.uncommittedBytesMax = bytes }

    /// Reports that the `Ready` with this number and all earlier ones are durable. Own votes and
    /// acknowledgements in them count from now on.
    package mutating func persisted(_ number: UInt64) {
        precondition(number <= lastNumber, "persisted a Ready that was not handed out")
        guard let hardState = core.log.finishWrites(upTo: number) else { return }
        core.durableTerm = hardState.term
        core.durableVote = hardState.vote
        core.countDurableVote()
        core.acknowledgeOwnLog()
    }

    /// Reports that the state machine has applied all entries up to `index`.
    package mutating func applied(upTo index: LogIndex) {
        core.log.apply(upTo: index)
        core.leaveJointIfDue()
    }

    /// Removes entries up to `index` from memory. `index` must be applied.
    package mutating func compactLog(upTo index: LogIndex) { core.log.compact(upTo: index) }

    /// Drops the oldest applied entries from memory until the rest has at most `bytesMax` bytes. If
    /// a follower needs them, the core asks for them with `Ready.entriesWanted`.
    package mutating func compactLog(toBytes bytesMax: Int) { core.log.compact(toBytes: bytesMax) }

    /// Reports that a snapshot is durable. The term at its index stays known after compaction.
    package mutating func snapshotTaken(_ metadata: SnapshotMetadata) {
        core.log.snapshotTaken(
            at: LogPosition(index: metadata.index, term: metadata.term))
    }

    // MARK: Outputs

    /// Whether `ready()` would return anything to do.
    package var hasReady: Bool {
        core.log.hasEntriesToPersist || core.log.hasEntriesToApply || !core.messages.isEmpty
            || !core.messagesAfterPersist.isEmpty || core.log.snapshotToHandOut != nil
            || hardState != lastHardState || core.softState != lastSoftState
            || !core.readStates.isEmpty || !core.entriesWanted.isEmpty
            || !core.snapshotsWanted.isEmpty || !core.events.isEmpty
    }

    /// The hard state to write with the entries returned so far. If this member is the only voter,
    /// writing an entry commits it, so the new commit index goes into the same write. A recovery
    /// that keeps only committed entries then keeps all acknowledged entries.
    private var hardState: HardState {
        var state = core.hardState
        if core.raftState == .leader, core.tracker.configuration.hasOnlyVoter(core.id) {
            state.commit = core.log.lastIndex
        }
        state.commit = max(state.commit, lastHardState.commit)
        return state
    }

    /// Takes all pending work. The caller must carry it out, as `Ready` describes.
    package mutating func ready() -> Ready {
        lastNumber += 1
        var ready = Ready(number: lastNumber)
        if core.softState != lastSoftState {
            lastSoftState = core.softState
            ready.softState = lastSoftState
        }
        ready.snapshot = core.log.takeSnapshot()
        ready.entries = core.log.takeEntriesToPersist()
        ready.mustSync = ready.snapshot != nil || !ready.entries.isEmpty
        let hardState = hardState
        if hardState != lastHardState {
            // Term and vote must survive a crash. The commit index need not, because a leader sends
            // it again.
            let isNewTerm = hardState.term != lastHardState.term
            ready.mustSync = ready.mustSync || isNewTerm || hardState.vote != lastHardState.vote
            lastHardState = hardState
            ready.hardState = hardState
        }
        swap(&ready.messages, &core.messages)
        swap(&ready.messagesAfterPersist, &core.messagesAfterPersist)
        swap(&ready.readStates, &core.readStates)
        swap(&ready.entriesWanted, &core.entriesWanted)
        swap(&ready.snapshotsWanted, &core.snapshotsWanted)
        swap(&ready.events, &core.events)
        ready.committed = core.log.takeEntriesToApply(
            bytesMax: core.settings.maxCommittedBytesPerReady)
        if core.uncommittedBytes > 0 { core.releaseUncommitted(ready.committed) }
        if !ready.entries.isEmpty || ready.snapshot != nil || ready.hardState != nil {
            // A `Ready` with messages only needs no completion: it makes nothing durable.
            core.log.startWrite(
                number: lastNumber, hardState: hardState,
                snapshot: ready.snapshot?.metadata.index)
        }
        return ready
    }

    /// Takes only the messages that need not wait for the disk, ahead of the next `Ready`.
    package mutating func takeMessages() -> [Message] { exchange(&core.messages, with: []) }

    // Single values, for callers that read them often.
    package var raftState: RaftState { core.raftState }
    package var isLeader: Bool { core.raftState == .leader }
    package var leader: MemberID { core.leader }
    package var term: Term { core.term }
    package var commit: LogIndex { core.log.committed }
    /// Whether this member has lost entries that it had acknowledged to the current leader.
    package var hasLostEntries: Bool { core.hasLostEntries }
    package var appliedIndex: LogIndex { core.log.applied }
    package var lastIndex: LogIndex { core.log.lastIndex }
    /// Leader only: the size of this term's entries that are not committed.
    package var uncommittedBytes: Int { core.uncommittedBytes }
    /// Whether this leader would append an empty entry instead of a membership change, because
    /// another one is pending.
    package var dropsConfChange: Bool { isLeader && core.pendingConfIndex > core.log.applied }
    /// The size of the entries that are committed but not applied.
    package var unappliedBytes: Int { core.log.unappliedBytes }
    /// Whether entries wait for `complete`. False once a received snapshot has replaced them.
    package var hasOmittedEntries: Bool { core.log.omitted != nil }
    /// True if all entries committed by earlier leaders are applied here.
    package var hasAppliedInTerm: Bool { core.log.term(at: core.log.applied) == core.term }
    /// The index of the oldest entry in memory.
    package var firstIndex: LogIndex { core.log.firstIndex }
    /// Leader only: the voters that could take over if this leader lags behind, best first.
    package var transferCandidates: [MemberID] { core.transferCandidates }
    /// Whether this member leads, and a quorum has responded to it within the last `ticks` ticks.
    package func leadsQuorum(within ticks: Int) -> Bool {
        let recent = core.tracker.members.filter { $0.id == core.id || $0.silentTicks <= ticks }
        return isLeader && core.tracker.isQuorum(recent.map(\.id))
    }
    /// Whether a proposal can be accepted now. False without a leader, while the leader is
    /// suspected to have stopped, and while this member transfers its leadership.
    package var takesProposals: Bool {
        core.leader != .none && core.suspicion == nil && core.leadTransferee == .none
    }
    /// Whether a membership change should wait briefly instead of being dropped. That is the case
    /// if this leader has not committed an entry of its term yet, or has yet to apply the previous
    /// change, which is committed and may have been acknowledged to its client.
    package var admitsConfChangeSoon: Bool {
        guard dropsConfChange else { return false }
        return core.pendingConfIndex <= commit || core.log.term(at: commit) != term
    }
    /// The target of a leadership transfer that is in progress or deferred, or `.none`.
    package var leadTransferee: MemberID {
        core.leadTransferee == .none ? core.deferredTransferee : core.leadTransferee
    }

    package var status: RaftStatus {
        RaftStatus(
            id: core.id, term: core.term, vote: core.vote, commit: core.log.committed,
            committedBytes: core.log.committedBytesTotal, applied: core.log.applied,
            firstIndex: core.log.firstIndex,
            lastIndex: core.log.lastIndex, leader: core.leader, raftState: core.raftState,
            leadTransferee: leadTransferee, confState: core.tracker.configuration,
            progress: core.raftState == .leader ? core.tracker.members.map(\.status) : [])
    }
}

/// `RawNode` is not `Sendable`, because only its driver may use it.
@available(*, unavailable)
extension RawNode: Sendable {}
