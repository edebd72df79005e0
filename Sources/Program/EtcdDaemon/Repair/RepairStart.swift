//  Executes the decisions of a repair in a start, while no role runs (Repair.md).

import EtcdAdmission
import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
import EtcdStartup
import EtcdTransport
import Logging
import Raft
import RuntimeCore
import RuntimePosix
import Synchronization

/// One attempt to get sound files. Use it from one task.
struct RepairStart {
    private static let surveyPause = Duration.milliseconds(500)
    /// Members read all their keys for a comparison, so the pause after it is this much longer.
    private static let pausePerWork = 10
    private static let loginPause = Duration.seconds(2)
    /// Time for other damaged members to see this one before it exits, and to conclude the same.
    private static let stopPause = Duration.seconds(3)
    private static let fetchPauseMax = Duration.seconds(60)
    /// When the pause has grown to this, the databases of the peers do not merely lag.
    private static let lagPause = Duration.seconds(8)
    /// A cluster that takes writes, and is behind this member for so long, does not merely lag.
    private static let aheadTime = Duration.seconds(10)

    private let repair: MemberRepair
    private let files: RepairFiles
    private let decision: BootstrapDecision
    private let client: RepairClient
    private var plan: RepairPlan
    /// The peer URLs of the others, from the files, the settings and the peers.
    private var urls: Set<String>
    private var reminder = Reminder()
    private var fetchPause = surveyPause
    private var aheadSince: ContinuousClock.Instant?
    private let began = ContinuousClock.now
    private var joinFailsSince: ContinuousClock.Instant?
    private var hasCountedKeys = false

    init(_ repair: MemberRepair, queries: ClusterQueries, decision: BootstrapDecision) {
        (self.repair, self.decision) = (repair, decision)
        let config = repair.config
        files = RepairFiles(DataDirectory(config), in: PosixFileSystem())
        let origin = files.origin()
        let configured = config.initialCluster.count > 1 ? config.initialCluster : []
        let known = origin.members.flatMap(\.peerURLs) + configured.map(\.url.text)
        urls = origin.members.count == 1 ? [] : Set(known).subtracting(repair.ownURLs)
        plan = RepairPlan(origin: origin, name: config.name, peerURLs: repair.ownURLs)
        plan.wasAhead = repair.record.wasAhead
        client = RepairClient(
            queries: queries, localID: origin.localID ?? .none, clusterID: origin.clusterID ?? 0)
    }

    private var config: ServerConfig { repair.config }
    private var logger: Logger { repair.logger }

    /// Returns the error of a start with recorded damage; `nil` if there is none, or if the
    /// operator has chosen these files for a cluster of their own. The usual checks apply then.
    ///
    /// Throws `ProcessRestart` if `--force-new-cluster` is left over from an earlier start.
    func recordedFailure() async throws -> BootstrapError? {
        try await dropForceBesidePeers()
        guard var damage = repair.record.damage else { return nil }
        if config.forceNewCluster || plan.origin.members.count == 1, !files.rebuilds(after: damage)
        {
            try repair.change { try $0.note(nil) }
            return nil
        }
        damage.description += " (if this finding is wrong, delete \(files.recordPath))"
        let remedy = Remedy(files.directory, in: PosixFileSystem())
        return BootstrapError(description: "\(damage). \(remedy)", damage: damage)
    }

    /// A supervisor starts a damaged member with the flags that it had. It must not remove sound
    /// members then, and an operator who means the flag has stopped them.
    private func dropForceBesidePeers() async throws {
        guard config.forceNewCluster else { return }
        let running = await client.survey(Array(urls)).filter { peer in
            peer.isRunning && peer.cluster?.clusterID == client.clusterID
        }
        if running.isEmpty { return }
        logger.warning(
            "ignoring --force-new-cluster, because this member is damaged and others run",
            metadata: ["members": "\(running.map(\.title).sorted())"])
        ProcessRestart.dropForce()
        throw ProcessRestart()
    }

