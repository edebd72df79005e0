//  Decides whether another member should lead (Threads.md, "When the leader changes"). It only
//  starts transfers, so a wrong decision costs time, but cannot break a guarantee of Raft.

import DequeModule
import EtcdMembership
import Raft
import RuntimeCore

/// Chooses the best leader by comparing the health, disk latency and priority of the members.
///
/// A leader measures its own WAL writes, and for each follower the time from an append to its
/// acknowledgement. A follower's time includes the network and the leader's own delays. So a
/// follower with an equal disk never looks faster, and leadership cannot bounce between two members
/// that each find the other faster.
struct LeaderChoice {
    /// The reason for a leadership transfer. The raw value appears in the log message.
    enum Reason: String {
        case stop = "member is stopping"
        case fullDisk = "disk is full"
        case fullMemory = "memory is full"
        case stall = "member has stalled"
        case slowDisk = "disk is slow"
        case otherData = "a majority contradicts this member's data"
        case priority = "another member has a higher priority"
        case ownPriority = "this member has a higher priority"

        var isFault: Bool {
            [.fullDisk, .fullMemory, .stall, .slowDisk, .otherData].contains(self)
        }
    }

    typealias Transfer = (to: MemberID, reason: Reason)

    private static let periodMilliseconds: UInt64 = 1_000
    /// If a slow disk recovers within this time, the transfer was not worth it. For the next
    /// `backOffSeconds`, a leader's disk must then be slow for this long before the leader
    /// transfers its leadership.
    private static let episodeMilliseconds: UInt64 = 30_000
    private static let backOffSeconds: UInt64 = 600

    /// `MemoryCensus.lacksMemory`, which the caller sets before each tick.
    var lacksMemory = false

    private let settings: ConsensusRole.Settings
    private let sensors: ConsensusRole.Sensors
    private let status: ReplicaStatus
    private let startedAt: Instant
    private var stalls: StallMonitor
    private var disk = DiskMonitor()
    private var candidacy: LeaderCandidacy
    private var isStopping = false
    private var periodEnd: Instant
    /// The commit index at the end of the last period. A follower that lacks it is catching up.
    private var earlierCommit = LogIndex(0)
    /// The end of the back-off for slow disks. Members pass it on in heartbeats, so that it
    /// outlasts terms and restarts.
    private var backOffEnd = Instant(nanoseconds: 0)

    /// The term that this member leads, to which the next four properties belong.
    private var ledTerm: Term?
    private var followers: [FollowerRecord] = []
    /// The members to which a transfer has been attempted. Cleared when all have been tried.
    private var attempted: Set<MemberID> = []
    private var slowAttempts = Backoff()
    private var nextSlowAttempt = Instant(nanoseconds: 0)

    /// The sender of the last heartbeat, and since when both it and this member have been stable.
    private var leader: (id: MemberID, stated: LeaderCandidacy?, stableSince: Instant)?
    /// Whether this member still lacked committed entries after the last append that it received.
    private var isCatchingUp = false
    /// The back-off of priority transfers, by target member. It outlasts terms, so that a member
    /// that keeps failing is tried less and less often.
    private var priorityAttempts: [MemberID: Backoff] = [:]

    init(
        settings: ConsensusRole.Settings, sensors: ConsensusRole.Sensors, status: ReplicaStatus,
        now: Instant
    ) {
        self.settings = settings
        self.sensors = sensors
        self.status = status
        startedAt = now
        periodEnd = now.advanced(byMilliseconds: Self.periodMilliseconds)
        stalls = StallMonitor(electionMilliseconds: settings.electionMilliseconds)
        candidacy = LeaderCandidacy(priority: min(settings.leaderPriority, 0))
    }

    private var election: UInt64 { settings.electionMilliseconds }
    /// How long a member must have been stable before it leads because of its priority.
    private var stableMilliseconds: UInt64 { 10 * election }

    // MARK: observations

    /// Records that the WAL role and the followers have been given the entries of a `Ready`.
    mutating func beginWrite(_ ready: Ready, at now: Instant) {
        guard let last = ready.entries.last else { return }
        disk.writes.begin(ready.number, at: now)
        for place in followers.indices {
            followers[place].writes.begin(last.index.rawValue, at: now)
        }
    }

