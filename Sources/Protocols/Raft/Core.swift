//  The state of a Raft member, the term rules that apply to every message, and ticks. Extensions
//  contain elections, replication, ReadIndex and membership changes.

import RuntimeCore

/// The Raft state machine. Inputs change only its state and output buffers.
///
/// Comments cite "In Search of an Understandable Consensus Algorithm" by Ongaro and Ousterhout as
/// "paper", and Ongaro's dissertation as "thesis". Both assume that a member writes to its disk
/// before it does anything else. This core continues while its writes are in progress, and keeps
/// their guarantees by three rules:
/// - A message that promises something about the disk waits until that is durable (`send`).
/// - The member counts its own vote and its own entries only when they are durable, as if a peer
///   had responded (`countDurableVote`, `acknowledgeOwnLog`).
/// - An entry is applied only when it is committed and durable here (`RaftLog`).
///
/// In the methods of the leader, an `Int` named `member` is a position in `tracker.members`.
struct Core: ~Copyable {
    // Constants. With `let`, Swift 6.2 rejects the call of a mutating method in the initialiser.
    private(set) var settings: RaftConfiguration
    private(set) var id: MemberID
    var random: RandomSource

    // Persistent state, written through `Ready.hardState`; the commit index is in `log`.
    var term: Term
    /// The candidate for which this member has voted in `term`, or `.none`.
    var vote: MemberID
    var log: RaftLog

    // Volatile state.
    var raftState = RaftState.follower
    var leader = MemberID.none
    var tracker: ProgressTracker
    /// On a follower or candidate, the ticks since the last message of the leader, the last granted
    /// vote or the start of the campaign. On a leader, the ticks since the last quorum check or the
    /// start of a leadership transfer.
    var electionElapsed = 0
    /// Leader only: the ticks since the last periodic heartbeat.
    var heartbeatElapsed = 0
    /// The current election timeout in ticks. It is drawn at random at every change of term or
    /// state, to resolve split votes (paper 5.2).
    var electionTimeout = 0
    /// Leader only: the target of a leadership transfer, or `.none`.
    var leadTransferee = MemberID.none
    /// Leader only: membership changes are rejected until this index is applied (thesis 4.1: one at
    /// a time).
    var pendingConfIndex: LogIndex = 0
    /// Leader only: payload of this term's entries that are not yet returned as committed.
    var uncommittedBytes = 0
    /// A limit besides that of the settings, which the driver may change at any time.
    var uncommittedBytesMax = Int.max
    var reads = ReadIndexQueue()
    /// Whether this member neither votes nor campaigns, because it may have lost a vote or entries
    /// that it had acknowledged. It still accepts entries from a leader.
    var abstains = false
    /// Whether this member may campaign as the only voter. False while its log may be an old copy,
    /// from a time when it was the only voter.
    var mayLeadAlone = true
    /// The index of the last append that this member has rejected; 0 once an append has matched.
    var rejectedIndex = LogIndex(0)
    /// Whether this member has lost entries that it had acknowledged to the current leader, which
    /// does not send them again in its term. The member then stops responding to that leader, so
    /// that the leader steps down if it has no quorum without this member.
    var hasLostEntries = false
    /// The last term whose leader has contradicted committed entries of this member.
    var conflictingTerm = Term(0)
    /// Whether snapshots are refused. It is set when a leader's log conflicts with this member's
    /// log, and cleared when a leader's log matches. The reason is that a snapshot cannot be
    /// checked against earlier entries.
    var refusesSnapshots = false
    /// Whether the disk of the WAL is full; see `canKeepVote`.
    var isStorageFull = false
    /// Follower only: set when the leader refuses a connection. It is cleared when a message from
    /// the leader arrives, the leader is replaced, or the election timeout expires.
    var suspicion: LeaderSuspicion?
    /// The remaining ticks during which the old leader, replaced in an early election, may still
    /// consider itself the leader.
    var oldLeaderTicks = 0
    /// The last term in which this member has campaigned early.
    var earlyTerm = Term(0)
    /// Leader only: the target of a transfer that waits for the end of `oldLeaderTicks`, or
    /// `.none`.
    var deferredTransferee = MemberID.none
    /// The term and the vote of the last `Ready` that became durable.
    var durableTerm: Term
    var durableVote: MemberID

    // Outputs, emptied by `ready()`.
    var messages: [Message] = []
    var messagesAfterPersist: [Message] = []
    var readStates: [ReadState] = []
    var entriesWanted: [EntriesRequest] = []
    var snapshotsWanted: [MemberID] = []
    var events: [RaftEvent] = []

    init(
        settings: RaftConfiguration, random: RandomSource, hardState: HardState,
        confState: ConfState, log: consuming RaftLog
    ) {
        self.settings = settings
        id = settings.id
        self.random = random
        term = hardState.term
        vote = hardState.vote
        durableTerm = hardState.term
        durableVote = hardState.vote
        tracker = ProgressTracker(
            configuration: confState.normalised, next: log.lastIndex.next,
            window: Inflights(
                capacity: settings.maxInflightMessages, bytesMax: settings.maxInflightBytes),
            sharedWindow: (settings.maxTotalInflightBytes, settings.maxMessageBytes))
        self.log = log
        drawElectionTimeout()
    }

