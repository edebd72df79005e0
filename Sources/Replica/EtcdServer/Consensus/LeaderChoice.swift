//  Decides whether another member should lead (Threads.md, "A slow disk"). It only starts
//  transfers, so a wrong decision costs time, but cannot break a guarantee of Raft.

import DequeModule
import Raft
import RuntimeCore

/// Compares this member with the others by their disks and their priorities.
///
/// A leader times its own writes, and each follower's from the append to the acknowledgement. The
/// latter includes the network and the leader's own delays, so equal disks never look quicker than
/// the own one, and no two members can each find the other quicker.
struct LeaderChoice {
    /// The reason for a transfer, as the log names it.
    enum Reason: String {
        case fullDisk = "disk is full"
        case stall = "member has stalled"
        case slowDisk = "disk is slow"
        case priority = "another member has a higher priority"
        case ownPriority = "this member has a higher priority"

        var isFault: Bool { self != .priority && self != .ownPriority }
    }

    typealias Transfer = (to: MemberID, reason: Reason)

    /// A member that has responded to this leader without interruption.
    private struct Follower {
        let id: MemberID
        var heardAt: Instant
        /// Since when its statement has not changed, and it has kept up.
        var stableSince: Instant
        /// `nil` for a member that runs etcd.
        var stated: LeaderCandidacy?
        var writes = WriteTimer()
        var keepsUp = true
        /// Counts the successive periods in which its writes were much quicker than the leader's.
        var quicker = Streak()

        var candidacy: LeaderCandidacy { stated ?? .standard }
        /// Higher for a better leader.
        var rank: Int { Int(candidacy.priority) + (candidacy.isHealthy && keepsUp ? 256 : 0) }
    }

    /// Doubles a wait after each attempt, up to 64 times. Forgets the attempts when twice the
    /// longest wait has passed since the last one.
    private struct Backoff {
        private static let doublingsMax = 6

        private var doublings = 0
        private var forgetAt = Instant(nanoseconds: 0)

        func wait(_ milliseconds: UInt64, at now: Instant) -> UInt64 {
            now < forgetAt ? milliseconds << doublings : milliseconds
        }

        mutating func attempted(after milliseconds: UInt64, at now: Instant) {
            doublings = min(now < forgetAt ? doublings + 1 : 1, Self.doublingsMax)
            forgetAt = now.advanced(byMilliseconds: milliseconds << (Self.doublingsMax + 1))
        }
    }

    private static let periodMilliseconds: UInt64 = 1_000
    /// A leader transfers its leadership if its writes take this long, and `slowFactor` times as
    /// long as a follower's. Among equal disks the factor can reach two, by the wait for the
    /// previous sync.
    private static let slowMilliseconds: UInt64 = 30
    private static let slowFactor: UInt64 = 3
    /// A member that has done so has recovered when its writes stay below this time, or below
    /// `slowMilliseconds` for `probationMilliseconds`. A third of their former time suffices, too.
    private static let recoveredMilliseconds: UInt64 = 20
    private static let probationMilliseconds: UInt64 = 60_000
    /// A disk whose writes keep taking this long is reported, whatever the others do.
    private static let reportedMilliseconds: UInt64 = 100
    /// The report ends after this time without a write, because the disk may have recovered.
    private static let reportLifeMilliseconds: UInt64 = 60_000

    private let settings: ConsensusRole.Settings
    private let startedAt: Instant
    private var stalls: StallMonitor
    private var candidacy: LeaderCandidacy
    private var writes = WriteTimer()
    private var slowWrites = Streak()
    /// Until when the last measurement of its writes describes the disk of this member.
    private var measuredUntil = Instant(nanoseconds: 0)
    /// The time of this member's writes when it transferred its leadership because of them, until
    /// they have become much quicker.
    private var slowTransferMilliseconds: UInt64?
    private var recoveredWrites = Streak()
    private var probationEnd = Instant(nanoseconds: 0)
    private var periodEnd: Instant
    /// The commit index at the end of the last period. A follower that lacks it is catching up.
    private var earlierCommit = LogIndex(0)

    /// The term that this member leads, to which the next three properties belong.
    private var ledTerm: Term?
    private var followers: [Follower] = []
    private var slowAttempts = Backoff()
    private var nextSlowAttempt = Instant(nanoseconds: 0)

