//  The simulated counterpart of `AdmissionDriver`. Every simulated process starts through
//  `Admission`.

import EtcdAdmission
import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import Logging
import Raft
import RuntimeCore
import TestSupport

extension SimulatedMember {
    /// A simulated process. It exists before its roles start, and may never start them.
    final class Start {
        let local: LocalMember
        /// Collects the log messages of `local`.
        let log: ProcedureHost
        /// Whether the process has restarted itself after `--force-new-cluster` had been dropped.
        let ignoresForce: Bool
        var isListening = false
        var isStopping = false
        /// The replica, while its roles do not run.
        var opened: Process?
        /// The virtual time until which a process without roles is paused.
        var pausedUntil: UInt64 = 0

        fileprivate init(on member: SimulatedMember, ignoresForce: Bool) {
            var settings = member.settings
            settings.forcesNewCluster = settings.forcesNewCluster && !ignoresForce
            settings.repairs = settings.repairs && member.release.program == .etcdSwift
            let isPlanted = member.plan.mutation == .offersOneID
            log = ProcedureHost()
            self.ignoresForce = ignoresForce
            local = LocalMember(
                settings, files: member.disk, clock: member.clock,
                seed: isPlanted ? UInt64(2 * member.number) : member.random.next(),
                logger: log.logger)
        }
    }

    var isServing: Bool { isRunning && start?.local.isServing == true }
}

extension SimulatedCluster {
    private static let occurrences: [(message: String, Occurrence)] = [
        ("rebuilding the database", .rebuiltDatabase),
        ("replaced the corrupted database", .fetchedDatabase),
        ("moved the corrupted files aside", .returnUnderNewID),
        ("caught up with the cluster; voting again", .catchUp),
    ]

    /// Starts a process on a machine that runs none.
    func start(_ member: SimulatedMember, ignoresForce: Bool = false) throws {
        guard member.start == nil, !member.isRetired else { return }
        guard !member.wasAdded || copySettings(to: member) else { return planRestart(of: member) }
        member.disk.liesAboutSync = plan.mutation == .syncDoesNothing && member.number == 0
        if random.oneIn(4) { planDiskFault(of: member, inStart: true) }
        let start = SimulatedMember.Start(on: member, ignoresForce: ignoresForce)
        member.start = start
        operatorChecks?.noteStart(of: member)
        try admit(member, Admission(start.local))
    }

    /// Gives an added member the settings that `member add` prints. Returns false if no member
    /// lists it yet.
    private func copySettings(to member: SimulatedMember) -> Bool {
        let lists = members.compactMap(\.process?.replica.members.list)
        guard let list = lists.first(where: { $0.contains { $0.id == member.id } }) else {
            return (try? Bootstrap.hasWAL(SimulatedMember.directory, in: member.disk)) == true
        }
        member.settings.clusterState = .existing
        member.settings.initialMembers = ClusterFormation.initialMembers(
            list.map { ($0.id == member.id ? member.name : "\($0.id)", $0.peerURLs[0]) }, token: "")
        return true
    }

    /// Ends the roles of a member in the way that `Admission` decides.
    func stopRoles(of member: SimulatedMember, _ reason: StopReason) throws {
        guard let start = member.start, !exchange(&start.isStopping, with: true) else { return }
        try admit(member, Admission(start.local, stopping: reason), isStopping: true)
    }

    func acceptClients(on member: SimulatedMember) throws {
        if let local = member.start?.local { try admit(member, Admission(serving: local)) }
    }

    // MARK: the procedure

    private func admit(_ member: SimulatedMember, _ admission: Admission, isStopping: Bool = false)
        throws
    {
        guard let start = member.start else { return }
        let host = processHost(member) { isStopping || !$0.isStopping }
        try host.drive(admission) { [unowned self] query, respond in
            try perform(query, of: member, in: host, respond)
        } done: { [unowned self] outcome in
            switch outcome {
            case .startRoles: try startRoles(of: member, start)
            case .serve:
                try lastChecks?.checkService(of: member)
                operatorChecks?.noteServing(member)
                start.local.noteServing()
            case .stop(let reason) where member.isRunning && !isStopping:
                try stopRoles(of: member, reason)
            case .stop(let reason): try end(member, start, because: reason)
            }
        }
    }