    var hardState: HardState { HardState(term: term, vote: vote, commit: log.committed) }
    var softState: SoftState { SoftState(leader: leader, raftState: raftState) }

    /// Whether this member may campaign. It must be a voter, and must not abstain.
    ///
    /// Nor may it have a received snapshot that is not durable yet: its last index and its
    /// configuration would then be those of a state that it neither has on disk nor has applied.
    var isPromotable: Bool {
        tracker.configuration.isVoter(id) && log.unpersistedSnapshot == nil && !abstains
            && (mayLeadAlone || !isOnlyVoter)
    }

    /// Whether this member's vote for itself could become durable, which it cannot on a full disk.
    /// Campaigning would then only separate the member from the elected leader. A member that is
    /// the only voter campaigns even with a full disk.
    var canKeepVote: Bool { !isStorageFull || tracker.configuration.allVoters == [id] }

    // MARK: Time

    mutating func tick() {
        tickEarlyElection()
        if raftState == .leader { tickLeader() } else { tickElection() }
    }

    private mutating func tickElection() {
        // The election timeout begins when the vote is durable, and so has been sent. Otherwise
        // members with slow disks would start new terms faster than they can complete one.
        if leader == .none, (durableTerm, durableVote) != (term, vote) {
            // The voters' disks may take as long, so a candidate gives them that much more time.
            if raftState == .candidate {
                electionTimeout = min(electionTimeout + 1, 4 * settings.electionTicks)
            }
            return
        }
        electionElapsed += 1
        if abstains && electionElapsed >= electionTimeout { removeLeader() }
        if isPromotable && electionElapsed >= electionTimeout {
            suspicion = nil
            electionElapsed = 0
            if canKeepVote {
                startElection(.normal)
            } else {
                // The member cannot campaign, but the leader has timed out.
                removeLeader()
            }
        }
    }

    private mutating func tickLeader() {
        heartbeatElapsed += 1
        for member in tracker.members.indices {
            tracker.members[member].silentTicks += 1
        }
        electionElapsed += 1
        if electionElapsed >= settings.electionTicks {
            electionElapsed = 0
            if settings.checkQuorum { checkQuorum() }
            // A leader that was removed has had one election timeout to transfer its leadership.
            if raftState == .leader && !tracker.configuration.isVoter(id) {
                becomeFollower(term: term, leader: .none)
            }
            // Abort a transfer that has taken a whole election timeout.
            if raftState == .leader { abortTransfer() }
        }
        guard raftState == .leader else { return }
        if heartbeatElapsed >= settings.heartbeatTicks {
            heartbeatElapsed = 0
            broadcastHeartbeat()
        }
    }

    // MARK: Messages

    /// Processes a message from a peer.
    ///
    /// The terms are compared first (paper 5.1): a later term makes this member a follower in it,
    /// and a message from an earlier term has no effect on the state. The handlers below therefore
    /// see only messages of the current term, apart from pre-votes and their responses, which name
    /// the term of an election that has not begun.
    mutating func step(_ message: Message) {
        guard message.from != .none, message.to == id || message.to == .none, message.isFromPeers
        else { return }
        if abstains && (message.kind == .vote || message.kind == .preVote) { return }
        // A response from outside the configuration is outdated.
        if message.kind.isResponse && !tracker.contains(message.from) { return }
        // The only voter knows every membership change, so it ignores unknown senders. It allows
        // pre-votes: they change no state, and a joining member tests its connections with one.
        let isForeign = raftState == .leader && isOnlyVoter && !tracker.contains(message.from)
        if isForeign && message.kind != .preVote { return }
        if isPremature(message) { return }
        if message.term == 0 {
            // These requests come from clients and are valid in any term.
            guard message.kind == .propose || message.kind == .readIndex else { return }
        } else if message.term > term {
            guard entersHigherTerm(message) else { return }
        } else if message.term < term {
            respondToLowerTerm(message)
            return
        }
        switch message.kind {
        case .vote, .preVote: respondToVoteRequest(message)
        case .propose: try? propose(message.entries, from: message.from)
        case .readIndex: requestRead(message)
        default:
            switch raftState {
            case .leader: stepLeader(message)
            case .candidate, .preCandidate: stepCandidate(message)
            case .follower: stepFollower(message)
            }
        }
    }

    /// Handles a message whose term is later than this member's, usually by becoming a follower in
    /// that term. Returns false if the message must be ignored.
    private mutating func entersHigherTerm(_ message: Message) -> Bool {
        switch message.kind {
        case .vote, .preVote:
            // A member with an active leader ignores candidates, so that a returning member does
            // not disrupt the cluster (thesis 4.2.3), unless the leader transfers its leadership
            // or has refused the connections of both.
            let leaderIsAlive =
                settings.checkQuorum && leader != .none && electionElapsed < settings.electionTicks
            let isExempt = message.context == Self.transferContext || admitsEarly(message)
            if leaderIsAlive && !isExempt { return false }
            // A pre-vote is about a term that has not begun.
            if message.kind == .vote { becomeFollower(term: message.term, leader: .none) }
        case .preVoteResponse where !message.reject:
            // A granted pre-vote carries the requested term, which has not begun.
            break
        case .append, .heartbeat, .snapshot:
            // Only the leader of a term sends these.
            becomeFollower(term: message.term, leader: message.from)
        default:
            becomeFollower(term: message.term, leader: .none)
        }
        return true
    }

