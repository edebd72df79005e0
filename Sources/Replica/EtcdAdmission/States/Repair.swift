//  The state `corrupted`: the member gets intact files before its replica starts (Admission.md).

import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProto
import Logging
import Raft
import RuntimeCore

/// Repairs a member with corrupted files: collects the evidence for `RepairPlan`, and executes its
/// steps. The client ports stay closed meanwhile, because a gRPC client keeps using every endpoint
/// that accepts its connection.
struct Repair: AdmissionState {
    private static let surveyMilliseconds: UInt64 = 500
    /// The pause after an attempt that authenticates. It is longer, because checking a password is
    /// expensive for the cluster.
    private static let loginMilliseconds: UInt64 = 2_000
    /// The pause before an exit. Other corrupted members can see this one meanwhile, and reach the
    /// same conclusion.
    private static let exitMilliseconds: UInt64 = 3_000
    private static let fetchMillisecondsMax: UInt64 = 60_000
    /// After this many failed downloads, the repair no longer assumes that the peers just lag
    /// behind.
    private static let fetchesMax = 4

    private var corruption: StorageCorruption
    /// The error of the startup. It includes the manual remedy, in case the repair is impossible.
    private let failure: BootstrapError
    private let wasRecorded: Bool
    private var plan: RepairPlan
    /// The peer URLs of the others, from the files, the settings and the peers.
    private var urls: Set<String>
    private var needsPeers = false
    private var hasCountedKeys = false
    private var failedFetches = 0
    /// The error with which the next round exits.
    private var verdict: BootstrapError?

    /// - Parameter failure: an error whose `corruption` is set.
    init(_ failure: BootstrapError, in round: Round) {
        guard let corruption = failure.corruption else {
            preconditionFailure("there is no corruption")
        }
        let local = round.local
        let settings = round.settings
        self.corruption = corruption
        self.failure = failure
        wasRecorded = local.disk.record.corruption != nil
        let origin = local.disk.files.origin()
        urls = origin.peerURLs(settings)
        plan = RepairPlan(origin: origin, name: settings.name, peerURLs: settings.peerURLs)
    }

    private var localID: MemberID { plan.origin.localID ?? .none }
    private var clusterID: UInt64 { plan.origin.clusterID ?? 0 }

    mutating func step(_ round: Round) throws -> Admission.Transition {
        if let verdict { throw verdict }
        guard needsPeers else { return try repairAlone(round) }
        let local = round.local
        // The operator has deleted the record of the corruption, or has moved the files away.
        if try wasRecorded && local.disk.files.readRecord().corruption == nil
            || !Bootstrap.hasWAL(round.settings.directory, in: local.fileSystem)
        {
            return .stop(.repaired)
        }
        var peers = try round.survey(urls, as: localID, of: clusterID).reports
        if corruption.evidence == .superseded,
            case let lists = peers.filter({ !$0.members.isEmpty }),
            !lists.isEmpty, lists.allSatisfy({ $0.members.contains { $0.id == localID } })
        {
            // The peers list this ID again, so they have been reverted to older copies, too.
            return .stop(.repaired)
        }
        urls.formUnion(peers.flatMap(\.members).flatMap(\.peerURLs))
        urls.subtract(round.settings.peerURLs)
        if peers.contains(where: \.isRunning),
            corruption.part == .log || corruption.evidence != .unreadable
        {
            guard exchange(&hasCountedKeys, with: true) else {
                plan.origin.countKeys(in: round.settings.directory, local.fileSystem)
                local.status.withLock { $0.dataSummary = plan.origin.dataSummary }
                return .wait(milliseconds: 0)
            }
            // Ask only the peers of this member's cluster, because a hash request carries one
            // cluster ID.
            peers =
                try round.addingRevisions(to: peers.filter(plan.isOwn))
                + peers.filter { !plan.isOwn($0) }
        }
        // If the hashes cannot be compared any more, as after a compaction, keep the earlier
        // result.
        plan.hasOwnKeys =
            try round.hasOwnKeys(
                plan.origin.dataSummary, hash: plan.origin.hash,
                against: running(in: peers).map(\.peer))
            ?? plan.hasOwnKeys
        return try execute(plan.step(corruption, peers: peers), peers, round)
    }