    /// Records that the `Ready`s up to this number are durable.
    mutating func finishWrite(_ number: UInt64, at now: Instant) {
        disk.writes.finish(upTo: number, at: now)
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
        if message.hasCandidacy, let stated = LeaderCandidacy(message) {
            backOff(seconds: UInt64(stated.backOffSeconds), now)
        }
        guard message.kind == .heartbeatResponse || message.kind == .appendResponse,
            message.term == term
        else { return }
        lead(term)
        let place = followers.firstIndex { $0.id == message.from } ?? followers.count
        if place == followers.count { followers.append(FollowerRecord(message.from, now: now)) }
        followers[place].receive(message, at: now)
    }

    /// Returns the health that a follower has just reported. It is empty if there is no report.
    func health(of id: MemberID) -> MemberHealth {
        followers.first { $0.id == id }?.stated?.health ?? []
    }

    /// Returns the messages, with this member's priority and health added to heartbeats and
    /// heartbeat responses.
    func addingCandidacy(to messages: [Message]) -> [Message] {
        var result = messages
        for place in result.indices where result[place].hasCandidacy {
            result[place].vote = candidacy.field
            if result[place].kind == .heartbeat { result[place].outages = status.ownOutages }
        }
        return result
    }

    /// Sets the term that this member leads (`nil` for none), and resets the per-term state if the
    /// term has changed.
    private mutating func lead(_ term: Term?) {
        guard term != ledTerm else { return }
        ledTerm = term
        followers = []
        attempted = []
        slowAttempts = Backoff()
        nextSlowAttempt = Instant(nanoseconds: 0)
    }

    /// Extends the back-off for slow disks to `seconds` from now. Ignores extensions of up to five
    /// seconds, because otherwise message delays would prolong the back-off forever.
    private mutating func backOff(seconds: UInt64, _ now: Instant) {
        let end = now.advanced(byMilliseconds: 1_000 * min(seconds, Self.backOffSeconds))
        if end > max(backOffEnd, now).advanced(byMilliseconds: 5_000) { backOffEnd = end }
    }

    // MARK: this member

    /// Records a tick, publishes the health of this member, and returns the transfer that the
    /// caller must start, if any.
    ///
    /// - Parameters:
    ///   - candidates: `RawNode.transferCandidates`.
    ///   - writes: the unfinished writes, oldest first.
    mutating func tick(
        _ now: Instant, raft: RaftStatus, candidates: [MemberID], writes: Deque<OutstandingReady>,
        isWALFull: Bool
    ) -> Transfer? {
        lead(raft.raftState == .leader ? raft.term : nil)
        let silenceMax = election / 2
        followers.removeAll { now > $0.heardAt.advanced(byMilliseconds: silenceMax) }
        for place in followers.indices where !isReachable(followers[place]) {
            followers[place].stableSince = now
        }
        if leader?.id != raft.leader { leader = nil }
        let progressAt = stalls.tick(
            now, raft: raft, applied: status.applied, applyNanoseconds: sensors.applyNanoseconds(),
            writes: writes)
        // A full disk does not count as a stall: it is reported separately, and a restart would not
        // help.
        status.publishProgress(at: isWALFull ? now : progressAt)
        status.publish(waitedMilliseconds: isWALFull ? 0 : stalls.waitedMilliseconds)
        status.publish(restoresSnapshot: stalls.isRestoring)
        let endsPeriod = now >= periodEnd
        if endsPeriod { endPeriod(now) }
        defer {
            if endsPeriod { earlierCommit = raft.commit }
            // Publish after the decision, so that the metrics explain a change of leader.
            assess(now, raft, oldestWrite: writes.first?.since, isWALFull: isWALFull)
        }

        guard raft.raftState == .leader else { return requestForPriority(now, raft) }
        guard raft.leadTransferee == .none else { return nil }
        if isStopping { return attempt(.stop, raft) { _ in true } }
        if isWALFull { return attempt(.fullDisk, raft) { candidates.contains($0.id) } }
        if let transfer = transferForStall(now, raft, among: candidates) { return transfer }
        if !status.may(.lead) { return transferToReady(.otherData, now, raft) }
        guard endsPeriod, settings.changesLeaderProactively else { return nil }
        // If the successor needs this member's vote, the vote must reach the disk in time.
        let ready = followers.count { isReady($0, raft) }
        let needsOwnVote = ready <= raft.confState.voters.count / 2
        if needsOwnVote, (disk.writes.milliseconds ?? 0) > election / 2 { return nil }
        if lacksMemory { return transferToReady(.fullMemory, now, raft) }
        return transferForSlowDisk(now, raft) ?? transferForPriority(now, raft)
    }

