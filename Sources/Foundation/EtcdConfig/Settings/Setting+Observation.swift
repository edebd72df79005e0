//  The settings of sections Profiling, Logging, Distributed tracing and v2 Proxy.

extension Setting {
    static let profiling: [Setting] = [
        Setting(
            "enable-pprof", .bool, "false", .profiling,
            "Serve diagnostics under /debug/pprof/ on the client URLs.",
            support: .accepted("this program has no Go profiles")),
        Setting(
            "metrics", .string, "basic", .profiling,
            "Level of detail of the metrics: basic, or extensive to add latency histograms of gRPC "
                + "calls."),
        Setting(
            "listen-metrics-urls", .urls, "", .profiling,
            "Additional URLs to listen on that serve only metrics and health checks."),
        Setting(
            "core-dumps", .bool, "false", .profiling,
            "Allow a core dump after a crash. It contains values, passwords and private keys."),
        Setting(
            "console", .choice(["off", "read-only", "read-write"]), "read-only", .profiling,
            "Mode of the web console at /console/ on the client URLs: off, read-only or read-write."
        ),
        Setting(
            "warning-apply-duration", .duration, "100ms", .profiling,
            "Log a warning if applying an entry takes longer than this.",
            aliases: ["experimental-warning-apply-duration"]),
        Setting(
            "warning-unary-request-duration", .duration, "300ms", .profiling,
            "Log a warning if a v3 request takes longer than this. 0 means 300ms.",
            aliases: ["experimental-warning-unary-request-duration"]),
    ]

    static let logging: [Setting] = [
        Setting("logger", .string, "zap", .logging, "Logger to use; only zap is supported."),
        Setting(
            "log-outputs", .list, "default", .logging,
            "Where to write the log, comma separated: default, stderr, stdout, systemd/journal or "
                + "file paths.",
            aliases: ["log-output"]),
        Setting(
            "log-level", .string, "info", .logging,
            "Lowest level that is logged: debug, info, warn, error, panic or fatal."),
        Setting(
            "log-format", .string, "json", .logging, "Format of log messages: json or console."),
        Setting(
            "enable-log-rotation", .bool, "false", .logging,
            "Rotate the log file when it is full. --log-outputs must name exactly one file."),
        Setting(
            "log-rotation-config-json", .string,
            #"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "#
                + #""compress": false}"#,
            .logging,
            "Log rotation settings as JSON: maxsize in megabytes, maxage in days and maxbackups (0 "
                + "keeps all), localtime for file names, and compress for gzip."),
        Setting(
            "debug", .bool, "false", .logging,
            "Deprecated form of --log-level=debug. It overrides --log-level."),
        Setting(
            "log-package-levels", .string, "", .logging,
            "Log levels for individual Go packages of etcd.",
            support: .accepted("it names packages that this program does not have; use --log-level")
        ),
    ]

    static let tracing: [Setting] = [
        Setting(
            "enable-distributed-tracing", .bool, "false", .tracing,
            "Send traces of calls to an OpenTelemetry collector.",
            aliases: ["experimental-enable-distributed-tracing"]),
        traced(
            "address", .string, "localhost:4317",
            "Host and port of the collector, for OTLP over gRPC without TLS."),
        traced("service-name", .string, "etcd", "Name of the service in traces."),
        traced("instance-id", .string, "", "Name of this member in traces."),
        traced(
            "sampling-rate", .int, "0",
            "Number of calls per million to trace, in addition to those that clients trace."),
    ]

    private static func traced(
        _ name: String, _ kind: SettingKind, _ standard: String, _ help: String
    ) -> Setting {
        Setting(
            "distributed-tracing-\(name)", kind, standard, .tracing, help,
            aliases: ["experimental-distributed-tracing-\(name)"])
    }

    static let proxy: [Setting] = [
        Setting(
            "proxy", .choice(["off", "readonly", "on"]), "off", .proxy,
            "Run as a proxy of the v2 API instead of a member: off, on, or readonly to allow only "
                + "GET."),
        proxyTime("failure-wait", "5000", "before a failed endpoint is retried"),
        proxyTime("refresh-interval", "30000", "between requests for the member list"),
        proxyTime("dial-timeout", "1000", "for connecting to an endpoint; 0 for no limit"),
        proxyTime("write-timeout", "5000", "for writing to an endpoint; 0 for no limit"),
        proxyTime("read-timeout", "0", "for reading from an endpoint; 0 for no limit"),
    ]

    private static func proxyTime(_ name: String, _ standard: String, _ what: String) -> Setting {
        Setting(
            "proxy-\(name)", .uint(bits: 64), standard, .proxy, "Time in milliseconds \(what).")
    }
}