    /// The sender of the last heartbeat, and since when both it and this member have been stable.
    private var leader: (id: MemberID, stated: LeaderCandidacy?, stableSince: Instant)?
    /// Whether the last append has left this member without some of the committed entries.
    private var isCatchingUp = false
    /// By transferee. Outlasts terms, so that a member that keeps failing gets ever fewer chances.
    private var priorityAttempts: [MemberID: Backoff] = [:]

    /// Since when the log role or the apply role has kept work waiting; the last tick if neither
    /// has.
    private(set) var progressAt: Instant
    /// Whether this member has applied nothing for the time limit of a request, while another one
    /// leads and does better.
    private(set) var hasApplyStalled = false
    /// How long writes of the log take while they stay slow or one hangs; otherwise 0.
    private(set) var slowDiskMilliseconds: UInt64 = 0

    init(settings: ConsensusRole.Settings, now: Instant) {
        self.settings = settings
        startedAt = now
        progressAt = now
        periodEnd = now.advanced(byMilliseconds: Self.periodMilliseconds)
        stalls = StallMonitor(electionMilliseconds: settings.electionMilliseconds)
        candidacy = LeaderCandidacy(priority: min(settings.leaderPriority, 0), isHealthy: true)
    }

    private var election: UInt64 { settings.electionMilliseconds }
    /// How long a member must have been stable before it leads because of its priority.
    private var stableMilliseconds: UInt64 { 10 * election }

    // MARK: observations

    /// Records that the log role and the followers have been given the entries of a `Ready`.
    mutating func beginWrite(_ ready: Ready, at now: Instant) {
        guard let last = ready.entries.last else { return }
        writes.begin(ready.number, at: now)
        for place in followers.indices {
            followers[place].writes.begin(last.index.rawValue, at: now)
        }
    }

    /// Records that the `Ready`s up to this number are durable.
    mutating func finishWrite(_ number: UInt64, at now: Instant) {
        writes.finish(upTo: number, at: now)
    }

    /// Records a message of a peer.
    ///
    /// - Parameter term: the term that this member leads; `nil` if it does not lead.
    mutating func receive(_ message: Message, leading term: Term?, at now: Instant) {
        if message.kind == .heartbeat {
            if leader?.id != message.from { leader = (message.from, nil, now) }
            leader?.stated = LeaderCandidacy(message)
        } else if message.kind == .append {
            isCatchingUp = message.commit > (message.entries.last?.index ?? message.index)
            if isCatchingUp { leader?.stableSince = now }
        } else if message.kind == .snapshot {
            isCatchingUp = false
            leader?.stableSince = now
        }
        guard message.kind == .heartbeatResponse || message.kind == .appendResponse,
            message.term == term
        else { return }
        lead(term)
        let place = followers.firstIndex { $0.id == message.from } ?? followers.count
        if place == followers.count {
            followers.append(Follower(id: message.from, heardAt: now, stableSince: now))
        }
        followers[place].heardAt = now
        if message.kind == .appendResponse {
            if message.reject { return }
            followers[place].writes.finish(upTo: message.index.rawValue, at: now)
        } else if followers[place].stated != LeaderCandidacy(message) {
            followers[place].stated = LeaderCandidacy(message)
            followers[place].stableSince = now
        }
    }

    /// Returns the messages, with this member's statement in heartbeats and their responses.
    func addingCandidacy(to messages: [Message]) -> [Message] {
        var result = messages
        for place in result.indices
        where result[place].kind == .heartbeat || result[place].kind == .heartbeatResponse {
            result[place].vote = candidacy.field
        }
        return result
    }

    /// Forgets what belongs to another term.
    private mutating func lead(_ term: Term?) {
        guard term != ledTerm else { return }
        ledTerm = term
        followers = []
        slowAttempts = Backoff()
        nextSlowAttempt = Instant(nanoseconds: 0)
    }

    // MARK: decisions

