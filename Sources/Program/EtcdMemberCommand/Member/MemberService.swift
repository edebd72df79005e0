//  A running member: its components, with their start and stop.

import EtcdAdmission
import EtcdAdmissionIO
import EtcdBackend
import EtcdConfig
import EtcdDataDirectory
import EtcdGRPC
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdLogging
import EtcdMembership
import EtcdNet
import EtcdPeerServices
import EtcdProcessSupport
import EtcdReplica
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import EtcdTransport
import Glibc
import Logging
import NIOCore
import Raft
import RuntimeCore
import RuntimePosix
import Synchronization
import UnixSignals

/// A member from startup to shutdown. It owns the components, and runs the background tasks.
final class MemberService: Sendable {
    /// The grace period for responses in progress when the member stops.
    private static let drainMilliseconds: UInt64 = 5_000

    private let config: ServerConfig
    private let parts: MemberComponents
    private let queries: ServiceQueries
    private let wiring: RoleWiring
    private let listeners: MemberListeners
    private let isStopRequested = Atomic(false)
    private let systemd: ServiceManager
    private let logger: Logger
    private let events: AsyncStream<ReplicaEvent>
    private let stops: AsyncStream<StopReason>
    private let stop: AsyncStream<StopReason>.Continuation

    /// Starts the replica and serves the peer port. Clients are accepted later, when the member has
    /// joined its cluster.
    init(
        starting config: ServerConfig, _ inputs: StartInputs, rootPassword: String?,
        systemd: ServiceManager,
        clock: SystemClock, log: LogSink, logger: Logger
    ) async throws {
        self.config = config
        self.systemd = systemd
        self.logger = logger
        let (stops, stop) = AsyncStream.makeStream(of: StopReason.self)
        let (events, event) = AsyncStream.makeStream(of: ReplicaEvent.self)
        self.stops = stops
        self.stop = stop
        self.events = events

        var start = try MemberStart(
            config, inputs, systemd: systemd, clock: clock, log: log, logger: logger
        ) {
            stop.yield(.removed($0))
        }
        // The first notification arms systemd's watchdog, and so does the process before a repair.
        // So the notifications must go on until the roles run.
        let keepAlives = Task { await systemd.sendKeepAlives() }
        defer { keepAlives.cancel() }
        try await start.awaitAdmission()
        guard let (files, parts, listeners) = start.opened else {
            preconditionFailure("no files are open")
        }
        self.parts = parts
        queries = ServiceQueries(parts: parts, rootPassword: rootPassword)
        self.listeners = listeners
        wiring = start.connect(files, parts) { event.yield($0) }
        try await start.checkCorruption(of: files, parts)
        wiring.start()
    }

    // MARK: Run

    /// Serves until a stop is requested or the member fails, then shuts down gracefully.
    func runUntilStopped() async -> Int32 {
        let signals = Task { await listenToSignals() }
        defer { signals.cancel() }
        var reason = await withTaskGroup(of: Void.self) { group in
            addTasks(to: &group)
            addOptionalTasks(to: &group)
            let first = await stops.first { _ in true }
            // Notify systemd first, because its stop timeout starts here.
            if case .signal? = first { systemd.stopping() }
            group.cancelAll()
            return first ?? .failed(BootstrapError(description: "no stop reason was reported"))
        }
        let isSignal = if case .signal = reason { true } else { false }
        reason = await parts.admission.run(stopping: reason) ?? reason
        if !isSignal, !reason.restarts { systemd.stopping() }
        let hasServed = listeners.acceptsClients
        await end(reason)
        if isSignal, hasServed { await parts.backups?.finishArchive() }
        switch reason {
        case .signal: return 0
        case .failed: return 1
        case .removed: return BootstrapError.removed.exitCode
        case .corrupted, .repaired, .otherLineage:
            if isStopRequested.load(ordering: .sequentiallyConsistent) { return 0 }
            return ProcessRestart(ignoresForce: true).run(systemd: systemd, logger: logger)
        }
    }

