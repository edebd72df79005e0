//  The state `empty`: a member without a WAL bootstraps a cluster, or joins one.

import EtcdDataDirectory
import EtcdMembership
import Logging
import Raft
import RuntimeCore

/// The logic of a member with an empty data directory. It creates no WAL until the member has an
/// ID. So after a failure here, the operator can correct the settings and start again: no WAL is
/// left behind that would override them.
struct FirstStart: AdmissionState {
    private static let pauseMilliseconds: UInt64 = 500
    /// The pause after a failed join. It is longer, because each attempt may make the cluster check
    /// a password, which is expensive.
    private static let pauseAfterJoinMilliseconds: UInt64 = 3_000
    /// How long to wait for connections of peers: twice the interval at which members dial a peer
    /// that is down.
    private static let callMilliseconds: UInt64 = 200
    /// Peers that were started at the same time as this member respond within this time.
    private static let startSeconds = 2

    /// Set if the states of the peers decide the next step: with `auto`, or to rejoin under a new
    /// ID.
    private var plan: FormationPlan?
    private var hasWaitedForCalls = false
    private var began: Instant?

    mutating func step(_ round: Round) throws -> Admission.Transition {
        let local = round.local
        let settings = round.settings
        began = began ?? round.now
        if round.responses.isEmpty, try Bootstrap.hasWAL(settings.directory, in: local.fileSystem) {
            local.logger.info("the data directory now contains a WAL; starting with it")
            return .stop(.repaired)
        }
        if plan != nil { return try formOrJoin(round) }
        if let rejoin = local.disk.record.rejoin {
            return begin(.returning(rejoin), among: settings.initialMembers, round)
        }
        if settings.joins {
            try round.ask(.reportState)
            return try join(as: settings.newcomer, round)
        }
        let (own, configured) = try initialMembers(round)
        switch settings.clusterState {
        case .new where configured.count == 1 && !settings.discovers:
            return try returnToCallers(own, round) ?? create(own, configured, round)
        case .new: return try create(own, configured, round)
        case .existing: return try take(own, configured, round)
        case .auto:
            try local.disk.update { $0.founder = $0.founder ?? local.process }
            // The ID also depends on the peer URLs, so a copy of the record at another address gets
            // another ID.
            let token = "\(local.disk.record.founder ?? local.process)"
            let id = Member(name: "", peerURLs: own.peerURLs, token: token, addedAt: nil).id
            return begin(.empty(id), among: configured, round)
        }
    }

    private func initialMembers(_ round: Round) throws -> (own: Member, all: [Member]) {
        var configured = round.settings.initialMembers
        if round.settings.discovers, case .discovered(let found) = try round.ask(.discover) {
            configured = found
        }
        let name = round.settings.name
        guard let own = configured.first(where: { $0.name == name }) else {
            throw BootstrapError.settings(
                "couldn't find local name \"\(name)\" in the initial cluster configuration")
        }
        for member in configured {
            let twins = configured.filter { $0.id == member.id }.map(\.name)
            guard twins.count > 1 else { continue }
            throw BootstrapError.settings(
                "initial cluster names \(twins.joined(separator: ", ")) share their peer URLs")
        }
        return (own, configured)
    }

    // MARK: The states `new` and `existing`

    /// Handles a member whose `--initial-cluster` lists only itself, but whose cluster may have
    /// grown since. If a quorum of that cluster connects to this process, the member catches up
    /// with the cluster. Throws if some members connect, but fewer than a quorum. Returns `nil` if
    /// none connects.
    private mutating func returnToCallers(_ own: Member, _ round: Round) throws
        -> Admission.Transition?
    {
        try round.ask(.reportState)
        guard exchange(&hasWaitedForCalls, with: true) else {
            return .wait(milliseconds: Self.callMilliseconds)
        }
        let witnesses = try round.surveyCallers(except: [own]).reports.filter {
            $0.clusterID == clusterID(of: [own.id]) && $0.knowsToHaveRun(own.id)
        }
        guard let cluster = witnesses.first?.cluster else { return nil }
        guard
            cluster.members.voters.count(where: { witnesses[$0] != nil }) >= cluster.members.quorum
        else { throw BootstrapError.emptied(own.id, round.settings) }
        try checkNotRunning(own, of: cluster.clusterID, round)
        return try enter(
            as: own, among: cluster.members, of: cluster.clusterID, hasRun: true, round)
    }