    /// Records a tick, and returns the transfer that the caller must start, if any.
    ///
    /// - Parameters:
    ///   - candidates: `RawNode.transferCandidates`.
    ///   - applied: the index that the apply role has published.
    ///   - outstanding: the unfinished writes, oldest first.
    mutating func tick(
        _ now: Instant, raft: RaftStatus, candidates: [MemberID], applied: LogIndex,
        outstanding: Deque<OutstandingReady>, isStorageFull: Bool
    ) -> Transfer? {
        let leads = raft.raftState == .leader
        lead(leads ? raft.term : nil)
        let silenceMax = election / 2
        followers.removeAll { now > $0.heardAt.advanced(byMilliseconds: silenceMax) }
        if leader?.id != raft.leader { leader = nil }
        progressAt = stalls.tick(
            now, leads: leads, committed: raft.commit, applied: applied, writes: outstanding)
        let endsPeriod = now >= periodEnd
        if endsPeriod { endPeriod(now) }
        assess(now, oldestWrite: outstanding.first?.since, isStorageFull: isStorageFull)
        defer { if endsPeriod { earlierCommit = raft.commit } }

        guard leads else { return requestForPriority(now, raft) }
        guard raft.leadTransferee == .none else { return nil }
        if isStorageFull || hasStalled(now, candidates: candidates) {
            // An attempt lasts one election timeout; then the next candidate is tried.
            let ranked = candidates.sorted { rank(of: $0) > rank(of: $1) }
            guard let next = stalls.nextTransferee(among: ranked) else { return nil }
            return (next, isStorageFull ? .fullDisk : .stall)
        }
        guard endsPeriod else { return nil }
        let ready = replicatingVoters(raft, having: earlierCommit).filter { $0.candidacy.isHealthy }
        // If the successor needs this member's vote, that must reach the disk in time.
        let needsOwnVote = ready.count <= raft.confState.voters.count / 2
        if needsOwnVote, (writes.milliseconds ?? 0) > election / 2 { return nil }
        return transferForSlowDisk(now, among: ready) ?? transferForPriority(now, among: ready)
    }

    /// Returns the member that should lead before the current leader is removed; `nil` if this
    /// member knows none, or if the leader will choose one.
    func successor(_ raft: RaftStatus) -> MemberID? {
        guard raft.raftState == .leader else { return canReplaceEtcd(raft) ? raft.id : nil }
        return replicatingVoters(raft, having: min(earlierCommit, raft.commit)).first?.id
    }

    private mutating func endPeriod(_ now: Instant) {
        periodEnd = now.advanced(byMilliseconds: Self.periodMilliseconds)
        let own = writes.endPeriod(at: now)
        if let own {
            measuredUntil = now.advanced(byMilliseconds: Self.reportLifeMilliseconds)
            slowWrites.record(own >= Self.reportedMilliseconds, at: now)
            checkRecovery(own, now)
        }
        // The heartbeat interval stands for the round trip.
        let keepUpLimit = settings.tickMilliseconds + 2 * (writes.milliseconds ?? 0)
        for place in followers.indices {
            if let time = followers[place].writes.endPeriod(at: now) {
                followers[place].keepsUp = time <= keepUpLimit
                if time > keepUpLimit { followers[place].stableSince = now }
            }
            guard let own, let time = followers[place].writes.milliseconds else { continue }
            // A member whose writes take longer would hardly win an election.
            let isQuicker =
                time <= election / 2 && own >= max(Self.slowMilliseconds, Self.slowFactor * time)
            followers[place].quicker.record(isQuicker, at: now)
        }
    }

    /// Recovering takes more than not being slow, or else a preferred member whose writes are near
    /// the limit would keep taking the leadership and transferring it again.
    private mutating func checkRecovery(_ own: UInt64, _ now: Instant) {
        guard let before = slowTransferMilliseconds else { return }
        let isMuchQuicker = own < max(Self.recoveredMilliseconds, before / Self.slowFactor)
        recoveredWrites.record(isMuchQuicker, at: now)
        if !isMuchQuicker, own >= Self.slowMilliseconds {
            probationEnd = now.advanced(byMilliseconds: Self.probationMilliseconds)
        }
        if recoveredWrites.isLasting || now >= probationEnd { slowTransferMilliseconds = nil }
    }

    /// Updates what this member states and reports about itself.
    private mutating func assess(_ now: Instant, oldestWrite: Instant?, isStorageFull: Bool) {
        let isWaiting = now >= progressAt.advanced(byMilliseconds: election)
        // By the change of the priority, the leader notices even the quickest restart.
        let isNew = now < startedAt.advanced(byMilliseconds: election)
        candidacy = LeaderCandidacy(
            priority: isNew ? min(settings.leaderPriority, 0) : settings.leaderPriority,
            isHealthy: !isStorageFull && !isWaiting && slowTransferMilliseconds == nil)
        let isSlow =
            now < measuredUntil && (slowWrites.isLasting || slowTransferMilliseconds != nil)
        if !candidacy.isHealthy || isSlow { leader?.stableSince = now }

        let hasHealthyLeader = leader.map { ($0.stated ?? .standard).isHealthy } ?? false
        hasApplyStalled = hasHealthyLeader && !isStorageFull && stalls.isApplyOverdue(now: now)

        let waited = now.nanoseconds(since: oldestWrite ?? now) / 1_000_000
        let hanging = waited >= election ? waited : 0
        let usual = isSlow ? writes.milliseconds ?? 0 : 0
        slowDiskMilliseconds = isStorageFull ? 0 : max(hanging, usual)
    }

