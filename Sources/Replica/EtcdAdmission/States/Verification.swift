//  The state `unverified`: the files are open, and the peers may know a reason not to vote with
//  them.

import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import Logging
import Raft
import RuntimeCore

/// Asks the peers, before the replica starts, whether this process is a copy of a member, has lost
/// entries, or has bootstrapped a second cluster. The process opens no Raft stream meanwhile, so it
/// changes nothing in its cluster.
struct Verification: AdmissionState {
    /// The pause between two readings of a peer's traffic counter. It is longer than the heartbeat
    /// interval of a stream.
    private static let identityPauseMilliseconds: UInt64 = 2_000
    private static let majorityPauseMilliseconds: UInt64 = 200
    private static let conflictPauseMilliseconds: UInt64 = 500
    /// How long a new member waits for a quorum whose members connect to it, but which it cannot
    /// reach. Host names may resolve late, but etcd also works with connections in one direction
    /// only.
    private static let oneWaySeconds = 30
    /// Members whose cluster lists this address connect to it within this time.
    private static let callSeconds = 2

    let opened: OpenedMember
    private let isForced: Bool
    /// The bytes that each process had received from this member in the previous round.
    private var traffic: [UInt64: Double]?
    private var calledSince: Instant?
    private var began: Instant?
    /// The original cluster, if this member waits because it has bootstrapped a second one.
    private var original: OriginalCluster?

    init(_ opened: OpenedMember, isForced: Bool) {
        self.opened = opened
        self.isForced = isForced
    }

    mutating func step(_ round: Round) throws -> Admission.Transition {
        let began = began ?? round.now
        self.began = began
        if round.record.conflict != nil, round.seconds(since: began) < Self.callSeconds {
            return .wait(milliseconds: Self.majorityPauseMilliseconds)
        }
        if let notice = try checkCallers(round) {
            return .wait(milliseconds: Self.conflictPauseMilliseconds, notice)
        }
        if opened.others.isEmpty {
            // Without peers there is no cluster to disturb, and the address is free to change.
            if opened.cluster.members.count == 1, !isForced { try checkJoinedCluster(round) }
            if opened.cluster.members.isEmpty { try checkNotRemoved(round) }
            round.local.status.withLock { $0.isIdentified = true }
            return admit(among: [], round)
        }
        // Also ask the callers: all initial members in a new WAL may have been replaced by now.
        let survey = try round.survey(
            around: opened, and: opened.summary.isNew ? round.callers : [])
        let peers = survey.reports.filter { $0.clusterID == opened.clusterID }
        if let transition = try checkIdentity(peers, round) { return transition }
        if opened.summary.isNew { return try checkNewWAL(peers, round) }
        return admit(among: peers, round)
    }

    /// Lets the replica start. The member does not vote yet if its admission record says so, or if
    /// a peer knows that it has acknowledged more than its WAL has.
    private func admit(among peers: [PeerReport], hasRun: Bool = false, _ round: Round)
        -> Admission.Transition
    {
        let forgotten = peers.filter(opened.sharesLineage).compactMap(\.acknowledgement)
            .filter { $0.isBeyond(opened.summary.end) }
        opened.replica.status.recalledTerm = forgotten.map(\.term).max() ?? 0
        if hasRun || !forgotten.isEmpty || round.record.abstention == .lostEntries {
            round.local.voting.suspend(of: opened, .lostEntries)
        } else if round.record.abstention == .tornTail, !opened.startedAlone {
            round.local.voting.suspend(of: opened, .tornTail)
        }
        return .admit
    }

    /// Returns the notice to wait with if this member has bootstrapped a second cluster, and
    /// members of the original cluster connect to it.
    private mutating func checkCallers(_ round: Round) throws -> Notice? {
        let survey = try round.surveyCallers(except: opened.cluster.members)
        let found = OriginalCluster(survey, of: opened, round)
        if found?.excludesService == true {
            original = found
        } else if !opened.beganEmpty || found == nil && !survey.reports.isEmpty {
            // Keep waiting otherwise: an empty second cluster must not begin to serve just because
            // the original members are being restarted.
            original = nil
        }
        return original?.notice
    }

    /// Throws if `--join` is set, but the data directory belongs to a different, single-member
    /// cluster. That happens when the service was started before `--join` was set. All other
    /// members ignore `--join` when they restart.
    private func checkJoinedCluster(_ round: Round) throws {
        guard round.settings.joins, case .clusterID(let id?) = try round.ask(.clusterOfJoin),
            id != opened.clusterID
        else { return }
        let directory = round.settings.directory
        throw BootstrapError.settings(
            "--join: the data directory \(directory.root) belongs to a member of another cluster. "
                + "To give up its keys and join, move \(directory.memberAndWAL) aside")
    }

    /// Throws if the cluster has removed this member. A member that has joined but has received
    /// nothing yet knows no peers that could tell it, so it asks the members of
    /// `--initial-cluster`.
    private func checkNotRemoved(_ round: Round) throws {
        let listed = round.settings.initialMembers.filter { $0.name != round.settings.name }
        let peers = try round.survey(around: opened, and: listed.flatMap(\.peerURLs)).reports
        if peers.contains(where: {
            $0.clusterID == opened.clusterID && $0.removed.contains(opened.id)
        }) {
            throw BootstrapError.removed
        }
    }

