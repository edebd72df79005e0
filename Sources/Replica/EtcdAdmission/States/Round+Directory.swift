//  The states `starting` and `stopping`, which have only one round.

import EtcdDataDirectory
import EtcdMembership
import EtcdServer
import Logging
import Raft
import RuntimeCore
import Synchronization

extension Round {
    /// Completes a step that a crash has interrupted, and chooses the state for what is there.
    func examineDirectory() throws -> Admission.Transition {
        let directory = settings.directory
        if responses.isEmpty {
            try checkRecord()
            try local.change { files in
                try files.resume()
                try files.examineBusError()
            }
        }
        guard try Bootstrap.hasLog(directory, in: local.fileSystem) else {
            try Bootstrap.checkUnused(directory, in: local.fileSystem)
            return .enter(.empty(FirstStart()))
        }
        if local.isRepairing || local.record.damage != nil { try ignoreForceBesidePeers() }
        if let failure = try recordedFailure() {
            return .enter(.damaged(Repair(failure, in: self)))
        }
        do {
            return try open(.restart(forcesNewCluster: local.forcesNewCluster))
        } catch let failure as BootstrapError where failure.damage != nil {
            return .enter(.damaged(Repair(failure, in: self)))
        }
    }

    /// Opens or creates the files.
    func open(_ mode: BootstrapMode) throws -> Admission.Transition {
        guard case .opened(let opened) = try ask(.open(mode)) else {
            preconditionFailure("the files have not been opened")
        }
        if opened.summary.cluster.isRemoved(opened.id) { throw BootstrapError.removed }
        let isForced = mode == .restart(forcesNewCluster: true)
        if isForced { try local.change { try $0.continueAlone() } }
        try local.update { record in
            record.founder = nil
            // An operator has put the files of the former member back.
            if record.rejoin?.formerID == opened.id { record.rejoin = nil }
        }
        return .enter(.unverified(Verification(opened, isForced: isForced)))
    }

    /// A member with a log does without a record that fails its checksum, as etcd would. Without a
    /// log, that record may have been all that kept it from forming an empty cluster.
    private func checkRecord() throws {
        let (directory, files) = (settings.directory, local.fileSystem)
        if try AdmissionRecord.read(from: directory, in: files) != nil { return }
        guard try Bootstrap.hasLog(directory, in: files) else {
            throw BootstrapError(
                description: "\(directory.admission) fails its checksum, and there is no log. "
                    + "Delete that file, and start with --initial-cluster-state auto and all "
                    + "members in --initial-cluster, or with --join and --replace",
                obstacle: .missingFiles)
        }
        local.logger.warning(
            "ignoring a file that fails its checksum; check the disk",
            metadata: ["path": "\(directory.admission)"])
    }

    /// Returns the error of a start with recorded damage; `nil` if there is none, or if the
    /// operator has chosen these files for a cluster of their own. The usual checks apply then.
    private func recordedFailure() throws -> BootstrapError? {
        guard var damage = local.record.damage else { return nil }
        let isAlone = local.forcesNewCluster || local.change { $0.origin() }.members.count == 1
        if isAlone, !local.change({ $0.rebuilds(after: damage) }) {
            try local.update { $0.damage = nil }
            return nil
        }
        damage.description += " (if this finding is wrong, delete \(settings.directory.admission))"
        let remedy = Remedy(settings.directory, in: local.fileSystem)
        return BootstrapError(description: "\(damage). \(remedy)", damage: damage)
    }

    /// A supervisor starts a damaged member with the flags that it had. It must not remove intact
    /// members then, and an operator who means `--force-new-cluster` has stopped them.
    func ignoreForceBesidePeers() throws {
        guard local.forcesNewCluster, local.opened == nil else { return }
        let origin = local.change { $0.origin() }
        let running = try survey(origin.peerURLs(settings)).reports.filter {
            $0.isRunning && $0.clusterID == origin.clusterID
        }
        if running.isEmpty { return }
        local.logger.warning(
            "ignoring --force-new-cluster, because this member is damaged and others run",
            metadata: ["members": "\(running.map(\.title))"])
        local.status.withLock { $0.ignoresForce = true }
    }

    // MARK: At a stop

    /// Records any damage for the next start, and returns `damaged` if that start is to follow now.
    func recordDamage(behind reason: StopReason) throws -> StopReason {
        guard let opened = local.opened else { preconditionFailure("no roles have run") }
        local.status.withLock { $0.state = .stopping }
        var found = opened.replica.status.damage
        if case .removed = reason { found = try rollback(ofRemoved: opened) }
        guard let damage = found else { return reason }
        local.status.withLock { $0.hasFinding = true }
        // No read may be served from a database with wrong keys.
        if damage.part == .database { opened.replica.status.publishStopping() }
        // A first member that has lost its data has formed its cluster again.
        if damage.isFromPeers, opened.others.isEmpty {
            throw BootstrapError(
                description: "\(damage). Its files name no other member. If its data is elsewhere, "
                    + "mount it. Otherwise move \(settings.directory.member) aside, and start with "
                    + "--initial-cluster-state auto and all members in --initial-cluster",
                obstacle: .missingFiles)
        }
        if opened.cluster.members.map(\.id) == [opened.id],
            local.prohibition != nil || !local.change({ $0.rebuilds(after: damage) })
        {
            return reason
        }
        do {
            try local.update { $0.damage = damage }
        } catch {
            local.logger.error("cannot record the damage", metadata: ["error": "\(error)"])
            return reason
        }
        if case .signal = reason { return reason }
        return .damaged(damage.description)
    }

    /// Returns the proof if this member was removed because its directory is from before a change
    /// of its id: the cluster has a later member with its name and address.
    private func rollback(ofRemoved opened: OpenedMember) throws -> StorageDamage? {
        guard settings.repairs else { return nil }
        for peer in try survey(around: opened).reports where peer.clusterID == opened.clusterID {
            let successor = peer.members.first {
                $0.name == settings.name && $0.hasAny(of: settings.peerURLs) && $0.id != opened.id
                    && !opened.cluster.isRemoved($0.id)
            }
            guard let successor else { continue }
            return StorageDamage(
                .log,
                "the data directory is an older copy: it has the member id \(opened.id), which "
                    + "\(successor.title) has replaced", evidence: peer.asEvidence)
        }
        return nil
    }

    /// Asks the peers of a member whose files are open.
    func survey(around opened: OpenedMember, and further: [String] = []) throws -> Survey {
        try survey(opened.others.flatMap(\.peerURLs) + further, as: opened.id, of: opened.clusterID)
    }
}

extension PeerReport {
    /// For a finding that holds as long as a voter has come as far as this peer.
    var asEvidence: StorageDamage.Evidence {
        .peers(term: holdings.end?.term.rawValue ?? 0, index: holdings.end?.index.rawValue ?? 0)
    }
}