    /// Returns when a restart of the process finds usable files, for which it may wait without
    /// limit. Throws `failure`, with the reason, if the member cannot be repaired.
    ///
    /// - Parameter listen: opens the ports for peers and probes.
    mutating func run(
        _ damage: StorageDamage, failure: BootstrapError, listen: () async throws -> Void
    ) async throws {
        try await dropForceBesidePeers()
        let isAlone = urls.isEmpty || config.forceNewCluster
        if damage.evidence == .invalidEnd, isAlone || repair.prohibition != nil {
            return try accept(damage)
        }
        let rebuilds = files.rebuilds(after: damage)
        if isAlone, !rebuilds { throw failure }
        if let reason = repair.prohibition, !repair.record.isInterruptedRebuild(damage) {
            throw failure.unrepaired(because: reason)
        }
        logger.error(
            damage.isFromPeers
                ? "other members contradict the files of this one"
                : "the files of this member are damaged",
            metadata: ["part": "\(damage.part.rawValue)", "error": "\(damage)"])
        if rebuilds {
            try await checkStopped(client.localID, of: client.clusterID, failure)
            try files.rebuildDatabase(for: damage, at: repair.now)
            return logger.warning(
                "rebuilding the database from the log", metadata: repair.asideField)
        }
        repair.status.withLock {
            ($0.state, $0.holdings) = (RepairState(damage), plan.origin.holdings)
        }
        try await listen()
        var damage = damage
        let wasRecorded = repair.record.damage != nil
        while let pause = try await takeStep(&damage, failure) {
            try await Task.sleep(for: pause)
            // The operator has withdrawn the finding, or moved the files away.
            if wasRecorded && files.record.damage == nil { return }
            if try !Bootstrap.hasLog(files.directory, in: PosixFileSystem()) { return }
        }
    }

    /// Returns the pause before the next step; `nil` if the files are usable.
    private mutating func takeStep(_ damage: inout StorageDamage, _ failure: BootstrapError)
        async throws -> Duration?
    {
        let peers = await survey(damage)
        let comparisonStart = ContinuousClock.now
        let isContinued = await compareKeys(with: peers, for: damage)
        var pause = max(Self.surveyPause, comparisonStart.duration(to: .now) * Self.pausePerWork)
        if plan.wasAhead, isContinued {
            // The finding has come from the cluster that is gone.
            plan.wasAhead = false
            try repair.change { try $0.note(conflict: nil) }
            if damage.isFromPeers {
                try accept(damage)
                return nil
            }
        }
        var step = plan.step(damage, peers: peers, seconds: seconds(since: began))
        if case .rejoin = step,
            let problem = await decision.joinProblem(through: running(in: peers).map(\.member))
        {
            let since = joinFailsSince ?? .now
            joinFailsSince = since
            step = plan.step(
                damage, peers: peers, joinProblem: problem, seconds: seconds(since: since))
            // A failed login costs the cluster the check of a password.
            pause = max(pause, Self.loginPause)
        } else {
            joinFailsSince = nil
        }
        if case .keepFiles = step {} else { aheadSince = nil }
        switch step {
        case .wait(let reason):
            logWaiting(reason, failure)
        case .keepFiles(let others, let isAhead):
            try keepFiles(against: others, isAhead: isAhead && damage.evidence != .unreadable)
        case .stop(let reason):
            try await Task.sleep(for: Self.stopPause)
            throw failure.unrepaired(because: reason)
        case .recover(let sound):
            try await Task.sleep(for: Self.stopPause)
            throw BootstrapError.lostQuorum(damage, sound: sound)
        case .acceptFiles:
            try accept(damage)
            return nil
        case .fetchDatabase(let sources):
            try await checkStopped(client.localID, of: client.clusterID, failure)
            return try await replaceDatabase(from: sources, peers, &damage, failure)
        case .rejoin(let rejoin):
            try await checkStopped(rejoin.formerID, of: rejoin.clusterID, failure)
            try files.setAllAside(for: damage, as: rejoin, at: repair.now)
            logger.warning(
                "moved the damaged files aside; returning under a new member id",
                metadata: repair.asideField)
            return nil
        }
        return pause
    }