    /// Starts an initial member, unless a peer knows that its ID has run.
    private func create(_ own: Member, _ configured: [Member], _ round: Round) throws
        -> Admission.Transition
    {
        let advertised = round.settings.peerURLs
        // Compare the URLs again, because the validation of the settings skips hosts that did not
        // resolve yet.
        if !round.settings.discovers, Set(advertised) != Set(own.peerURLs),
            case .resolved(let isSame) = try round.ask(.resolve(advertised + own.peerURLs)),
            case let missing = own.peerURLs.filter({ url in !advertised.contains { isSame($0, url) }
            }),
            !missing.isEmpty
        {
            throw BootstrapError.settings(
                "--initial-cluster has "
                    + missing.map { "\(own.name)=\($0)" }.joined(separator: ",")
                    + " but missing from --initial-advertise-peer-urls="
                    + advertised.joined(separator: ","))
        }
        let peers = try round.survey(configured.filter { $0.id != own.id }.flatMap(\.peerURLs))
        if peers.reports.contains(where: { $0.knowsToHaveRun(own.id) }) {
            throw BootstrapError.emptied(own.id, round.settings)
        }
        return try round.create(.newCluster(local: own, initialMembers: configured))
    }

    /// Starts as the member that the cluster has at this address. If that member has run before, it
    /// does not vote until it has caught up.
    private func take(_ own: Member, _ configured: [Member], _ round: Round) throws
        -> Admission.Transition
    {
        let urls = configured.filter { $0.id != own.id }.flatMap(\.peerURLs)
        let survey = try round.survey(urls)
        let lists = survey.reports.compactMap(\.cluster)
        // A peer may not have applied the addition of this member yet.
        let complete = lists.first { $0.members.count == configured.count }
        guard let cluster = complete ?? lists.first else {
            if began.map(round.seconds) ?? 0 < Self.startSeconds {
                return .wait(milliseconds: Self.callMilliseconds)
            }
            throw BootstrapError(
                description: "cannot fetch cluster info from peer urls: could not retrieve "
                    + "cluster information from the given URLs: \(survey.problems(at: urls)). "
                    + "Check that one of these members is running and reachable",
                situation: .noMajority)
        }
        let known = try match(configured, cluster.members, round)
        guard let listed = known.first(where: { $0.name == own.name }) else {
            throw BootstrapError.settings(
                "couldn't find local name \"\(own.name)\" among the members of the running cluster")
        }
        try checkNotRunning(listed, of: cluster.clusterID, round)
        try round.ask(.checkRelease(urls))
        let hasRun = lists.contains { $0.hasRun(listed.id) }
        return try enter(as: listed, among: known, of: cluster.clusterID, hasRun: hasRun, round)
    }

    /// Returns the running members with the configured names. Compares their peer URLs as texts,
    /// and if that fails, by the addresses of their hosts.
    private func match(_ configured: [Member], _ running: [Member], _ round: Round) throws
        -> [Member]
    {
        do {
            if let known = try? ClusterFormation.match(configured: configured, running: running) {
                return known
            }
            guard configured.count == running.count,
                case .resolved(let isSame) = try round.ask(
                    .resolve((configured + running).flatMap(\.peerURLs)))
            else { return try ClusterFormation.match(configured: configured, running: running) }
            return try ClusterFormation.match(
                configured: configured, running: running, sameAddress: isSame)
        } catch let error as FormationError {
            throw BootstrapError.settings(
                "\(error). Use the settings that etcdctl member add prints")
        }
    }

    // MARK: The state `auto`, and joins

    private mutating func begin(
        _ origin: FormationPlan.Origin, among expected: [Member], _ round: Round
    ) -> Admission.Transition {
        plan = FormationPlan(
            name: round.settings.name, peerURLs: round.settings.peerURLs, expected: expected,
            origin: origin)
        round.local.status.withLock { $0.offer = plan?.offer }
        return .wait(milliseconds: 0)
    }

