//  The command line of `grpc-proxy start`: its own flags, and settings of a member for the
//  connections of clients.

import CommandLineParser
import EtcdConfig

struct GRPCProxyOptions: Sendable, Hashable {
    var listenAddress: String
    /// A separate URL on which to serve metrics; `nil` if there is none.
    var metricsURL: ConfigURL?
    var dataDirectory: String
    var isDebugging: Bool
    var wantsProfiles: Bool
    var logsMessages: Bool

    // The cluster
    var endpoints: [String]
    /// The time between updates of the endpoints from the member list; 0 turns them off.
    var syncNanoseconds: Int64
    /// The domain whose SRV records list the endpoints; empty turns DNS discovery off.
    var discoveryDomain: String
    var discoveryName: String
    var isDiscoveryInsecure: Bool
    // File paths; empty if not set.
    var authoritiesFile: String
    var certificateFile: String
    var keyFile: String
    var trustsAnyServer: Bool
    /// The time between pings to the members; 0 turns them off.
    var pingNanoseconds: Int64
    var pingTimeoutNanoseconds: Int64
    var pingsWithoutCalls: Bool
    var sendBytesMax: Int
    var receiveBytesMax: Int

    // Keys
    var namespace: String
    var isOrdered: Bool
    var leasingPrefix: String

    // Registration
    var advertisedAddress: String
    var resolverPrefix: String
    var resolverSeconds: Int

    enum Outcome: Sendable {
        /// Start the proxy. `listener` has the settings for TLS, pings and streams of clients.
        case start(GRPCProxyOptions, listener: ServerConfig, notices: [ConfigNotice])
        /// To be written to standard output; exit code 0.
        case help(String)
        /// To be written to standard error; exit code 1.
        case failure(String)
    }

    /// Parses the command line.
    ///
    /// - Parameter words: the arguments after `grpc-proxy`.
    static func parse(_ words: [String]) -> Outcome {
        var settings: [String] = []
        let group = EtcdSubcommand(GRPCProxyCommand.entry, purpose: "start the grpc proxy")
        let outcome = group.parse(words) {
            (flags) throws(ValueError) -> GRPCProxyOptions in
            settings = clientSide.flatMap { flag in
                let name = flag.name == "listen-cipher-suites" ? "cipher-suites" : flag.name
                return flags.values(flag.name).map { "--\(name)=\($0)" }
            }
            return try GRPCProxyOptions(flags)
        }
        let options: GRPCProxyOptions
        switch outcome {
        case .help(let text): return .help(text)
        case .failure(let text): return .failure(text)
        case .start(let parsed): options = parsed
        }
        if let problem = options.registrationProblem { return .failure(problem + "\n") }
        // Without a name and a data directory, the checks for a member would produce warnings.
        settings += ["--name=grpc-proxy", "--data-dir=\(options.dataDirectory)"]
        let loaded = ConfigLoader.load(
            arguments: settings, environment: [:], readFile: { _ in [] },
            // Skips the checks of cluster settings.
            host: ConfigHost(isInitialized: { _, _ in true }))
        switch loaded {
        case .run(let listener, let notices):
            return .start(options, listener: listener, notices: notices)
        case .failure(let message, _): return .failure(message)
        case .help, .version, .report: preconditionFailure("`settings` has only settings")
        }
    }

    private var registrationProblem: String? {
        if !resolverPrefix.isEmpty, resolverSeconds < 1 {
            return "invalid resolver-ttl \(resolverSeconds)"
        }
        if resolverPrefix.isEmpty, resolverSeconds > 0 {
            return "invalid resolver-prefix \"\(resolverPrefix)\""
        }
        if !resolverPrefix.isEmpty, advertisedAddress.isEmpty {
            return "invalid advertise-client-url \"\(advertisedAddress)\""
        }
        return nil
    }

    private init(_ flags: ToolInvocation) throws(ValueError) {
        advertisedAddress = flags.text("advertise-client-url")
        authoritiesFile = flags.text("cacert")
        certificateFile = flags.text("cert")
        dataDirectory = flags.text("data-dir")
        isDebugging = flags.isOn("debug")
        pingNanoseconds = try flags.interval("dial-keepalive-time")
        pingTimeoutNanoseconds = try flags.interval("dial-keepalive-timeout")
        discoveryDomain = flags.text("discovery-srv")
        discoveryName = flags.text("discovery-srv-name")
        wantsProfiles = flags.isOn("enable-pprof")
        endpoints = flags.endpoints
        syncNanoseconds = try flags.interval("endpoints-auto-sync-interval")
        logsMessages = flags.isOn("experimental-enable-grpc-logging")
        leasingPrefix = flags.text("experimental-leasing-prefix")
        isOrdered = flags.isOn("experimental-serializable-ordering")
        isDiscoveryInsecure = flags.isOn("insecure-discovery")
        trustsAnyServer = flags.isOn("insecure-skip-tls-verify")
        keyFile = flags.text("key")
        listenAddress = flags.text("listen-addr")
        receiveBytesMax = Int(flags.signed("max-recv-bytes"))
        sendBytesMax = Int(flags.signed("max-send-bytes"))
        let metrics = flags.text("metrics-addr")
        metricsURL = metrics.isEmpty ? nil : try ConfigURL(metrics)
        namespace = flags.text("namespace")
        pingsWithoutCalls = flags.isOn("permit-without-stream")
        resolverPrefix = flags.text("resolver-prefix")
        resolverSeconds = Int(flags.signed("resolver-ttl"))
    }
}

