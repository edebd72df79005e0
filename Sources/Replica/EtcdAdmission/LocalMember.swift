//  The state of this process that its procedures and its peer port share.

import EtcdBackupPolicy
package import EtcdDataDirectory
import EtcdMembership
import EtcdProto
package import EtcdReplica
package import EtcdRequests
import EtcdStateMachine
package import Logging
package import Raft
package import RuntimeCore

/// A member whose files are open, and whose replica exists. Its roles may not run yet.
package struct OpenedMember: Sendable {
    package let replica: Replica
    package let summary: WALSummary
    let handler: RequestHandler
    let peers: any PeerConnectivity
    private let timeline: Timeline?

    package init(
        _ replica: Replica, summary: WALSummary, handler: RequestHandler,
        peers: any PeerConnectivity, timeline: Timeline?
    ) {
        self.replica = replica
        self.summary = summary
        self.handler = handler
        self.peers = peers
        self.timeline = timeline
    }

    var id: MemberID { replica.members.localID }
    var clusterID: UInt64 { replica.members.clusterID }

    /// The newest known membership. While the WAL is being replayed, that is the membership at its
    /// last committed entry.
    var cluster: Cluster {
        replica.status.applied < summary.commit || replica.members.list.isEmpty
            ? summary.cluster : replica.members.snapshot
    }

    var others: [Member] { cluster.members.filter { $0.id != id } }

    /// Whether this member was the only voter, according to its files at startup.
    var startedAlone: Bool { summary.cluster.members.voters.map(\.id) == [id] }

    /// Whether the cluster is known to have been bootstrapped empty, and not restored from a
    /// backup.
    var beganEmpty: Bool { replica.v3.lineageID.origin == Lineage.emptyOrigin }

    /// Returns false if the peer is known to belong to another cluster or lineage.
    func sharesLineage(with peer: PeerReport) -> Bool {
        (peer.clusterID == 0 || peer.clusterID == clusterID)
            && !peer.dataSummary.lineage.differs(from: replica.v3.lineageID)
    }

    /// Returns the URLs among `urls` that are not peer URLs of any member.
    func strangers(among urls: [String]) -> Set<String> {
        Set(urls).subtracting(cluster.members.flatMap(\.peerURLs))
    }

    var dataSummary: DataSummary {
        DataSummary(replica, start: summary, changedAt: timeline?.lastChange?.time ?? 0)
    }
}

