//  The simulated operator follows the advice of troubleshooting.md for the first situation in its
//  table that any member reports.
//
//  Each step first says which writes it may lose, by narrowing `required`.

import EtcdAdmission
import EtcdBackend
import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import EtcdWAL
import Raft
import RuntimeCore
import TestSupport

extension OperatorSimulation {
    func followAdvice() throws {
        for number in operatorChecks.copiedDatabases.keys.sorted()
        where cluster.members[number].lastReason.contains("bad membership change") {
            throw DocumentedLimit(description: "m\(number) has the database of another cluster")
        }
        let named = Situation.allCases.lazy.compactMap { [cluster] situation in
            cluster.members.first { $0.situation == situation }.map { (situation, $0) }
        }
        guard let (situation, member) = named.first else {
            for member in copies.sorted().map({ cluster.members[$0] })
            where member.process?.replica.members.isLocalLearner == (member !== learner) {
                throw DocumentedLimit(description: "m\(member.number) has the role of a copy")
            }
            if outvoted.isEmpty || leaders.count > 1 { return try chooseAmongClusters() }
            followed.append(.otherData)
            return try takeDataOfPeers(on: outvoted)
        }
        cluster.trace.add(
            cluster.time.now, member.number, "the operator follows \(situation.rawValue): \(states)"
        )
        followed.append(situation)
        // Use the reason that `diagnose` shows, because the log repeats it only once a minute.
        let present = member.start?.local.reporter.wait?.reason ?? ""
        let reason = present.isEmpty ? member.lastReason : present
        switch situation {
        case .locked: member.isDirectoryInUse = false
        case .noLogin:
            for machine in cluster.members { machine.hasCredentials = true }
        case .wrongSettings where reason.contains("--max-learners"):
            for machine in cluster.members {
                stop(machine)
                machine.settings.newcomer.maxLearners = cluster.members.count
            }
            try start(cluster.members)
        case .wrongSettings where reason.contains("Add the members of that cluster"):
            try restartWithAuto([member], listsLearner: true)
        case .wrongSettings
        where reason.contains("cannot connect to the peer URLs") || reason.contains("has moved"):
            if leaders.count > 1 { return try chooseAmongClusters() }
            // If several machines have copies of one member's data, the running one counts as the
            // member.
            let originals = cluster.members.filter { machine in
                machine.isRunning || !cluster.running.contains { $0.id == machine.id }
            }
            let named = originals.filter { reason.contains("member update \($0.id)") }
            for moved in named where try updateAddress(of: moved) { return }
            try restartWithAuto([member])
        case .wrongSettings where reason.contains("has another --name"):
            try restartWithAuto(cluster.members.filter { !$0.hasWAL })
        case .wrongSettings, .emptied: try restartWithAuto([member])
        case .moved where formerName(of: member).hasPrefix("m\(member.number)"):
            if try updateAddress(of: member) { return }
            member.settings.newcomer.name = formerName(of: member)
            try restartWithAuto([member])
        case .corrupted where leader(of: cluster.members) == nil: try continueCluster(from: nil)
        case .missingFiles, .copy, .moved, .corrupted:
            keep(only: cluster.members.filter { $0 !== member })
            stop(member)
            member.disk.restore(from: SimulatedDisk())
            try restartWithAuto([member])
        case .removed: try takeDataOfPeers(on: [member])
        case .otherData:
            hasForked = hasForked || operatorChecks.hasForked
            let serves = leader(of: cluster.members.filter { $0 !== member }) != nil
            if serves, random.oneIn(2) || member === learner {
                return try takeDataOfPeers(on: [member])
            }
            try continueCluster(from: canContinue(member) && member !== learner ? member : nil)
        case .behind:
            guard let id = member.process?.replica.status.leader,
                let leader = cluster.receiver(id, of: member)
            else { return }
            stop(leader)
            try start([leader])
        case .lostData: throw Violation(description: "a member without backups waits: \(states)")
        case .peersDiffer, .lostQuorum, .noMajority: try continueCluster(from: nil)
        }
    }

    private var leaders: [SimulatedMember] { cluster.members.filter { leader(of: [$0]) != nil } }

    /// The machines whose keys the leader reports as different from its own.
    private var outvoted: [SimulatedMember] {
        guard let known = leaders.first?.process?.replica else { return [] }
        let ids = known.status.standing.differingMembers()
        if ids.contains(known.members.localID) { return [] }
        return ids.compactMap(known.members.member).compactMap { cluster.machine(at: $0.peerURLs) }
    }

    /// Handles the case that no member gives advice that helps. That is acceptable only if the
    /// operator has created two clusters.
    private func chooseAmongClusters() throws {
        guard leaders.count > 1, plan.mistakes.contains(where: \.canMakeCluster) else {
            throw Violation(description: "no member names a step: \(states)")
        }
        cluster.trace.add(cluster.time.now, nil, "the operator finds two clusters: \(states)")
        followed.append(.otherData)
        try continueCluster(from: nil)
    }

    private func keep(only machines: [SimulatedMember]) {
        required.formIntersection(operatorChecks.keys(of: machines))
    }