    /// Rebuilds the database from the WAL if that is possible. Otherwise prepares for a repair with
    /// peers, or throws if there are none.
    private mutating func repairAlone(_ round: Round) throws -> Admission.Transition {
        let local = round.local
        local.status.withLock { $0.hasFinding = true }
        try round.ignoreForceBesidePeers()
        let isAlone = urls.isEmpty || local.forcesNewCluster
        let rebuilds = local.disk.files.rebuilds(after: corruption)
        if isAlone, !rebuilds { throw failure }
        try checkPermitted(local)
        if rebuilds, let lack = local.disk.files.lackOfRoom() {
            return wait(Self.loginMilliseconds, .corrupted, lack)
        }
        if rebuilds {
            try checkStopped(localID, of: clusterID, round)
        } else {
            local.status.withLock {
                $0.state = MemberState(corruption)
                $0.dataSummary = plan.origin.dataSummary
            }
            try round.ask(.reportState)
        }
        local.logger.error(
            corruption.evidence == .superseded
                ? "the cluster has replaced the member that these files belong to"
                : "the files of this member are corrupted",
            metadata: ["part": "\(corruption.part.rawValue)", "error": "\(corruption)"])
        needsPeers = !rebuilds
        if needsPeers { return .wait(milliseconds: 0) }
        try local.disk.change { try $0.rebuildDatabase(for: corruption, at: local.unixSeconds) }
        local.logger.warning(
            "rebuilding the database from the WAL", metadata: local.disk.asideField)
        return .stop(.repaired)
    }

    /// Throws unless the settings permit the repair that this corruption needs.
    private func checkPermitted(_ local: LocalMember) throws {
        // These repairs need no permission, because the member keeps its files and its ID.
        if corruption.evidence == .shortLog || local.disk.record.isInterruptedRebuild(corruption) {
            return
        }
        if let (situation, reason) = local.prohibition {
            throw failure.unrepaired(situation, because: reason)
        }
        guard corruption.evidence == .unreadable || local.settings.mayHealItself else {
            throw failure.unrepaired(
                .corrupted,
                because:
                    "its files pass their checksums, so someone may have put them there on purpose")
        }
    }

    private mutating func execute(_ step: RepairPlan.Step, _ peers: [PeerReport], _ round: Round)
        throws -> Admission.Transition
    {
        let local = round.local
        let settings = round.settings
        switch step {
        case .wait(let situation, let reason):
            return wait(Self.surveyMilliseconds, situation, reason)
        case .keepFiles(let others):
            let notice = try round.conflict(of: plan.origin.dataSummary, with: others)
            return .wait(milliseconds: Self.surveyMilliseconds, notice)
        case .stop(let situation, let reason):
            verdict = failure.unrepaired(situation, because: reason)
        case .recover(let intact):
            verdict = .lostQuorum(corruption, intact: intact)
        case .catchUp:
            try local.disk.change {
                try $0.acceptShortWAL(
                    applied: plan.origin.applied, segmentBytes: settings.segmentBytes)
            }
            return .stop(.repaired)
        case .continueWAL:
            let index = try local.disk.change { _ in
                try Bootstrap.continueWAL(
                    of: settings.directory, in: local.fileSystem,
                    segmentBytes: settings.segmentBytes)
            }
            local.logger.warning(
                "continuing the WAL from the database, because the quorum needs this member",
                metadata: ["applied-index": "\(index)"])
            return .stop(.repaired)
        case .fetchDatabase(let sources):
            try checkStopped(localID, of: clusterID, round)
            return try replaceDatabase(from: sources, peers, round)
        case .rejoin(let rejoin):
            try checkStopped(rejoin.formerID, of: rejoin.clusterID, round)
            if let error = try failureOfReturn(rejoin, peers, round) {
                return wait(
                    Self.loginMilliseconds, error.situation ?? .wrongSettings,
                    "it could not rejoin under a new ID, so its files stay in place: \(error)",
                    topic: error.adviceTopic)
            }
            try local.disk.change {
                try $0.setAllAside(for: corruption, as: rejoin, at: local.unixSeconds)
            }
            local.logger.warning(
                "moved the corrupted files aside; rejoining under a new member ID",
                metadata: local.disk.asideField)
            return .stop(.repaired)
        }
        return .wait(milliseconds: Self.exitMilliseconds)
    }

