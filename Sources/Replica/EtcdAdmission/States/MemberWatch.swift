//  The state `member`: the roles run, and the member looks out for reasons to stop them.

import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdRequests
import EtcdServer
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore
import Synchronization

/// Completes repairs, follows a member that is behind, and tells the operator about members of
/// another history (History.md). The transport keeps histories apart, and connects again when a
/// peer returns with other files.
struct MemberWatch: AdmissionState {
    private static let pollMilliseconds: UInt64 = 100
    private static let surveyMilliseconds: UInt64 = 1_000
    /// Connections may be older than the knowledge of a history, so the peers are asked now and
    /// then in any case.
    private static let idleSurveySeconds = 15
    private static let reminderSeconds = 60
    /// So long without a leader is no ordinary election.
    private static let electionSeconds = 10
    /// After so long without a leader, a member that is behind says that the quorum lacks it.
    private static let quorumSeconds = 5

    private let opened: OpenedMember
    private var isReturning: Bool
    private var nextSurvey: Instant?
    private var lastSurvey: Instant?
    /// The result of the last survey.
    private var notice: Notice?
    private var leaderlessSince: Instant?
    private var lastWarning: (urls: [String], time: Instant)?
    /// The callers that were no members at the last survey.
    private var strangers: Set<String> = []
    private var lastTransfer: Instant?
    /// Whether the log ends before the database, and the quorum that was to refill it is gone.
    private var needsRepair = false
    /// When a conflict with the leader was noticed, and the hash of the keys then.
    private var conflict: (since: Instant, hash: HashKVResponse?)?

    init(_ opened: OpenedMember, _ local: LocalMember) {
        (self.opened, isReturning) = (opened, local.record.phase != .idle)
    }

    mutating func step(_ round: Round) throws -> Admission.Transition {
        let (local, status) = (round.local, opened.replica.status)
        if let damage = status.damage {
            return .stop(.failed(BootstrapError(description: damage.description, damage: damage)))
        }
        // A volume has been mounted over the directory with which the member waits.
        if round.record.abstention != nil, let record = try? local.files.readRecord(),
            record.abstention == nil, !local.isServing
        {
            local.logger.info("the data directory has changed; starting with it")
            return .stop(.repaired)
        }
        if local.isServing, status.abstains {
            // Its machine has been reverted with its memory. The next start catches up.
            local.abstain(.lostEntries)
            return .stop(.repaired)
        }
        followAbstention(local)
        if status.conflictsWithLeader != (conflict != nil) {
            conflict =
                conflict == nil ? (round.now, try? opened.replica.v3.reader.hashKV(at: 0)) : nil
            return .wait(milliseconds: 0, notice)
        }
        if nextSurvey.map({ $0 <= round.now }) == true
            || !opened.strangers(among: round.callers).isSubset(of: strangers)
        {
            if try hasConflictEnded(round) {
                try local.update { $0.conflict = nil }
                return .stop(.repaired)
            }
            if let conflict = try askPeers(round) {
                local.recordConflict(conflict)
                return .stop(.otherHistory)
            }
            if needsRepair {
                try local.update { $0.fetchedIndex = nil }
                return .stop(.repaired)
            }
            // A member that still lists this address calls again before the next survey.
            local.status.withLock { $0.callers = [] }
            nextSurvey = nil
        }
        nextSurvey = nextSurvey ?? round.now.advanced(byMilliseconds: Self.surveyMilliseconds)
        if local.isServing, exchange(&isReturning, with: false) {
            finish(local) { try $0.finish() }
        }
        if let healed = status.takeHealedLog() {
            finish(local) { try $0.setAside(healed, at: local.unixSeconds) }
        }
        return .wait(milliseconds: Self.pollMilliseconds, notice)
    }

    private func finish(_ local: LocalMember, _ cleanUp: (RepairFiles) throws -> Void) {
        do {
            try local.change(cleanUp)
        } catch {
            local.logger.warning(
                "cannot clean up after the repair", metadata: ["error": "\(error)"])
        }
        var metadata = local.asideField
        metadata["local-member-id"] = "\(opened.id)"
        local.logger.warning("repaired the member; check its disk", metadata: metadata)
    }

