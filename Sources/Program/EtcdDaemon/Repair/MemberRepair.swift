//  The state of a member's repair, and what it does beside the running member (Repair.md).

import EtcdAdmission
import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
import EtcdRequests
import EtcdServer
import EtcdService
import EtcdStartup
import EtcdStateMachine
import EtcdTLS
import EtcdTransport
import Logging
import Raft
import RuntimeCore
import RuntimePosix
import Synchronization

/// Callable from any thread. `RepairStart` has the steps for which no role may run.
final class MemberRepair: Sendable {
    private static let pollPause = Duration.milliseconds(100)

    /// What other tasks and the peers read.
    struct Status: Sendable {
        var record: RepairRecord
        var state: RepairState
        /// Those of the files, while no replica has them.
        var holdings = Holdings()
        /// The token with which a peer may deliver its database, once.
        var token: String?
        /// The peers that wait beside this member with data that it does not continue.
        var otherHistories: [RepairPeer] = []
    }

    let status: Mutex<Status>
    let config: ServerConfig
    let logger: Logger
    private let systemd: ServiceManager
    /// The lock keeps the changes of the record apart.
    private let files: Mutex<RepairFiles>

    /// Completes a step that a crash has interrupted.
    init(_ config: ServerConfig, systemd: ServiceManager, logger: Logger) throws(FileError) {
        let files = RepairFiles(DataDirectory(config), in: PosixFileSystem())
        try files.resume()
        try files.examineBusError()
        CrashReport.markBusError(at: files.busErrorMark)
        (self.config, self.systemd, self.logger) = (config, systemd, logger)
        self.files = Mutex(files)
        let record = files.record
        status = Mutex(Status(record: record, state: record.phase == .idle ? .sound : .returning))
    }

    var state: RepairState {
        get { status.withLock { $0.state } }
        set { status.withLock { $0.state = newValue } }
    }

    /// As of the start, or of the last `change`.
    var record: RepairRecord { status.withLock { $0.record } }
    var now: Int { CivilDate(SystemClock().now().wall).unixSeconds }
    var ownURLs: [String] { config.initialAdvertisePeerURLs.map(\.text) }

    /// Runs operations on the data directory, and reads the record again.
    @discardableResult
    func change<Value: Sendable>(_ body: (RepairFiles) throws -> Value) rethrows -> Value {
        try files.withLock { files in
            defer {
                let record = files.record
                status.withLock { $0.record = record }
            }
            return try body(files)
        }
    }

    /// Why no files may be replaced, whatever the peers say.
    var prohibition: String? {
        if !config.repairsItself { return "--auto-repair is false" }
        if !record.allowsRepair(limit: config.repairLimit, at: now) {
            return "it has reached --auto-repair-limit, \(config.repairLimit) in 24 hours; "
                + "replace its disk, or raise the limit"
        }
        if !config.walDirectory.isEmpty,
            (try? PosixFileSystem().info(DataDirectory(config).member)) == nil
        {
            return "\(config.dataDirectory) is empty, and its volume may not be mounted"
        }
        return nil
    }

    /// The field of a log message that names the folder of the last repair, if it has one.
    var asideField: Logger.Metadata {
        change { $0.lastAside }.map { ["damaged-files": "\($0)"] } ?? [:]
    }

    // MARK: Metrics

    func write(into text: inout MetricsText) {
        let status = status.withLock { $0 }
        text.gauge(
            "etcd_swift_repair_pending",
            "1 from a finding of damage in this member's files until its repair is complete.",
            status.state == .sound ? 0 : 1)
        text.counter(
            "etcd_swift_repairs_total", "The repairs that have begun in this data directory.",
            UInt64(status.record.count))
        text.gauge(
            "etcd_swift_repair_last_timestamp_seconds",
            "When the last repair began; 0 if there was none.",
            Double(status.record.times.last ?? 0))
        if status.otherHistories.isEmpty { return }
        text.family(
            "etcd_swift_other_history",
            "1 for each peer that waits with data which this member does not continue.",
            type: "gauge",
            status.otherHistories.map { peer in
                let name = peer.title.filter { !$0.isNewline && $0 != "\"" && $0 != "\\" }
                return ("member=\"\(name)\",holds=\"\(peer.report.holdings)\"", 1)
            })
    }

    /// Writes whether the others would refuse this member as a client, if they have its settings.
    func writeLogin(of handler: RequestHandler, into text: inout MetricsText) {
        let tls = config.clientTLS
        let path = tls.clientCertFile.isEmpty ? tls.certFile : tls.clientCertFile
        let certificate = path.isEmpty ? nil : (try? CertificateSummary.read(path))?.first
        let caller = CallContext(commonName: tls.clientCertAuth ? certificate?.name : nil)
        let isRefused =
            !tls.trustedCAFile.isEmpty && certificate?.permitsClients == false
            || config.joining.user.isEmpty && handler.access.adminPermissionError(caller) != nil
        text.gauge(
            "etcd_swift_repair_login_missing",
            "1 if this member has no login with which it could return under a new id.",
            isRefused && config.repairsItself && handler.members.list.count > 1 ? 1 : 0)
    }

