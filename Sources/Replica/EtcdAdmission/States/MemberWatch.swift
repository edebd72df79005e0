//  The state `member`: the roles run, and the member looks out for reasons to stop them.

import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// The logic of `Admission` while the replica runs. It completes repairs, watches a member that is
/// catching up, and tells the operator about peers of another lineage (Admission.md). It closes no
/// connections: the transport itself rejects peers of another lineage, and reconnects when a peer
/// returns with other files.
struct MemberWatch: AdmissionState {
    /// How the keys of this member compare with those that its peers have had at its revision.
    private enum Comparison {
        case equal
        /// The peers have had other keys, or have not reached that revision.
        case different
        /// This member has no keys, or the peers have compacted at another revision.
        case impossible
    }

    private static let pollMilliseconds: UInt64 = 100
    private static let surveyMilliseconds: UInt64 = 1_000
    /// The interval of surveys when nothing seems wrong. They are needed because a connection may
    /// have been opened before its lineage was known.
    private static let idleSurveySeconds = 15
    private static let reminderSeconds = 60
    /// After this time without a leader, the member reports that it waits for a quorum.
    private static let electionSeconds = 10
    /// After this time without a leader, a member that is behind reports `lost-quorum`.
    private static let quorumSeconds = 5

    private let opened: OpenedMember
    private var isReturning: Bool
    private var nextSurvey: Instant?
    private var lastSurvey: Instant?
    /// The result of the last survey.
    private var notice: Notice?
    private var leaderlessSince: Instant?
    private var lastWarning: (urls: [String], time: Instant)?
    /// The peer URLs of processes that had connected at the last survey, but are not members.
    private var strangers: Set<String> = []
    private var lastTransfer: Instant?
    private var transfers = 0
    /// Whether the WAL ends before the database, and the quorum that should have sent the lost
    /// entries is gone.
    private var needsRepair = false
    /// When a conflict with the leader was noticed.
    private var conflictSince: Instant?
    /// The hash of this member's keys, with its revision. Set only while the member accepts no
    /// entries from its leader.
    private var ownHash: (revision: Int64, hash: HashKVResponse?)?
    /// The result of comparing `ownHash` with the peers, kept while the member waits for the next
    /// term.
    private var comparison: Comparison?
    /// Whether this process has found that its keys differ from the peers'. It is kept because a
    /// later compaction may hide the difference.
    private var hasFoundDifference = false

    init(_ opened: OpenedMember, _ local: LocalMember) {
        self.opened = opened
        isReturning = local.disk.record.phase != .idle
    }

    mutating func step(_ round: Round) throws -> Admission.Transition {
        let local = round.local
        let status = opened.replica.status
        if let corruption = status.corruption {
            return .stop(
                .failed(BootstrapError(description: corruption.description, corruption: corruption))
            )
        }
        // The record on disk has changed: a volume has been mounted over the directory of the
        // waiting member.
        if round.record.abstention != nil, let record = try? local.disk.files.readRecord(),
            record.abstention == nil, !local.isServing
        {
            local.logger.info("the data directory has changed; starting with it")
            return .stop(.repaired)
        }
        if local.isServing, !status.may(.vote) {
            // A serving member has lost entries: its machine was reverted to a snapshot with its
            // memory. It catches up after a restart.
            local.voting.suspend(of: opened, .lostEntries)
            return .stop(.repaired)
        }
        followAbstention(local)
        // After a write error, the next step tries again.
        try? local.disk.update { $0.verdict = status.standing.ownVerdict }
        conflictSince = status.conflictsWithLeader ? conflictSince ?? round.now : nil
        // A round may run several times, and must not read all keys each time.
        if updateOwnHash() { return .wait(milliseconds: 0, notice) }
        if nextSurvey.map({ $0 <= round.now }) == true
            || !opened.strangers(among: round.callers).isSubset(of: strangers)
        {
            if try hasConflictEnded(round) {
                try local.disk.update { $0.conflict = nil }
                return .stop(.repaired)
            }
            if let conflict = try askPeers(round) {
                local.disk.recordConflict(conflict)
                return .stop(.otherLineage)
            }
            if needsRepair {
                try local.disk.update { $0.fetchedIndex = nil }
                return .stop(.repaired)
            }
            // Forget the callers. A member that still lists this address connects again before the
            // next survey.
            local.contacts.forgetCallers()
            nextSurvey = nil
        }
        nextSurvey = nextSurvey ?? round.now.advanced(byMilliseconds: Self.surveyMilliseconds)
        if local.isServing, exchange(&isReturning, with: false) {
            finish(local) { try $0.finish() }
        }
        if let healed = status.takeHealedWAL() {
            finish(local) { try $0.setAside(healed, at: local.unixSeconds) }
        }
        return .wait(milliseconds: Self.pollMilliseconds, notice)
    }

