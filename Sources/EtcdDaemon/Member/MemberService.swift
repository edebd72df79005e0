//  A running member: its components, with their start and stop.

import EtcdConfig
import EtcdGRPC
import EtcdHTTP
import EtcdMembership
import EtcdNet
import EtcdServer
import EtcdTransport
import Glibc
import Logging
import NIOCore
import Raft
import RuntimeCore
import RuntimePosix
import UnixSignals

/// Why a member stops.
enum StopReason: Sendable, Hashable {
    case signal(String)
    case removed(String)
    case failed(String)
}

final class MemberService: Sendable {
    /// The grace period for responses in progress when the member stops.
    private static let drainMilliseconds: UInt64 = 5_000

    private let config: ServerConfig
    private let parts: MemberComponents
    private let tls: MemberTLS
    private let wiring: RoleWiring
    private let listeners: MemberListeners
    /// `nil` if this process is known to be the member.
    private let unconfirmed: IdentityCheck?
    private let place: MemberPlace
    private let systemd: ServiceManager
    private let logger: Logger
    private let events: AsyncStream<ReplicaEvent>
    private let stops: AsyncStream<StopReason>
    private let stop: AsyncStream<StopReason>.Continuation

    private init(
        config: ServerConfig, parts: MemberComponents, tls: MemberTLS, wiring: RoleWiring,
        listeners: MemberListeners, unconfirmed: IdentityCheck?, place: MemberPlace,
        systemd: ServiceManager, logger: Logger, events: AsyncStream<ReplicaEvent>,
        stops: AsyncStream<StopReason>, stop: AsyncStream<StopReason>.Continuation
    ) {
        self.config = config
        self.parts = parts
        self.tls = tls
        self.wiring = wiring
        self.listeners = listeners
        self.unconfirmed = unconfirmed
        self.place = place
        self.systemd = systemd
        self.logger = logger
        self.events = events
        self.stops = stops
        self.stop = stop
    }

    // MARK: Start