    /// Returns the present process of a machine as a host, whether or not its roles run.
    ///
    /// - Parameter isActive: returns false once the task has been cancelled.
    func processHost(
        _ member: SimulatedMember,
        isActive: @escaping (SimulatedMember.Start) -> Bool = { _ in true }
    ) -> SimulatedHost {
        var host = SimulatedHost(cluster: self, clock: member.clock) {
            [weak start = member.start] in
            guard let start, member.start === start, isActive(start) else { return nil }
            return member.process?.pausedUntil ?? start.pausedUntil
        }
        host.survivesStep = { [unowned self] in
            try takeLog(of: member)
            if member.diskFaults.crashImage != nil { crashAtDisk(member) }
            return member.start != nil
        }
        return host
    }

    private func takeLog(of member: SimulatedMember) throws {
        for (level, text) in member.start?.log.lines.takeAll() ?? [] {
            trace.add(time.now, member.number, String(text.prefix(300)))
            member.logged.insert(text)
            if text.hasPrefix("cannot become a voter") { member.lastReason = text }
            if text.hasPrefix("the other members need this one") {
                operatorChecks?.noteNeeded(member)
            }
            for (message, occurrence) in Self.occurrences where text.hasPrefix(message) {
                occurrences[occurrence] += 1
            }
            if text.hasPrefix("repaired the member"), member.start?.local.isServing == true,
                exchange(&member.corruption.isHealing, with: false)
            {
                occurrences[.repairedWAL] += 1
            }
            if level >= .error, plan.hasOneLineage, !member.corruption.wasCorrupted {
                throw Violation(description: "false alarm of m\(member.number): \(text)")
            }
        }
    }

    private func perform(
        _ query: Admission.Query, of member: SimulatedMember, in host: SimulatedHost,
        _ respond: @escaping SimulatedHost.Action<Admission.Event>
    ) throws {
        guard let start = member.start else { return }
        switch query {
        case .lockDirectory:
            let root = SimulatedMember.directory.root
            try respond(member.isDirectoryInUse ? .locked(path: root) : .done)
        case .survey(let question):
            survey(question, by: member, in: host) { try respond(.survey($0)) }
        case .hashes(let urls, let clusterID, let revision):
            hashes(at: urls, of: clusterID, revision, by: member, in: host) {
                try respond(.hashes($0))
            }
        case .discover: preconditionFailure("no machine uses discovery")
        case .listStore, .reportLoss, .changeAuth:
            lastChecks?.perform(query, of: member, in: host, respond)
        case .resolve: try respond(.resolved { $0 == $1 })
        case .checkRelease, .refuseClients: try respond(.done)
        case .checkLogin(let urls):
            if random.oneIn(2) { planDiskFault(of: member, inStart: true) }
            JoinEndpoints(of: member, in: host).checkLogin(at: urls, respond)
        case .clusterOfJoin: try respond(.clusterID(nil))
        case .join(let newcomer):
            try JoinEndpoints(of: member, in: host).join(as: newcomer, start.local, respond)
        case .fetchDatabase(let source, _):
            if random.oneIn(2) { planDiskFault(of: member, inStart: true) }
            fetchDatabase(of: source, to: member, in: host, respond)
        case .reportState:
            start.isListening = true
            try respond(.done)
        case .open(let mode): try respond(try open(member, start, mode))
        case .announce(let text):
            member.lastReason = text
            // In a cluster of two, a member that has lost acknowledged entries waits for `recover`.
            if start.local.situation == .lostQuorum, member.corruption.mayNeedOperator {
                throw OperatorNeeded()
            }
            if start.local.situation == .behind, plan.corruption != nil { moveLeader(for: member) }
        }
    }