    /// Whether this leader has stalled. It need not wait as long for its apply role if a candidate
    /// has stated all the while that its own keeps up: then the cause is no expensive entry.
    private func hasStalled(_ now: Instant, candidates: [MemberID]) -> Bool {
        if stalls.shouldTransferLeadership(now: now) { return true }
        let patience = 2 * election
        guard stalls.hasLedWithoutApplying(for: patience, now: now) else { return false }
        return followers.contains { follower in
            follower.stated?.isHealthy == true && candidates.contains(follower.id)
                && now >= follower.stableSince.advanced(byMilliseconds: patience)
        }
    }

    private func rank(of id: MemberID) -> Int { followers.first { $0.id == id }?.rank ?? .min }

    /// Returns the voters that receive entries as they come and have stored `index`, best first.
    private func replicatingVoters(_ raft: RaftStatus, having index: LogIndex) -> [Follower] {
        let current = raft.progress.filter { progress in
            progress.state == .replicate && progress.match >= index
                && raft.confState.voters.contains(progress.id)
        }
        return current.sorted { $0.match > $1.match }
            .compactMap { progress in followers.first { $0.id == progress.id } }
            .sorted { $0.rank > $1.rank }
    }

    private mutating func transferForSlowDisk(_ now: Instant, among ready: [Follower]) -> Transfer?
    {
        guard now >= nextSlowAttempt, let best = ready.first(where: { $0.quicker.isLasting })
        else { return nil }
        slowTransferMilliseconds = writes.milliseconds
        // Whoever sees the new leader must find the reason in the metrics.
        slowDiskMilliseconds = max(slowDiskMilliseconds, writes.milliseconds ?? 0)
        recoveredWrites = Streak()
        probationEnd = now.advanced(byMilliseconds: Self.probationMilliseconds)
        // A transfer that fails holds the writes for an election timeout.
        let stable = stableMilliseconds
        nextSlowAttempt = now.advanced(byMilliseconds: slowAttempts.wait(stable, at: now))
        slowAttempts.attempted(after: stable, at: now)
        return (best.id, .slowDisk)
    }

    private mutating func transferForPriority(_ now: Instant, among ready: [Follower]) -> Transfer?
    {
        let stable = stableMilliseconds
        for follower in ready where follower.candidacy.priority > settings.leaderPriority {
            guard claimAttempt(for: follower.id, since: follower.stableSince, wait: stable, now)
            else { continue }
            return (follower.id, .priority)
        }
        return nil
    }

    /// A leader that runs etcd knows no priorities, so a preferred member asks it for a transfer.
    /// It waits longer than a leader would, because it cannot remember its own crashes.
    private mutating func requestForPriority(_ now: Instant, _ raft: RaftStatus) -> Transfer? {
        guard settings.leaderPriority > 0, canReplaceEtcd(raft), let since = leader?.stableSince
        else { return nil }
        let wait = 2 * stableMilliseconds
        guard claimAttempt(for: raft.id, since: since, wait: wait, now) else { return nil }
        leader?.stableSince = now
        return (raft.id, .ownPriority)
    }

    private func canReplaceEtcd(_ raft: RaftStatus) -> Bool {
        guard let leader, leader.id == raft.leader, leader.stated == nil else { return false }
        return candidacy.isHealthy && !isCatchingUp && raft.confState.voters.contains(raft.id)
    }

    /// Returns true, and counts an attempt, if the member has been stable for `wait` milliseconds,
    /// doubled for each recent attempt.
    private mutating func claimAttempt(
        for id: MemberID, since: Instant, wait: UInt64, _ now: Instant
    ) -> Bool {
        var attempts = priorityAttempts[id] ?? Backoff()
        guard now >= since.advanced(byMilliseconds: attempts.wait(wait, at: now)) else {
            return false
        }
        attempts.attempted(after: wait, at: now)
        priorityAttempts[id] = attempts
        if let place = followers.firstIndex(where: { $0.id == id }) {
            followers[place].stableSince = now
        }
        return true
    }
}