    /// Asks the peers. As soon as one runs, reads how much this member has, to compare the two.
    private mutating func survey(_ damage: StorageDamage) async -> [RepairPeer] {
        let peers = await client.survey(Array(urls))
        let listed = peers.flatMap { $0.cluster?.members ?? [] }.flatMap(\.peerURLs)
        urls = urls.union(listed).subtracting(repair.ownURLs)
        let isUnreadable = damage.part == .database && damage.evidence == .unreadable
        guard peers.contains(where: \.isRunning), !isUnreadable else { return peers }
        if !exchange(&hasCountedKeys, with: true) {
            plan.origin.countKeys(in: files.directory, PosixFileSystem())
            repair.status.withLock { $0.holdings = plan.origin.holdings }
        }
        return await client.addingRevisions(to: peers)
    }

    private func seconds(since start: ContinuousClock.Instant) -> Int {
        Int((ContinuousClock.now - start).components.seconds)
    }

    /// Tells the plan whether this member has keys that the running peers have never had.
    ///
    /// - Returns: whether one of them has had exactly its keys at its revision.
    private mutating func compareKeys(with peers: [RepairPeer], for damage: StorageDamage) async
        -> Bool
    {
        let (origin, running) = (plan.origin, running(in: peers))
        let isEqual = await client.haveEqual(origin.hash, at: origin.holdings.revision, running)
        // Without keys there is nothing to keep, and the hash of etcd depends on its release.
        plan.hasOwnKeys = isEqual == false && origin.holdings.keys != 0
        guard damage.part == .database, damage.isFromPeers else { return isEqual == true }
        // That the keys differ is the finding itself. Another history differs from its first write
        // on.
        let value = origin.holdings.history.value
        let isSameHistory =
            value != 0 && running.contains { $0.peer.report.holdings.history.value == value }
        plan.hasOwnKeys = false
        if !isSameHistory {
            plan.hasOwnKeys =
                await client.haveEqual(origin.firstHash, at: RepairOrigin.firstWrite, running)
                == false
        }
        return isEqual == true
    }

    /// Returns the members that run, with their responses.
    private func running(in peers: [RepairPeer]) -> [(member: Member, peer: RepairPeer)] {
        let history = plan.origin.holdings.history
        let own = peers.filter {
            $0.isRunning && !$0.report.holdings.history.differs(from: history)
        }
        return (own.first?.cluster?.members ?? []).compactMap { member in
            own[member].map { (member, $0) }
        }
    }

    private func accept(_ damage: StorageDamage) throws {
        let result = try files.accept(damage)
        logger.warning(
            "starting with these files, because no other member can repair them",
            metadata: ["finding": "\(damage)", "result": "\(result)"])
    }

    private mutating func keepFiles(against peers: [RepairPeer], isAhead: Bool) throws {
        let now = ContinuousClock.now
        aheadSince = isAhead && peers.allSatisfy(\.report.canWrite) ? aheadSince ?? now : nil
        let hasLasted = aheadSince.map { now - $0 >= Self.aheadTime } ?? false
        let isNew = hasLasted && !exchange(&plan.wasAhead, with: true)
        guard reminder.isDue("\(peers.map(\.url).sorted())") || isNew else { return }
        let text = peers.conflict(with: plan.origin.holdings, in: files.directory)
        logger.error(HistoryWatch.message, metadata: ["reason": "\(text)"])
        try repair.change { try $0.note(conflict: text, wasAhead: plan.wasAhead) }
    }

    /// Throws if another process runs as the member. It may be using these very files.
    private func checkStopped(_ id: MemberID, of clusterID: UInt64, _ failure: BootstrapError)
        async throws(BootstrapError)
    {
        for url in repair.ownURLs + plan.origin.members.filter({ $0.id == id }).flatMap(\.peerURLs)
        {
            let process = await client.queries.process(
                at: url, member: id, clusterID: clusterID, timeout: RepairClient.timeout)
            if process != nil { throw failure.unrepaired(because: "it is running at \(url)") }
        }
    }

    // MARK: The database of a peer

