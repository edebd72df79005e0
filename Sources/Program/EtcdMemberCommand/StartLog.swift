//  The first and the last log message of a startup.

import EtcdAdmissionIO
import EtcdConfig
import EtcdDataDirectory
import EtcdProcessSupport
import EtcdStateMachine
import Logging
import RuntimeCore
import RuntimePosix

/// Logs the version and the settings at the beginning of a startup, with etcd's field names, and
/// the client URLs at its end.
enum StartLog {
    static func starting(_ config: ServerConfig, isInitialized: Bool, logger: Logger) {
        logger.info(
            "starting an etcd server",
            metadata: program(config).merging(addresses(config, isInitialized)) { $1 }
                .merging(limits(config)) { $1 }.merging(checks(config)) { $1 })
        AvailableMemory.current.log(to: logger)
        let processors = Processors.current
        if processors.count < processors.wanted {
            logger.warning(
                "using fewer processors, because the limit of processes or of open files is low",
                metadata: ["used": "\(processors.count)", "wanted": "\(processors.wanted)"])
        }
        if let setting = processors.invalidSetting {
            logger.warning(
                "ignoring GOMAXPROCS, which must be a positive whole number",
                metadata: ["value": "\(setting)"])
        }
    }

    /// Logs where clients and browsers reach the member.
    static func finished(_ config: ServerConfig, logger: Logger) {
        var metadata: Logger.Metadata = [
            "client-urls": .array(config.advertiseClientURLs.map { .string($0.text) })
        ]
        if config.console != .off,
            let url = config.advertiseClientURLs.first(where: { !$0.scheme.isUnix })
        {
            let origin = url.replacing(host: url.hostIsWildcard ? "localhost" : nil)
            metadata["console-url"] = "\(origin)/console/"
        }
        logger.info("member has started", metadata: metadata)
    }

    private static func program(_ config: ServerConfig) -> Logger.Metadata {
        let directory = DataDirectory(config)
        let gates = config.featureGates.map { "\($0.rawValue)=true" }.sorted()
        return [
            "etcd-version": "\(config.serverVersion)",
            "etcd-swift-version": "\(ProgramVersion.own)",
            "go-os": "linux", "go-arch": "\(ProgramVersion.architecture)",
            "max-cpu-set": .stringConvertible(Processors.current.count),
            "max-cpu-available": .stringConvertible(Processors.current.allowed),
            "name": "\(config.name)", "data-dir": "\(config.dataDirectory)",
            "wal-dir": "\(config.walDirectory)", "member-dir": "\(directory.member)",
            "force-new-cluster": .stringConvertible(config.forceNewCluster),
            "feature-gates": "\(gates.joined(separator: ","))",
            // etcd 3.7 enforces this value.
            "v2-deprecation": "write-only",
        ]
    }

    private static func addresses(
        _ config: ServerConfig, _ isInitialized: Bool
    ) -> Logger.Metadata {
        func list(_ urls: [ConfigURL]) -> Logger.Metadata.Value {
            .array(urls.map { .string($0.text) })
        }
        return [
            "member-initialized": .stringConvertible(isInitialized),
            "initial-advertise-peer-urls": list(config.initialAdvertisePeerURLs),
            "listen-peer-urls": list(config.listenPeerURLs),
            "advertise-client-urls": list(config.advertiseClientURLs),
            "listen-client-urls": list(config.listenClientURLs),
            "listen-metrics-urls": list(config.listenMetricsURLs),
            "local-address": "\(config.memberLocalAddress)",
            "cors": .array(config.cors.map { .string($0) }),
            "host-whitelist": .array(config.hostWhitelist.map { .string($0) }),
            "initial-cluster": "\(isInitialized ? "" : config.initialClusterText)",
            "initial-cluster-state":
                "\(config.formsOrJoins ? "auto" : config.isNewCluster ? "new" : "existing")",
            "initial-cluster-token": "\(Secrets.hidden(in: config.initialClusterToken))",
        ]
    }

    private static func limits(_ config: ServerConfig) -> Logger.Metadata {
        [
            "heartbeat-interval": duration(config.heartbeatMilliseconds),
            "election-timeout": duration(config.electionMilliseconds),
            "initial-election-tick-advance":
                .stringConvertible(config.advancesInitialElectionTicks),
            "pre-vote": .stringConvertible(config.preVote),
            "snapshot-count": .stringConvertible(config.snapshotCount),
            "snapshot-catchup-entries": .stringConvertible(config.snapshotCatchupEntries),
            "max-wals": .stringConvertible(config.maxWALs),
            "max-snapshots": .stringConvertible(config.maxSnapshots),
            "max-learners": .stringConvertible(config.maxLearners),
            "quota-backend-bytes":
                .stringConvertible(BackendQuota(setting: config.quotaBackendBytes).setting),
            "max-request-bytes": .stringConvertible(config.maxRequestBytes),
            "max-concurrent-streams": .stringConvertible(config.maxConcurrentStreams),
        ]
    }

    private static func checks(_ config: ServerConfig) -> Logger.Metadata {
        let (mode, retention) =
            switch config.compaction {
            case .off: ("periodic", "0s")
            case .periodic(let milliseconds): ("periodic", "\(duration(milliseconds))")
            case .revisions(let number): ("revision", "\(number)")
            case .quota(let milliseconds): ("quota", "\(duration(milliseconds))")
            }
        return [
            "initial-corrupt-check":
                .stringConvertible(config.featureGates.contains(.initialCorruptCheck)),
            "corrupt-check-time-interval": duration(config.corruptCheckMilliseconds),
            "compact-check-time-interval": duration(config.compactHashCheckMilliseconds),
            "auto-compaction-mode": "\(mode)", "auto-compaction-retention": "\(retention)",
        ]
    }

    private static func duration(_ milliseconds: UInt64) -> Logger.Metadata.Value {
        "\(DurationText.text(nanoseconds: milliseconds * 1_000_000))"
    }
}
