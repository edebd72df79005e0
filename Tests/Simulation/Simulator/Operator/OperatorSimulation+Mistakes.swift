//  The mistakes of the simulated operator, and how they are undone.

import EtcdAdmission
import EtcdBackend
import EtcdDataDirectory
import EtcdMembership
import EtcdStateMachine
import Raft
import RuntimeCore
import TestSupport

extension OperatorSimulation {
    /// Makes a backup, and copies the data directories of the members that serve.
    func keepCopies() {
        let serving = cluster.members.filter(\.isServing)
        let source = serving.randomElement(using: &random)?.process
        if let image = source?.v3State.backend.committedSnapshot().image { backups.append(image) }
        for member in serving where olderCopies[member.number] == nil || random.oneIn(2) {
            olderCopies[member.number] = SimulatedDisk(copying: member.disk)
        }
    }

    /// Makes a mistake on these machines: on all at once, or on one after the other.
    func make(_ mistake: Mistake, on numbers: [Int], inTurn: Bool? = nil, token: String? = nil)
        throws
    {
        var machines = numbers.map { cluster.members[$0] }
        if mistake == .leavesForceSet { machines = [machines[0]] }
        let (inTurn, backup) = (inTurn ?? random.oneIn(2), backups.randomElement(using: &random))
        let token = token ?? (random.oneIn(2) ? SimulatedCluster.token : "restored")
        if !inTurn { machines.forEach(stop) }
        for member in machines {
            cluster.trace.add(cluster.time.now, member.number, "the operator: \(mistake)")
            stop(member)
            operatorChecks.noteStop(of: member)
            let chosen =
                mistake == .restoresOneBackup ? backup : backups.randomElement(using: &random)
            try make(mistake, on: member, backup: chosen, token: token)
            operatorChecks.noteDisks()
            if inTurn { try start([member]) }
        }
        if !inTurn { try start(machines) }
    }

    private func make(
        _ mistake: Mistake, on member: SimulatedMember, backup: [UInt8]?, token: String
    )
        throws
    {
        let (disk, number, directory) = (member.disk, member.number, SimulatedMember.directory)
        let others = cluster.members.filter { $0 !== member }
        switch mistake {
        case .bootsWithoutVolume:
            guard volumes[number] == nil else { return }
            volumes[number] = SimulatedDisk(copying: disk)
            disk.restore(from: SimulatedDisk())
            count(.missingVolume)
        case .empties:
            disk.restore(from: SimulatedDisk())
            count(.emptiedDirectory)
        case .copiesDirectory:
            guard let source = others.randomElement(using: &random) else { return }
            disk.restore(from: source.disk)
            if operatorChecks.permitted.contains(source.number) {
                operatorChecks.permitted.insert(number)
            }
            copies.insert(number)
            count(.copiedDirectory)
        case .putsOlderCopyBack:
            guard let older = olderCopies[number] else { return }
            disk.restore(from: older)
            count(.olderDirectory)
        case .restoresOneBackup, .restoresDifferentBackups:
            guard let backup, member !== learner else { return }
            try restore(backup, on: member, token: token)
            count(.restoredBackup)
        case .copiesDatabaseIn:
            guard let backup else { return }
            try put(backup, on: member)
            operatorChecks.copiedDatabases[number] = OperatorChecks.keys(inDatabase: backup)
            count(.copiedDatabase)
        case .leavesForceSet:
            guard member !== learner else { return }
            member.settings.forcesNewCluster = true
            count(.forcedCluster)
        case .keepsOutdatedList:
            change(member) {
                $0.initialMembers += ClusterFormation.initialMembers(
                    [("old\(number)", "http://old\(number):2380")], token: "")
            }
            count(.outdatedList)
        case .renames:
            change(member) { $0.newcomer.name += "x" }
            count(.renaming)
        case .changesAddress:
            change(member) { $0.newcomer.peerURLs[0] += "0" }
            count(.move)
        case .corruptsDatabase: corruptFiles(of: member) { $0 == directory.database }
        case .corruptsWAL: corruptFiles(of: member) { $0.hasSuffix(".wal") }
        }
    }