    /// Tells the sender of an outdated message the current term, if it has no other way to learn
    /// it.
    private mutating func respondToLowerTerm(_ message: Message) {
        switch message.kind {
        case .heartbeat, .append:
            guard settings.checkQuorum || settings.preVote else { return }
            // A member that has campaigned in a partition can have a later term than the leader,
            // and then ignores that leader. In plain Raft its vote requests would spread the term.
            // Here the others ignore them while they have a leader, and pre-votes change no term,
            // so the member would stay excluded for good. This response carries the term instead:
            // the leader steps down, and the next election includes everyone.
            send(Message(.appendResponse, to: message.from))
        case .preVote:
            // A pre-candidate does not raise its term by itself. If it has the longest log but an
            // old term, no member could win unless this rejection told it the current term.
            send(Message(.preVoteResponse, to: message.from, reject: true))
        default:
            break
        }
    }

    private mutating func stepLeader(_ message: Message) {
        guard let member = tracker.position(of: message.from) else { return }
        switch message.kind {
        case .appendResponse: handleAppendResponse(message, member)
        case .heartbeatResponse: handleHeartbeatResponse(message, member)
        case .transferLeader: startTransfer(to: message.from, member)
        default: break
        }
    }

    private mutating func stepCandidate(_ message: Message) {
        switch message.kind {
        case .append, .heartbeat, .snapshot:
            // Another member won this term.
            becomeFollower(term: message.term, leader: message.from)
            stepFollower(message)
        // A candidate may still receive responses to its pre-vote. They are not votes, because
        // their senders have promised nothing.
        case .voteResponse where raftState == .candidate,
            .preVoteResponse where raftState == .preCandidate:
            learnCommit(from: message)
            tracker.recordVote(of: message.from, granted: !message.reject)
            concludeElection()
        default:
            break
        }
    }

    private mutating func stepFollower(_ message: Message) {
        switch message.kind {
        case .append:
            receivedFromLeader(message.from)
            if !conflicts(message), !hasLostEntries { handleAppend(message) }
        case .heartbeat:
            receivedFromLeader(message.from)
            if !conflicts(message) { handleHeartbeat(message) }
        case .snapshot:
            receivedFromLeader(message.from)
            if !conflicts(message), !hasLostEntries { handleSnapshot(message) }
        case .preVoteResponse:
            handleEarlyPreVote(message)
        case .transferLeader:
            if leader != .none { forward(message) }
        case .timeoutNow:
            // The leader knows that this member is up to date and will step down: no pre-vote.
            startElection(.transfer)
        case .readIndexResponse:
            guard message.entries.count == 1 else { return }
            readStates.append(
                ReadState(index: message.index, context: message.entries[0].data))
        default:
            break
        }
    }

    private mutating func receivedFromLeader(_ id: MemberID) {
        suspicion = nil
        electionElapsed = 0
        if leader != id {
            leader = id
            events.append(.leaderElected(id, term: term))
        }
    }

    // MARK: Sending

    /// Queues a message with sender and term.
    ///
    /// A vote or an acknowledgement is a promise that must survive a crash, so it waits until
    /// everything before it is durable. Otherwise a restarted member could vote twice in a term, or
    /// lack an entry that the leader has counted for a commit. All other messages leave at once. In
    /// particular, a leader sends entries while it writes them itself (thesis 10.2.1).
    mutating func send(_ message: consuming Message) {
        message.from = id
        if message.term == 0 { message.term = term }
        switch message.kind {
        case .appendResponse, .voteResponse, .preVoteResponse, .vote:
            // A vote request depends on the durable log, too: after a crash this member could
            // campaign again in the same term with a shorter log, and count votes for the longer
            // one.
            messagesAfterPersist.append(message)
        default:
            messages.append(message)
        }
    }

    /// Forwards a request to the leader with its original sender; proposals and ReadIndex requests
    /// have no term.
    mutating func forward(_ message: consuming Message) {
        message.to = leader
        if message.from == .none { message.from = id }
        if message.kind == .transferLeader { message.term = term }
        messages.append(message)
    }
}

extension Message {
    /// False for kinds that a member sends only to itself.
    fileprivate var isFromPeers: Bool {
        switch kind {
        case .hup, .beat, .unreachable, .snapshotStatus, .checkQuorum, .storageAppend,
            .storageAppendResponse, .storageApply, .storageApplyResponse, .forgetLeader:
            return false
        default:
            return true
        }
    }
}

extension Message.Kind {
    fileprivate var isResponse: Bool {
        switch self {
        case .appendResponse, .voteResponse, .preVoteResponse, .heartbeatResponse,
            .readIndexResponse:
            return true
        default:
            return false
        }
    }
}
