//  Opens the files of a member and restores its state.

import EtcdAdmission
package import EtcdAuth
import EtcdBackend
package import EtcdConfig
package import EtcdDataDirectory
import EtcdMembership
package import EtcdReplica
import EtcdStateMachine
package import Logging
import Raft
package import RuntimeCore
import RuntimePosix

/// Opens or creates the WAL and the database of a member according to its configuration, and logs
/// the progress.
package struct MemberStorage: Sendable {
    let config: ServerConfig
    let directory: DataDirectory
    let fileSystem = PosixFileSystem()
    let logger: Logger
    private let progress: StartProgress

    package init(_ config: ServerConfig, progress: StartProgress, logger: Logger) {
        self.config = config
        self.progress = progress
        self.logger = logger
        directory = DataDirectory(config)
    }

    /// Opens or creates the WAL, and returns it with the membership in its newest snapshot.
    ///
    /// It restores the v2 store from that snapshot, unless a received database waits. Installing
    /// that loads the former v2 keys, so the caller must restore the store afterwards.
    func open(_ mode: BootstrapMode, v2State: V2State) throws(BootstrapError) -> (
        OpenedWAL, Cluster, isRestored: Bool
    ) {
        let opened = try progress.during("reading the WAL", of: 0) { () throws(BootstrapError) in
            try Bootstrap.open(
                directory, in: fileSystem, mode: mode, release: config.serverVersion,
                memory: AvailableMemory.shares())
        }
        guard case .restart = mode else { return (opened, Cluster(), true) }
        if let tear = opened.tear {
            let hasCopy = (try? fileSystem.info("\(tear.path).broken")) != nil
            logger.warning(
                "removed an incomplete write from the end of the WAL",
                metadata: [
                    "path": "\(tear.path)", "offset": "\(tear.offset)",
                    "copy": hasCopy ? "\(tear.path).broken" : "none, because the disk is full",
                ])
        }
        for path in opened.corruptedSnapshots {
            logger.warning(
                "ignoring a file that fails its checksum; check the disk",
                metadata: ["path": "\(path)", "copy": "\(path).broken"])
        }
        let received = DatabaseRecords.receivedPath(
            opened.snapshotMetadata.index, in: directory.snapshots)
        let restores = (try? fileSystem.info(received)) == nil
        let cluster =
            restores
            ? try Bootstrap.restoreState(of: opened, into: v2State)
            : try Bootstrap.membership(of: opened)
        if cluster.isRemoved(opened.localID) { throw BootstrapError.removed }
        logger.info(
            "restarting local member",
            metadata: [
                "cluster-id": "\(String(opened.clusterID, radix: 16))",
                "local-member-id": "\(opened.localID)",
                "commit-index": "\(opened.hardState.commit)",
                "snapshot-index": "\(opened.snapshotMetadata.index)",
            ])
        return (opened, cluster, restores)
    }

    /// Opens or creates the database that belongs to the newest snapshot in the WAL.
    func openDatabase(
        snapshot: SnapshotMetadata, committed: ArraySlice<Entry>, cluster: Cluster,
        tokens: TokenKind, release: SemanticVersion
    ) throws(BootstrapError) -> V3State {
        let size = (try? fileSystem.info(directory.database))?.size ?? 0
        let database = try progress.during("reading the database", of: size) {
            () throws(BootstrapError) in
            try Bootstrap.openV3State(
                directory, in: fileSystem, snapshot: snapshot, committed: committed,
                cluster: cluster,
                settings: V3State.Settings(config, tokens: tokens, release: release),
                random: RandomSource(seed: SystemEntropy.seed()),
                willReplace: { applied in
                    logger.info(
                        "Recovering from snapshot backend",
                        metadata: [
                            "consistent-index": "\(applied)",
                            "snapshot-index": "\(snapshot.index)",
                        ])
                })
        }
        defragmentIfWanted(database.backend)
        return database
    }

    /// Defragments the database if `--bootstrap-defrag-threshold-megabytes` asks for it. A failure,
    /// such as too little space for the copy, is logged and does not prevent the startup.
    private func defragmentIfWanted(_ backend: Backend) {
        let threshold = config.defragmentThresholdBytes
        if threshold == 0 { return }
        let size = backend.views.sizeBytes
        let used = backend.views.inUseBytes
        var metadata: Logger.Metadata = [
            "path": "\(backend.path)", "current-db-size": "\(SizeText.text(size))",
            "current-db-size-in-use": "\(SizeText.text(used))",
        ]
        if UInt64(max(0, size - used)) < threshold {
            metadata["bootstrap-defrag-threshold-bytes"] = .stringConvertible(threshold)
            logger.info("Skipping defragmentation", metadata: metadata)
            return
        }
        logger.info("defragmenting", metadata: metadata)
        do throws(BackendError) {
            try progress.during("defragmenting", of: used) { () throws(BackendError) in
                try backend.finishDefragment(try backend.beginDefragment())
            }
            metadata["current-db-size"] = "\(SizeText.text(backend.views.sizeBytes))"
            logger.info("finished defragmenting directory", metadata: metadata)
        } catch {
            logger.warning("defragmentation failed", metadata: ["error": "\(error)"])
        }
    }

    /// Applies `--force-new-cluster`.
    ///
    /// - Parameter applied: the applied index of the database.
    func forceNewCluster(_ opened: inout OpenedWAL, applied: LogIndex) throws(BootstrapError) {
        _ = try Bootstrap.forceNewCluster(
            &opened, applied: applied, peerURLs: config.initialAdvertisePeerURLs.map(\.text),
            requestID: SystemEntropy.seed())
        logger.warning(
            """
            forcing a new cluster with only this member; start it without \
            --force-new-cluster from now on
            """,
            metadata: ["local-member-id": "\(opened.localID)"])
    }
}