    // MARK: At a start

    /// Throws if a peer proves that the log has lost its end. Call it before any role runs.
    func checkLog(of member: RestoredMember, queries: ClusterQueries) async throws {
        let client = RepairClient(
            queries: queries, localID: member.localID, clusterID: member.clusterID)
        let others = member.committed.members.filter { $0.id != member.localID }
        for report in await client.reports(others.flatMap(\.peerURLs))
        where !report.holdings.history.differs(from: member.v3.historyID) {
            guard let damage = report.acknowledgement?.damage(in: member.logEnd) else { continue }
            try change { try $0.note(damage) }
            throw ProcessRestart()
        }
    }

    /// Keeps systemd from ending a start that repairs, until the task is cancelled. Its watchdog
    /// stays active when the process restarts itself.
    func extendStart() async {
        async let keepAlives: Void = systemd.sendKeepAlives { state != .sound }
        repeat {
            if state != .sound { systemd.starting(status: "repairing its files", moreSeconds: 60) }
        } while (try? await Task.sleep(for: .seconds(5))) != nil
        await keepAlives
    }

    // MARK: Beside a running member

    /// Completes the repair that this start belongs to, and those of the log, until there is damage
    /// that the member cannot heal while it runs.
    ///
    /// - Returns: the damage for which the member must stop now; `nil` if the task is cancelled.
    func watch(_ replica: Replica, isServing: () -> Bool) async -> StorageDamage? {
        while replica.status.damage == nil {
            if state == .returning, isServing() {
                finish(replica) { try $0.finish() }
                state = .sound
            }
            if let healed = replica.status.takeHealedLog() {
                finish(replica) { try $0.setAside(healed, at: now) }
            }
            guard (try? await Task.sleep(for: Self.pollPause)) != nil else { return nil }
        }
        return replica.status.damage
    }

    private func finish(_ replica: Replica, _ cleanUp: (RepairFiles) throws -> Void) {
        do {
            try change(cleanUp)
        } catch {
            logger.warning("cannot clean up after the repair", metadata: ["error": "\(error)"])
        }
        var metadata = asideField
        metadata["local-member-id"] = "\(replica.members.localID)"
        logger.warning("repaired the member; check its disk", metadata: metadata)
    }

    /// Records the damage of a member that stops.
    ///
    /// - Returns: whether the next start will act on it.
    func withdraw(_ damage: StorageDamage, _ members: MemberDirectory) -> Bool {
        state = .leaving
        if members.list.map(\.id) == [members.localID],
            prohibition != nil || !change({ $0.rebuilds(after: damage) })
        {
            return false
        }
        do {
            try change { try $0.note(damage) }
            return true
        } catch {
            logger.error("cannot record the damage", metadata: ["error": "\(error)"])
            return false
        }
    }

    /// Returns the proof if this member was removed because its directory is from before a change
    /// of its id: the cluster has a later member with its name and address.
    func rollback(ofRemoved parts: MemberComponents) async -> StorageDamage? {
        guard config.repairsItself else { return nil }
        let members = parts.replica.members
        for peer in await survey(parts) {
            let successor = peer.cluster?.members.first {
                $0.name == config.name && $0.peerURLs.contains(where: ownURLs.contains)
                    && $0.id != members.localID && !members.isRemoved($0.id)
            }
            guard let successor else { continue }
            let end = peer.report.holdings.end
            return StorageDamage(
                .log,
                "the data directory is an older copy: it has the member id \(members.localID), "
                    + "which \(successor.title) has replaced",
                evidence: .peers(term: end?.term.rawValue ?? 0, index: end?.index.rawValue ?? 0))
        }
        return nil
    }

    /// Asks the peers of a running member.
    func survey(_ parts: MemberComponents) async -> [RepairPeer] {
        let members = parts.replica.members
        let urls = members.list.filter { $0.id != members.localID }.flatMap(\.peerURLs)
        return await RepairClient(parts).survey(urls).filter {
            $0.cluster == nil || $0.cluster?.clusterID == members.clusterID
        }
    }

    /// Waits while this member has returned as a learner in place of a voter. Its clients would
    /// take the rejections of a learner as final. Throws if the task is cancelled.
    func awaitFormerRole(_ members: MemberDirectory) async throws {
        guard let rejoin = try? Rejoin.read(from: DataDirectory(config), in: PosixFileSystem())
        else { return }
        while members.isLocalLearner, !rejoin.isLearner {
            try await Task.sleep(for: Self.pollPause)
        }
    }
}