    /// Records that this member is about to stop, and returns the first transfer, if any.
    mutating func stop(_ raft: RaftStatus) -> Transfer? {
        isStopping = true
        candidacy.health.insert(.stopping)
        guard raft.raftState == .leader, raft.leadTransferee == .none else { return nil }
        return attempt(.stop, raft) { _ in true }
    }

    private mutating func endPeriod(_ now: Instant) {
        periodEnd = now.advanced(byMilliseconds: Self.periodMilliseconds)
        let gaveWayAt = disk.transfer?.at
        let own = disk.endPeriod(at: now)
        if let gaveWayAt, disk.transfer == nil,
            now <= gaveWayAt.advanced(byMilliseconds: Self.episodeMilliseconds)
        {
            backOff(seconds: Self.backOffSeconds, now)
        }
        // The heartbeat interval serves as an estimate of the round-trip time.
        let keepUpLimit = settings.tickMilliseconds + 2 * (disk.writes.milliseconds ?? 0)
        for place in followers.indices {
            followers[place].endPeriod(limit: keepUpLimit, at: now)
            guard let own, let time = followers[place].writes.milliseconds else { continue }
            // A member whose writes take longer would hardly win an election.
            let isQuicker =
                time <= election / 2 && !stalls.isBusy(at: now)
                && own >= max(DiskMonitor.slowMilliseconds, DiskMonitor.slowFactor * time)
            followers[place].quicker.record(isQuicker, at: now)
        }
    }

    /// Updates the health that this member reports in heartbeats and publishes in `status`.
    private mutating func assess(
        _ now: Instant, _ raft: RaftStatus, oldestWrite: Instant?, isWALFull: Bool
    ) {
        var own: MemberHealth = isStopping ? .stopping : []
        if isWALFull { own.insert(.full) }
        if disk.transfer != nil { own.insert(.slow) }
        status.publish(health: own)
        // A member hides a positive priority right after startup. This change lets the leader
        // notice even the quickest restart.
        let isNew = now < startedAt.advanced(byMilliseconds: election)
        let links = otherLinks(raft)
        candidacy = LeaderCandidacy(
            priority: isNew ? min(settings.leaderPriority, 0) : settings.leaderPriority,
            health: status.health(at: now, stallMilliseconds: election)
                .union(stalls.isRestoring ? .restoring : []),
            callers: UInt8(clamping: links.count(where: \.inbound)),
            backOffSeconds: UInt16(backOffEnd.nanoseconds(since: now) / 1_000_000_000),
            lacksMemory: lacksMemory)
        let slow = disk.slowMilliseconds(at: now)
        let isOneWay = links.contains { $0.inbound != $0.outbound }
        if !candidacy.isHealthy || slow > 0 || isOneWay { leader?.stableSince = now }

        let hasHealthyLeader = leader.map { ($0.stated ?? .standard).health.isEmpty } ?? false
        status.publish(
            hasApplyStalled: hasHealthyLeader && !isWALFull && stalls.isApplyOverdue(now: now))
        let waited = now.nanoseconds(since: oldestWrite ?? now) / 1_000_000
        let hanging = waited >= election ? waited : 0
        status.publish(slowDiskMilliseconds: isWALFull ? 0 : max(hanging, slow))
    }

    private func otherLinks(_ raft: RaftStatus) -> [PeerLink] {
        raft.confState.allMembers.filter { $0 != raft.id }.compactMap(sensors.link)
    }

    // MARK: the successor