    /// Returns a wait if there is evidence that this process is a copy of the member, or has moved.
    /// Returns `nil` if the startup may continue.
    private mutating func checkIdentity(_ peers: [PeerReport], _ round: Round) throws
        -> Admission.Transition?
    {
        var evidence = try round.identity(
            of: opened, listed: peers.compactMap(\.cluster).first?.members)
        let current = Dictionary(
            peers.compactMap { peer in peer.receivedBytes[opened.id].map { (peer.process, $0) } }
        ) { first, _ in first }
        let previous = exchange(&traffic, with: current)
        if evidence.decision == .assumed, !current.isEmpty {
            guard let previous else { return .wait(milliseconds: Self.identityPauseMilliseconds) }
            evidence.isHeard = current.contains { $0.value > previous[$0.key] ?? .infinity }
        }
        let (situation, reason): (Situation, String)
        switch evidence.decision {
        case .confirmed, .assumed, .copy: return nil
        case .heard:
            let place = "another address, from which a peer receives messages"
            situation = .copy
            reason = round.copyError(of: opened, at: place).description
        case .foreign:
            // The default URL is of no use to other machines.
            let own = round.settings.peerURLs
            let isLocal = own.allSatisfy { $0.contains("//localhost:") }
            let urls = isLocal ? "URL" : own.joined(separator: ",")
            situation = .moved
            let title = opened.cluster.member(opened.id)?.title ?? "\(opened.id)"
            reason =
                "the data directory is that of member \(title), but this process has neither its "
                + "name nor its address. If that member has moved here, run etcdctl member "
                + "update \(opened.id) --peer-urls=\(urls)"
        }
        var notice = Notice(
            situation, "the cluster expects this member at another address; waiting", reason: reason
        )
        notice.metadata = ["peer-urls": "\(evidence.urls)"]
        return .wait(milliseconds: Self.identityPauseMilliseconds, notice)
    }

    /// Waits for a quorum before a member with a new WAL may vote. Its ID is derived from the
    /// settings, so the same ID may have voted before, with a data directory that is now lost. Only
    /// the peers would know that. The member could not serve without a quorum anyway.
    private mutating func checkNewWAL(_ responding: [PeerReport], _ round: Round) throws
        -> Admission.Transition
    {
        // A cluster that has had a leader may have other members by now.
        let served = responding.first { peer in
            !peer.removed.isEmpty || peer.members.contains { !$0.clientURLs.isEmpty }
        }
        let voters = (served?.members ?? opened.cluster.members).voters
        let others = voters.filter { $0.id != opened.id }
        let survey = try round.survey(
            around: opened, and: round.callers + others.flatMap(\.peerURLs))
        let witnesses = survey.reports.filter {
            $0.clusterID == opened.clusterID && $0.knowsToHaveRun(opened.id)
        }
        if !witnesses.isEmpty {
            // The operator may be restoring one member after the other.
            if opened.summary.isRestored {
                let notice = try round.conflict(of: opened.dataSummary, with: witnesses)
                return .wait(milliseconds: Self.conflictPauseMilliseconds, notice)
            }
            return admit(among: witnesses, hasRun: true, round)
        }
        // Members of other clusters count as responding. The transport rejects and reports them
        // later.
        let silent = others.filter { (survey.reports[$0]?.clusterID ?? 0) == 0 }
        if 2 * silent.count < voters.count { return admit(among: [], round) }
        let isCalled = 2 * silent.count { !$0.hasAny(of: round.callers) } < voters.count
        calledSince = isCalled ? calledSince ?? round.now : nil
        if calledSince.map(round.seconds) ?? 0 >= Self.oneWaySeconds {
            return admit(among: [], round)
        }
        return .wait(
            milliseconds: Self.majorityPauseMilliseconds,
            .noMajority(silent, survey, of: opened.clusterID))
    }
}

extension Round {
    /// Asks at each peer URL of the member which process runs there. Throws if it is another one.
    ///
    /// - Parameter listed: the members according to a peer; `nil` if none has responded.
    func identity(of opened: OpenedMember, listed: [Member]?) throws -> IdentityEvidence {
        var evidence = IdentityEvidence(
            local: opened.summary.cluster.member(opened.id) ?? Member(id: opened.id, peerURLs: []),
            listed: listed, name: settings.name, advertised: settings.peerURLs)
        evidence.isThisProcess = try processes(
            of: opened.id, in: opened.clusterID, at: evidence.urls)
        if case .copy(let url) = evidence.decision { throw copyError(of: opened, at: url) }
        local.status.withLock { $0.isIdentified = evidence.decision == .confirmed }
        return evidence
    }

    fileprivate func copyError(of opened: OpenedMember, at place: String) -> BootstrapError {
        BootstrapError(
            description: "member \(opened.id) is already running at \(place), so "
                + "\(settings.directory.root) is a copy of its data directory. Let this process "
                + "join the cluster with its own, empty --data-dir", situation: .copy)
    }
}