/// The admission state of this process: its settings, its admission record, why it waits, and its
/// opened files. Callable from any thread.
package final class LocalMember: Sendable {
    struct Status: Sendable {
        var state = MemberState.empty
        /// The admission record, as read after the last `change` or `update`.
        var record = AdmissionRecord()
        /// The number of calls of `change`.
        var changes = 0
        /// Why the member does not vote. It equals the value in `record`, unless writing that has
        /// failed.
        var abstention: AdmissionRecord.Abstention?
        var situation: Situation?
        /// The details of the last wait.
        var reason = ""
        var cause: MemberWait.Cause?
        var hasTriedJoin = false
        /// Why the promotion of this learner cannot proceed; `nil` if it can.
        var promotionSituation: Situation?
        var lossCheck: LossCheck.State?
        var lossWitnesses: [UInt64] = []
        var lossReason: String?
        var offer: FoundingOffer?
        /// A summary of the data in the corrupted files, which peers see during a repair.
        var dataSummary = DataSummary()
        var opened: OpenedMember?
        var hasFinding = false
        /// Whether this process has confirmed that it is the one that responds at the member's peer
        /// URLs.
        var isIdentified = false
        var isServing = false
        var reportsState = false
        /// Whether the data directory had data while this process waited for its lock.
        var hasWaitedForData = false
        var ignoresForce = false
        var callers: [String] = []
        /// The peers that wait because their data conflicts with that of this serving member.
        var waitingPeers: [PeerReport] = []

        /// `lostData` comes first, because the other situations come and go during its restore.
        var shownSituation: Situation? {
            lossReason == nil ? situation ?? promotionSituation : .lostData
        }
    }

    static let callersMax = 16

    package let settings: AdmissionSettings
    package let logger: Logger
    let fileSystem: any FileSystem & Sendable
    /// A random number other than 0 that identifies this run of the process.
    let process: UInt64
    let status = Locked(Status())
    private let clock: any Clock
    /// The files of the data directory, only for reading. Make changes through `change` and
    /// `update`.
    package let files: RepairFiles
    /// Serializes changes to the admission record.
    private let fileLock = Locked(())

    /// Reads no file yet.
    ///
    /// - Parameter seed: a random number.
    package init(
        _ settings: AdmissionSettings, files: any FileSystem & Sendable, clock: any Clock,
        seed: UInt64, logger: Logger
    ) {
        self.settings = settings
        self.clock = clock
        self.logger = logger
        fileSystem = files
        process = seed | 1
        self.files = RepairFiles(settings.directory, in: files)
    }

    package var state: MemberState { status.withLock { $0.state } }
    /// Whether `Admission` has allowed the roles to start.
    package var isAdmitted: Bool { [.member, .stopping].contains(state) }
    package var record: AdmissionRecord { status.withLock { $0.record } }
    package var opened: OpenedMember? { status.withLock { $0.opened } }
    /// Why the member waits, if it does.
    package var situation: Situation? { status.withLock { $0.shownSituation } }
    /// True from the detection of corruption until the member serves again.
    package var isRepairing: Bool { status.withLock { $0.hasFinding || $0.record.phase != .idle } }
    /// Whether a restart of the process must ignore `--force-new-cluster`. The operator meant it
    /// for one startup; if it were applied a second time, it would remove the members that have
    /// joined since.
    package var ignoresForce: Bool { status.withLock { $0.ignoresForce || $0.opened != nil } }
    var forcesNewCluster: Bool { settings.forcesNewCluster && !ignoresForce }
    var unixSeconds: Int { CivilDate(clock.now().wall).unixSeconds }

    /// False while a repaired voter is still a learner under its new ID. It must not accept clients
    /// then, because clients do not retry the requests that a learner rejects.
    package var hasFormerRole: Bool {
        record.rejoin?.isLearner != false || opened?.replica.members.isLocalLearner == false
    }

    /// Whether the member accepts clients.
    package var isServing: Bool { status.withLock { $0.isServing } }

    /// Reports that the member accepts clients. It has applied an entry that this process has
    /// proposed, and so has caught up with its leader.
    package func noteServing() {
        opened?.replica.status.abstains = false
        opened?.replica.status.mayLeadAlone = true
        let wasBehind = status.withLock { status in
            status.isServing = true
            return status.abstention.take() != nil
        }
        recordService()
        if wasBehind { logger.info("caught up with the cluster; voting again") }
    }

    /// Clears the parts of the admission record that apply only until the member serves. A write
    /// error is ignored, so call this again later.
    func recordService() {
        try? update { record in
            record.abstention = nil
            record.fetchedIndex = nil
            record.conflict = nil
            record.wasRemoved = false
        }
    }

    // MARK: Abstention

    package var abstention: AdmissionRecord.Abstention? { status.withLock { $0.abstention } }

    /// Keeps the member from voting and campaigning. That also holds after a restart, unless the
    /// record cannot be written, as on a full disk. The member's files must be open.
    func abstain(_ reason: AdmissionRecord.Abstention) {
        opened?.replica.status.abstains = true
        opened?.replica.status.mayLeadAlone = reason == .tornTail
        status.withLock { $0.abstention = reason }
        let applied = opened?.summary.applied
        try? update {
            $0.abstention = reason
            $0.abstentionIndex = applied
        }
        logger.warning(
            "this member may lack entries that it acknowledged; not voting until it has caught up",
            metadata: ["reason": "\(reason.rawValue)", "data-dir": "\(settings.directory.root)"])
    }

    // MARK: Files

    /// Runs operations on the data directory, and reads the admission record again. No query may
    /// follow in the same round, because the round would run again and repeat them.
    @discardableResult
    func change<Value: Sendable>(_ body: (RepairFiles) throws -> Value) rethrows -> Value {
        status.withLock { $0.changes += 1 }
        return try withLockedFiles(body)
    }

    /// Changes the record durably. Touches no file if the record stays the same. Throws if the
    /// member's files were open and have been deleted, because their directory must stay gone.
    func update(_ change: (inout AdmissionRecord) -> Void) throws {
        var changed = record
        change(&changed)
        if changed == record { return }
        if opened != nil { _ = try fileSystem.list(files.directory.member) }
        try withLockedFiles { try $0.update(change) }
    }

    /// Records that the member was removed from its cluster (`RepairFiles.markRemoved`).
    func markRemoved() throws { try withLockedFiles { try $0.markRemoved() } }

    private func withLockedFiles<Value: Sendable>(_ body: (RepairFiles) throws -> Value) rethrows
        -> Value
    {
        try fileLock.withLock { _ in
            defer {
                if let record = try? files.readRecord() { status.withLock { $0.record = record } }
            }
            return try body(files)
        }
    }

    /// Stores the reason of an `other-data` notice in the admission record, for `diagnose`. Ignores
    /// other notices, and write errors.
    func recordConflict(_ notice: Notice) {
        if notice.situation == .otherData { try? update { $0.conflict = notice.reason } }
    }

    /// Why an automatic repair is forbidden, whatever the peers say; `nil` if it is allowed.
    var prohibition: (situation: Situation, reason: String)? {
        if !settings.repairs { return (.corrupted, "--auto-repair is false") }
        if !record.allowsRepair(limit: settings.repairLimit, at: unixSeconds) {
            return (
                .corrupted,
                "it has reached --auto-repair-limit (\(settings.repairLimit) repairs in 24 "
                    + "hours), so its disk may be failing"
            )
        }
        let directory = settings.directory
        guard (try? fileSystem.info(directory.member)) == nil else { return nil }
        return (.missingFiles, "\(directory.root) is empty, and its volume may not be mounted")
    }

    /// The log field that names the folder to which the last repair has moved files; empty if it
    /// moved none.
    var asideField: Logger.Metadata {
        files.lastAside.map { ["damaged-files": "\($0)"] } ?? [:]
    }

    // MARK: Peers

    /// The peer URLs of the members that have recently connected to this process, as they report
    /// them. A member connects if its cluster has a member at this address.
    package var callers: [String] { status.withLock { $0.callers } }

    package func noteCaller(_ urls: [String]) {
        status.withLock { status in
            for url in urls.prefix(Self.callersMax) where !status.callers.contains(url) {
                status.callers.append(url)
            }
            status.callers.removeFirst(max(0, status.callers.count - Self.callersMax))
        }
    }

    /// Why this process serves no clients; `nil` if it does.
    package var wait: MemberWait? {
        let status = status.withLock { $0 }
        if status.isServing, status.state == .member { return nil }
        return MemberWait(
            activity(status), situation: status.shownSituation,
            reason: status.lossReason ?? status.reason, cause: status.cause)
    }

    private func activity(_ status: Status) -> MemberWait.Activity {
        if status.state == .stopping { return .stopping }
        if status.hasFinding || status.record.phase != .idle || status.record.rejoin != nil {
            return .repairing
        }
        if status.abstention != nil { return .starting }
        // Only a member that has run has published its client URLs.
        if let opened = status.opened,
            opened.cluster.members.contains(where: { $0.id == opened.id && !$0.clientURLs.isEmpty })
        {
            return .starting
        }
        let joins =
            status.hasTriedJoin || status.record.hasAddedItself
            || settings.clusterState == .existing || !settings.newcomer.endpoints.isEmpty
        return joins ? .joining : .forming
    }

    /// Whether peers may have the `report` of this process. Before that, it would call a member
    /// empty whose files have not been examined yet.
    package var reportsState: Bool { status.withLock { $0.reportsState || $0.opened != nil } }

    /// Executes `Admission.Query.reportState`.
    package func reportState() { status.withLock { $0.reportsState = true } }

    /// Returns this process's state for a peer that asks. The caller adds `receivedBytes`, which
    /// only the transport knows.
    package func report(for caller: MemberID, of clusterID: UInt64) -> PeerReport {
        let status = status.withLock { $0 }
        var report = PeerReport()
        report.state = status.state
        report.process = process
        report.offer = status.offer
        report.dataSummary = status.dataSummary
        report.situation = status.situation
        report.lossCheck = status.lossCheck
        report.lossWitnesses = status.lossWitnesses
        report.canWrite = false
        // Withdraw the offer if there is a WAL now: a volume may have been mounted since the last
        // round.
        if status.offer != nil, (try? Bootstrap.hasWAL(settings.directory, in: fileSystem)) != false
        {
            report.offer = nil
        }
        guard let opened = status.opened else { return report }
        let cluster = opened.cluster
        let replica = opened.replica.status
        report.member = opened.id
        report.clusterID = opened.clusterID
        report.members = cluster.members
        report.removed = cluster.removed
        report.dataSummary = opened.dataSummary
        if replica.abstains || status.state == .unverified && status.record.abstention != nil {
            report.state = .behind
        }
        report.canWrite = replica.leader != .none && opened.handler.writeFault == nil
        if clusterID == opened.clusterID {
            report.acknowledgement = replica.acknowledgement(of: caller)
        }
        return report
    }

    // MARK: Metrics

    package func write(into text: inout MetricsText) {
        let (record, waiting) = status.withLock { ($0.record, $0.waitingPeers) }
        text.gauge(
            "etcd_swift_repair_pending",
            "1 from the detection of corruption in this member's files until the end of the "
                + "repair.",
            isRepairing ? 1 : 0)
        text.counter(
            "etcd_swift_repairs_total", "The repairs that have begun in this data directory.",
            UInt64(record.count))
        text.gauge(
            "etcd_swift_repair_last_timestamp_seconds",
            "When the last repair began; 0 if there was none.", Double(record.times.last ?? 0))
        let situation = wait?.situation?.rawValue
        text.family(
            "etcd_swift_waiting",
            "1 while this member serves no clients, with the situation in which it waits.",
            type: "gauge", [("situation=\"\(situation ?? "none")\"", situation == nil ? 0 : 1)])
        if let replica = opened?.replica {
            let differing = replica.status.differingMembers
            text.family(
                "etcd_swift_hash_mismatch",
                "1 for each member whose keys, leases or users are not those of a majority.",
                type: "gauge",
                replica.members.list.map { member in
                    let labels = "member=\(Self.label(member.name)),member_id=\"\(member.id)\""
                    return (labels, differing.contains(member.id) ? 1 : 0)
                })
            let unverified = replica.v3.disputes.unverified.withLock { $0 }
            text.family(
                "etcd_swift_unverified_entry",
                "1 for each peer that may have diverged, and cannot be compared.",
                type: "gauge",
                unverified.map { ("member_id=\"\($0.peer)\",entry=\"\($0.rule.rawValue)\"", 1) })
        }
        if waiting.isEmpty { return }
        text.family(
            "etcd_swift_other_history",
            "1 for each peer whose data conflicts with the data of this member.", type: "gauge",
            waiting.map { ("member=\(Self.label($0.title)),holds=\"\($0.dataSummary)\"", 1) })
    }

    private static func label(_ name: String) -> String {
        "\"" + name.filter { !$0.isNewline && $0 != "\"" && $0 != "\\" } + "\""
    }
}