    /// Returns the pause before the next step; `nil` if the files are usable.
    private mutating func replaceDatabase(
        from sources: [Member], _ peers: [RepairPeer], _ damage: inout StorageDamage,
        _ failure: BootstrapError
    ) async throws -> Duration? {
        let voters = plan.origin.members.count { !$0.isLearner }
        let trusted = await client.agreeing(running(in: peers), voters: voters)
        let chosen = sources.filter { trusted.contains($0.id) }
        var errors: [any Error] = []
        if chosen.isEmpty {
            logWaiting(
                "the other members have different keys, and no majority shows which is right. "
                    + "Read the keys from each with --consistency=s. Stop the one that is wrong, "
                    + "and run etcd-swift recover --from peers with its --data-dir",
                failure)
        } else if let failed = await fetchDatabase(from: chosen, peers, failure) {
            errors = failed
        } else if try files.installDatabase(for: damage, at: repair.now) {
            logger.warning(
                "replaced the damaged database by that of a peer", metadata: repair.asideField)
            return nil
        } else {
            needNewID(&damage)
            return Self.surveyPause
        }
        fetchPause = min(fetchPause * 2, Self.fetchPauseMax)
        guard fetchPause >= Self.lagPause, !errors.isEmpty else { return fetchPause }
        if plan.isMajorityDamaged(peers) {
            throw failure.unrepaired(
                because: "the sound members are no majority, and give no database")
        }
        // Without v3 writes, the database of etcd 3.4 may never reach the snapshot.
        var ofLog = damage
        ofLog.part = .log
        if chosen.allSatisfy({ peers[$0]?.isEtcd == true }),
            errors.allSatisfy({ $0 is StorageMismatch }),
            case .rejoin = plan.step(ofLog, peers: peers)
        {
            needNewID(&damage)
            return Self.surveyPause
        }
        return fetchPause
    }

    private func needNewID(_ damage: inout StorageDamage) {
        damage.part = .log
        repair.state = .needsNewID
    }

    /// Returns `nil` if an intact database has been received, otherwise the error of each source.
    private mutating func fetchDatabase(
        from sources: [Member], _ peers: [RepairPeer], _ failure: BootstrapError
    ) async -> [any Error]? {
        let (disk, path) = (PosixFileSystem(), files.receivedDatabase)
        var errors: [any Error] = []
        for source in sources {
            do {
                try disk.createDirectory(parentPath(of: path), permissions: 0o700)
                if let peer = peers[source], !peer.isEtcd {
                    try await client.requestDatabase(at: peer.url, to: path, for: repair)
                } else {
                    try await client.saveDatabase(of: source, to: path, config: config)
                }
                try files.checkReceived(member: client.localID)
                return nil
            } catch {
                try? disk.remove(path)
                errors.append(error)
            }
        }
        let reasons = zip(sources, errors).map { "\($0.title): \($1)" }.joined(separator: "; ")
        logWaiting(
            "cannot fetch a database; start all other members, and set --join-user if they run "
                + "etcd with users: \(reasons)", failure)
        return errors
    }

    private mutating func logWaiting(_ reason: String, _ failure: BootstrapError) {
        guard reminder.isDue(reason) else { return }
        logger.warning(
            "cannot repair the member yet",
            metadata: ["reason": "\(reason)", "without-repair": "\(failure)"])
    }
}

extension BootstrapError {
    fileprivate static func lostQuorum(_ damage: StorageDamage, sound: [Member]) -> BootstrapError {
        let choice = sound.count == 1 ? "" : ", whichever has the highest Raft index"
        return BootstrapError(
            description: "\(damage). Stop all members, and recover "
                + "\(sound.map(\.title).joined(separator: " or "))\(choice), which loses only the "
                + "writes that it lacks. With its data directory, run: etcd-swift recover "
                + "--data-dir DIRECTORY"
        ).unrepaired(because: "the members with a sound log are no majority")
    }

    /// Puts the reason first, because the commands of a remedy end the text.
    fileprivate func unrepaired(because reason: String) -> BootstrapError {
        BootstrapError(description: "the member is not repaired, because \(reason): \(self)")
    }
}