    /// Returns the best successor among the voters that are not stopping and satisfy `isSuitable`.
    /// Every transfer that a leader begins by itself goes to such a member.
    ///
    /// The criteria are, in this order: reachable, healthy, ready, keeping up with writes, the
    /// highest priority, and the longest Raft log.
    private func successor(_ raft: RaftStatus, where isSuitable: (FollowerRecord) -> Bool)
        -> FollowerRecord?
    {
        func rank(_ follower: FollowerRecord) -> (Int, Int8, LogIndex) {
            let merits = [
                isReachable(follower), follower.candidacy.isHealthy, isReady(follower, raft),
                follower.keepsUp,
            ]
            let match = raft.progress.first { $0.id == follower.id }?.match ?? 0
            return (merits.reduce(0) { 2 * $0 + ($1 ? 1 : 0) }, follower.candidacy.priority, match)
        }
        return followers.filter { follower in
            raft.confState.voters.contains(follower.id)
                && !follower.candidacy.health.contains(.stopping) && isSuitable(follower)
        }.max { rank($0) < rank($1) }
    }

    /// Returns whether this member and the follower can connect to each other, and the follower has
    /// incoming connections from at least as many members as this member has. This matters because
    /// followers must connect to their leader to forward keep-alives.
    private func isReachable(_ follower: FollowerRecord) -> Bool {
        guard let link = sensors.link(follower.id) else { return true }
        let callers = follower.candidacy.callers
        return link.inbound && link.outbound && (callers == 0 || callers >= candidacy.callers)
    }

    /// Whether the follower is a healthy and reachable voter that receives entries as they come.
    private func isReady(_ follower: FollowerRecord, _ raft: RaftStatus) -> Bool {
        guard let progress = raft.progress.first(where: { $0.id == follower.id }) else {
            return false
        }
        return follower.candidacy.isHealthy && isReachable(follower) && !progress.isLearner
            && progress.state == .replicate && progress.match >= min(earlierCommit, raft.commit)
            // A follower that runs etcd does not report this itself.
            && status.mayLead(follower.id)
    }

    /// Returns an urgent transfer to a suitable member that has not been tried yet. A transfer
    /// lasts one election timeout at most; if it fails, the next call chooses another member.
    private mutating func attempt(
        _ reason: Reason, _ raft: RaftStatus, where isSuitable: (FollowerRecord) -> Bool
    ) -> Transfer? {
        let untried = successor(raft) { !attempted.contains($0.id) && isSuitable($0) }
        guard let next = untried ?? successor(raft, where: isSuitable) else { return nil }
        if untried == nil { attempted = [] }
        attempted.insert(next.id)
        return (next.id, reason)
    }

    /// Returns the member that should lead before the current leader is removed; `nil` if this
    /// member knows none, or if the leader will choose one.
    func successorBeforeRemoval(_ raft: RaftStatus) -> MemberID? {
        guard raft.raftState == .leader else { return canReplaceEtcd(raft) ? raft.id : nil }
        return successor(raft) { _ in true }?.id
    }

    private mutating func transferForStall(
        _ now: Instant, _ raft: RaftStatus, among candidates: [MemberID]
    ) -> Transfer? {
        // This matches etcd, which sends no heartbeats while its WAL hangs, and so loses
        // leadership.
        if stalls.doesWALHang(now: now) {
            return attempt(.stall, raft) { candidates.contains($0.id) }
        }
        let patience = 2 * election
        guard settings.changesLeaderProactively,
            stalls.hasLedWithoutApplying(for: patience, now: now)
        else { return nil }
        // A follower that runs etcd does not report its health, so the leader waits longer.
        let isOverdue = stalls.hasLedWithoutApplying(for: stalls.requestMilliseconds, now: now)
        let better = followers.filter { follower in
            let isStable = now >= follower.stableSince.advanced(byMilliseconds: patience)
            return candidates.contains(follower.id) && follower.candidacy.health.isEmpty
                && isReachable(follower) && (isOverdue || (follower.stated != nil && isStable))
        }.map(\.id)
        return attempt(.stall, raft) { better.contains($0.id) }
    }