    private func wait(
        _ milliseconds: UInt64, _ situation: Situation, _ reason: String, topic: AdviceTopic? = nil
    )
        -> Admission.Transition
    {
        var notice = Notice(situation, "cannot repair the member yet", reason: reason, topic: topic)
        // The member waits for disk space, and `reason` has the amount, which keeps changing.
        if situation == .corrupted { notice.subject = "free space" }
        notice.metadata = ["without-repair": "\(failure)"]
        return .wait(milliseconds: milliseconds, notice)
    }

    /// Returns why a rejoin under a new ID would fail; `nil` if it would succeed. Changes nothing
    /// in the cluster.
    private func failureOfReturn(_ rejoin: Rejoin, _ peers: [PeerReport], _ round: Round) throws
        -> BootstrapError?
    {
        var newcomer = round.settings.newcomer
        newcomer.endpoints = running(in: peers).map(\.member).voters.flatMap(\.clientURLs)
        if let problem = try round.failure(of: .checkLogin(newcomer.endpoints)) {
            // The peers have a leader, so the advice for a lost quorum would be wrong.
            return BootstrapError(
                "its request to the cluster has failed", cause: problem,
                situation: problem.situation == .noLogin ? .noLogin : .wrongSettings)
        }
        newcomer.clusterID = rejoin.clusterID
        // `--replace` must name only a voter. The join removes a learner with these peer URLs by
        // itself.
        let isVoter = peers.contains { $0.members.voters.contains { $0.id == rejoin.formerID } }
        newcomer.replaces = isVoter ? "\(rejoin.formerID)" : newcomer.name
        newcomer.promotes = !rejoin.isLearner
        newcomer.isDryRun = true
        return try round.failure(of: .join(newcomer))
    }

    /// Throws if another process runs as the member. It may be using these very files.
    private func checkStopped(_ id: MemberID, of clusterID: UInt64, _ round: Round) throws {
        let listed = plan.origin.members.filter { $0.id == id }.flatMap(\.peerURLs)
        let found = try round.processes(of: id, in: clusterID, at: round.settings.peerURLs + listed)
        guard let url = found.keys.min() else { return }
        throw failure.unrepaired(.copy, because: "it is running at \(url)")
    }

    // MARK: Keys

    /// Returns the running members with this member's lineage, and their reports.
    private func running(in peers: [PeerReport]) -> [(member: Member, peer: PeerReport)] {
        let lineage = plan.origin.dataSummary.lineage
        let own = peers.filter {
            $0.isRunning && plan.isOwn($0) && !$0.dataSummary.lineage.differs(from: lineage)
        }
        return (own.first?.members ?? []).compactMap { member in own[member].map { (member, $0) } }
    }

    /// Returns the members whose keys can be trusted: either no other member contradicts their
    /// hash, or a majority of the voters confirms it. A member whose hash cannot be compared
    /// contradicts nobody.
    private func agreeing(_ all: [PeerReport], _ round: Round) throws -> Set<MemberID> {
        let running = running(in: all)
        let ids = Set(running.map(\.member.id))
        let peers = running.map(\.peer)
        // etcd's hash of an empty key space depends on its release, so it cannot be compared.
        let isAmbiguous =
            peers.contains(where: \.isEtcd) && peers.contains { $0.dataSummary.keys == 0 }
        guard peers.count > 1, !isAmbiguous,
            let revision = try round.addingRevisions(to: peers).map(\.dataSummary.revision)
                .filter({ $0 > 0 }).min()
        else { return ids }
        var hashes = try round.hashes(of: peers, at: revision)
        // A hash request fails if the revision is that of the last compaction. Ask for the latest
        // one then.
        if hashes.count < 2 {
            hashes = try round.hashes(of: peers, at: 0).filter {
                $0.value.header?.revision == revision
            }
        }
        let compaction = hashes.values.map(\.compactRevision).max()
        var comparison = HashComparison<MemberID>(
            voters: plan.origin.members.count { !$0.isLearner })
        for (member, peer) in running {
            guard let hash = hashes[peer.url], hash.compactRevision == compaction else { continue }
            comparison.add(
                member.id, isLearner: member.isLearner || hash.isOfCopy, .hash(hash.hash))
        }
        return switch comparison.result {
        case .equal: ids
        case .differ(let wrong): ids.subtracting(wrong)
        case .undecided: []
        }
    }

    // MARK: The database of a peer

