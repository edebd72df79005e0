//  The validated configuration of the daemon.

package import RuntimeCore

package struct ServerConfig: Sendable, Hashable {
    package struct ClusterEntry: Sendable, Hashable {
        package let name: String
        package let url: ConfigURL

        package init(name: String, url: ConfigURL) {
            self.name = name
            self.url = url
        }

        /// Parses `name=url`.
        package init(_ item: String) throws(ValueError) {
            let parts = item.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
                .map(\.trimmingBlanks)
            self.init(name: parts[0], url: try ConfigURL(parts.count == 2 ? parts[1] : ""))
        }

        /// Parses `name=url[,name=url…]`.
        package static func list(_ text: String) throws(ValueError) -> [ClusterEntry] {
            var entries: [ClusterEntry] = []
            for item in text.split(separator: ",") where !item.trimmingBlanks.isEmpty {
                entries.append(try ClusterEntry(String(item)))
            }
            return entries
        }
    }

    package enum LogLevel: String, Sendable, CaseIterable {
        case debug, info, warn, error, panic, fatal
    }

    package enum LogFormat: String, Sendable, CaseIterable {
        case json, console
    }

    package enum MetricsDetail: String, Sendable, CaseIterable {
        case basic, extensive
    }

    package enum Console: String, Sendable {
        case off
        case readOnly = "read-only"
        case readWrite = "read-write"
    }

    package enum AuditEvents: String, Sendable {
        case all, writes, denied
    }

    package struct AuditSettings: Sendable, Hashable {
        package let path: String
        package let events: AuditEvents
    }

    /// The maximum number of requests per second for keys with a prefix.
    package struct PrefixRate: Sendable, Hashable {
        package let prefix: String
        package let perSecond: UInt64
    }

    /// When to rotate a log file, and how to keep old ones.
    package struct LogRotation: Sendable, Hashable {
        package var maxBytes: UInt64 = 100 << 20
        /// 0 keeps them all.
        package var maxAgeDays = 0
        /// 0 keeps them all.
        package var maxBackups = 0
        package var usesLocalTime = false
        package var compresses = false
    }

    package enum LogOutput: Sendable, Hashable {
        case standardError
        case standardOutput
        /// The systemd journal, or standard error without one.
        case journal
        case file(String)
    }

    // Member
    package let name: String
    package let dataDirectory: String
    /// Empty for the default directory in the data directory.
    package let walDirectory: String
    package let snapshotCount: UInt64
    package let snapshotCatchupEntries: UInt64
    package let heartbeatMilliseconds: UInt64
    package let electionMilliseconds: UInt64
    package let advancesInitialElectionTicks: Bool
    package let leaderPriority: Int8
    package let changesLeaderProactively: Bool
    package let repairsItself: Bool
    /// The most repairs in 24 hours.
    package let repairLimit: Int
    /// The pause between two passes of the scrub; 0 for no scrub.
    package let scrubMilliseconds: UInt64
    /// 0 keeps all.
    package let maxSnapshots: UInt64
    /// 0 keeps all.
    package let maxWALs: UInt64
    package let maxRequestBytes: UInt64
    package let maxLearners: Int
    /// The release of etcd whose version the member reports, and whose behaviour it has, unless
    /// `holdsVersion` selects an older one.
    package let serverVersion: SemanticVersion
    /// Whether the member runs as the release of its cluster, and never raises the cluster version.
    package let holdsVersion: Bool
    package let quotaBackendBytes: Int64
    /// Free space in the database from which on a start defragments it; 0 for never.
    package let defragmentThresholdBytes: UInt64
    /// `nil` without scheduled backups.
    package let backup: BackupSettings?

    // v3 keys
    package enum Compaction: Sendable, Hashable {
        case off
        case periodic(milliseconds: UInt64)
        case revisions(Int64)
        /// When space is needed, all revisions that are older than this.
        case quota(milliseconds: UInt64)
    }

    package let compaction: Compaction
    package let compactionBatch: Int
    package let compactionPauseMilliseconds: UInt64
    package let commitMilliseconds: UInt64
    package let commitOperations: Int
    package let maxTxnOperations: Int
    package let watchProgressMilliseconds: UInt64
    /// 0 disables the check.
    package let corruptCheckMilliseconds: UInt64
    /// The time between comparisons with the majority; 0 for none.
    package let compareMilliseconds: UInt64
    /// 0 disables the check.
    package let compactHashCheckMilliseconds: UInt64

    // Authentication
    package enum AuthTokens: Sendable, Hashable {
        case none
        case simple(seconds: UInt64)
        /// JSON Web Tokens. File paths are empty if not set.
        case signed(
            method: String, publicKeyFile: String, privateKeyFile: String, ttlSeconds: Int64)
    }

    package let authTokens: AuthTokens
    package let bcryptCost: Int

    // gRPC
    package let maxConcurrentStreams: UInt32
    package let keepAliveMinMilliseconds: UInt64
    /// 0 disables pings.
    package let keepAliveIntervalMilliseconds: UInt64
    package let keepAliveTimeoutMilliseconds: UInt64
    package let enableGateway: Bool

    // Addresses. Sorted, without duplicates.
    package let listenPeerURLs: [ConfigURL]
    package let listenClientURLs: [ConfigURL]
    package let listenClientHTTPURLs: [ConfigURL]
    package let listenMetricsURLs: [ConfigURL]
    package let initialAdvertisePeerURLs: [ConfigURL]
    package let advertiseClientURLs: [ConfigURL]
    /// The IP address from which to connect to other members; empty for the system's choice.
    package let memberLocalAddress: String
    package let socketReusePort: Bool

    // Cluster
    /// In the given order. A member with several URLs has several entries.
    package let initialCluster: [ClusterEntry]
    package let isNewCluster: Bool
    /// Whether a member without data asks its peers if it is to form a cluster or to join one.
    package let formsOrJoins: Bool
    /// The token of the discovery service if one is used.
    package let initialClusterToken: String
    /// The discovery method if the members do not come from `initialCluster`, which then contains
    /// only this one.
    package let discovery: DiscoverySettings?
    /// `nil` unless the member joins, or has joined, a running cluster with `--join`.
    package var join: JoinSettings? { joining.endpoints.isEmpty ? nil : joining }
    /// The settings of any join, also of one without `--join`.
    package let joining: JoinSettings
    package let strictReconfigCheck: Bool
    package let preVote: Bool
    package var forceNewCluster: Bool

    // v2 proxy
    package let proxy: ProxySettings

    // TLS
    package let clientTLS: TLSSettings
    package let peerTLS: TLSSettings
    /// The validity of self-signed certificates; never 0 if one is needed.
    package let selfSignedCertYears: UInt64

    // Service
    package let enableV2: Bool
    /// `--enable-v2` was given: the v2 API requires no credentials while only v3 users are enabled.
    package let isV2Open: Bool
    /// Origins of web pages besides the member's own; `*` for every origin.
    package let cors: [String]
    /// Empty or `*` for every host.
    package let hostWhitelist: [String]
    package let console: Console
    /// `nil` for no audit log.
    package let audit: AuditSettings?
    /// 0 for no limit.
    package let userRate: UInt64
    package let prefixRates: [PrefixRate]
    package let allowsCoreDumps: Bool
    /// The enabled feature gates.
    package let featureGates: Set<FeatureGate>
    package let metrics: MetricsDetail
    package let warningApplyMilliseconds: UInt64
    package let warningUnaryNanoseconds: UInt64
    /// `nil` without distributed tracing.
    package let tracing: TracingSettings?

    // Log
    package let logLevel: LogLevel
    package let logFormat: LogFormat
    package let logOutputs: [LogOutput]
    /// `nil` without rotation.
    package let logRotation: LogRotation?
}

extension ServerConfig {
    /// `initial-cluster` as in logs: sorted `name=url` entries with commas.
    package var initialClusterText: String {
        initialCluster.map { "\($0.name)=\($0.url.text)" }.sorted().joined(separator: ",")
    }
}
