//  The states `starting` and `stopping` of `Admission`.

import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import Logging
import Raft
import RuntimeCore

extension Round {
    private static let lockPauseMilliseconds: UInt64 = 100

    /// Waits until no other process uses the data directory, as etcd does. Then completes a repair
    /// step that a crash has interrupted.
    func resume() throws -> Admission.Transition {
        if let transition = try awaitDirectory() { return transition }
        try checkRecord()
        try local.disk.change { files in
            try files.resume()
            try files.examineBusError()
        }
        return .enter(.starting(hasResumed: true))
    }

    /// Returns `nil` if this process has claimed the data directory at its first attempt.
    private func awaitDirectory() throws -> Admission.Transition? {
        let directory = settings.directory
        var hasData: Bool { (try? local.fileSystem.info(directory.member)) != nil }
        if case .locked(let path) = try ask(.lockDirectory) {
            let problem = "\(path) is in use by another process"
            // This process would take the place of the other member when that one restarts.
            if path != directory.root, !hasData {
                throw BootstrapError.settings(
                    "\(problem), which has another data directory. Give each member its own "
                        + "--wal-dir")
            }
            if hasData { local.disk.status.withLock { $0.hasWaitedForData = true } }
            let notice = Notice(
                .locked, "waiting for another process to release the data directory",
                reason: "\(problem). This member starts as soon as that process has ended")
            return .wait(milliseconds: Self.lockPauseMilliseconds, notice)
        }
        guard local.situation == .locked else { return nil }
        if local.disk.status.withLock({ $0.hasWaitedForData }), !hasData {
            throw BootstrapError(
                description: "\(directory.member) was moved or deleted while this member waited "
                    + "for it. Put it back or restore a backup before you start the member again",
                situation: .missingFiles)
        }
        // The other process may have changed what this one has checked before its admission.
        local.logger.info("the data directory is free; starting with it")
        return .stop(.repaired)
    }

    /// Chooses the next state from the content of the data directory: empty, corrupted or usable.
    func examineDirectory() throws -> Admission.Transition {
        let directory = settings.directory
        if let misplaced = MisplacedWAL(directory, in: local.fileSystem) {
            throw BootstrapError(
                description: "\(misplaced.problem). \(misplaced.remedy)", situation: .missingFiles)
        }
        guard try Bootstrap.hasWAL(directory, in: local.fileSystem) else {
            try Bootstrap.checkUnused(directory, in: local.fileSystem)
            return .enter(.empty(FirstStart()))
        }
        if local.isRepairing || local.disk.record.corruption != nil { try ignoreForceBesidePeers() }
        if let failure = try recordedFailure() ?? supersededFailure() {
            return .enter(.corrupted(Repair(failure, in: self)))
        }
        do {
            return try open(.restart(forcesNewCluster: local.forcesNewCluster))
        } catch let failure as BootstrapError where failure.corruption != nil {
            return .enter(.corrupted(Repair(failure, in: self)))
        } catch let failure as BootstrapError where failure.situation == .locked {
            // etcd or a tool has just locked a file. The restart closes the other files, and waits.
            local.logger.warning("cannot lock the files", metadata: ["error": "\(failure)"])
            return .stop(.repaired)
        }
    }

    /// Creates and opens the WAL and the database of a new member.
    ///
    /// - Parameter hasRun: whether the ID may have voted in a directory that is gone.
    func create(_ mode: BootstrapMode, hasRun: Bool = false) throws -> Admission.Transition {
        try local.disk.update { record in
            record.abstention = hasRun ? .lostEntries : nil
            record.conflict = nil
        }
        return try open(mode)
    }

    private func open(_ mode: BootstrapMode) throws -> Admission.Transition {
        guard case .opened(let opened) = try ask(.open(mode)) else {
            preconditionFailure("the files have not been opened")
        }
        if opened.summary.cluster.isRemoved(opened.id) { throw BootstrapError.removed }
        let isForced = mode == .restart(forcesNewCluster: true)
        // `change` also reloads the admission record, which opening a WAL with a torn tail has
        // changed.
        try local.disk.change { if isForced { try $0.continueAlone() } }
        try local.disk.update { record in
            record.founder = nil
            // An operator has put the files of the former member back.
            if record.rejoin?.formerID == opened.id { record.rejoin = nil }
            if opened.summary.wasUsedByEtcd, let index = record.abstentionIndex,
                index < opened.summary.applied
            {
                record.abstention = nil
            }
        }
        return .enter(.unverified(Verification(opened, isForced: isForced)))
    }

    /// Handles an admission record that fails its checksum. A member with a WAL continues without
    /// the record, as etcd would. A member without a WAL throws, because the record may have been
    /// all that kept it from bootstrapping an empty cluster.
    private func checkRecord() throws {
        let directory = settings.directory
        let files = local.fileSystem
        if try AdmissionRecord.read(from: directory, in: files) != nil { return }
        guard try Bootstrap.hasWAL(directory, in: files) else {
            throw BootstrapError(
                description: "\(directory.admission) fails its checksum, and there is no WAL. "
                    + "Delete that file, and start with --initial-cluster-state auto and all "
                    + "members in --initial-cluster",
                situation: .missingFiles)
        }
        local.logger.warning(
            "ignoring a file that fails its checksum; check the disk",
            metadata: ["path": "\(directory.admission)"])
        // The lost record may have said that the member is behind, so do not vote at once.
        try local.disk.update { $0.abstention = .tornTail }
    }