    private mutating func transferForSlowDisk(_ now: Instant, _ raft: RaftStatus) -> Transfer? {
        let wait = now < backOffEnd ? Self.episodeMilliseconds : DiskMonitor.lastingMilliseconds
        let best = successor(raft) { isReady($0, raft) && $0.quicker.milliseconds >= wait }
        guard let best, now >= nextSlowAttempt else { return nil }
        disk.gaveWay(at: now)
        delayNextAttempt(now)
        return (best.id, .slowDisk)
    }

    private mutating func transferToReady(_ reason: Reason, _ now: Instant, _ raft: RaftStatus)
        -> Transfer?
    {
        let ready = followers.filter { isReady($0, raft) }.map(\.id)
        guard now >= nextSlowAttempt,
            let transfer = attempt(reason, raft, where: { ready.contains($0.id) })
        else { return nil }
        delayNextAttempt(now)
        return transfer
    }

    /// Backs off, because a transfer that fails blocks writes for an election timeout.
    private mutating func delayNextAttempt(_ now: Instant) {
        let stable = stableMilliseconds
        nextSlowAttempt = now.advanced(byMilliseconds: slowAttempts.wait(stable, at: now))
        slowAttempts.attempted(after: stable, at: now)
    }

    // MARK: priorities

    private mutating func transferForPriority(_ now: Instant, _ raft: RaftStatus) -> Transfer? {
        let wait = stableMilliseconds
        let best = successor(raft) { follower in
            isReady(follower, raft) && follower.candidacy.priority > settings.leaderPriority
                && isDue(follower.id, since: follower.stableSince, wait: wait, now)
        }
        guard let place = followers.firstIndex(where: { $0.id == best?.id }) else { return nil }
        priorityAttempts[followers[place].id, default: Backoff()].attempted(after: wait, at: now)
        followers[place].stableSince = now
        return (followers[place].id, .priority)
    }

    /// Returns a transfer to this member if it has a positive priority and the leader runs etcd,
    /// which knows no priorities. The member waits twice as long as a leader that runs etcd-swift
    /// would. Such a leader backs off from a member that keeps crashing, but a member cannot
    /// remember its own crashes.
    private mutating func requestForPriority(_ now: Instant, _ raft: RaftStatus) -> Transfer? {
        let wait = 2 * stableMilliseconds
        guard settings.leaderPriority > 0, settings.changesLeaderProactively, canReplaceEtcd(raft),
            let since = leader?.stableSince, isDue(raft.id, since: since, wait: wait, now)
        else { return nil }
        priorityAttempts[raft.id, default: Backoff()].attempted(after: wait, at: now)
        leader?.stableSince = now
        return (raft.id, .ownPriority)
    }

    private func canReplaceEtcd(_ raft: RaftStatus) -> Bool {
        guard let leader, leader.id == raft.leader, leader.stated == nil else { return false }
        return candidacy.isHealthy && !isCatchingUp && raft.confState.voters.contains(raft.id)
            && otherLinks(raft).allSatisfy { $0.inbound == $0.outbound }
    }

    /// Whether the member has been stable for `wait` milliseconds, doubled for each recent attempt.
    private func isDue(_ id: MemberID, since: Instant, wait: UInt64, _ now: Instant) -> Bool {
        let doubled = priorityAttempts[id]?.wait(wait, at: now) ?? wait
        return now >= since.advanced(byMilliseconds: doubled)
    }

    // MARK: a leader that refuses connections

    /// Returns whether a refused connection indicates that the leader's process has ended.
    ///
    /// Returns false while a connection that the leader has opened is still up, because the refusal
    /// then came from a proxy or a firewall. Also returns false if this member is not connected to
    /// a quorum.
    func hasLeaderEnded(_ raft: RaftStatus) -> Bool {
        guard settings.changesLeaderProactively, sensors.link(raft.leader)?.inbound != true else {
            return false
        }
        let linked = raft.confState.voters.count { voter in
            voter == raft.id || sensors.link(voter).map { $0.inbound || $0.outbound } ?? true
        }
        return linked > raft.confState.voters.count / 2
    }
}

extension Message {
    fileprivate var hasCandidacy: Bool { kind == .heartbeat || kind == .heartbeatResponse }
}