    // MARK: Peers

    /// Asks the peers if there is a reason. Returns the conflict for which this member must stop
    /// serving clients, if there is one.
    private mutating func askPeers(_ round: Round) throws -> Notice? {
        let local = round.local
        let status = local.status.withLock { $0 }
        if !status.isIdentified {
            _ = try round.identity(of: opened, listed: opened.cluster.members)
        }
        strangers = opened.strangers(among: round.callers)
        let original = OriginalCluster(
            try round.surveyCallers(except: opened.cluster.members), of: opened, round)
        if let original, original.excludesService { return original.notice }
        let conflictsWithLeader = opened.replica.status.conflictsWithLeader
        // A learner never campaigns, and so keeps the id of a leader that is gone.
        let leader = opened.replica.status.leader
        let hasLeader = leader == opened.id || opened.peers.activeSince(leader) != nil
        leaderlessSince = hasLeader ? nil : leaderlessSince ?? round.now
        let isLeaderless = leaderlessSince.map(round.seconds) ?? 0 >= Self.electionSeconds
        (notice, lastSurvey) = (nil, lastSurvey ?? round.now)
        guard
            !status.isServing || isLeaderless || conflictsWithLeader || !status.waitingPeers.isEmpty
                || opened.others.contains(where: { opened.peers.activeSince($0.id) == nil })
                || lastSurvey.map(round.seconds) ?? 0 >= Self.idleSurveySeconds
                || original != nil || opened.replica.status.abstains
        else { return nil }
        // The log of a member that is behind may not name its peers yet.
        let further = status.abstention == nil ? [] : Array(strangers)
        let (survey, own) = (try round.survey(around: opened, and: further), opened.holdings)
        let peers = survey.reports.filter { $0.clusterID == 0 || $0.clusterID == opened.clusterID }
        lastSurvey = round.now
        func differs(_ peer: PeerReport) -> Bool {
            peer.holdings.history.differs(from: own.history)
                || conflictsWithLeader && peer.isRunning
        }
        let voters = opened.cluster.members.voters
        // A member that serves gives those that do not respond the benefit of the doubt.
        let allies = voters.count { voter in
            peers[voter].map { !differs($0) } ?? (status.isServing || voter.id == opened.id)
        }
        let others = peers.filter(differs)
        if !others.isEmpty, conflictsWithLeader || allies <= voters.count / 2 {
            notice = try round.conflict(of: own, with: others)
            return status.isServing ? notice : nil
        }
        if isLeaderless {
            let missing = opened.others.filter { opened.peers.activeSince($0.id) == nil }
            notice = .noMajority(missing, survey, of: opened.clusterID)
        }
        if opened.replica.status.abstains { notice = waitBehind(peers, round) }
        let waiting = peers.filter { differs($0) || $0.obstacle == .otherData }
        warn(about: status.isServing ? waiting : [], original, round)
        return nil
    }

    /// Returns whether the right directories are back, so that a peer has had exactly the keys of
    /// this member. It may still refuse their snapshot, or a leader that has the term of the
    /// conflict, until it restarts.
    private func hasConflictEnded(_ round: Round) throws -> Bool {
        let replica = opened.replica
        guard let (since, hash) = conflict,
            let connected = opened.peers.activeSince(replica.status.leader),
            connected > since || replica.configuration.refusesSnapshots
        else { return false }
        let peers = try round.survey(around: opened).reports.filter(\.isRunning)
        return try round.hasOwnKeys(opened.holdings, hash: hash, against: peers) == false
    }

    /// - Parameter waiting: the peers that take no part while this member serves.
    private mutating func warn(
        about waiting: [PeerReport], _ original: OriginalCluster?, _ round: Round
    ) {
        let peers = waiting + (original?.callers ?? [])
        round.local.status.withLock { $0.waitingPeers = peers }
        let urls = peers.map(\.url)
        if let (last, time) = lastWarning, last == urls,
            round.seconds(since: time) < Self.reminderSeconds
        {
            return
        }
        lastWarning = (urls, round.now)
        if peers.isEmpty { return }
        let theirs = peers.map { "\($0.title) has \($0.holdings)" }.joined(separator: "; ")
        round.local.logger.log(
            level: original == nil ? .warning : .error,
            original == nil
                ? "a peer waits with data that this member does not continue; see its log"
                : "another cluster has a member at this address; check that this one has its data",
            metadata: ["reason": "this member has \(opened.holdings); \(theirs)"])
    }