    private func count(_ occurrence: Occurrence) { cluster.occurrences[occurrence] += 1 }

    /// Changes the settings of a machine, and updates its own entry in its `--initial-cluster`.
    private func change(_ member: SimulatedMember, _ body: (inout AdmissionSettings) -> Void) {
        if rightSettings[member.number] == nil { rightSettings[member.number] = member.settings }
        let name = member.name
        body(&member.settings)
        let entries = member.settings.initialMembers.map {
            $0.name == name ? (member.name, member.peerURL) : ($0.name, $0.peerURLs[0])
        }
        var seen: Set<String> = []
        member.settings.initialMembers = ClusterFormation.initialMembers(
            entries.filter { seen.insert($0.0).inserted }, token: SimulatedCluster.token)
    }

    /// Changes a letter in each written key, so that no startup can miss the corruption.
    private func corruptFiles(of member: SimulatedMember, where isChosen: (String) -> Bool) {
        let (disk, directory) = (member.disk, SimulatedMember.directory)
        for folder in [directory.wal, directory.snapshots] {
            for path in ((try? disk.list(folder)) ?? []).sorted().map({ "\(folder)/\($0)" })
            where isChosen(path) {
                guard let bytes = disk[path] else { continue }
                disk[path] = Array(bytes.replacing("write-".utf8, with: "wrote-".utf8))
            }
        }
        operatorChecks.permitted.insert(member.number)
        count(.brokenFile)
    }

    private func put(_ database: [UInt8], on member: SimulatedMember) throws {
        try member.disk.createDirectory(SimulatedMember.directory.snapshots, permissions: 0o700)
        member.disk[SimulatedMember.directory.database] = database
    }

    /// Simulates `snapshot restore`, for a cluster of all voters.
    func restore(_ backup: [UInt8], on member: SimulatedMember, token: String) throws {
        member.disk.restore(from: SimulatedDisk())
        try put(backup, on: member)
        let members = initialMembers(cluster.members.filter { $0 !== learner }, token: token)
        try Bootstrap.restore(
            SimulatedMember.directory, in: member.disk,
            localID: members.first { $0.name == member.name }!.id, initialMembers: members,
            revisionBump: 0, segmentBytes: cluster.plan.segmentBytes)
    }

    /// Mounts the volumes and corrects the settings, one machine at a time. A changed address
    /// stays, because the membership may contain it by now.
    func undoMistakes() throws {
        for member in cluster.members.shuffled(using: &random) {
            member.settings.forcesNewCluster = false
            let (volume, settings) = (volumes[member.number], rightSettings[member.number])
            guard volume != nil || settings != nil else { continue }
            cluster.trace.add(
                cluster.time.now, member.number, "the operator takes the mistake back")
            // A process that waits without files must notice the volume by itself.
            if let volume, settings == nil, member.start?.local.state == .empty, random.oneIn(2) {
                member.disk.restore(from: volume)
                continue
            }
            stop(member)
            operatorChecks.noteStop(of: member)
            if let volume {
                let real = operatorChecks.keys(on: volume, onlyCommitted: false)
                if !operatorChecks.keys(of: [member]).isDisjoint(with: real) {
                    outdatedVolumes += 1
                }
                member.disk.restore(from: volume)
            }
            if var settings, settings.newcomer.peerURLs == [member.peerURL] {
                settings.forcesNewCluster = false
                member.settings = settings
            }
            try start([member])
            if plan.isOutage { try pass(random.below(10_000)) }
        }
        volumes = [:]
        rightSettings = [:]
    }

    // MARK: machines

    /// Stops the process, and keeps the supervisor from starting it again.
    func stop(_ member: SimulatedMember) {
        if random.oneIn(2) { member.stop() } else { member.kill() }
        member.diskFaults.cancel()
        member.isRetired = true
        member.refusal = nil
    }

    /// Starts the machines in any order, with pauses.
    func start(_ machines: [SimulatedMember]) throws {
        for member in machines.shuffled(using: &random) {
            member.isRetired = false
            try cluster.start(member)
            try pass(random.below(random.oneIn(4) ? 4_000 : 300))
        }
    }
}