    private mutating func formOrJoin(_ round: Round) throws -> Admission.Transition {
        guard var plan else { preconditionFailure("there is no plan") }
        defer { self.plan = plan }
        try round.ask(.reportState)
        let message: Logger.Message = "waiting to bootstrap or join a cluster"
        switch plan.nextStep(try round.survey(plan.peers + round.callers)) {
        case .wait(let situation, let reason, let cause):
            var notice = Notice(situation, message, reason: reason)
            notice.cause = cause
            return .wait(milliseconds: Self.pauseMilliseconds, notice)
        case .form(let own, let members):
            let transition = try round.create(.newCluster(local: own, initialMembers: members))
            round.local.logger.info(
                "bootstrapping a new cluster", metadata: ["local-member-id": "\(own.id)"])
            return transition
        case .start(let own, let members, let clusterID):
            try checkNotRunning(own, of: clusterID, round)
            return try enter(as: own, among: members, of: clusterID, round)
        case .join(let endpoints, let replaces, let clusterID):
            round.local.status.withLock { $0.hasTriedJoin = true }
            var newcomer = round.settings.newcomer
            newcomer.endpoints = endpoints
            newcomer.clusterID = clusterID
            // An earlier start may have removed the former member already.
            let continues = replaces.isEmpty && round.record.replacement != nil
            newcomer.replaces = continues ? newcomer.name : replaces
            if let rejoin = round.local.disk.record.rejoin { newcomer.promotes = !rejoin.isLearner }
            if let failure = try round.failure(of: .join(newcomer)), failure.situation != .removed {
                return .wait(
                    milliseconds: Self.pauseAfterJoinMilliseconds,
                    Notice(
                        failure.situation ?? .wrongSettings, message, reason: failure.description,
                        topic: failure.adviceTopic)
                )
            }
            return try join(as: newcomer, round)
        }
    }

    private func join(as newcomer: Newcomer, _ round: Round) throws -> Admission.Transition {
        guard case .joined(let entry) = try round.ask(.join(newcomer)) else {
            preconditionFailure("the member has not joined")
        }
        var own = entry.member
        let cluster = entry.cluster
        if entry.mayBeRunning { try checkNotRunning(own, of: cluster.clusterID, round) }
        own.name = newcomer.name
        try round.local.disk.update { $0.hasAddedItself = true }
        return try enter(as: own, among: cluster.members, of: cluster.clusterID, round)
    }

    /// Rejects settings that were copied from a running member, whose ID this process would take.
    private func checkNotRunning(_ member: Member, of clusterID: UInt64, _ round: Round) throws {
        let found = try round.processes(of: member.id, in: clusterID, at: member.peerURLs)
        guard let url = found.keys.min() else { return }
        throw BootstrapError(
            description: "member \(member.title) is already running at \(url). Give this process "
                + "its own --name and peer URLs, and let it join the cluster", situation: .copy)
    }

    /// Creates the files of a member that the running cluster lists.
    private func enter(
        as own: Member, among known: [Member], of clusterID: UInt64, hasRun: Bool = false,
        _ round: Round
    ) throws -> Admission.Transition {
        try Cluster(members: known).checkLearners(max: round.settings.newcomer.maxLearners)
        let transition = try round.create(
            .existingCluster(local: own, known: known, clusterID: clusterID), hasRun: hasRun)
        round.local.logger.info(
            "joining a running cluster",
            metadata: [
                "local-member-id": "\(own.id)", "cluster-id": "\(String(clusterID, radix: 16))",
            ])
        return transition
    }
}

extension Survey {
    /// Returns a text that lists these URLs, each with the reason why it has not responded.
    func problems(at urls: [String]) -> String {
        urls.map { url in failures[url].map { "\(url): \($0)" } ?? url }.joined(separator: ", ")
    }
}

extension BootstrapError {
    static func settings(_ text: String) -> BootstrapError {
        BootstrapError(description: text, situation: .wrongSettings)
    }

    /// Returns the error of a member that was started as a new one, but has run before.
    static func emptied(_ id: MemberID, _ settings: AdmissionSettings) -> BootstrapError {
        BootstrapError(
            description: "member \(id) has already been bootstrapped: it has run before, but "
                + "\(settings.directory.root) has none of its data. Check --data-dir, and that "
                + "its volume is mounted", situation: .emptied)
    }
}