    /// Restarts machines with the settings that let a member without data join: `auto`, and the
    /// current list of members.
    private func restartWithAuto(_ machines: [SimulatedMember], listsLearner: Bool = false) throws {
        for member in machines {
            stop(member)
            member.release = .newest
            member.settings.clusterState = .auto
            member.settings.newcomer.promotes = member !== learner
            member.settings.initialMembers = initialMembers(
                cluster.members.filter { $0 !== learner || $0 === member || listsLearner })
        }
        try start(machines)
    }

    /// The name of the member whose data a waiting process has.
    private func formerName(of member: SimulatedMember) -> String {
        member.start?.local.opened?.summary.cluster.member(member.id)?.name ?? ""
    }

    /// Simulates `etcdctl member update`. Returns false if there is no leader, or nothing to
    /// update.
    private func updateAddress(of member: SimulatedMember) throws -> Bool {
        guard member.hasWAL, let leader = leader(of: cluster.members)?.process,
            let listed = leader.replica.members.member(member.id),
            listed.peerURLs != [member.peerURL]
        else { return false }
        let address = ReplyAddress(port: SimulatedReplyPort(number: 801), token: 0)
        _ = leader.handler.cluster.updateMember(
            member.id, peerURLs: [member.peerURL], address: address)
        return true
    }

    /// Simulates `recover --from peers`.
    private func takeDataOfPeers(on machines: [SimulatedMember]) throws {
        keep(only: cluster.members.filter { member in !machines.contains { $0 === member } })
        for member in machines {
            stop(member)
            member.release = .newest
            operatorChecks.permitted.insert(member.number)
            let files = RepairFiles(SimulatedMember.directory, in: member.disk)
            if (try? files.giveUp(at: 0)) == nil {
                guard member.hasWAL else {
                    throw Violation(description: "recover --from peers rejects m\(member.number)")
                }
                member.disk.restore(from: SimulatedDisk())
                try restartWithAuto([member])
            }
        }
        try start(machines)
    }

    /// Whether `recover` accepts the data directory.
    private func canContinue(_ member: SimulatedMember) -> Bool { logEnd(of: member) != nil }

    private func logEnd(of member: SimulatedMember) -> (Term, LogIndex)? {
        let (disk, directory) = (SimulatedDisk(copying: member.disk), SimulatedMember.directory)
        let corruption = RepairFiles(directory, in: disk).record.corruption
        guard corruption == nil,
            let log = try? Bootstrap.open(
                directory, in: disk, segmentBytes: cluster.plan.segmentBytes),
            !log.isBehindDatabase,
            let known = try? Bootstrap.restoreState(of: log, into: V2State()),
            known.applying(log.entries, upTo: LogIndex(.max)).member(log.localID) != nil,
            (try? Bootstrap.openV3State(
                directory, in: disk, snapshot: log.snapshotMetadata, cluster: known,
                settings: member.v3Settings, random: RandomSource(seed: 0)))?.backend.check()
                .isEmpty == true
        else { return nil }
        let start = log.snapshotMetadata
        return (log.entries.last?.term ?? start.term, log.entries.last?.index ?? start.index)
    }

    /// Simulates `recover` on one machine, by default the one with the newest WAL. The other
    /// machines then join with empty data directories. If no data directory can be recovered, all
    /// machines restore the most complete intact database or backup.
    private func continueCluster(from chosen: SimulatedMember?) throws {
        cluster.members.forEach(stop)
        cluster.members.forEach(operatorChecks.noteStop)
        let candidates = cluster.members.compactMap { member in
            logEnd(of: member).map { (member, $0) }
        }
        guard let survivor = chosen ?? candidates.max(by: { $0.1 < $1.1 })?.0 else {
            let images =
                backups + cluster.members.compactMap { $0.disk[SimulatedMember.directory.database] }
            let best = images.map { (image: $0, keys: OperatorChecks.keys(inDatabase: $0)) }
                .max { $0.keys.count < $1.keys.count }
            required.formIntersection(best?.keys ?? [])
            for member in cluster.members {
                member.disk.restore(from: SimulatedDisk())
                if let backup = best?.image, best?.keys.isEmpty == false, member !== learner {
                    try restore(backup, on: member, token: "\(cluster.time.now)")
                }
            }
            return try restartWithAuto(cluster.members)
        }
        keep(only: [survivor])
        if survivor === learner { learner = nil }
        let directory = SimulatedMember.directory
        var log = try Bootstrap.open(
            directory, in: survivor.disk, segmentBytes: cluster.plan.segmentBytes)
        _ = try Bootstrap.forceNewCluster(
            &log, applied: log.hardState.commit, peerURLs: [survivor.peerURL],
            movesTo: [survivor.peerURL],
            requestID: random.next())
        log.wal.close()
        try RepairFiles(directory, in: survivor.disk).continueAlone()
        for member in cluster.members where member !== survivor {
            member.disk.restore(from: SimulatedDisk())
        }
        try restartWithAuto(cluster.members)
    }
}
