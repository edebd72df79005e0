//  Drives the raft core: passes inputs to it, takes one `Ready` for the whole batch and dispatches
//  that. The batching point of the write path (Consensus.md).

import DequeModule
import EtcdProto
package import Logging
package import Raft
package import RuntimeCore

/// The consensus role. Owns the raft state and the queue of linearizable reads.
package struct ConsensusRole: Role, ~Copyable {
    private let settings: Settings
    private let status: ReplicaStatus
    private let metrics: ReplicaMetrics
    private let logger: Logger
    private let eventLog: RaftEventLog
    private var node: RawNode
    private var nextTick: Instant
    private var pulse: LeaderTickMonitor
    /// Ordered by number; completed from the front.
    private var outstanding: Deque<OutstandingReady> = []
    /// The last one that was sent to the log role.
    private var lastHardState = HardState.initial
    /// While set, no `Ready` is taken: a committed membership change must be applied before further
    /// votes and commits (Ordering.md, *membership barrier*).
    private var confChangeAwaited: LogIndex?
    /// Proposals that wait for a leader, oldest first; at most `Limits.proposalQueueMax`.
    private var held: Deque<Proposal> = []
    /// Consecutive normal proposals of this run, which the core receives in one call.
    private var batch: (data: [Bytes], ids: [UInt64]) = ([], [])
    private var large = LargeProposals()
    private var reads: ReadIndexRounds
    private var transfers = SnapshotTransfers()
    /// Whether this member is the only voter, which needs no votes of others to lead.
    private var isSingleVoter: Bool
    private var learners: Set<MemberID>
    /// When this member last sent heartbeats as a leader.
    private var heartbeatAt: Instant?
    /// The disk of the log is full.
    private var isStorageFull = false
    /// Members to which this leader has tried to transfer leadership since its disk became full.
    private var attemptedTransferees: Set<MemberID> = []

    package init(
        settings: Settings, node: consuming RawNode, confState: ConfState, status: ReplicaStatus,
        metrics: ReplicaMetrics, logger: Logger, now: Instant
    ) {
        self.settings = settings
        self.status = status
        self.metrics = metrics
        var named = logger
        named[metadataKey: LogField.logger] = "raft"
        self.logger = named
        eventLog = RaftEventLog(id: settings.localID, logger: named)
        learners = Set(confState.learners)
        self.node = node
        nextTick = now.advanced(byMilliseconds: settings.tickMilliseconds)
        pulse = LeaderTickMonitor(
            tickMilliseconds: settings.tickMilliseconds, electionTicks: settings.electionTicks)
        reads = ReadIndexRounds(
            retryMilliseconds: settings.readRetryMilliseconds,
            firstContext: settings.firstReadContext)
        isSingleVoter = confState.hasOnlyVoter(settings.localID)
        if settings.advancesFirstElection, settings.preVote {
            for _ in 0..<max(0, settings.electionTicks - 2) { self.node.tick() }
        }
    }

    package var wakeAt: Instant? { min(nextTick, large.wakeAt ?? nextTick) }

    package mutating func run(
        _ inputs: [ConsensusInput], now: ClockReading, outputs: inout [ConsensusOutput]
    ) {
        for input in inputs {
            if case .propose(let proposal) = input, case .normal(let data) = proposal.payload {
                take(proposal, data, now: now.monotonic, &outputs)
            } else {
                // All other inputs keep their order relative to the proposals before them.
                proposeBatch(&outputs)
                take(input, now: now.monotonic, &outputs)
            }
        }
        proposeBatch(&outputs)
        if !large.isEmpty { proposeLarge(now.monotonic, &outputs) }
        large.endRun(now.monotonic)
        if now.monotonic >= nextTick { tick(now.monotonic, &outputs) }
        _ = releaseWaiting(now.monotonic, &outputs)
        drain(now.monotonic, &outputs)
        // This may have found the leader that held proposals need, or confirmed the round that the
        // next reads wait for. No other event would wake this role for them.
        if releaseWaiting(now.monotonic, &outputs) { drain(now.monotonic, &outputs) }
    }

    // MARK: inputs

    private mutating func take(
        _ proposal: Proposal, _ data: Bytes, now: Instant, _ outputs: inout [ConsensusOutput]
    ) {
        if letsOthersPass(proposal, &outputs) { return }
        large.othersArrived(now)
        guard held.isEmpty, node.takesProposals, node.isLeader || proposal.forwarding == .allowed
        else { return hold(proposal, &outputs) }
        batch.data.append(data)
        batch.ids.append(proposal.id)
    }

    private mutating func take(
        _ input: ConsensusInput, now: Instant, _ outputs: inout [ConsensusOutput]
    ) {
        switch input {
        case .propose(let proposal):
            hold(proposal, &outputs)
        case .readBarrier(let id, let expires):
            reads.wait(id: id, expires: expires)
        case .messages(let messages):
            for message in messages {
                if message.kind == .propose {
                    take(forwarded: message, now, &outputs)
                } else {
                    node.step(message)
                }
            }
        case .persisted(let number):
            persisted(number, &outputs)
        case .storageFull(let isFull):
            isStorageFull = isFull
            attemptedTransferees = []
            node.reportStorage(isFull: isFull)
        case .snapshotSaved(let metadata):
            node.snapshotTaken(metadata)
        case .applied(let index):
            node.applied(upTo: index)
        case .closeLog(let index):
            // Even while a snapshot is in flight: its receiver must not get these entries.
            if index >= node.firstIndex { node.compactLog(upTo: index) }
        case .confChangeApplied(let change, let index):
            confChangeApplied(change, index, &outputs)
        case .snapshotReady(let snapshot, let peer):
            if node.provideSnapshot(snapshot, to: peer) { transfers.begin(to: peer) }
        case .peerUnreachable(let id):
            node.reportUnreachable(id)
        case .snapshotSent(let id, let succeeded):
            transfers.end(to: id, succeeded: succeeded, now: now)
            node.reportSnapshot(id, succeeded: succeeded)
        case .transferLeadership(let target):
            node.transferLeadership(to: target)
        case .promote(let learner, let proposal, let rejection):
            promote(learner, proposal, otherwise: rejection, &outputs)
        }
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
        transfers.keep(only: state.allMembers)
    }

    /// Rejects a learner that is far behind: as a voter it would count for the quorum, but could
    /// not acknowledge new entries for a while.
    private mutating func promote(
        _ learner: MemberID, _ proposal: Proposal, otherwise rejection: ServerError?,
        _ outputs: inout [ConsensusOutput]
    ) {
        let raft = node.status
        guard node.isLeader else { return outputs.append(.failed([proposal.id], .notLeader)) }
        let leaderMatch = raft.progress.first { $0.id == raft.id }?.match ?? raft.lastIndex
        let match = raft.progress.first { $0.id == learner }?.match ?? 0
        let isReady = Double(match.rawValue) >= Double(leaderMatch.rawValue) * 0.9
        guard let error = isReady ? rejection : .learnerNotReady else {
            return hold(proposal, &outputs)
        }
        metrics.promotionRejected(error.text)
        outputs.append(.failed([proposal.id], error))
    }

    private mutating func tick(_ now: Instant, _ outputs: inout [ConsensusOutput]) {
        noteLateHeartbeats(now)
        status.publishTick(at: now)
        node.tick()
        transferLeadershipIfStorageFull()
        if let instant = pulse.tick(now, leads: node.isLeader) {
            status.publish(leadsUntil: instant)
        }
        // After a pause of the process, missed ticks are skipped. A burst of ticks would look like
        // a lost leader, although its messages are waiting in the mailbox.
        nextTick = now.advanced(byMilliseconds: settings.tickMilliseconds)
        let dropped = reads.dropExpired(now: now)
        metrics.failedReadIndexes.add(UInt64(dropped.unasked))
        if dropped.unansweredRound {
            metrics.slowReadIndexes.add()
            logger.warning(
                "timed out waiting for read index response (local node might have slow network)")
        }
        compactLog(now)
    }

    /// While the log's disk is full, a leader applies nothing and its clients get no responses,
    /// although the followers acknowledge its entries. A member that can commit without it should
    /// lead. An attempt lasts one election timeout; then the next candidate is tried.
    private mutating func transferLeadershipIfStorageFull() {
        guard isStorageFull, node.isLeader, node.leadTransferee == .none else { return }
        let transferCandidates = node.transferCandidates
        guard let best = transferCandidates.first else { return }
        if attemptedTransferees.isSuperset(of: transferCandidates) { attemptedTransferees = [] }
        let tried = attemptedTransferees
        let transferee = transferCandidates.first { !tried.contains($0) } ?? best
        attemptedTransferees.insert(transferee)
        logger.warning(
            "disk is full: transferring leadership",
            metadata: ["transferee-member-id": "\(transferee)"])
        node.transferLeadership(to: transferee)
    }

    /// Removes applied entries from memory, except for the last ones, which slow followers may
    /// still need. Restarts read the log files, and followers that are further behind receive a new
    /// snapshot, so this need not wait for a snapshot on disk. But the entries after a snapshot in
    /// flight must stay available, until the follower has received them.
    private mutating func compactLog(_ now: Instant) {
        let lagMax = settings.catchUpEntries / 2
        if transfers.needLog(node.status, lagMax: lagMax, now: now) { return }
        let isAlone = isSingleVoter && learners.isEmpty
        node.compactLog(
            keeping: settings.catchUpEntries,
            bytesMax: isAlone ? Limits.loneCatchUpBytesMax : Limits.catchUpBytesMax)
    }

    private mutating func proposeBatch(_ outputs: inout [ConsensusOutput]) {
        if batch.ids.isEmpty { return }
        do throws(ProposalError) {
            try node.propose(batch.data)
        } catch {
            outputs.append(.failed(batch.ids, ServerError(error)))
        }
        batch.data.removeAll(keepingCapacity: true)
        batch.ids.removeAll(keepingCapacity: true)
    }

    /// Without a leader, a request waits until there is one or the client's timeout has passed, as
    /// clients of etcd expect.
    private mutating func hold(_ proposal: Proposal, _ outputs: inout [ConsensusOutput]) {
        if proposal.forwarding == .leaderOnly {
            outputs.append(.failed([proposal.id], .notLeader))
        } else if held.count >= Limits.proposalQueueMax {
            outputs.append(.failed([proposal.id], .tooManyRequests))
        } else {
            held.append(proposal)
        }
    }

    /// The member that forwarded the proposal waits for the result, and would not send it again.
    private mutating func take(
        forwarded message: Message, _ now: Instant, _ outputs: inout [ConsensusOutput]
    ) {
        let expires = now.advanced(byMilliseconds: Limits.requestTimeoutMilliseconds)
        let proposal = Proposal(id: 0, payload: .forwarded(message), expires: expires)
        if !node.takesProposals {
            hold(proposal, &outputs)
        } else if !letsOthersPass(proposal, &outputs) {
            node.step(message)
        }
    }

    /// Returns false if the proposal is small, or this member does not lead.
    private mutating func letsOthersPass(
        _ proposal: Proposal, _ outputs: inout [ConsensusOutput]
    ) -> Bool {
        guard LargeProposals.contains(proposal), node.isLeader else { return false }
        if !large.add(proposal) { outputs.append(.failed([proposal.id], .tooManyRequests)) }
        return true
    }

    /// Begins a turn of large proposals when the log has written everything before it.
    private mutating func proposeLarge(_ now: Instant, _ outputs: inout [ConsensusOutput]) {
        guard node.isLeader, node.takesProposals else {
            while let proposal = large.removeFirst() { hold(proposal, &outputs) }
            return
        }
        guard outstanding.isEmpty else { return }
        for proposal in large.nextTurn(now) { pass(proposal, &outputs) }
    }

    /// Passes waiting proposals and reads to the core if it can accept them. Returns true if there
    /// were any.
    private mutating func releaseWaiting(_ now: Instant, _ outputs: inout [ConsensusOutput])
        -> Bool
    {
        if held.isEmpty, reads.isIdle { return false }
        let releasesProposals = releaseHeld(now, &outputs)
        guard let context = reads.contextToRequest(now: now, hasLeader: status.leader != .none)
        else {
            return releasesProposals
        }
        if reads.wasLate { noteLateRead(context) }
        node.readIndex(context: context)
        return true
    }

    /// Returns true if any proposal was passed to the core, even if the core rejected it.
    private mutating func releaseHeld(_ now: Instant, _ outputs: inout [ConsensusOutput]) -> Bool {
        while let first = held.first, first.expires <= now { held.removeFirst() }
        guard !held.isEmpty, node.takesProposals else { return false }
        while let proposal = held.popFirst() { pass(proposal, &outputs) }
        return true
    }

    private mutating func pass(_ proposal: Proposal, _ outputs: inout [ConsensusOutput]) {
        do throws(ProposalError) {
            switch proposal.payload {
            case .normal(let data):
                try node.propose([data])
            case .confChange(let change):
                try node.proposeConfChange(kind: .confChange, data: Bytes(change.encoded))
            case .forwarded(let message):
                node.step(message)
            }
        } catch {
            outputs.append(.failed([proposal.id], ServerError(error)))
        }
    }

    // MARK: Ready

    private mutating func drain(_ now: Instant, _ outputs: inout [ConsensusOutput]) {
        campaignIfSingleVoter()
        while confChangeAwaited == nil, node.hasReady {
            dispatch(node.ready(), &outputs)
        }
        // Not with a `Ready`: there is none during a membership change, and a deposed leader would
        // appear to lead in the term of its successor.
        status.publish(leader: node.leader, raftState: node.raftState)
        status.publish(term: node.term, committed: node.commit)
        // The messages of this run are sent after it ends, so that a vote for another member cannot
        // have an effect while this is still set.
        status.publish(
            leadsUndisputed: isSingleVoter && confChangeAwaited == nil && node.isLeader
                && node.hasAppliedInTerm)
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

    private mutating func dispatch(_ ready: Ready, _ outputs: inout [ConsensusOutput]) {
        for event in ready.events { note(event) }
        if let soft = ready.softState {
            reads.leaderChanged()
            // The new leader serves the followers from its own log, so this one may be compacted
            // again.
            if soft.raftState != .leader { transfers = SnapshotTransfers() }
        }
        if let snapshot = ready.snapshot { adopt(snapshot.metadata.confState) }
        if !ready.messages.isEmpty { outputs.append(.send(ready.messages)) }
        persist(ready, &outputs)
        for read in ready.readStates {
            guard let ids = reads.confirmed(context: read.context) else { continue }
            outputs.append(.readConfirmed(index: read.index, ids: ids))
        }
        for peer in ready.snapshotsWanted { outputs.append(.snapshotWanted(peer)) }
        if let last = ready.committed.last {
            if last.kind != .normal { confChangeAwaited = last.index }
            outputs.append(.apply(ready.committed))
        }
    }

    private func note(_ event: RaftEvent) {
        eventLog.write(event)
        if let reason = event.failure { status.publish(consensusFailure: reason) }
        switch event {
        case .startedElection, .leaderLost: status.publishLeaderLost(at: nextTick)
        default: break
        }
    }

    /// Sends everything that must be written to the log role. A `Ready` that need not be durable is
    /// complete when its predecessors are. A commit index alone is written at once, because a
    /// recovery that keeps only committed entries relies on it, but it is not synced.
    private mutating func persist(_ ready: Ready, _ outputs: inout [ConsensusOutput]) {
        if let next = ready.hardState { lastHardState.advance(to: next) }
        let mustWait = !ready.entries.isEmpty || ready.snapshot != nil || ready.mustSync
        if mustWait || ready.hardState != nil {
            outputs.append(
                .append(
                    LogRequest(
                        number: mustWait ? ready.number : 0, snapshot: ready.snapshot,
                        entries: ready.entries, hardState: ready.hardState,
                        mustSync: ready.mustSync)))
        }
        if mustWait || outstanding.last?.isWritten == false {
            outstanding.append(OutstandingReady(ready, isWritten: !mustWait))
        } else if outstanding.isEmpty {
            node.persisted(ready.number)
            if !ready.messagesAfterPersist.isEmpty {
                outputs.append(.send(ready.messagesAfterPersist))
            }
        } else {
            outstanding[outstanding.count - 1].join(ready)
        }
    }

    private mutating func persisted(_ number: UInt64, _ outputs: inout [ConsensusOutput]) {
        if number == 0 { return }
        precondition(
            outstanding.contains { $0.number == number && !$0.isWritten },
            "The log must report only writes that were requested, and each of them once.")
        var last = number
        var messages: [Message] = []
        while let first = outstanding.first, first.number <= number || first.isWritten {
            outstanding.removeFirst()
            last = first.number
            if let snapshot = first.snapshot { outputs.append(.restore(snapshot)) }
            if messages.isEmpty {
                messages = first.messages
            } else {
                messages += first.messages
            }
        }
        // One call for all, since the backlog may be long after the disk was full.
        node.persisted(last)
        if !messages.isEmpty { outputs.append(.send(messages)) }
    }

    // MARK: lateness

    /// Heartbeats are sent with ticks: a leader whose ticks are late may lose its followers.
    private mutating func noteLateHeartbeats(_ now: Instant) {
        guard node.isLeader, !isSingleVoter else {
            heartbeatAt = nil
            return
        }
        defer { heartbeatAt = now }
        let expected = 2 * settings.tickMilliseconds
        guard let last = heartbeatAt, now > last.advanced(byMilliseconds: expected) else { return }
        let exceeded = now.nanoseconds(since: last) / 1_000_000 - expected
        for peer in node.status.progress where peer.id != settings.localID {
            metrics.lateHeartbeats.add()
            logger.warning(
                """
                leader failed to send out heartbeat on time; took too long, leader is overloaded \
                likely from slow disk
                """,
                metadata: [
                    "to": "\(peer.id)", "heartbeat-interval": "\(settings.tickMilliseconds)ms",
                    "expected-duration": "\(expected)ms", "exceeded-duration": "\(exceeded)ms",
                ])
        }
    }

    private func noteLateRead(_ context: Bytes) {
        let id = context.array.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        logger.warning(
            "waiting for ReadIndex response took too long, retrying",
            metadata: [
                "sent-request-id": "\(id)",
                "retry-timeout": "\(settings.readRetryMilliseconds)ms",
            ])
    }
}

extension ServerError {
    fileprivate init(_ error: ProposalError) {
        self = if case .uncommittedBytesExceeded = error { .tooManyRequests } else { .noLeader }
    }
}