    /// Returns the error for corruption that an earlier run has recorded. Returns `nil` if there is
    /// none. Also returns `nil` if the member cannot rebuild its database from its WAL, and is the
    /// only member or has `--force-new-cluster`. The usual checks of the files apply then.
    private func recordedFailure() throws -> BootstrapError? {
        guard var corruption = local.disk.record.corruption else { return nil }
        let isAlone = local.forcesNewCluster || local.disk.files.origin().members.count == 1
        if isAlone, !local.disk.files.rebuilds(after: corruption) {
            try local.disk.update { $0.corruption = nil }
            return nil
        }
        corruption.description +=
            " (recorded by an earlier run; if the files are in fact intact, delete "
            + "\(settings.directory.admission))"
        let remedy = Remedy(settings.directory, in: local.fileSystem)
        return BootstrapError(description: "\(corruption). \(remedy)", corruption: corruption)
    }

    /// Returns an error that starts a repair if the last run ended with the member's removal, and
    /// the cluster has a newer member with its name and address. Only `auto` permits that.
    private func supersededFailure() throws -> BootstrapError? {
        guard record.wasRemoved, settings.mayHealItself, !local.forcesNewCluster else { return nil }
        let origin = local.disk.files.origin()
        guard let id = origin.localID, let clusterID = origin.clusterID else { return nil }
        let peers = try survey(origin.peerURLs(settings), as: id, of: clusterID)
        return supersession(of: id, in: clusterID, peers).map {
            BootstrapError(description: $0.description, corruption: $0)
        }
    }

    /// Returns a corruption if the data directory is from before the member rejoined under a new
    /// ID, as when a volume is mounted late. The cluster then has a later member with the same name
    /// and address.
    private func supersession(of id: MemberID, in clusterID: UInt64, _ survey: Survey)
        -> StorageCorruption?
    {
        // A peer that lags may list an earlier member instead.
        let informed = survey.reports.filter {
            $0.clusterID == clusterID && ($0.isEtcd || $0.removed.contains(id))
        }
        let successor = informed.flatMap(\.members).first {
            $0.name == settings.name && $0.hasAny(of: settings.peerURLs) && $0.id != id
        }
        return successor.map {
            StorageCorruption(
                .log,
                "the data directory is an older copy: it has the member ID \(id), which "
                    + "\($0.title) has replaced", evidence: .superseded)
        }
    }

    /// Ignores `--force-new-cluster` for a corrupted member while its peers run. A supervisor
    /// restarts the member with its old flags, which must not remove intact members. An operator
    /// who really means the flag has stopped the peers.
    func ignoreForceBesidePeers() throws {
        guard local.forcesNewCluster, local.opened == nil else { return }
        let origin = local.disk.files.origin()
        let running = try survey(origin.peerURLs(settings)).reports.filter {
            $0.isRunning && $0.clusterID == origin.clusterID
        }
        if running.isEmpty { return }
        local.logger.warning(
            "ignoring --force-new-cluster, because this member is corrupted and its peers run",
            metadata: ["members": "\(running.map(\.title))"])
        local.status.withLock { $0.ignoresForce = true }
    }

    // MARK: At a stop

    /// Records any corruption for the next startup. Returns `corrupted` if the process should
    /// restart now to repair it, and otherwise `reason`.
    func recordCorruption(behind reason: StopReason) throws -> StopReason {
        guard let opened = local.opened else { preconditionFailure("no roles have run") }
        local.status.withLock { $0.state = .stopping }
        if case .removed = reason { return try restartIfSuperseded(opened) ?? reason }
        guard let corruption = opened.replica.status.corruption else { return reason }
        local.status.withLock { $0.hasFinding = true }
        // No read may be served from a database with wrong keys.
        if corruption.part == .database { opened.replica.status.publishStopping() }
        if opened.cluster.members.map(\.id) == [opened.id],
            local.prohibition != nil || !local.disk.files.rebuilds(after: corruption)
        {
            return reason
        }
        do {
            try local.disk.update { $0.corruption = corruption }
        } catch {
            local.logger.error("cannot record the corruption", metadata: ["error": "\(error)"])
            return reason
        }
        if case .signal = reason { return reason }
        return .corrupted(corruption.description)
    }

    private func restartIfSuperseded(_ opened: OpenedMember) throws -> StopReason? {
        guard settings.mayHealItself,
            let corruption = supersession(
                of: opened.id, in: opened.clusterID, try survey(around: opened))
        else { return nil }
        try local.disk.update { $0.wasRemoved = true }
        return .corrupted(corruption.description)
    }

    /// Asks the peers of a member whose files are open.
    func survey(around opened: OpenedMember, and further: [String] = []) throws -> Survey {
        try survey(opened.others.flatMap(\.peerURLs) + further, as: opened.id, of: opened.clusterID)
    }
}