    private func open(
        _ member: SimulatedMember, _ start: SimulatedMember.Start, _ mode: BootstrapMode
    )
        throws -> Admission.Event
    {
        try operatorChecks?.check(mode, of: member)
        if case .existingCluster(let local, _, _) = mode, plan.hasOneLineage,
            let owner = members.first(where: { $0.id == local.id && $0 !== member })
        {
            throw Violation(description: "m\(member.number) starts with the ID of m\(owner.number)")
        }
        do {
            let (process, summary, wasTorn) = try member.open(mode)
            operatorChecks?.noteOpened(mode, by: member)
            if wasTorn { occurrences[.tornWAL] += 1 }
            start.opened = process
            start.isListening = true
            return .opened(
                OpenedMember(
                    process.replica, summary: summary, handler: process.handler,
                    peers: process.connectivity, timeline: nil,
                    conditions: lastChecks?.conditions(of: member) ?? ServiceConditions()))
        } catch let error as BootstrapError {
            // The daemon keeps such files open, too, but the simulated disk has only one process.
            if member.diskFaults.crashImage == nil { member.disk.endProcess() }
            return .failed(error)
        }
    }

    private func startRoles(of member: SimulatedMember, _ start: SimulatedMember.Start) throws {
        guard let process = start.opened.take() else { preconditionFailure("no files are open") }
        guard try mayForget(member) else {
            member.kill()
            return planRestart(of: member)
        }
        try operatorChecks?.checkVoting(of: member, start.local)
        process.startRoles(diskFaults: member.diskFaults, random: member.random.split())
        member.process = process
        member.refusal = nil
        trace.add(time.now, member.number, "starts as \(member.id)")
        for peer in members { peer.process?.connectivity.disconnect(member.id) }
        if plan.hasOneLineage { try checkers.restarted(member) }
        // Only in these runs can a data directory have the ID of a former member.
        if plan.corruption != nil || !plan.hasOneLineage { dialPeers(of: member) }
        try startProcedures(of: member)
        try admit(member, Admission(start.local))
        if let promotion = PromotionProcedure(start.local) {
            try JoinEndpoints(of: member, in: processHost(member)).promote(promotion)
        }
    }

    /// Ends a process, and restarts it as it would itself, or as a supervisor would.
    private func end(
        _ member: SimulatedMember, _ start: SimulatedMember.Start, because reason: StopReason
    )
        throws
    {
        let hadRoles = member.isRunning
        trace.add(time.now, member.number, "ends: \("\(reason)".prefix(300))")
        member.kill()
        if hadRoles { refuseConnections(to: member) }
        try operatorChecks?.checkFiles(of: member, start)
        switch reason {
        case .signal: return
        case .removed: member.refusal = .removed
        case .failed(let error): member.refusal = error
        case .corrupted, .repaired, .otherLineage:
            if plan.hasOneLineage, !member.corruption.wasCorrupted {
                guard "\(reason)".contains(SimulatedDisk.rejection) else {
                    throw Violation(description: "false alarm of m\(member.number): \(reason)")
                }
            }
            let ignoresForce = start.ignoresForce || start.local.ignoresForce
            return after(UInt64(1 + random.below(200)) * 1_000_000) { [unowned self] in
                member.restartsItself = member.start == nil && !member.isRetired
                try self.start(member, ignoresForce: ignoresForce)
            }
        }
        guard let error = member.refusal else { return }
        member.logged.insert(error.description)
        member.lastReason = error.description
        if error.situation == .removed {
            // The supervisor does not restart a removed member.
            member.isRetired = plan.hasOneLineage
            member.wasRemoved = true
            return
        }
        if plan.hasOneLineage { try check(error, of: member, hadRoles: hadRoles) }
        planRestart(of: member)
    }

    /// An exit is a violation, unless the disk has failed, or a new member cannot join yet.
    private func check(_ error: BootstrapError, of member: SimulatedMember, hadRoles: Bool) throws {
        let isFull = member.disk.capacity != .max && error.description.contains("No space")
        if isFull && !hadRoles || error.description.contains(SimulatedDisk.rejection) {
            if hadRoles { occurrences[.stopAfterError] += 1 }
            return
        }
        if member.corruption.mayNeedOperator { throw OperatorNeeded() }
        let joins = member.wasAdded || !member.settings.newcomer.endpoints.isEmpty
        guard joins, try !Bootstrap.hasWAL(SimulatedMember.directory, in: member.disk) else {
            throw Violation(description: "m\(member.number) cannot continue: \(error)")
        }
        occurrences[.interruptedJoin] += 1
    }
}