    /// Starts the roles and serves the peer port. Clients are accepted after the member has joined
    /// its cluster.
    static func start(
        _ config: ServerConfig, systemd: ServiceManager, clock: SystemClock, log: LogSink,
        logger: Logger
    ) async throws -> MemberService {
        FileDescriptors.raiseLimit()
        guard FileDescriptors.limit > Limits.reservedDescriptors else {
            throw BootstrapError(
                description: "file descriptor limit[\(FileDescriptors.limit)] of etcd process is "
                    + "too low; please set higher than \(Limits.reservedDescriptors)")
        }
        let directory = DataDirectory(
            root: config.dataDirectory, walDirectory: config.walDirectory)
        let fileSystem = PosixFileSystem()
        let hasLog = try Bootstrap.hasLog(directory, in: fileSystem)
        StartLog.starting(config, isInitialized: hasLog, logger: logger)
        let ports = try ReservedPorts(
            config, inherited: systemd.inheritedSockets, logger: logger)
        let loops = EventLoops(count: EventLoops.suitableCount)
        try DataDirectoryCheck.run(directory, in: fileSystem, logger: logger)
        // Before requesting information from other members, which would only report that they know
        // this member.
        if !hasLog { try Bootstrap.checkUnused(directory, in: fileSystem) }
        let tls = try MemberTLS.open(config, in: fileSystem, logger: logger)
        let storage = MemberStorage(
            config: config, directory: directory, fileSystem: fileSystem, logger: logger,
            progress: StartProgress(loop: loops.next(), systemd: systemd, logger: logger))
        let tokens = try storage.tokens()
        let background = BackgroundThreads()
        let auditWriter = BackgroundThreads(count: 1, startsLater: true)
        let audit = try config.audit.map { settings throws(FileError) in
            try AuditLog(settings, clock: clock, background: auditWriter, logger: logger)
        }
        if let audit {
            loops.next().scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { _ in
                audit.tick()
            }
        }
        let client = HTTPClient(
            loops: loops, tls: tls.peer,
            localAddress: config.memberLocalAddress.isEmpty
                ? nil : try SocketAddress(ipAddress: config.memberLocalAddress, port: 0))
        let queries = ClusterQueries(client: client, loop: loops.next())
        let decision = BootstrapDecision(
            config: config,
            discovery: ClusterDiscovery(
                config: config, loop: loops.next(), systemd: systemd, logger: logger),
            queries: queries, ownVersion: config.serverVersion, logger: logger,
            servePeers: { handler in
                try await Listeners.open(
                    try ports.duplicatePeers(), loops: loops,
                    settings: ListenerSettings(
                        maxConnections: ConnectionShares(descriptors: FileDescriptors.limit).peers),
                    heldBytesMax: Listeners.peerHeldBytesMax, tls: { tls.forPeers($0) },
                    handler: handler, what: "link test", logger: logger)
            })
        let mode: BootstrapMode
        do {
            mode = try await decision.decide(hasLog: hasLog)
            if !hasLog { try ports.listen() }
        } catch {
            // If the cluster is full, a proxy may use the same ports.
            ports.release()
            throw error
        }

        let (stops, stop) = AsyncStream.makeStream(of: StopReason.self)
        let (events, event) = AsyncStream.makeStream(of: ReplicaEvent.self)
        let v2State = V2State()
        let mailboxes = RoleMailboxes()
        let joined = await decision.versionToKeep(joining: mode)
        var (opened, cluster) = try storage.open(mode, v2State: v2State)
        let release = storage.release(joined: joined, opened, snapshot: cluster)
        let database = try storage.openDatabase(
            snapshot: opened.snapshotMetadata, cluster: cluster, tokens: tokens, release: release)
        // Only for checks: the roles start from the snapshot and read the rest from the log.
        let known = DatabaseRecords.membership(in: database.backend, otherwise: cluster)
        try ReleaseCheck.run(
            database, known, own: release, newest: config.serverVersion, logger: logger)
        try config.checkLearners(among: known.members)
        if hasLog { try await decision.checkOrigin(of: known, clusterID: opened.clusterID) }
        try storage.forceIfWanted(&opened, applied: database.appliedIndex)
        let committed = cluster.applying(
            opened.entries, upTo: max(opened.hardState.commit, database.appliedIndex))
        if committed.isRemoved(opened.localID) { throw BootstrapError.removed }
        storage.record(release)
        let place = MemberPlace(config, directory: directory, isNew: !hasLog, logger: logger)
        let replica = Replica(
            configuration: ReplicaConfiguration(config, release: release), localID: opened.localID,
            clusterID: opened.clusterID, snapshot: opened.snapshotMetadata, v2State: v2State,
            v3: database.views, cluster: cluster, clock: clock, logger: logger)
        let inbox = PeerInbox(mailboxes: mailboxes) { stop.yield(.removed($0)) }
        let transport = PeerTransport(
            settings: PeerTransport.Settings(
                localID: opened.localID, clusterID: opened.clusterID,
                localPeerURLs: config.initialAdvertisePeerURLs.map(\.text),
                serverVersion: release, programVersion: ProgramVersion.own,
                v2Keys: {
                    V2KeysCopy(lastChange: v2State.lastChange, isCurrent: v2State.isCurrent)
                }),
            members: replica.members, client: client,
            // One loop for all peers, so that receiving a message, processing it and responding
            // never waits for another thread.
            loops: [loops.all[0]], clock: clock,
            delegate: inbox,
            snapshots: SnapshotTransfers(
                files: SnapshotDirectory(
                    path: directory.snapshots, fileSystem: fileSystem,
                    check: {
                        try SnapshotDatabaseCheck.check($0, index: LogIndex($1), in: fileSystem)
                    }),
                background: background.pool), logger: logger)
        let parts = try MemberComponents(
            replica: replica, transport: transport, loops: loops, client: client,
            queries: queries, clock: clock, mailboxes: mailboxes, background: background,
            audit: audit, auditWriter: auditWriter, tls: tls, config: config, log: log,
            logger: logger)
        let listeners = try await MemberListeners.open(
            ports, config, parts: parts, tls: tls, logger: logger)
        let identity = IdentityCheck(
            config: config, cluster: committed, stored: known.member(opened.localID),
            localID: opened.localID, clusterID: opened.clusterID, transport: transport,
            queries: queries)
        let isConfirmed = hasLog ? try await identity.wait(systemd: systemd, logger: logger) : true
        // The replay of the log must not connect to members that a later entry removes: after
        // `--force-new-cluster` on a copy, they are the peers of the original.
        let connect: @Sendable (Member) -> Void = {
            if !committed.isRemoved($0.id) { transport.add($0) }
        }
        for member in cluster.members { connect(member) }
        if case .existingCluster(_, let known, _) = mode {
            for member in known { transport.add(member) }
        }
        let wiring = RoleWiring(
            replica: replica, mailboxes: mailboxes, opened: opened, database: database,
            clock: clock, seed: SystemEntropy.seed(),
            connectivity: TransportConnectivity(transport: transport), loops: loops,
            listeners: RoleRouter.Listeners(
                send: { MemberService.send($0, by: transport, databases: replica.databases) },
                background: parts.scans, syncs: parts.syncs,
                peers: { change in
                    switch change {
                    case .add(let member): connect(member)
                    case .update(let member): transport.update(member)
                    case .remove(let id): transport.remove(id)
                    case .replaceAll(let members): transport.replaceAll(members)
                    }
                }, event: { event.yield($0) }))
        // A member that creates a new cluster has no peers to compare with.
        if config.featureGates.contains(.initialCorruptCheck), !config.forceNewCluster,
            case .restart = mode
        {
            let check = InitialCorruptionCheck(
                among: known.members, handler: parts.handler, logger: logger)
            guard let outcome = await parts.run(check) else { throw CancellationError() }
            try outcome.get()
        }
        wiring.start()
        return MemberService(
            config: config, parts: parts, tls: tls, wiring: wiring, listeners: listeners,
            unconfirmed: isConfirmed ? nil : identity, place: place, systemd: systemd,
            logger: logger, events: events, stops: stops, stop: stop)
    }