    /// Adds the background tasks that every member runs. They end when they are cancelled.
    private func addTasks(to group: inout TaskGroup<Void>) {
        let (versionTerms, versionTerm) = AsyncStream.makeStream(of: Void.self)
        let (leaseTerms, leaseTerm) = AsyncStream.makeStream(of: Void.self)
        let (publications, publication) = AsyncStream.makeStream(of: Void.self)
        group.addTask { [self] in await handleEvents([versionTerm, leaseTerm], publication) }
        group.addTask { [self] in
            guard await publications.contains(where: { true }),
                await parts.admission.awaitService(queries.perform)
            else { return }
            await published()
        }
        group.addTask { [self] in await parts.preloadDatabase() }
        group.addTask { [self] in await parts.fileChecks.run(on: parts.threads.checks) }
        group.addTask { [self] in await parts.handshakeCheck.run() }
        group.addTask { [self] in
            let monitor = VersionMonitor(
                handler: parts.handler, holdsVersion: config.holdsVersion, logger: logger)
            await parts.procedures.run(monitor, terms: versionTerms)
        }
        group.addTask { [self] in
            let inheritance = LeaseInheritance(handler: parts.handler, logger: logger)
            await parts.procedures.run(inheritance, terms: leaseTerms)
        }
        group.addTask { [self] in await parts.health.followWrites(of: parts.handler, logger: logger)
        }
        group.addTask { [self] in
            await parts.dispatchers.endStreams(
                whileApplyHasStalled: parts.replica.status)
        }
        group.addTask { [self] in
            await parts.dispatchers.endStreams(refusedBy: parts.replica.status) {
                if listeners.acceptsClients { systemd.status(statusLine) }
            }
        }
        group.addTask { [self] in
            await parts.dispatchers.endStreams(revokedIn: parts.handler.access)
        }
        group.addTask { [self] in await systemd.sendKeepAlives(while: parts.areRolesAlive) }
        group.addTask { [self] in
            let progress = StartProgress(
                loop: parts.loops.clients.next(), systemd: systemd, logger: logger)
            await progress.reportCatchingUp(of: parts.replica, parts.admission.local)
        }
        group.addTask { [self] in await logEndOfStart() }
        group.addTask { [self] in
            if let reason = await parts.admission.run() { stop.yield(reason) }
        }
        group.addTask { [self] in await parts.recorder.run { self.listeners.acceptsClients } }
    }

    /// Adds the tasks that depend on the settings, or on how the member has started.
    private func addOptionalTasks(to group: inout TaskGroup<Void>) {
        if let promotion = PromotionDriver(parts.admission, transport: parts.transport) {
            group.addTask { await promotion.run() }
        }
        if let backups = parts.backups {
            group.addTask { await backups.run { self.listeners.acceptsClients } }
        }
        if let traces = parts.traces { group.addTask { await traces.run() } }
        let comparison = KeyComparison(
            periodMilliseconds: config.compareMilliseconds,
            checks: CorruptionChecks(
                periodMilliseconds: config.corruptCheckMilliseconds,
                compactionMilliseconds: config.compactHashCheckMilliseconds),
            handler: parts.handler, logger: logger)
        group.addTask { _ = await self.parts.procedures.run(comparison) }
    }

    /// Handles the events of the replica until the task is cancelled.
    ///
    /// - Parameters:
    ///   - terms: each receives a value whenever a term starts.
    ///   - publication: receives a value when the cluster has applied the URLs of this member.
    private func handleEvents(
        _ terms: [AsyncStream<Void>.Continuation], _ publication: AsyncStream<Void>.Continuation
    ) async {
        for await event in events {
            switch event {
            case .published:
                publication.yield()
            case .termStarted:
                parts.statistics.noteLeader()
                for term in terms { term.yield() }
            case .removed:
                stop.yield(.removed("a membership change removed it"))
            case .failed(let reason):
                let topic = parts.replica.status.failureTopic
                stop.yield(.failed(BootstrapError(description: reason, adviceTopic: topic)))
            }
        }
    }

    /// Opens the client ports. Called when the cluster has applied the name and the client URLs of
    /// this member.
    private func published() async {
        // The timeline, which maps revisions to times, needs a record from before the first write.
        parts.recorder.observe()
        parts.admission.local.noteServing()
        do {
            try await listeners.open()
        } catch {
            stop.yield(
                .failed(
                    BootstrapError(description: "\(error)", adviceTopic: AdviceTopic(of: error))))
            return
        }
        logger.info(
            "published local member to cluster through raft",
            metadata: [
                "local-member-id": "\(parts.replica.members.localID)",
                "local-member-attributes":
                    "{Name:\(config.name) ClientURLs:\(config.advertiseClientURLs)}",
                "cluster-id": "\(String(parts.replica.members.clusterID, radix: 16))",
            ])
        logger.info("ready to serve client requests")
        parts.health.announce(logger)
        listeners.logClients(logger)
        if systemd.isPresent { logger.info("notifying init daemon") }
        // A member whose data differs has started, too: the cluster needs its vote.
        systemd.ready(status: statusLine)
        if systemd.isPresent { logger.info("successfully notified init daemon") }
    }

