//  Creates the configuration from the checked settings.

import RuntimeCore

extension ConfigValidation {
    mutating func config(
        _ cluster: [ServerConfig.ClusterEntry], _ tls: (client: TLSSettings, peer: TLSSettings)
    ) -> ServerConfig {
        if name == "default", !isProxy {
            note(
                .warning, "name", "the member has the default name; set a unique --name")
        }
        if !settings.isSet("data-dir") || settings.text("data-dir").isEmpty {
            note(
                .warning, "data-dir", "'data-dir' was empty; using default",
                ["data-dir": dataDirectory])
        }
        let warningUnary = settings.nanoseconds("warning-unary-request-duration")
        let streams = settings.unsigned("max-concurrent-streams")
        return ServerConfig(
            name: name,
            dataDirectory: dataDirectory,
            walDirectory: settings.text("wal-dir"),
            snapshotCount: unlessZero("snapshot-count"),
            snapshotCatchupEntries: unlessZero("snapshot-catchup-entries"),
            heartbeatMilliseconds: settings.unsigned("heartbeat-interval"),
            electionMilliseconds: settings.unsigned("election-timeout"),
            advancesInitialElectionTicks: settings.flag("initial-election-tick-advance"),
            maxSnapshots: settings.unsigned("max-snapshots"),
            maxWALs: settings.unsigned("max-wals"),
            maxRequestBytes: min(
                settings.unsigned("max-request-bytes"), ConfigBounds.requestBytesMax),
            maxLearners: Int(clamping: settings.signed("max-learners")),
            serverVersion: ProgramVersion.emulated.first {
                $0.majorMinor == settings.text("emulated-version")
            } ?? ProgramVersion.etcd,
            holdsVersion: settings.text("emulated-version") == "auto",
            quotaBackendBytes: settings.signed("quota-backend-bytes"),
            defragmentThresholdBytes: min(
                settings.unsigned("bootstrap-defrag-threshold-megabytes"), .max >> 20) << 20,
            backup: backupSettings(),
            compaction: compaction,
            compactionBatch: positive("compaction-batch-limit", 1_000),
            compactionPauseMilliseconds: duration("compaction-sleep-interval", 10),
            commitMilliseconds: duration("backend-batch-interval", 100),
            commitOperations: positive("backend-batch-limit", 10_000),
            maxTxnOperations: Int(clamping: settings.unsigned("max-txn-ops")),
            watchProgressMilliseconds: duration("watch-progress-notify-interval", 600_000),
            corruptCheckMilliseconds: settings.milliseconds("corrupt-check-time"),
            compactHashCheckMilliseconds: featureGates.contains(.compactHashCheck)
                ? settings.milliseconds("compact-hash-check-time") : 0,
            authTokens: authTokens(),
            bcryptCost: bcryptCost(),
            maxConcurrentStreams: streams == 0 ? .max : UInt32(clamping: streams),
            keepAliveMinMilliseconds: settings.milliseconds("grpc-keepalive-min-time"),
            keepAliveIntervalMilliseconds: settings.milliseconds("grpc-keepalive-interval"),
            keepAliveTimeoutMilliseconds: settings.milliseconds("grpc-keepalive-timeout"),
            enableGateway: settings.flag("enable-grpc-gateway"),
            listenPeerURLs: settings.urls("listen-peer-urls"),
            listenClientURLs: settings.urls("listen-client-urls"),
            listenClientHTTPURLs: settings.urls("listen-client-http-urls"),
            listenMetricsURLs: settings.urls("listen-metrics-urls"),
            initialAdvertisePeerURLs: advertisedPeerURLs,
            advertiseClientURLs: advertisedClientURLs,
            memberLocalAddress: memberLocalAddress(),
            socketReusePort: settings.flag("socket-reuse-port"),
            socketReuseAddress: settings.flag("socket-reuse-address"),
            initialCluster: cluster,
            isNewCluster: isNew && joinSettings == nil,
            initialClusterToken: clusterToken,
            discovery: discoverySettings,
            join: joinSettings,
            strictReconfigCheck: settings.flag("strict-reconfig-check"),
            preVote: settings.flag("pre-vote"),
            forceNewCluster: settings.flag("force-new-cluster"),
            proxy: proxySettings,
            clientTLS: tls.client,
            peerTLS: tls.peer,
            selfSignedCertYears: settings.unsigned("self-signed-cert-validity"),
            enableV2: settings.flag("enable-v2"),
            isV2Open: isV2Open,
            cors: settings.list("cors"),
            hostWhitelist: settings.list("host-whitelist"),
            console: ServerConfig.Console(rawValue: settings.text("console")) ?? .readOnly,
            audit: audit,
            userRate: settings.unsigned("rate-limit-per-user"),
            prefixRates: prefixRates,
            enablePprof: settings.flag("enable-pprof"),
            allowsCoreDumps: settings.flag("core-dumps"),
            featureGates: featureGates,
            metrics: ServerConfig.MetricsDetail(rawValue: settings.text("metrics")) ?? .basic,
            warningApplyMilliseconds: settings.milliseconds("warning-apply-duration"),
            warningUnaryNanoseconds: warningUnary > 0 ? warningUnary : 300_000_000,
            tracing: tracingSettings(),
            logLevel: logLevel,
            logFormat: ServerConfig.LogFormat(rawValue: settings.text("log-format")) ?? .json,
            logOutputs: logOutputs,
            logRotation: logRotation,
            unsafeNoFsync: settings.flag("unsafe-no-fsync"))
    }

    /// Like etcd, uses the default for 0.
    private func unlessZero(_ name: String) -> UInt64 {
        let number = settings.unsigned(name)
        guard number == 0, case .unsigned(let standard)? = Setting.named(name)?.standardValue else {
            return number
        }
        return standard
    }

    private func positive(_ name: String, _ standard: Int) -> Int {
        let number = settings.signed(name)
        return number > 0 ? Int(number) : standard
    }

    private func duration(_ name: String, _ standard: UInt64) -> UInt64 {
        let milliseconds = settings.milliseconds(name)
        return milliseconds > 0 ? milliseconds : standard
    }
}

extension ServerConfig.Compaction {
    static func keeping(revisions: Int64) -> Self { revisions > 0 ? .revisions(revisions) : .off }

    /// - Parameter mode: `quota`, or another one for periodic compactions.
    static func keeping(nanoseconds: Int64, mode: String) -> Self {
        guard nanoseconds > 0 else { return .off }
        let milliseconds = UInt64(nanoseconds) / 1_000_000
        return mode == "quota"
            ? .quota(milliseconds: milliseconds) : .periodic(milliseconds: milliseconds)
    }
}
