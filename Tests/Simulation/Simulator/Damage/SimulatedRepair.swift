//  What `MemberRepair` is in the daemon: it executes the production decisions and file operations.

import EtcdAdmission
import EtcdBackend
import EtcdDataDirectory
import EtcdMembership
import EtcdRequests
import EtcdServer
import EtcdStateMachine
import Raft
import RuntimeCore
import TestSupport

/// The damage of one member, and the progress of its repair.
struct RepairProgress {
    /// Without this, every finding is a false alarm.
    var wasDamaged = false
    var state = RepairState.sound
    /// Whether the cluster is too small to repair what has happened.
    var mayNeedOperator = false
    /// Set while a process without roles repairs the files.
    var finding: StorageDamage?
    /// Those of the files during that time.
    var holdings = Holdings()
    /// Where the log ended at the last start, and whether it lacked something that was promised.
    var logEnd: LogEnd?
    var hasForgotten = false
}

/// Ends a run in which a cluster of one or two members needs an operator, as it would with etcd.
struct OperatorNeeded: Error {}

extension SimulatedMember {
    fileprivate var files: RepairFiles { RepairFiles(Self.directory, in: disk) }
    fileprivate var unixSeconds: Int { Int(clock.now().wall.unixNanoseconds / 1_000_000_000) }
}

extension SimulatedCluster {
    private static let pollNanoseconds: UInt64 = 100_000_000
    private static let surveyNanoseconds: UInt64 = 500_000_000

    // MARK: at a start

    /// Continues a repair. Returns whether the member may open its files.
    func resumeRepair(of member: SimulatedMember) throws -> Bool {
        guard member.repair.finding == nil else { return false }
        member.diskFaults.cancel()
        try member.files.resume()
        let record = member.files.record
        if let damage = record.damage {
            try beginRepair(of: member, damage)
            return false
        }
        member.repair.state = record.phase == .idle ? .sound : .returning
        let directory = SimulatedMember.directory
        guard try !Bootstrap.hasLog(directory, in: member.disk),
            try Rejoin.read(from: directory, in: member.disk)?.formerID == member.id
        else { return true }
        member.isRetired = true
        occurrences[.returnUnderNewID] += 1
        _ = SimulatedNewcomer(returning: member, cluster: self, random: random.split())
        return false
    }

    /// Asks the peers whether the log has lost its end. Returns whether the roles may run.
    func checkLog(of member: SimulatedMember) throws -> Bool {
        let known = peers(of: member).filter(\.isResponsive).compactMap {
            $0.process?.replica.status.acknowledgement(of: member.id)
        }
        if let end = member.repair.logEnd,
            let damage = known.compactMap({ $0.damage(in: end) }).first
        {
            try withdraw(member, damage)
            return false
        }
        if member.repair.hasForgotten {
            if member.repair.mayNeedOperator { throw OperatorNeeded() }
            // No member can know what it has forgotten while those that know are down or cut off.
            guard plan.damage?.isOnlyFault == true || othersAgree(without: member) else {
                member.kill()
                planRestart(of: member)
                return false
            }
            trace.add(time.now, member.number, "has forgotten what no peer relies on")
            member.forgetPromises()
        }
        watch(member)
        return true
    }

    /// Whether a majority of other members has committed in a term that `member` has not left.
    private func othersAgree(without member: SimulatedMember) -> Bool {
        let others = peers(of: member).filter(\.isResponsive).compactMap(\.process?.replica.status)
        guard let leader = others.first(where: { $0.raftState == .leader }) else { return false }
        return leader.term >= member.promise.term
            && others.count { $0.term == leader.term && $0.committed >= checkers.highestCommitted }
                > plan.memberCount / 2
    }

    // MARK: beside a running member

    private func watch(_ member: SimulatedMember) {
        host(member).after(Self.pollNanoseconds) { [unowned self] in
            guard let process = member.process else { return }
            let known = process.replica.members
            if let damage = process.replica.status.damage { return try withdraw(member, damage) }
            if let healed = process.replica.status.takeHealedLog() {
                try member.files.setAside(healed, at: member.unixSeconds)
                trace.add(time.now, member.number, "has healed its log: \(healed.damage)")
                occurrences[.healedLog] += 1
            }
            if member.repair.state == .returning, process.isPublished, !known.isLocalLearner {
                try member.files.finish()
                Rejoin.remove(from: SimulatedMember.directory, in: member.disk)
                member.repair.state = .sound
                trace.add(time.now, member.number, "is repaired")
            }
            watch(member)
            try dispatch(from: member, process)
        }
    }

    /// Lets some members crash at one of the next operations of the healing of their log.
    func interruptHealing(of member: SimulatedMember, _ outputs: [ApplyOutput]) {
        for case .log(.leaveSegment) in outputs where !isHealed && random.oneIn(3) {
            member.diskFaults.plan(.crash, at: .any, after: random.below(40))
            member.repair.mayNeedOperator = plan.memberCount < 3
            occurrences[.crashInHealing] += 1
        }
    }

    /// Records a finding, and restarts the member.
    func withdraw(_ member: SimulatedMember, _ damage: StorageDamage) throws {
        trace.add(time.now, member.number, "withdraws")
        member.repair.state = .leaving
        try member.files.note(damage)
        member.kill()
        refuseConnections(to: member)
        planRestart(of: member)
    }

    // MARK: without roles