    // MARK: A member that is behind

    /// Records that a leader has shown this member to be behind, or that it has caught up.
    private func followAbstention(_ local: LocalMember) {
        let status = opened.replica.status
        if local.isServing {
            local.recordService()
        } else if opened.startedAlone, local.abstention == nil {
            // The only voter has no leader but itself: that was one of an `OriginalCluster`.
            status.abstains = status.hasLostEntries
        } else if status.hasLostEntries || status.abstains && local.abstention == nil,
            local.abstention != .lostEntries
        {
            local.abstain(.lostEntries)
        }
    }

    /// Returns what keeps a member that abstains from catching up, or lets it vote.
    private mutating func waitBehind(_ responses: [PeerReport], _ round: Round) -> Notice? {
        let (local, status) = (round.local, opened.replica.status)
        let peers = responses.filter(opened.sharesHistory)
        let electorate = Electorate(
            localID: opened.id, own: opened.holdings,
            members: peers.first(where: \.isRunning)?.members ?? opened.cluster.members,
            peers: peers)
        if status.hasLostEntries { return waitForNextTerm(electorate, round) }
        guard status.leader == .none, var reason = local.abstention else { return nil }
        let seconds = leaderlessSince.map(round.seconds) ?? 0
        let end = LogEnd(term: opened.summary.end.term, index: electorate.own.end?.index ?? 0)
        let isContradicted = peers.contains { $0.acknowledgement?.isBeyond(end) == true }
        if isContradicted, exchange(&reason, with: .lostEntries) == .tornTail {
            local.abstain(reason)
        }
        if round.record.phase == .idle, round.record.fetchedIndex ?? 0 > end.index {
            // A leader that it elected with this short log could lack entries of its database.
            needsRepair = electorate.voting.count < electorate.members.quorum
        } else if electorate.permitsVote(
            despite: reason, isContradicted: isContradicted, seconds: seconds)
        {
            status.abstains = false
            local.logger.info("the others need this member for their quorum; voting again")
            return nil
        }
        guard reason == .lostEntries, seconds >= Self.quorumSeconds else { return notice }
        return Notice(
            .lostQuorum, "this member is behind, and the others have no leader without it; waiting",
            reason: "its vote could lose acknowledged writes. Start the other members, or put its "
                + "newer data directory back. To accept the loss of the writes that the most "
                + "recent member lacks, stop all members, and on that one run: etcd-swift recover "
                + "--data-dir DIRECTORY")
    }

    /// A leader never sends entries twice that were acknowledged to it. Any later one does.
    private mutating func waitForNextTerm(_ electorate: Electorate, _ round: Round) -> Notice {
        let leaderID = opened.replica.status.leader
        let leader = electorate.members.first { $0.id == leaderID }
        var step = "restart the leader"
        if let successor = electorate.voting.first(where: { $0.id != leaderID }) {
            let endpoint = leader?.clientURLs.first ?? "LEADER"
            step += ", or run: etcdctl --endpoints=\(endpoint) move-leader \(successor.id)"
            if round.settings.mayHealItself, electorate.voting.count >= electorate.members.quorum,
                lastTransfer.map(round.seconds) ?? .max >= Self.electionSeconds
            {
                lastTransfer = round.now
                opened.handler.proposer.transferLeadership(to: successor.id)
                round.local.logger.info(
                    "asking for a leadership transfer, to catch up",
                    metadata: ["transferee-member-id": "\(successor.id)"])
            }
        }
        return Notice(
            .behind, "this member is behind, and can catch up only after an election; waiting",
            reason: "the leader \(leader?.title ?? "\(leaderID)") counts on entries that "
                + "\(round.settings.directory.root) no longer has. If a member runs on the wrong "
                + "directory, put the right one back. To take the data of the leader, \(step)")
    }
}