// MARK: - Flags

extension GRPCProxyOptions {
    /// All flags, with the descriptions of etcd.
    static let flags: [ToolFlag] =
        [
            .text(
                "advertise-client-url",
                "advertise address to register (must be reachable by client)",
                initial: "127.0.0.1:23790", placeholder: "URL"),
            .text(
                "data-dir", "Data directory for persistent data", initial: "default.proxy",
                placeholder: "DIR"),
            .boolean("debug", "Enable debug-level logging for grpc-proxy."),
            .boolean("enable-pprof", "Accepted without effect: this program has no Go profiles."),
            .boolean("experimental-enable-grpc-logging", "logging all grpc requests and responses"),
            .text(
                "experimental-leasing-prefix",
                "leasing metadata prefix for disconnected linearized reads."),
            .boolean(
                "experimental-serializable-ordering",
                "Ensure serializable reads have monotonically increasing store revisions "
                    + "across endpoints."),
            .text(
                "listen-addr", "listen address", initial: "127.0.0.1:23790",
                placeholder: "ADDRESS"),
            .text(
                "metrics-addr", "listen for endpoint /metrics requests on an additional interface",
                placeholder: "URL"),
            .text("namespace", "string to prefix to all keys for namespacing requests"),
            .text(
                "resolver-prefix",
                "prefix to use for registering proxy (must be shared with other grpc-proxy "
                    + "members)"),
            .signed("resolver-ttl", "specify TTL, in seconds, when registering proxy endpoints"),
        ] + clusterSide + clientSide

    /// The options for the proxy's connections to the members.
    private static let clusterSide: [ToolFlag] = [
        .text(
            "cacert", "verify certificates of TLS-enabled secure etcd servers using this CA bundle",
            placeholder: "FILE"),
        .text(
            "cert", "identify secure connections with etcd servers using this TLS certificate file",
            placeholder: "FILE"),
        .duration(
            "dial-keepalive-time",
            "keepalive time for client(grpc-proxy) connections (default 0, disable)."),
        .duration(
            "dial-keepalive-timeout",
            "keepalive timeout for client(grpc-proxy) connections (default 20s).", initial: "20s"),
        .text(
            "discovery-srv", "domain name to query for SRV records describing cluster endpoints",
            placeholder: "DOMAIN"),
        .text("discovery-srv-name", "service name to query when using DNS discovery"),
        .list("endpoints", "comma separated etcd cluster endpoints", initial: "127.0.0.1:2379"),
        .duration(
            "endpoints-auto-sync-interval",
            "etcd endpoints auto sync interval (disabled by default)"),
        .boolean("insecure-discovery", "accept insecure SRV records"),
        .boolean(
            "insecure-skip-tls-verify",
            "skip authentication of etcd server TLS certificates (CAUTION: this option "
                + "should be enabled only for testing purposes)"),
        .text(
            "key", "identify secure connections with etcd servers using this TLS key file",
            placeholder: "FILE"),
        .signed(
            "max-recv-bytes", "message receive limits in bytes (default value is math.MaxInt32)",
            initial: 2_147_483_647),
        .signed(
            "max-send-bytes", "message send limits in bytes (default value is 1.5 MiB)",
            initial: 1_572_864),
        .boolean(
            "permit-without-stream",
            "Enable client(grpc-proxy) to send keepalive pings even with no active RPCs."),
    ]

    /// The options for connections from clients to the proxy. A member has the same settings.
    private static let clientSide: [ToolFlag] = [
        .boolean("auto-tls", "proxy TLS using generated certificates"),
        .text(
            "cert-file", "identify secure connections to the proxy using this TLS certificate file",
            placeholder: "FILE"),
        .text(
            "client-crl-file", "proxy client certificate revocation list file.", placeholder: "FILE"
        ),
        .duration(
            "grpc-keepalive-interval",
            "Frequency duration of server-to-client ping to check if a connection is alive "
                + "(0 to disable).", initial: "2h0m0s"),
        .duration(
            "grpc-keepalive-min-time",
            "Minimum interval duration that a client should wait before pinging proxy.",
            initial: "5s"),
        .duration(
            "grpc-keepalive-timeout",
            "Additional duration of wait before closing a non-responsive connection (0 to "
                + "disable).", initial: "20s"),
        .text(
            "key-file", "identify secure connections to the proxy using this TLS key file",
            placeholder: "FILE"),
        .list(
            "listen-cipher-suites",
            "Comma-separated list of supported TLS cipher suites between client/proxy."),
        .unsigned(
            "max-concurrent-streams",
            "Maximum concurrent streams that each client can open at a time.",
            initial: 4_294_967_295, bits: 32, placeholder: "STREAMS"),
        .unsigned(
            "self-signed-cert-validity",
            "The validity period of the proxy certificates, unit is year", initial: 1,
            placeholder: "YEARS"),
        .text(
            "tls-max-version",
            "Maximum TLS version supported by grpc proxy. Possible values: TLS1.2, TLS1.3."),
        .text(
            "tls-min-version",
            "Minimum TLS version supported by grpc proxy. Possible values: TLS1.2, TLS1.3.",
            initial: "TLS1.2"),
        .text(
            "trusted-ca-file",
            "verify certificates of TLS-enabled secure proxy using this CA bundle",
            placeholder: "FILE"),
    ]
}
