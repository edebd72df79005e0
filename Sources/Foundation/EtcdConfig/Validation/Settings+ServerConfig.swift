//  Creates the configuration from the settings.

import RuntimeCore

extension Settings {
    /// Returns the configuration. Values that need a rule come from `checked`; the others are read
    /// here.
    func serverConfig(_ checked: CheckedSettings) -> ServerConfig {
        let warningUnary = nanoseconds("warning-unary-request-duration")
        let streams = unsigned("max-concurrent-streams")
        return ServerConfig(
            name: checked.member.name,
            dataDirectory: checked.member.dataDirectory,
            walDirectory: checked.member.walDirectory,
            snapshotCount: unlessZero("snapshot-count"),
            snapshotCatchupEntries: unlessZero("snapshot-catchup-entries"),
            setsCatchupEntries: isSet("snapshot-catchup-entries")
                && unsigned("snapshot-catchup-entries") > 0,
            heartbeatMilliseconds: unsigned("heartbeat-interval"),
            electionMilliseconds: unsigned("election-timeout"),
            advancesInitialElectionTicks: flag("initial-election-tick-advance"),
            leaderPriority: Int8(clamping: signed("leader-priority")),
            changesLeaderProactively: flag("proactive-leader-changes"),
            repairsItself: flag("auto-repair"),
            repairLimit: Int(clamping: unsigned("auto-repair-limit")),
            scrubMilliseconds: milliseconds("scrub-interval"),
            maxSnapshots: unsigned("max-snapshots"),
            maxWALs: unsigned("max-wals"),
            maxRequestBytes: min(
                unsigned("max-request-bytes"), ConfigBounds.requestBytesMax),
            maxLearners: Int(clamping: signed("max-learners")),
            serverVersion: ProgramVersion.emulated.first {
                $0.majorMinor == text("emulated-version")
            } ?? ProgramVersion.etcd,
            holdsVersion: text("emulated-version") == "auto",
            quotaBackendBytes: signed("quota-backend-bytes"),
            defragmentThresholdBytes: min(
                unsigned("bootstrap-defrag-threshold-megabytes"), .max >> 20) << 20,
            backup: checked.backup,
            compaction: checked.compaction,
            compactionBatch: positive("compaction-batch-limit", 1_000),
            compactionPauseMilliseconds: duration("compaction-sleep-interval", 10),
            commitMilliseconds: duration("backend-batch-interval", 100),
            commitOperations: positive("backend-batch-limit", 10_000),
            maxTxnOperations: Int(clamping: unsigned("max-txn-ops")),
            watchProgressMilliseconds: duration("watch-progress-notify-interval", 600_000),
            corruptCheckMilliseconds: milliseconds("corrupt-check-time"),
            compareMilliseconds: milliseconds("compare-interval"),
            compactHashCheckMilliseconds: checked.gates.contains(.compactHashCheck)
                ? milliseconds("compact-hash-check-time") : 0,
            authTokens: checked.tokens,
            bcryptCost: checked.bcryptCost,
            maxConcurrentStreams: streams == 0 ? .max : UInt32(clamping: streams),
            keepAliveMinMilliseconds: milliseconds("grpc-keepalive-min-time"),
            keepAliveIntervalMilliseconds: milliseconds("grpc-keepalive-interval"),
            keepAliveTimeoutMilliseconds: milliseconds("grpc-keepalive-timeout"),
            enableGateway: flag("enable-grpc-gateway"),
            listenPeerURLs: urls("listen-peer-urls"),
            listenClientURLs: urls("listen-client-urls"),
            listenClientHTTPURLs: urls("listen-client-http-urls"),
            listenMetricsURLs: urls("listen-metrics-urls"),
            initialAdvertisePeerURLs: checked.advertised.peers,
            advertiseClientURLs: checked.advertised.clients,
            memberLocalAddress: checked.localAddress,
            socketReusePort: flag("socket-reuse-port"),
            initialCluster: checked.cluster,
            isNewCluster: isNewCluster && join == nil,
            formsOrJoins: formsOrJoins,
            initialClusterToken: clusterToken,
            discovery: discovery,
            joining: joining,
            strictReconfigCheck: flag("strict-reconfig-check"),
            preVote: flag("pre-vote"),
            forceNewCluster: flag("force-new-cluster"),
            proxy: proxy,
            clientTLS: checked.tls.client,
            peerTLS: checked.tls.peer,
            selfSignedCertYears: unsigned("self-signed-cert-validity"),
            enableV2: !isSet("enable-v2") || flag("enable-v2"),
            isV2Open: isV2Open,
            cors: list("cors"),
            hostWhitelist: list("host-whitelist"),
            console: ServerConfig.Console(rawValue: text("console")) ?? .readOnly,
            audit: audit,
            userRate: unsigned("rate-limit-per-user"),
            prefixRates: checked.prefixRates,
            allowsCoreDumps: flag("core-dumps"),
            featureGates: checked.gates,
            metrics: ServerConfig.MetricsDetail(rawValue: text("metrics")) ?? .basic,
            warningApplyMilliseconds: milliseconds("warning-apply-duration"),
            warningUnaryNanoseconds: warningUnary > 0 ? warningUnary : 300_000_000,
            tracing: checked.tracing,
            logLevel: checked.log.level,
            logFormat: checked.log.format,
            logOutputs: checked.log.outputs,
            logRotation: checked.log.rotation)
    }

    private var audit: ServerConfig.AuditSettings? {
        let path = text("audit-log")
        if path.isEmpty { return nil }
        let events = ServerConfig.AuditEvents(rawValue: text("audit-log-events"))
        return ServerConfig.AuditSettings(path: path, events: events ?? .all)
    }

    /// Returns the value of a setting, or its default if the value is 0, as etcd does.
    private func unlessZero(_ name: String) -> UInt64 {
        let number = unsigned(name)
        guard number == 0, case .unsigned(let standard)? = Setting.named(name)?.standardValue else {
            return number
        }
        return standard
    }

    private func positive(_ name: String, _ standard: Int) -> Int {
        let number = signed(name)
        return number > 0 ? Int(number) : standard
    }

    private func duration(_ name: String, _ standard: UInt64) -> UInt64 {
        let given = milliseconds(name)
        return given > 0 ? given : standard
    }
}
