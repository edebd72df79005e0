//  The command line of `grpc-proxy start`: its own flags, and settings of a member for the
//  connections of clients.

package struct GRPCProxyOptions: Sendable, Hashable {
    package var listenAddress: String
    /// A separate URL on which to serve metrics; `nil` if there is none.
    package var metricsURL: ConfigURL?
    package var dataDirectory: String
    package var isDebugging: Bool
    package var wantsProfiles: Bool
    package var logsMessages: Bool

    // The cluster
    package var endpoints: [String]
    /// The time between updates of the endpoints from the member list; 0 turns them off.
    package var syncNanoseconds: Int64
    /// The domain whose SRV records list the endpoints; empty turns DNS discovery off.
    package var discoveryDomain: String
    package var discoveryName: String
    package var isDiscoveryInsecure: Bool
    // File paths; empty if not set.
    package var authoritiesFile: String
    package var certificateFile: String
    package var keyFile: String
    package var trustsAnyServer: Bool
    /// The time between pings to the members; 0 turns them off.
    package var pingNanoseconds: Int64
    package var pingTimeoutNanoseconds: Int64
    package var pingsWithoutCalls: Bool
    package var sendBytesMax: Int
    package var receiveBytesMax: Int

    // Keys
    package var namespace: String
    package var isOrdered: Bool
    package var leasingPrefix: String

    // Registration
    package var advertisedAddress: String
    package var resolverPrefix: String
    package var resolverSeconds: Int

    package enum Outcome: Sendable {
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
    package static func parse(_ words: [String]) -> Outcome {
        var settings: [String] = []
        let outcome = EtcdSubcommand("grpc-proxy", purpose: "start the grpc proxy").parse(words) {
            (flags) throws(ValueError) -> GRPCProxyOptions in
            settings = ProgramCommand.clientSide.flatMap { flag in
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
        case .help(let text), .version(let text), .print(let text), .check(let text, _):
            return .help(text)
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
