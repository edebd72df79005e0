//  The options of `grpc-proxy start`, with etcd's texts.

extension ProgramCommand {
    static let grpcProxyOptions: [ToolFlag] =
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
    static let clientSide: [ToolFlag] = [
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