    /// Downloads and installs the database of one of `sources`. After a failure, the next round
    /// tries another source.
    private mutating func replaceDatabase(
        from sources: [Member], _ peers: [PeerReport], _ round: Round
    ) throws -> Admission.Transition {
        // Check the free space only after a failure: the first attempt risks nothing, and the
        // peer's database may be smaller.
        if failedFetches > 0, let lack = round.local.disk.files.lackOfRoom() {
            return wait(Self.loginMilliseconds, .corrupted, lack)
        }
        let local = round.local
        let trusted = try agreeing(peers, round)
        let chosen = sources.filter { trusted.contains($0.id) }
        guard !chosen.isEmpty else {
            return wait(
                Self.loginMilliseconds, .peersDiffer,
                "the other members have different keys, and no majority shows which is right. "
                    + "Compare their keys with etcdctl get --consistency=s")
        }
        let source = chosen[failedFetches % chosen.count]
        let question = Question(
            urls: peers[source].map { $0.isEtcd ? [] : [$0.url] } ?? [], member: localID,
            clusterID: clusterID)
        var problem: (any Error)? = try round.failure(of: .fetchDatabase(of: source, question))
        do {
            if problem == nil { try local.disk.files.checkReceived(member: localID) }
        } catch {
            problem = error
        }
        if let problem { return try fetchFailed(problem, at: source, peers, round) }
        guard
            try local.disk.change({ try $0.installDatabase(for: corruption, at: local.unixSeconds) }
            )
        else {
            return needNewID(local)
        }
        local.logger.warning(
            "replaced the corrupted database with that of a peer", metadata: local.disk.asideField)
        return .stop(.repaired)
    }

    private mutating func fetchFailed(
        _ problem: any Error, at source: Member, _ peers: [PeerReport], _ round: Round
    ) throws -> Admission.Transition {
        try? round.local.fileSystem.remove(round.local.disk.files.receivedDatabase)
        failedFetches += 1
        if failedFetches >= Self.fetchesMax {
            if plan.isMajorityCorrupted(peers) {
                throw failure.unrepaired(
                    .lostQuorum,
                    because: "the intact members are not a quorum, and cannot send a database"
                )
            }
            // Without v3 writes, the applied index in a database of etcd 3.4 may never reach the
            // snapshot. Rejoin under a new ID instead.
            var ofLog = corruption
            ofLog.part = .log
            if problem is StorageMismatch, peers[source]?.isEtcd == true,
                case .rejoin = plan.step(ofLog, peers: peers)
            {
                return needNewID(round.local)
            }
        }
        return wait(
            min(Self.surveyMilliseconds << min(failedFetches, 8), Self.fetchMillisecondsMax),
            (problem as? BootstrapError)?.situation ?? .noMajority,
            "cannot fetch the database of \(source.title): \(problem). Start all other members",
            topic: AdviceTopic(of: problem))
    }

    private mutating func needNewID(_ local: LocalMember) -> Admission.Transition {
        corruption.part = .log
        local.status.withLock { $0.state = .needsNewID }
        return .wait(milliseconds: Self.surveyMilliseconds)
    }
}

extension RepairOrigin {
    /// Returns the peer URLs of the other members, according to the files and the settings.
    func peerURLs(_ settings: AdmissionSettings) -> Set<String> {
        if members.count == 1 { return [] }
        let configured = settings.initialMembers.count > 1 ? settings.initialMembers : []
        return Set((members + configured).flatMap(\.peerURLs)).subtracting(settings.peerURLs)
    }
}

extension BootstrapError {
    fileprivate static func lostQuorum(_ corruption: StorageCorruption, intact: [Member])
        -> BootstrapError
    {
        let choice = intact.count == 1 ? "" : ", whichever has the highest Raft index"
        return BootstrapError(
            description: "\(corruption). Stop all members, and recover "
                + "\(intact.map(\.title).joined(separator: " or "))\(choice), which loses only "
                + "the writes that it lacks. With its data directory, run: etcd-swift recover "
                + "--data-dir DIRECTORY"
        ).unrepaired(.lostQuorum, because: "the members with an intact WAL are not a quorum")
    }

    /// Returns this error, prefixed with the reason why there is no repair. The reason comes first,
    /// because the commands of a remedy must end the text.
    fileprivate func unrepaired(_ situation: Situation, because reason: String) -> BootstrapError {
        BootstrapError(
            description: "the member is not repaired, because \(reason): \(self)",
            situation: situation)
    }
}