    /// Sends messages; a snapshot message with the database that the apply role has pinned for it.
    private static func send(
        _ messages: [Message], by transport: PeerTransport, databases: SnapshotDatabases
    ) {
        guard messages.contains(where: { $0.kind == .snapshot }) else {
            return transport.send(messages)
        }
        transport.send(messages.filter { $0.kind != .snapshot })
        for message in messages where message.kind == .snapshot {
            let database = databases.take(for: message.to)
            transport.sendSnapshot(message, database: database.map { SnapshotImage(pinned: $0) })
        }
    }

    // MARK: Run

    /// Serves until a stop is requested or the member fails, then shuts down gracefully.
    func runUntilStopped() async -> Int32 {
        let signals = Task { await listenToSignals() }
        defer { signals.cancel() }
        let reason = await withTaskGroup(of: Void.self) { group in
            let (terms, term) = AsyncStream.makeStream(of: Void.self)
            group.addTask { await self.follow(term) }
            group.addTask { await self.parts.preloadDatabase() }
            group.addTask {
                let monitor = VersionMonitor(
                    handler: self.parts.handler, holdsVersion: self.config.holdsVersion,
                    logger: self.logger)
                await self.parts.run(monitor, terms: terms)
            }
            group.addTask {
                await self.parts.health.followWrites(of: self.parts.handler, logger: self.logger)
            }
            group.addTask { await self.systemd.sendKeepAlives(while: self.parts.isConsensusAlive) }
            group.addTask {
                let progress = StartProgress(
                    loop: self.parts.loops.next(), systemd: self.systemd, logger: self.logger)
                await progress.reportWaiting(self.parts) { self.listeners.acceptsClients }
            }
            if let identity = self.unconfirmed {
                group.addTask {
                    let reason = await identity.watch(applied: self.parts.members)
                    if let reason { self.stop.yield(.failed(reason)) }
                }
            }
            if let join = self.config.join {
                let completion = JoinCompletion(
                    join: join, config: self.config, parts: self.parts, systemd: self.systemd,
                    logger: self.logger)
                group.addTask { await completion.run() }
            }
            if let backup = self.config.backup {
                group.addTask {
                    await self.parts.makeBackups(
                        backup, place: self.place, isPublished: { self.listeners.acceptsClients },
                        logger: self.logger)
                }
            }
            if let traces = self.parts.traces { group.addTask { await traces.run() } }
            if self.config.corruptCheckMilliseconds > 0 {
                let checker = CorruptionChecker(
                    periodMilliseconds: config.corruptCheckMilliseconds, handler: parts.handler,
                    logger: logger)
                group.addTask { await self.parts.run(checker) }
            }
            if self.config.compactHashCheckMilliseconds > 0 {
                let checker = CompactionHashChecker(
                    periodMilliseconds: config.compactHashCheckMilliseconds,
                    handler: parts.handler, logger: logger)
                group.addTask { await self.parts.run(checker) }
            }
            var first: StopReason?
            for await reason in stops {
                first = reason
                break
            }
            // Notify systemd first, because its stop timeout starts here.
            systemd.stopping()
            group.cancelAll()
            return first ?? .failed("no stop reason was reported")
        }
        await end(reason)
        switch reason {
        case .signal: return 0
        case .failed: return 1
        case .removed: return Daemon.removedExitCode
        }
    }

