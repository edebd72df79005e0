//  Drives the Raft core: passes a batch of inputs to it, takes one `Ready` for the whole batch, and
//  dispatches that `Ready`. This is where writes are batched (Consensus.md).

import DequeModule
import EtcdProto
import EtcdStateMachine
package import EtcdWAL
package import Logging
package import Raft
package import RuntimeCore

/// The part of a replica that runs Raft. It owns the Raft state and the queue of linearizable
/// reads, and never waits for the disk.
package struct ConsensusRole: Role, ~Copyable {
    private let settings: Settings
    private let status: ReplicaStatus
    private let metrics: ReplicaMetrics
    private let logger: Logger
    private let eventLog: RaftEventLog
    private var node: RawNode
    private var nextTick: Instant
    private var hasRun = false
    private var tickMonitor: LeaderTickMonitor
    private var writes = PendingWrites()
    /// The index of a committed membership change that the apply role has not applied yet. While it
    /// is set, no `Ready` is taken, because the change must be applied before further writes, votes
    /// and acknowledgements (Ordering.md, *membership barrier*).
    private var confChangeAwaited: LogIndex?
    private var proposals: ProposalAdmission
    private var reads: ReadIndexRounds
    private var lagging: LaggingFollowers
    private var replay: WALReplay
    private let stored: StoredMemory?
    private var census: MemoryCensus
    /// The highest term of an append that this member has received.
    private var lastAppendTerm = Term(0)
    /// Whether this member is the only voter, which needs no votes of others to lead.
    private var isSingleVoter: Bool
    private var learners: Set<MemberID>
    /// The commit index at the last membership change. A former member may have acknowledged the
    /// writes up to this index to clients. So a single voter must apply them before it serves reads
    /// without ReadIndex.
    private var lastSharedCommit = LogIndex(0)
    /// The commit index at startup. A correct leader never confirms a read at a lower index.
    private let startCommit: LogIndex
    private var lateness: LatenessLog
    /// Whether the disk of the WAL is full.
    private var isStorageFull = false
    private var choice: LeaderChoice

    package init(
        settings: Settings, sensors: Sensors = Sensors(), node: consuming RawNode,
        omitted: [WALPiece] = [], confState: ConfState, status: ReplicaStatus,
        metrics: ReplicaMetrics, logger: Logger, now: Instant
    ) {
        self.settings = settings
        self.status = status
        self.metrics = metrics
        status.trackAcknowledgements(of: confState.allMembers)
        var named = logger
        named[metadataKey: LogField.logger] = "raft"
        self.logger = named
        eventLog = RaftEventLog(id: settings.localID, logger: named)
        learners = Set(confState.learners)
        startCommit = node.commit
        replay = WALReplay(omitted)
        stored = sensors.memory
        census = MemoryCensus(settings: settings, sensors: sensors, logger: logger)
        self.node = node
        nextTick = now.advanced(byMilliseconds: settings.tickMilliseconds)
        tickMonitor = LeaderTickMonitor(
            tickMilliseconds: settings.tickMilliseconds, electionTicks: settings.electionTicks)
        lateness = LatenessLog(settings: settings, metrics: metrics, logger: named)
        choice = LeaderChoice(settings: settings, sensors: sensors, status: status, now: now)
        lagging = LaggingFollowers(
            settings: settings, sensors: sensors, status: status, logger: logger)
        proposals = ProposalAdmission(settings: settings, sensors: sensors)
        reads = ReadIndexRounds(
            retryMilliseconds: settings.readRetryMilliseconds,
            firstContext: settings.firstReadContext)
        isSingleVoter = confState.hasOnlyVoter(settings.localID)
        if settings.advancesFirstElection, settings.preVote {
            for _ in 0..<max(0, settings.electionTicks - 2) { self.node.tick() }
        }
    }

    /// The first run need not wait for a tick: it passes on the entries that the WAL has.
    package var wakeAt: Instant? { hasRun ? nextTick : Instant(nanoseconds: 0) }

    package mutating func run(
        _ inputs: [ConsensusInput], now: ClockReading, outputs: inout [ConsensusOutput]
    ) {
        hasRun = true
        node.abstains = !status.may(.vote) || node.hasLostEntries
        node.mayLeadAlone = status.may(.leadAlone)
        proposals.bytesMax = min(
            settings.memory.clientBudget(beside: stored?.usedBytes ?? 0),
            stored?.uncommittedBytesMax ?? .max)
        for input in inputs {
            if case .propose(let proposal) = input, case .normal(let data) = proposal.payload {
                proposals.take(
                    proposal, data, isOpen: takesProposals, node, now.monotonic, &outputs)
            } else {
                // All other inputs keep their order relative to the proposals before them.
                proposals.proposeBatch(&node, &outputs)
                take(input, now: now.monotonic, &outputs)
            }
        }
        proposals.proposeBatch(&node, &outputs)
        if now.monotonic >= nextTick { tick(now.monotonic, &outputs) }
        _ = releaseWaiting(now.monotonic, &outputs)
        drain(now.monotonic, &outputs)
        // The drain may have found the leader that held proposals need, or confirmed the ReadIndex
        // round that the next reads wait for. No other event would wake this role for them.
        if releaseWaiting(now.monotonic, &outputs) { drain(now.monotonic, &outputs) }
        // The first clients arrive before the next tick.
        if stored?.hasQuorumLimit == false, isCurrent {
            census.publish(node.status, isCurrent: true)
        }
        if let piece = replay.next(of: node) {
            compactLog()
            outputs.append(.readPiece(piece))
        }
    }

    // MARK: inputs

    /// Whether so much work waits for the WAL role or the apply role that no entries may be added.
    private var isBacklogFull: Bool {
        writes.outstanding.count >= Limits.backlogWritesMax
            || node.commit - node.appliedIndex >= Limits.backlogEntriesMax
            || node.unappliedBytes >= settings.memory.unappliedBytes
    }

    /// Whether this member has a leader, and has applied all that it knew to be committed at
    /// startup.
    private var isCurrent: Bool { node.leader != .none && node.appliedIndex >= startCommit }

    /// Returns false if an append must be dropped; the leader sends its entries again. The first
    /// append of a term always passes. The response tells the new leader which entries to keep.
    private mutating func takesAppend(of term: Term) -> Bool {
        exchange(&lastAppendTerm, with: max(term, lastAppendTerm)) < term || !isBacklogFull
    }

    private var takesProposals: Bool { node.takesProposals && !(node.isLeader && isBacklogFull) }

    private mutating func take(
        _ input: ConsensusInput, now: Instant, _ outputs: inout [ConsensusOutput]
    ) {
        switch input {
        case .propose(let proposal):
            proposals.hold(proposal, node, &outputs)
        case .readBarrier(let id, let expires):
            reads.wait(id: id, expires: expires)
        case .messages(let messages):
            for message in messages {
                if let notice = MemberNotice(message) {
                    take(notice, from: message.from, &outputs)
                    continue
                }
                choice.receive(message, leading: node.isLeader ? node.term : nil, at: now)
                if message.kind == .propose {
                    take(forwarded: message, now, &outputs)
                } else if message.kind != .append || takesAppend(of: message.term) {
                    node.step(message)
                    noteAcknowledgement(message)
                    noteTransfer(message)
                    if !message.outages.isEmpty, message.term == node.term {
                        status.publish(leaderOutages: message.outages)
                    }
                    if node.hasLostEntries { status.updateStanding { $0.abstains = true } }
                }
            }
        case .persisted(let number):
            choice.finishWrite(number, at: now)
            writes.persisted(number, of: &node, &outputs)
        case .storageFull(let isFull):
            isStorageFull = isFull
            node.reportStorage(isFull: isFull)
        case .snapshotSaved(let metadata):
            node.snapshotTaken(metadata)
        case .applied(let index):
            node.applied(upTo: index)
            status.revocations.remove(upTo: index)
            // The entries of a whole tick can be too many.
            node.compactLog(toBytes: settings.memory.logCacheBytes + settings.memory.inflightBytes)
        case .closeLog(let index):
            lagging.close(upTo: index)
            if index >= node.firstIndex { node.compactLog(upTo: index) }
        case .confChangeApplied(let change, let index):
            confChangeApplied(change, index, &outputs)
        case .entriesRead(let read, let result):
            lagging.finish(read, result, of: &node, &outputs)
        case .pieceRead(let result):
            replay.finish(result, of: &node, &outputs)
        case .snapshotReady(let snapshot, let peer):
            if node.provideSnapshot(snapshot, to: peer) {
                lagging.snapshotBegan(to: peer, at: snapshot.metadata.index)
            }
        case .peerUnreachable(let id):
            lagging.noteUnreachable(id)
            node.reportUnreachable(id)
        case .peerRefused(let id):
            guard id == node.leader, choice.hasLeaderEnded(node.status) else { return }
            proposals.forwarded.leaderRefused(term: node.term)
            node.reportRefused(id)
        case .snapshotSent(let id, let succeeded):
            lagging.snapshotEnded(to: id, succeeded: succeeded)
            node.reportSnapshot(id, succeeded: succeeded)
        case .transferLeadership(let target):
            node.transferLeadership(to: target)
        case .stopping:
            // The member may still win an election before it has stopped.
            status.publish(partingTerm: Term(.max))
            begin(choice.stop(node.status))
        case .promote(let learner, let proposal, let rejection):
            promote(learner, proposal, otherwise: rejection, &outputs)
        }
    }

    private mutating func take(
        _ notice: MemberNotice, from peer: MemberID, _ outputs: inout [ConsensusOutput]
    ) {
        switch notice {
        case .memory(let report): census.receive(report, from: peer)
        case .refusal(let ids): outputs.append(.failed(ids, .tooManyRequests))
        }
    }

    /// Records the term and index that the sender has confirmed as durable. Call it after the Raft
    /// core has processed the message; messages that do not match the core's state are ignored.
    private func noteAcknowledgement(_ message: Message) {
        guard message.term == node.term, let known = Acknowledgement(message),
            node.isLeader ? known.index <= writes.lastIndex : message.from == node.leader
        else { return }
        status.publish(known, of: message.from)
    }

    /// Records the sender as the previous leader, if the message is a leadership transfer
    /// (`timeoutNow`) that has made this member campaign.
    private func noteTransfer(_ message: Message) {
        guard message.kind == .timeoutNow, node.raftState == .candidate,
            node.term == message.term.next
        else { return }
        status.predecessor = Predecessor(member: message.from, term: message.term)
    }

    private mutating func confChangeApplied(
        _ change: ConfChangeV2, _ index: LogIndex, _ outputs: inout [ConsensusOutput]
    ) {
        precondition(confChangeAwaited == index, "Membership changes must be applied in order.")
        confChangeAwaited = nil
        // If `nil`, the apply role receives the configuration with a snapshot.
        guard let state = node.applyConfChange(change, at: index) else { return }
        if node.isLeader {
            metrics.promotions.add(UInt64(learners.intersection(state.voters).count))
        }
        adopt(state)
        outputs.append(.confState(state))
    }

    /// Updates the members that this role tracks after a change of the configuration.
    private mutating func adopt(_ state: ConfState) {
        learners = Set(state.learners)
        isSingleVoter = state.hasOnlyVoter(settings.localID)
        lastSharedCommit = node.commit
        status.trackAcknowledgements(of: state.allMembers)
    }

    /// Proposes the promotion of a learner, or fails it with `rejection` if that is set. A learner
    /// that has less than 90% of the leader's entries is rejected: as a voter it would count for
    /// the quorum, but could not acknowledge new entries for a while. So is one whose full memory
    /// would stop the writes.
    private mutating func promote(
        _ learner: MemberID, _ proposal: Proposal, otherwise rejection: ServerError?,
        _ outputs: inout [ConsensusOutput]
    ) {
        let raft = node.status
        guard node.isLeader else { return outputs.append(.failed([proposal.id], .notLeader)) }
        let leaderMatch = raft.progress.first { $0.id == raft.id }?.match ?? raft.lastIndex
        let match = raft.progress.first { $0.id == learner }?.match ?? 0
        let isReady =
            Double(match.rawValue) >= Double(leaderMatch.rawValue) * 0.9
            && census.allowsPromotion(of: learner, raft)
        guard let error = isReady ? rejection : .learnerNotReady else {
            return proposals.hold(proposal, node, &outputs)
        }
        metrics.promotionRejected(error.text)
        outputs.append(.failed([proposal.id], error))
    }

    private mutating func tick(_ now: Instant, _ outputs: inout [ConsensusOutput]) {
        lateness.tick(now, leading: isSingleVoter ? [] : node.status.progress)
        node.tick()
        let reports = census.tick(node.status, isCurrent: isCurrent)
        if !reports.isEmpty { outputs.append(.send(reports)) }
        choice.lacksMemory = census.lacksMemory
        let transfer = choice.tick(
            now, raft: node.status, candidates: node.transferCandidates,
            writes: writes.outstanding, isWALFull: isStorageFull)
        begin(transfer)
        let leads = node.leadsQuorum(within: tickMonitor.quorumTicks)
        if let instant = tickMonitor.tick(now, leads: leads) {
            status.publish(leadsUntil: instant)
        }
        status.publish(
            commitsUntil: tickMonitor.commitsUntil(
                now, leads: node.leadsQuorum(within: tickMonitor.serviceTicks), commit: node.commit,
                lastIndex: writes.lastIndex))
        // After a pause of the process, missed ticks are skipped. A burst of ticks would look like
        // a lost leader, although its messages are waiting in the mailbox.
        nextTick = now.advanced(byMilliseconds: settings.tickMilliseconds)
        let dropped = reads.dropExpired(now: now)
        metrics.failedReadIndexes.add(UInt64(dropped.unsentReads))
        if dropped.unansweredRound {
            metrics.slowReadIndexes.add()
            logger.warning(
                "timed out waiting for read index response (local node might have slow network)")
        }
        compactLog()
        lagging.tick(now, raft: node.status, health: choice.health)
    }

    /// Starts the leadership transfer that `choice` has decided on, if any.
    private mutating func begin(_ transfer: LeaderChoice.Transfer?) {
        guard let transfer else { return }
        logger.log(
            level: transfer.reason.isFault ? .warning : .info,
            "\(transfer.reason.rawValue): transferring leadership",
            metadata: ["transferee-member-id": "\(transfer.to)"])
        node.transferLeadership(to: transfer.to)
    }

    /// Drops all but the newest applied entries from memory. The WAL has them, both for a restart
    /// and for followers.
    private mutating func compactLog() {
        node.compactLog(toBytes: settings.memory.logCacheBytes)
        // A follower gets whatever is in memory, and this setting promises it a snapshot instead.
        if let kept = settings.catchUpEntries, node.appliedIndex.rawValue > kept {
            node.compactLog(upTo: LogIndex(node.appliedIndex.rawValue - kept))
        }
    }

    /// Admits a proposal that a follower has forwarded, unless this member is a leader that was
    /// replaced while it was frozen. Its follower has given the proposal up then, and an old
    /// refresh of a v2 key would undo the newer ones.
    private mutating func take(
        forwarded message: Message, _ now: Instant, _ outputs: inout [ConsensusOutput]
    ) {
        if !node.isLeader, tickMonitor.hasJustResumed(at: now) {
            return proposals.refuse(message, &outputs)
        }
        proposals.take(forwarded: message, isOpen: takesProposals, &node, now, &outputs)
    }

    /// Passes waiting proposals and reads to the core if it can accept them. Returns true if there
    /// were any.
    private mutating func releaseWaiting(_ now: Instant, _ outputs: inout [ConsensusOutput])
        -> Bool
    {
        if proposals.isEmpty, reads.isIdle { return false }
        proposals.dropExpired(now, &outputs)
        var releasesProposals = takesProposals && proposals.releaseHeld(&node, &outputs)
        while proposals.hasChanges, takesProposals,
            case let successor = choice.successorBeforeRemoval(node.status),
            proposals.releaseChange(&node, successor: successor, status, now, &outputs)
        {
            releasesProposals = true
        }
        guard let context = reads.contextToRequest(now: now, hasLeader: status.leader != .none)
        else {
            return releasesProposals
        }
        if reads.wasLate { lateness.noteLateRead(context) }
        node.readIndex(context: context)
        return true
    }

    // MARK: Ready

    /// Dispatches all `Ready`s that may be taken now, and publishes the status.
    private mutating func drain(_ now: Instant, _ outputs: inout [ConsensusOutput]) {
        campaignIfSingleVoter()
        while confChangeAwaited == nil, node.hasReady {
            dispatch(node.ready(), now, &outputs)
        }
        // Heartbeats and their responses do not wait for the apply role.
        if confChangeAwaited != nil, case let messages = node.takeMessages(), !messages.isEmpty {
            // Nor do appends, so followers can commit entries that no `Ready` has had yet.
            for append in messages where append.kind == .append {
                status.revocations.add(among: append.entries)
            }
            outputs.append(.send(choice.addingCandidacy(to: messages)))
        }
        // The status is read from the core, not from a `Ready`. No `Ready` is taken during a
        // membership change, so a leader that is deposed in that time would still appear to lead.
        status.publish(leader: node.leader, raftState: node.raftState)
        status.publish(term: node.term, committed: node.commit)
        status.publish(hasLostEntries: node.hasLostEntries)
        // The messages of this run are sent only after it ends. So `leadsUndisputed` becomes false
        // before a vote for another member can have an effect.
        status.publish(
            leadsUndisputed: isSingleVoter && confChangeAwaited == nil && node.isLeader
                && node.hasAppliedInTerm && node.appliedIndex >= lastSharedCommit
                && learners.isEmpty)
    }

    /// Campaigns at once if this member is the only voter. First, everything known to be committed
    /// must be applied, because an entry may add voters.
    private mutating func campaignIfSingleVoter() {
        guard isSingleVoter, settings.advancesFirstElection, confChangeAwaited == nil else {
            return
        }
        if node.raftState == .follower, node.leader == .none, node.appliedIndex == node.commit {
            node.campaign()
        }
    }

    private mutating func dispatch(
        _ ready: Ready, _ now: Instant, _ outputs: inout [ConsensusOutput]
    ) {
        for event in ready.events { note(event) }
        if ready.softState != nil {
            reads.leaderChanged()
            lagging.leaderChanged()
        }
        if let snapshot = ready.snapshot { adopt(snapshot.metadata.confState) }
        if !ready.messages.isEmpty {
            outputs.append(.send(choice.addingCandidacy(to: ready.messages)))
        }
        if node.isLeader { status.revocations.add(among: ready.entries) }
        choice.beginWrite(ready, at: now)
        writes.persist(ready, of: &node, now, &outputs)
        for read in ready.readStates {
            guard let ids = reads.confirmed(context: read.context) else { continue }
            // The leader belongs to another lineage that has the same terms. Only a learner can
            // legitimately know a higher commit index than its leader: when the leader is the only
            // voter and has restarted.
            if read.index < startCommit, !node.isLeader, !learners.contains(settings.localID) {
                node.reportConflict()
                outputs.append(.failed(ids, .noLeader))
            } else {
                outputs.append(.readConfirmed(index: read.index, ids: ids))
            }
        }
        for request in ready.entriesWanted { lagging.begin(request, of: &node, now, &outputs) }
        for peer in ready.snapshotsWanted { outputs.append(.snapshotWanted(peer)) }
        if let last = ready.committed.last {
            if last.kind != .normal { confChangeAwaited = last.index }
            outputs.append(.apply(ready.committed))
            proposals.forwarded.failLost(before: last.term, &outputs)
        }
    }

    private mutating func note(_ event: RaftEvent) {
        eventLog.write(event)
        switch event {
        case .startedElection, .leaderLost: status.publishLeaderLost(at: nextTick)
        case .startedEarlyElection(let term): status.publish(earlyElection: term)
        case .conflictingLeader(_, let term): status.publish(conflictingTerm: term)
        default: break
        }
    }
}