    private func finish(_ local: LocalMember, _ cleanUp: (RepairFiles) throws -> Void) {
        do {
            try local.disk.change(cleanUp)
        } catch {
            local.logger.warning(
                "cannot clean up after the repair", metadata: ["error": "\(error)"])
        }
        var metadata = local.disk.asideField
        metadata["local-member-id"] = "\(opened.id)"
        local.logger.warning("repaired the member; check its disk", metadata: metadata)
    }

    // MARK: Peers

    /// Surveys the peers if something seems wrong, or if the last survey is old. Returns the
    /// conflict for which this member must stop serving clients, if there is one.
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
        let conflictsWithLeader = opened.replica.status.conflictsWithLeader || lacksRestore
        // A learner never campaigns, and so keeps the ID of a leader that is gone.
        let leader = opened.replica.status.leader
        let hasLeader = leader == opened.id || opened.peers.activeSince(leader) != nil
        leaderlessSince = hasLeader ? nil : leaderlessSince ?? round.now
        let isLeaderless = leaderlessSince.map(round.seconds) ?? 0 >= Self.electionSeconds
        notice = nil
        lastSurvey = lastSurvey ?? round.now
        guard
            !status.isServing || isLeaderless || conflictsWithLeader
                || local.contacts.waiting.withLock({ !$0.isEmpty })
                || opened.others.contains(where: { opened.peers.activeSince($0.id) == nil })
                || lastSurvey.map(round.seconds) ?? 0 >= Self.idleSurveySeconds
                || original != nil || !opened.replica.status.may(.vote)
        else { return nil }
        // The WAL of a member that is behind may not name its peers yet.
        let listed = round.settings.initialMembers.filter { $0.name != round.settings.name }
        let known = opened.others.isEmpty ? listed.flatMap(\.peerURLs) : []
        let further = local.voting.abstention == nil ? [] : known + strangers
        let survey = try round.survey(around: opened, and: further)
        let own = opened.dataSummary
        let peers = survey.reports.filter { $0.clusterID == 0 || $0.clusterID == opened.clusterID }
        lastSurvey = round.now
        func differs(_ peer: PeerReport) -> Bool {
            peer.dataSummary.lineage.differs(from: own.lineage)
                || conflictsWithLeader && peer.isRunning
        }
        let voters = opened.cluster.members.voters
        // A serving member counts unreachable voters as agreeing with it.
        let allies = voters.count { voter in
            peers[voter].map { !differs($0) } ?? (status.isServing || voter.id == opened.id)
        }
        let others = peers.filter(differs)
        // A peer that runs etcd reports no lineage, so it counts as agreeing, but it may follow a
        // leader of the other lineage.
        let isLeftOut =
            isLeaderless
            && others.contains { peer in
                let theirs = peer.members.voters.map(\.id)
                return peer.canWrite && theirs.contains(peer.member) && theirs.contains(opened.id)
            }
        if !others.isEmpty, conflictsWithLeader || isLeftOut || allies <= voters.count / 2 {
            notice = try round.conflict(of: own, with: others)
            return status.isServing ? notice : nil
        }
        if isLeaderless {
            let missing = opened.others.filter { opened.peers.activeSince($0.id) == nil }
            notice = .noMajority(missing, survey, of: opened.clusterID)
        }
        if !opened.replica.status.may(.vote) { notice = try waitBehind(peers, round) }
        let waiting = peers.filter { differs($0) || $0.situation == .otherData }
        warn(about: status.isServing ? waiting : [], original, round)
        return nil
    }

    /// Whether this member has started empty while its peers, which run etcd 3.6 or later, were
    /// restored from a backup. No Raft entry sets the cluster version then, so this member would
    /// never begin to serve.
    private var lacksRestore: Bool {
        opened.replica.members.clusterVersion == nil
            && opened.replica.status.standing.differingMembers().contains(opened.id)
    }

    /// Logs, at most once a minute, the peers whose data conflicts with this member's.
    ///
    /// - Parameter waiting: the peers that wait because of such a conflict while this member
    ///   serves.
    private mutating func warn(
        about waiting: [PeerReport], _ original: OriginalCluster?, _ round: Round
    ) {
        let peers = waiting + (original?.callers ?? [])
        round.local.contacts.waiting.withLock { $0 = peers }
        let urls = peers.map(\.url)
        if let (last, time) = lastWarning, last == urls,
            round.seconds(since: time) < Self.reminderSeconds
        {
            return
        }
        lastWarning = (urls, round.now)
        if peers.isEmpty { return }
        let theirs = peers.map { "\($0.title) has \($0.dataSummary)" }.joined(separator: "; ")
        round.local.logger.log(
            level: original == nil ? .warning : .error,
            original == nil
                ? "a peer waits because its data conflicts with this member's; see its log"
                : "another cluster has a member at this address; check that this one has its data",
            metadata: ["reason": "this member has \(opened.dataSummary); \(theirs)"])
    }

    // MARK: Keys

    /// Hashes the keys if a comparison will need that, and returns whether it has done so.
    private mutating func updateOwnHash() -> Bool {
        let status = opened.replica.status
        let reader = opened.replica.v3.reader
        guard status.conflictsWithLeader || status.hasLostEntries else {
            ownHash = nil
            comparison = nil
            return false
        }
        let revision = reader.currentRevision
        if status.applied < status.committed || ownHash?.revision == revision { return false }
        ownHash = (revision, try? reader.hashKV(at: 0))
        return true
    }

    /// Compares this member's keys with those of its running peers. Returns `nil` while a hash is
    /// missing.
    private func compareKeys(with responses: [PeerReport], _ round: Round) throws -> Comparison? {
        let own = opened.dataSummary
        let peers = responses.filter(\.isRunning)
        guard let (revision, hash) = ownHash, revision == own.revision else { return nil }
        if own.keys == 0 { return .impossible }
        if let differ = try round.hasOwnKeys(own, hash: hash, against: peers) {
            return differ ? .different : .equal
        }
        let latest = try round.hashes(of: peers, at: 0).values
        if latest.isEmpty { return nil }
        if latest.allSatisfy({ $0.header?.revision ?? 0 < revision }) { return .different }
        return latest.contains { $0.compactRevision == hash?.compactRevision } ? nil : .impossible
    }

    /// Returns whether the conflict with the leader has ended, so that the member should restart.
    /// Until the restart, it refuses snapshots, and any leader with the term of the conflict.
    private mutating func hasConflictEnded(_ round: Round) throws -> Bool {
        let isRecorded = opened.replica.configuration.refusesSnapshots
        guard let since = conflictSince,
            let connected = opened.peers.activeSince(opened.replica.status.leader),
            connected > since || isRecorded
        else { return false }
        let result = try compareKeys(with: try round.survey(around: opened).reports, round)
        if result == .different { hasFoundDifference = true }
        // Keys that cannot be compared end a conflict only if an earlier process recorded it, and
        // this one has not found a difference itself.
        return result == .equal || result == .impossible && isRecorded && !hasFoundDifference
    }

    // MARK: A member that is behind

    /// Records that a leader has shown this member to be behind, or that it has caught up.
    private func followAbstention(_ local: LocalMember) {
        let status = opened.replica.status
        if local.isServing {
            local.disk.recordService()
        } else if opened.startedAlone, local.voting.abstention == nil {
            // A sole voter has no leader but itself. The leader that found it behind belongs to an
            // `OriginalCluster`, so do not record the abstention.
            status.updateStanding { $0.abstains = status.hasLostEntries }
        } else if status.hasLostEntries || !status.may(.vote) && local.voting.abstention == nil,
            local.voting.abstention != .lostEntries
        {
            local.voting.suspend(of: opened, .lostEntries)
        }
    }

    /// Handles a member that has stopped voting: returns a notice that says why it cannot catch up.
    /// Lets the member vote again if that is safe and the quorum needs it.
    private mutating func waitBehind(_ responses: [PeerReport], _ round: Round) throws -> Notice? {
        let local = round.local
        let status = opened.replica.status
        let peers = responses.filter(opened.sharesLineage)
        let electorate = Electorate(
            localID: opened.id, own: opened.dataSummary,
            members: peers.first(where: \.isRunning)?.members ?? opened.cluster.members,
            peers: peers)
        if status.hasLostEntries { return try waitForNextTerm(electorate, round) }
        guard status.leader == .none, var reason = local.voting.abstention else { return nil }
        let seconds = leaderlessSince.map(round.seconds) ?? 0
        let end = LogEnd(term: opened.summary.end.term, index: electorate.own.end?.index ?? 0)
        let isContradicted = peers.contains { $0.acknowledgement?.isBeyond(end) == true }
        if isContradicted, exchange(&reason, with: .lostEntries) == .tornTail {
            local.voting.suspend(of: opened, reason)
        }
        if round.record.phase == .idle, round.record.fetchedIndex ?? 0 > end.index {
            // Do not vote: a leader elected against this short WAL could lack entries that the
            // database has.
            needsRepair = electorate.voting.count < electorate.members.quorum
        } else if electorate.permitsVote(
            despite: reason, isContradicted: isContradicted, seconds: seconds)
        {
            status.updateStanding { $0.abstains = false }
            local.logger.info("the other members need this one for their quorum; voting again")
            return nil
        }
        guard reason == .lostEntries, seconds >= Self.quorumSeconds else { return notice }
        return Notice(
            .lostQuorum, "this member is behind, and its peers have no leader without it; waiting",
            reason: "the vote of this member could lose acknowledged writes. Start the other "
                + "members")
    }

    /// Returns the `behind` notice, and asks for a leadership transfer if the settings permit it.
    /// The current leader never resends entries that this member has acknowledged, but any later
    /// leader does.
    private mutating func waitForNextTerm(_ electorate: Electorate, _ round: Round) throws -> Notice
    {
        let leaderID = opened.replica.status.leader
        let root = round.settings.directory.root
        let leader = electorate.members.first { $0.id == leaderID }
        // Peers that merely lag may have reached the revision by now.
        if comparison == nil || comparison == .different {
            comparison = try compareKeys(with: electorate.peers, round) ?? comparison
        }
        let candidates = electorate.voting.filter { $0.id != leaderID }
        var step = "restart the leader"
        if !candidates.isEmpty {
            // Try the candidates in turn, because one may be unable to win, for example with a full
            // disk.
            let successor = candidates[transfers % candidates.count]
            let endpoint = leader?.clientURLs.first ?? "LEADER"
            step =
                "elect another leader; with your usual flags for TLS and --user, run: "
                + "env -u ETCDCTL_ENDPOINTS etcdctl --endpoints=\(endpoint) "
                + "move-leader \(successor.id)"
            if round.settings.mayHealItself, electorate.voting.count >= electorate.members.quorum,
                ownHash != nil, comparison != .different,
                lastTransfer.map(round.seconds) ?? .max >= Self.electionSeconds
            {
                lastTransfer = round.now
                transfers += 1
                opened.handler.proposer.transferLeadership(to: successor.id)
                round.local.logger.info(
                    "asking for a leadership transfer, to catch up",
                    metadata: ["transferee-member-id": "\(successor.id)"])
            }
        }
        let warning =
            comparison == .different
            ? "The other members have never had the keys of this member, which has "
                + "\(opened.dataSummary). The next election may overwrite them, so copy \(root) "
                + "now. " : ""
        return Notice(
            .behind, "this member is behind, and can catch up only after an election; waiting",
            reason:
                "the leader \(leader?.title ?? "\(leaderID)") expects entries that \(root) no "
                + "longer has. \(warning)If this is the right data directory, \(step)")
    }
}