    func beginRepair(of member: SimulatedMember, _ damage: StorageDamage) throws {
        guard member.repair.wasDamaged else {
            throw Violation(description: "false alarm of m\(member.number): \(damage)")
        }
        trace.add(time.now, member.number, "has a damaged \(damage.part): \(damage)")
        member.kill()
        member.diskFaults.cancel()
        member.repair.finding = damage
        member.repair.state = RepairState(damage)
        var origin = member.files.origin()
        if damage.part == .log || damage.evidence != .unreadable {
            origin.countKeys(in: SimulatedMember.directory, member.disk)
        }
        member.repair.holdings = origin.holdings
        let decision = RepairPlan(origin: origin, name: member.name, peerURLs: [member.peerURL])
        continueRepair(of: member, damage, decision)
    }

    private func continueRepair(
        of member: SimulatedMember, _ finding: StorageDamage, _ decision: RepairPlan,
        surveys: Int = 0
    ) {
        var received: [UInt8]?
        var damage = finding
        if member.repair.state == .needsNewID { damage.part = .log }
        let rebuilds = member.files.rebuilds(after: damage)
        let step =
            rebuilds ? nil : decision.step(damage, peers: survey(by: member), seconds: surveys / 2)
        if case .fetchDatabase(let sources) = step,
            let source = self.member(sources[random.below(sources.count)].id)
        {
            requestDatabase(of: source) { received = $0 }
        }
        after(Self.surveyNanoseconds) { [unowned self] in
            planDiskFault(of: member, inStart: true)
            let isDone = try execute(step, for: damage, received: received, at: member)
            member.diskFaults.cancel()
            let hasCrashed = member.diskFaults.crashImage != nil
            guard isDone || hasCrashed else {
                return continueRepair(of: member, damage, decision, surveys: surveys + 1)
            }
            member.repair.finding = nil
            if hasCrashed {
                occurrences[.crashInRepair] += 1
                return crashAtDisk(member)
            }
            member.kill()
            try start(member)
        }
    }

    /// Returns whether the member can start again.
    ///
    /// - Parameter step: `nil` to rebuild the database from the log.
    private func execute(
        _ step: RepairPlan.Step?, for damage: StorageDamage, received: [UInt8]?,
        at member: SimulatedMember
    ) throws -> Bool {
        switch step {
        case nil:
            try member.files.rebuildDatabase(for: damage, at: member.unixSeconds)
            trace.add(time.now, member.number, "rebuilds its database")
            occurrences[.rebuiltDatabase] += 1
        case .wait(let reason):
            // The daemon exits if neither its files nor its settings name a peer. Of two members,
            // one that has lost acknowledged entries waits for `recover`; etcd panics there.
            let isFinal =
                plan.memberCount == 1
                ? damage.evidence != .invalidEnd : damage.part == .log && damage.isFromPeers
            if isFinal, member.repair.mayNeedOperator { throw OperatorNeeded() }
            trace.add(time.now, member.number, "waits: \(reason)")
            return false
        case .keepFiles:
            trace.add(time.now, member.number, "keeps its files")
            return false
        case .stop, .recover:
            if member.repair.mayNeedOperator { throw OperatorNeeded() }
            throw Violation(description: "m\(member.number) needs an operator: \(step!)")
        case .acceptFiles:
            let result = try member.files.accept(damage, segmentBytes: plan.segmentBytes)
            trace.add(time.now, member.number, "accepts its files: \(result)")
        case .fetchDatabase: return try received.map { try install($0, member, damage) } ?? false
        case .rejoin(let rejoin):
            try member.files.setAllAside(for: damage, as: rejoin, at: member.unixSeconds)
        }
        return true
    }

    private func requestDatabase(of source: SimulatedMember, _ take: @escaping ([UInt8]?) -> Void) {
        guard let process = source.process, process.replica.status.damage?.part != .database
        else { return }
        let address = process.procedures.address { reply in
            if case .database(let pinned) = reply { take(pinned.image) }
        }
        _ = process.handler.maintenance.openDatabase(address: address)
    }

    /// Returns whether the member can start with the database of a peer.
    private func install(_ image: [UInt8], _ member: SimulatedMember, _ damage: StorageDamage)
        throws
        -> Bool
    {
        let file = try member.disk.open(member.files.receivedDatabase, .replace, permissions: 0o600)
        try file.write(image, at: 0)
        try file.sync()
        file.close()
        guard (try? member.files.checkReceived(member: member.id)) != nil else { return false }
        guard try member.files.installDatabase(for: damage, at: member.unixSeconds) else {
            member.repair.state = .needsNewID
            return false
        }
        trace.add(time.now, member.number, "has the database of a peer")
        occurrences[.fetchedDatabase] += 1
        return true
    }

    // MARK: peers

    private func peers(of member: SimulatedMember) -> [SimulatedMember] {
        members.filter { $0 !== member && !$0.isRetired && network.connects(member.id, $0.id) }
    }

    private func survey(by member: SimulatedMember) -> [RepairPeer] {
        peers(of: member).filter { $0.isResponsive || $0.repair.finding != nil }.map { peer in
            let list = peer.process?.replica.members.list ?? []
            var report = RepairReport()
            (report.state, report.holdings) = (peer.repair.state, peer.repair.holdings)
            if let process = peer.process, let start = peer.repair.logEnd {
                report.holdings = Holdings(process.replica, start: start, changedAt: 0)
            }
            report.canWrite = peer.process.map { $0.replica.status.leader != .none } ?? false
            return RepairPeer(
                url: peer.peerURL, report: report,
                cluster: list.isEmpty ? nil : RunningCluster(members: list, clusterID: clusterID))
        }
    }
}

extension BackendSnapshot {
    /// The database as a file; `nil` if it cannot be read.
    var image: [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: imageBytes)
        let isWhole = bytes.withUnsafeMutableBytes { buffer in
            (try? readImage(at: 0, into: buffer)) == buffer.count
        }
        return isWhole ? bytes : nil
    }
}