    /// The status of a member whose client ports are open, for systemd.
    private var statusLine: String {
        if let refused = Duty.services.first(where: { !parts.replica.status.may($0.duty) }) {
            return "serving no \(refused.name); see troubleshooting.md#this-member-is-outvoted"
        }
        return "serving as \(config.name) (\(parts.replica.members.localID)) "
            + "of \(parts.replica.members.list.count) members"
    }

    /// Logs the last lines of the startup, once the member serves and the cluster has a version.
    private func logEndOfStart() async {
        var wasReady = false
        while (try? await Task.sleep(for: .milliseconds(200))) != nil {
            // Wait one more interval, so that the lines about the storage version come first.
            if wasReady, let release = parts.replica.members.clusterRelease {
                logger.info(
                    "enabled capabilities for version",
                    metadata: ["cluster-version": "\(release.majorMinor)"])
                return StartLog.finished(config, logger: logger)
            }
            wasReady = listeners.acceptsClients && parts.replica.members.clusterVersion != nil
        }
    }

    /// The first signal requests a graceful shutdown; a second one exits immediately.
    private func listenToSignals() async {
        for await signal in await UnixSignalsSequence(trapping: .sigterm, .sigint, .sighup) {
            if signal == .sighup {
                logger.info(
                    "received signal; reloading TLS files, reopening the audit log",
                    metadata: ["signal": "\(signal)"])
                parts.reloadFiles()
                continue
            }
            if isStopRequested.exchange(true, ordering: .sequentiallyConsistent) {
                // No data is lost: acknowledged writes are on disk.
                logger.warning(
                    "received another signal; exiting at once", metadata: ["signal": "\(signal)"])
                QueuedLog.flush()
                _exit(1)
            }
            stop.yield(.signal("\(signal)"))
        }
    }

    // MARK: Stop

    private func end(_ reason: StopReason) async {
        switch reason {
        case .signal(let name):
            logger.info("received signal; shutting down", metadata: ["signal": "\(name)"])
        case .removed(let how):
            var metadata = Platform.current.logFields(for: Situation.removed)
            metadata["reason"] = "\(how)"
            logger.error(
                """
                the member has been permanently removed from the cluster; the data-dir used by \
                this member must be removed
                """, metadata: metadata)
        case .corrupted(let what):
            logger.error(
                "taking the member out of service, because its data is corrupted",
                metadata: ["reason": "\(what)"])
        case .repaired: break
        case .otherLineage:
            logger.error("no longer serving clients, because the peers have another lineage")
        case .failed(let error):
            var metadata = Platform.current.logFields(for: error)
            metadata["reason"] = "\(error)"
            logger.critical("member failed; shutting down", metadata: metadata)
        }
        logger.info(
            "closing etcd server",
            metadata: ["name": "\(config.name)", "data-dir": "\(config.dataDirectory)"])
        await listeners.stopAcceptingClients()
        switch reason {
        case .signal, .corrupted: await parts.transferLeadership(logger: logger)
        case .removed, .failed, .repaired, .otherLineage: parts.replica.status.publishStopping()
        }
        // Keep the member healthy until its clients have connected to other members.
        await listeners.drainClients(graceMilliseconds: MemberService.drainMilliseconds)
        await parts.traces?.finish()
        parts.replica.status.publishStopping()
        let wiring = wiring
        await Task.detached { wiring.stop() }.value
        parts.transport.stop()
        await listeners.drainPeers()
        await parts.shutdown()
        let part =
            parts.replica.v3.backend.corruption == nil
            ? parts.replica.status.corruption?.part : .database
        if let part, parts.admission.local.disk.record.corruption == nil {
            // Log the remedy now, because the next startup may read too few pages to notice the
            // corruption.
            let remedy = Remedy(
                DataDirectory(config),
                in: PosixFileSystem(),
                isDatabaseCorrupted: parts.replica.v3.backend.corruption != nil)
            logger.critical(
                "the \(part == .log ? "WAL" : "database") is corrupted",
                metadata: ["recommended": "\(remedy)"])
        }
        logger.info(
            "closed etcd server",
            metadata: ["name": "\(config.name)", "data-dir": "\(config.dataDirectory)"])
    }
}