extension DataDirectory {
    package init(_ config: ServerConfig) {
        self.init(root: config.dataDirectory, walDirectory: config.walDirectory)
    }
}

extension ReplicaConfiguration {
    package init(_ config: ServerConfig, release: SemanticVersion) {
        self.init(
            name: config.name, clientURLs: config.advertiseClientURLs.map(\.text),
            heartbeatMilliseconds: config.heartbeatMilliseconds,
            electionMilliseconds: config.electionMilliseconds, preVote: config.preVote,
            initialElectionTickAdvance: config.advancesInitialElectionTicks,
            snapshotCount: config.snapshotCount,
            snapshotCatchUpEntries: config.setsCatchupEntries ? config.snapshotCatchupEntries : nil,
            maxSnapshots: Int(clamping: config.maxSnapshots),
            maxWALs: Int(clamping: config.maxWALs), maxLearners: config.maxLearners,
            maxRequestBytes: Int(clamping: config.maxRequestBytes),
            strictReconfigCheck: config.strictReconfigCheck,
            slowApplyMilliseconds: config.warningApplyMilliseconds,
            maxTxnOperations: config.maxTxnOperations, compaction: AutoCompactor.Mode(config),
            snapshotDirectory: DataDirectory(config).snapshots, serverVersion: release)
        servesV2 = config.enableV2
        isV2Open = config.isV2Open
        memory = config.memoryShares
        leaderPriority = config.leaderPriority
        changesLeaderProactively = config.changesLeaderProactively
    }
}

extension ServerConfig {
    /// Returns the kind of authentication tokens that `--auth-token` selects. For signed tokens,
    /// reads the key files.
    package func tokens() throws(BootstrapError) -> TokenKind {
        switch authTokens {
        case .none: return .none
        case .simple(let seconds): return .simple(seconds: seconds)
        case .signed(let method, let publicFile, let privateFile, let ttlSeconds):
            let publicKey = try keyFile(publicFile, option: "pub-key")
            let privateKey = try keyFile(privateFile, option: "priv-key")
            do throws(WebTokenKeyError) {
                guard let algorithm = WebTokenAlgorithm(rawValue: method) else {
                    throw .invalidOptions
                }
                return .signed(
                    WebTokens(
                        key: try WebTokenKey(
                            algorithm, publicKey: publicKey, privateKey: privateKey),
                        ttlSeconds: ttlSeconds))
            } catch {
                throw BootstrapError("--auth-token", cause: error)
            }
        }
    }

    private func keyFile(_ path: String, option: String) throws(BootstrapError) -> Bytes? {
        if path.isEmpty { return nil }
        do throws(FileError) {
            return Bytes(try PosixFileSystem().readToEnd(path))
        } catch {
            throw BootstrapError(
                description: "--auth-token: auth: invalid auth options (\(option): \(error))",
                adviceTopic: error.adviceTopic)
        }
    }

    /// The shares of this process's memory, with those of the features that are on.
    fileprivate var memoryShares: MemoryShares {
        var features: MemoryShares.Features = []
        if backup != nil { features.insert(.backups) }
        if backup?.archiveNanoseconds != nil { features.insert(.archive) }
        if audit != nil { features.insert(.audit) }
        if tracing != nil { features.insert(.tracing) }
        if !listenMetricsURLs.isEmpty { features.insert(.metricsPorts) }
        return AvailableMemory.shares(with: features)
    }
}

extension AutoCompactor.Mode {
    fileprivate init(_ config: ServerConfig) {
        switch config.compaction {
        case .off: self = .off
        case .periodic(let milliseconds): self = .periodic(milliseconds: milliseconds)
        case .revisions(let number): self = .revision(number)
        case .quota(let milliseconds): self = .quota(milliseconds: milliseconds)
        }
    }
}

extension V3State.Settings {
    init(_ config: ServerConfig, tokens: TokenKind, release: SemanticVersion) {
        self.init(
            quotaBytes: config.quotaBackendBytes, compactionBatch: config.compactionBatch,
            compactionPauseMilliseconds: config.compactionPauseMilliseconds,
            // 1.5 election timeouts, in whole seconds (Protocol/grpc-v3.md 8).
            minimumLeaseSeconds: Int64((3 * config.electionMilliseconds / 2 + 999) / 1_000),
            // etcd 3.3 crashes when it applies the Raft entry of a lease checkpoint.
            checkpointsLeases: config.featureGates.contains(.leaseCheckpoint) && release >= .etcd34,
            persistsLeaseCheckpoints: config.featureGates.contains(.leaseCheckpointPersist),
            watchProgressMilliseconds: config.watchProgressMilliseconds,
            commitMilliseconds: config.commitMilliseconds,
            commitOperations: config.commitOperations, bcryptCost: config.bcryptCost,
            memory: config.memoryShares,
            tokens: tokens, serverVersion: release)
        scrubMilliseconds = config.scrubMilliseconds
    }
}
