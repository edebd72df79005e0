//  The validated configuration of the daemon.

package import CommandLineParser
package import RuntimeCore

/// The complete configuration of a member or a v2 proxy, after validation and with all defaults
/// applied.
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
        /// The number of days for which old log files are kept; 0 keeps all.
        package var maxAgeDays = 0
        /// The number of old log files that are kept; 0 keeps all.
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
    /// The WAL directory; empty if the WAL is in the data directory.
    package let walDirectory: String
    package let snapshotCount: UInt64
    package let snapshotCatchupEntries: UInt64
    /// Whether the operator has chosen `snapshotCatchupEntries`. Otherwise it has no effect.
    package let setsCatchupEntries: Bool
    package let heartbeatMilliseconds: UInt64
    package let electionMilliseconds: UInt64
    package let advancesInitialElectionTicks: Bool
    package let leaderPriority: Int8
    package let changesLeaderProactively: Bool
    package let repairsItself: Bool
    /// The maximum number of automatic repairs in 24 hours.
    package let repairLimit: Int
    /// The pause between two background scans for corruption; 0 turns them off.
    package let scrubMilliseconds: UInt64
    /// The number of snapshot files to keep; 0 keeps all.
    package let maxSnapshots: UInt64
    /// The number of WAL files to keep; 0 keeps all.
    package let maxWALs: UInt64
    package let maxRequestBytes: UInt64
    package let maxLearners: Int
    /// The etcd release that the member reports and behaves like. If `holdsVersion` is set, the
    /// member may act as an older release.
    package let serverVersion: SemanticVersion
    /// Whether the member acts as the release of its existing cluster, and so never raises the
    /// cluster version.
    package let holdsVersion: Bool
    package let quotaBackendBytes: Int64
    /// The database is defragmented at startup if that frees at least this many bytes; 0 turns it
    /// off.
    package let defragmentThresholdBytes: UInt64
    /// The settings of scheduled backups; `nil` if they are off.
    package let backup: BackupSettings?

    // v3 keys
    package enum Compaction: Sendable, Hashable {
        case off
        case periodic(milliseconds: UInt64)
        case revisions(Int64)
        /// Compacts the revisions that are older than this, but only when the space quota runs
        /// short.
        case quota(milliseconds: UInt64)
    }

    package let compaction: Compaction
    package let compactionBatch: Int
    package let compactionPauseMilliseconds: UInt64
    package let commitMilliseconds: UInt64
    package let commitOperations: Int
    package let maxTxnOperations: Int
    package let watchProgressMilliseconds: UInt64
    /// The time between etcd's periodic corruption checks; 0 turns them off.
    package let corruptCheckMilliseconds: UInt64
    /// The time between comparisons of this member's keys with the majority; 0 turns them off.
    package let compareMilliseconds: UInt64
    /// The time between comparisons of the hashes of compacted data; 0 turns them off.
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
    /// The time between pings to gRPC clients; 0 turns them off.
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
    /// The members to bootstrap with, in the given order. There is one entry for each peer URL.
    package let initialCluster: [ClusterEntry]
    package let isNewCluster: Bool
    /// Whether a member without data asks its peers if it must bootstrap a cluster or join one
    /// (`--initial-cluster-state auto`).
    package let formsOrJoins: Bool
    /// The token from which IDs are computed. With a discovery service, it is the discovery token.
    package let initialClusterToken: String
    /// The discovery method, or `nil`. With discovery, `initialCluster` contains only this member.
    package let discovery: DiscoverySettings?
    /// The settings of `--join`; `nil` if that flag is not set.
    package var join: JoinSettings? { joining.endpoints.isEmpty ? nil : joining }
    /// The settings for joining a cluster, which also apply when a member rejoins without `--join`.
    package let joining: JoinSettings
    package let strictReconfigCheck: Bool
    package let preVote: Bool
    package var forceNewCluster: Bool

    // v2 proxy
    package let proxy: ProxySettings

    // TLS
    package let clientTLS: TLSSettings
    package let peerTLS: TLSSettings
    /// The years for which generated certificates are valid; never 0 if one is needed.
    package let selfSignedCertYears: UInt64

    // Service
    package let enableV2: Bool
    /// Whether `--enable-v2` was set to true explicitly. The v2 API then needs no credentials,
    /// unless v2 authentication is enabled.
    package let isV2Open: Bool
    /// The origins of other web pages that may send requests; `*` allows every origin.
    package let cors: [String]
    /// The host names accepted in requests without TLS; empty or `*` accepts every name.
    package let hostWhitelist: [String]
    package let console: Console
    /// The settings of the audit log; `nil` if it is off.
    package let audit: AuditSettings?
    /// The maximum number of requests per second for each user; 0 means no limit.
    package let userRate: UInt64
    package let prefixRates: [PrefixRate]
    package let allowsCoreDumps: Bool
    /// The enabled feature gates.
    package let featureGates: Set<FeatureGate>
    package let metrics: MetricsDetail
    package let warningApplyMilliseconds: UInt64
    package let warningUnaryNanoseconds: UInt64
    /// The settings of distributed tracing; `nil` if it is off.
    package let tracing: TracingSettings?

    // Log
    package let logLevel: LogLevel
    package let logFormat: LogFormat
    package let logOutputs: [LogOutput]
    /// The settings of log rotation; `nil` if it is off.
    package let logRotation: LogRotation?

    /// If it is not `nil`, the member enables authentication before it serves clients.
    package var rootPassword: RootPasswordSource?
    /// `--require-auth`; `nil` if it is not set.
    package var requiresAuth: Bool?
}

extension ServerConfig {
    /// Whether somebody can act as root after the member has enabled authentication.
    package var admitsRoot: Bool { rootPassword != nil || clientTLS.clientCertAuth }

    /// `initialCluster` as log messages show it: sorted `name=url` entries, comma separated.
    package var initialClusterText: String {
        initialCluster.map { "\($0.name)=\($0.url.text)" }.sorted().joined(separator: ",")
    }
}