    private func follow(_ term: AsyncStream<Void>.Continuation) async {
        for await event in events {
            switch event {
            case .published: published()
            case .termStarted:
                parts.statistics.noteLeader()
                term.yield()
            case .removed:
                stop.yield(.removed("a membership change removed it"))
            case .failed(let reason):
                stop.yield(.failed(reason))
            }
        }
    }

    private func published() {
        guard listeners.open() else { return }
        logger.info(
            "published local member to cluster through raft",
            metadata: [
                "local-member-id": "\(parts.members.localID)",
                "local-member-attributes":
                    "{Name:\(config.name) ClientURLs:\(config.advertiseClientURLs)}",
                "cluster-id": "\(String(parts.members.clusterID, radix: 16))",
            ])
        logger.info("ready to serve client requests")
        listeners.logClients(logger)
        if systemd.isPresent { logger.info("notifying init daemon") }
        systemd.ready(
            status: "serving as \(config.name) (\(parts.members.localID)) "
                + "of \(parts.members.list.count) members")
        if systemd.isPresent { logger.info("successfully notified init daemon") }
    }

    /// The first signal requests a graceful shutdown; a second one exits immediately.
    private func listenToSignals() async {
        var isRequested = false
        for await signal in await UnixSignalsSequence(trapping: .sigterm, .sigint, .sighup) {
            if signal == .sighup {
                logger.info(
                    "received signal; reloading TLS files, reopening the audit log",
                    metadata: ["signal": "\(signal)"])
                tls.reload()
                parts.audit?.reopen()
                continue
            }
            if isRequested {
                // No data is lost: acknowledged writes are on disk.
                logger.warning(
                    "received another signal; exiting at once", metadata: ["signal": "\(signal)"])
                _exit(1)
            }
            isRequested = true
            stop.yield(.signal("\(signal)"))
        }
    }

    // MARK: Stop

    private func end(_ reason: StopReason) async {
        switch reason {
        case .signal(let name):
            logger.info("received signal; shutting down", metadata: ["signal": "\(name)"])
        case .removed(let how):
            logger.error(
                """
                the member has been permanently removed from the cluster; the data-dir used by \
                this member must be removed
                """, metadata: ["reason": "\(how)"])
        case .failed(let what):
            logger.critical("member failed; shutting down", metadata: ["reason": "\(what)"])
        }
        logger.info(
            "closing etcd server",
            metadata: ["name": "\(config.name)", "data-dir": "\(config.dataDirectory)"])
        await listeners.stopAcceptingClients()
        if case .signal = reason {
            let heartbeat = parts.replica.configuration.heartbeatMilliseconds
            await parts.run(
                LeadershipTransfer(
                    handler: parts.handler, heartbeatMilliseconds: heartbeat, logger: logger))
        } else {
            parts.replica.status.publishStopping()
        }
        // Keep the member healthy until its clients have connected to other members.
        await listeners.drainClients(
            endingStreamsOf: parts.services.dispatchers,
            graceMilliseconds: MemberService.drainMilliseconds)
        await parts.traces?.finish()
        parts.replica.status.publishStopping()
        let wiring = wiring
        await Task.detached { wiring.stop() }.value
        parts.transport.stop()
        await listeners.drainPeers()
        parts.client.shutdown()
        for threads in [
            parts.background, parts.passwords, parts.scans, parts.reads, parts.responses,
            parts.coldReads, parts.syncs,
        ] {
            await threads.shutdown()
        }
        try? await parts.loops.shutdown()
        await parts.auditWriter.shutdown()
        parts.audit?.finish()
        logger.info(
            "closed etcd server",
            metadata: ["name": "\(config.name)", "data-dir": "\(config.dataDirectory)"])
    }
}
