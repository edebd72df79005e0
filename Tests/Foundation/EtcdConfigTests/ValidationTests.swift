//  Every rule between settings, with etcd's texts and the corrected line.

import EtcdConfig
import TestSupport
import Testing

struct Rejection: Sendable, CustomTestStringConvertible {
    let words: [String]
    /// Parts of the output of `config check`.
    let message: String
    let correction: String?
    let isWarning: Bool

    init(_ words: [String], _ message: String, _ correction: String? = nil, warning: Bool = false) {
        self.words = words
        self.message = message
        self.correction = correction
        isWarning = warning
    }

    var testDescription: String { message }
}

private let singleRules: [Rejection] = [
    Rejection(
        ["--heartbeat-interval=0"], "--heartbeat-interval must be >0 (set to 0ms)",
        "--heartbeat-interval 100"),
    Rejection(
        ["--election-timeout=0"], "--election-timeout must be >0 (set to 0ms)",
        "--election-timeout 1000"),
    Rejection(
        ["--election-timeout=400"],
        "--election-timeout[400ms] should be at least as 5 times as --heartbeat-interval[100ms]",
        "--election-timeout 500"),
    Rejection(
        ["--election-timeout=60000"],
        "--election-timeout[60000ms] is too long, and should be set less than 50000ms",
        "--election-timeout 50000"),
    Rejection(
        ["--heartbeat-interval=18446744073709551615"],
        "should be at least as 5 times as --heartbeat-interval", "--heartbeat-interval 100"),
    Rejection(["--max-learners=-1"], "--max-learners must not be negative", "--max-learners 1"),
    Rejection(["--leader-priority=101"], "must be from -100 to 100", "--leader-priority 100"),
    Rejection(
        ["--logger=capnslog"], "--logger=capnslog is removed in v3.5", "--logger zap", warning: true
    ),
    Rejection(["--logger=x"], "unknown logger option \"x\"", "--logger zap"),
    Rejection(["--log-level=inf"], "unrecognized level: \"inf\"", "--log-level info"),
    Rejection(["--log-level=WARM"], "unrecognized level: \"WARM\"", "--log-level warn"),
    Rejection(
        ["--log-format=xml"], "unknown log format: xml, supported values json, console",
        "--log-format json"),
    Rejection(
        ["--log-outputs=default,/tmp/x"], "multi logoutput for \"default\" is not supported yet",
        "--log-outputs stderr,/tmp/x"),
    Rejection(
        ["--auto-compaction-mode=x"], "unknown auto-compaction-mode \"x\"",
        "--auto-compaction-mode periodic"),
    Rejection(
        ["--auto-compaction-retention=x"],
        "error parsing CompactionRetention: time: invalid duration \"x\""),
    Rejection(
        ["--auto-compaction-mode=revision", "--auto-compaction-retention=5m"],
        "as in etcd, 5m keeps 300000000000 of them", "--auto-compaction-mode periodic",
        warning: true),
    Rejection(
        ["--auto-compaction-mode=quota"],
        "--auto-compaction-mode quota needs --auto-compaction-retention, the age of the "
            + "history to keep",
        "--auto-compaction-retention 10m"),
    Rejection(
        ["--auto-compaction-retention=1_000"],
        "error parsing CompactionRetention: time: invalid duration \"1_000\""),
    Rejection(
        ["--auto-compaction-mode=revision", "--auto-compaction-retention=0x3e8"],
        "error parsing CompactionRetention: time: invalid duration \"0x3e8\""),
    Rejection(
        ["--auto-compaction-retention=-1"],
        "error parsing CompactionRetention: time: invalid duration \"-1\""),
    Rejection(
        ["--auto-compaction-retention=9223372036854775807"],
        "9223372036854775807 hours are too many; using the most, 2562047", warning: true),
    Rejection(
        ["--discovery=http://d", "--initial-cluster=default=http://localhost:2380"],
        "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", "
            + "\"discovery\", \"discovery-endpoints\" or \"discovery-srv\""),
    Rejection(
        ["--discovery=http://d", "--initial-cluster-state=existing"],
        "discovery URL should not be set when joining existing initial cluster"),
    Rejection(
        ["--discovery-token=t"], "both --discovery-token and --discovery-endpoints must be set"),
    Rejection(
        ["--discovery-endpoints=h:1"],
        "both --discovery-token and --discovery-endpoints must be set"),
    Rejection(
        ["--discovery-token=t", "--discovery-endpoints=,"],
        "both --discovery-token and --discovery-endpoints must be set"),
    Rejection(
        ["--discovery=http://d/t", "--discovery-cacert=c"],
        "both v2 discovery settings (discovery, discovery-proxy) and v3 discovery settings "
            + "(discovery-token, discovery-endpoints, discovery-cert, discovery-key, "
            + "discovery-cacert, discovery-user, discovery-password) are set"),
    Rejection(
        ["--discovery-token=t", "--discovery-endpoints=h:1", "--discovery-fallback=proxy"],
        "v2 proxy is deprecated, and --discovery-fallback can't be configured as \"proxy\"",
        "--discovery-fallback exit"),
    Rejection(
        ["--discovery-token=t", "--discovery-endpoints=h:1", "--discovery-cert=c"],
        "--discovery-cert and --discovery-key must be set together"),
    Rejection(
        ["--discovery-token=t", "--discovery-endpoints=h:1", "--discovery-request-timeout=0"],
        "--discovery-request-timeout must be longer than a millisecond",
        "--discovery-request-timeout 5s"),
    Rejection(["--auth-token=jwt,sign-method=RS256"], "auth: missing key data"),
    Rejection(["--auth-token=jwt,sign-method=HS256,pub-key=k"], "auth: missing key data"),
    Rejection(
        ["--auth-token=jwt,priv-key=k"],
        "auth: invalid auth options (sign-method is missing; use one of RS256, RS384, RS512, "
            + "PS256, PS384, PS512, ES256, ES384, ES512, HS256, HS384, HS512, EdDSA)"),
    Rejection(
        ["--auth-token=jwt,sign-method=RS256,sign-method=RS512"],
        "auth: invalid auth options (sign-method is given twice)"),
    Rejection(
        ["--auth-token=jwt,sign-method"],
        "auth: invalid auth options (\"sign-method\" is not OPTION=VALUE)"),
    Rejection(
        ["--auth-token=jwt,sign-method=RS256,priv-key=k,ttl=x"],
        "auth: invalid auth options (ttl \"x\" is not a positive duration such as 5m)"),
    Rejection(
        ["--auth-token=x"],
        "auth: invalid auth options (unknown token type \"x\"; use simple or jwt)"),
]

private let addressRules: [Rejection] = [
    Rejection(
        ["--listen-client-urls=http://10.0.0.1:2379"],
        "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        "--advertise-client-urls http://10.0.0.1:2379"),
    Rejection(
        ["--listen-client-urls=http://0.0.0.0:2379,http://0.0.0.0:4001"],
        "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        "--advertise-client-urls http://192.0.2.7:2379,http://192.0.2.7:4001"),
    Rejection(
        ["--listen-peer-urls=http://example.com:2380"],
        "expected IP in URL for binding (http://example.com:2380)",
        "--listen-peer-urls http://0.0.0.0:2380"),
    Rejection(
        ["--listen-metrics-urls=http://:9000,http://127.0.0.1:9001"],
        "expected IP in URL for binding (http://:9000)",
        "--listen-metrics-urls http://127.0.0.1:9001,http://0.0.0.0:9000"),
    Rejection(
        ["--listen-peer-urls=https://10.0.0.1:2380"],
        "cannot listen on TLS for 10.0.0.1:2380: KeyFile and CertFile are not presented",
        "--listen-peer-urls http://10.0.0.1:2380"),
    Rejection(
        ["--listen-client-http-urls=http://localhost:2379"],
        "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url "
            + "http://localhost:2379"),
    Rejection(
        ["--listen-peer-urls=http://localhost:2379"],
        "cannot both listen on localhost:2379: address already in use"),
    Rejection(
        ["--initial-advertise-peer-urls=http://:2380"],
        "--initial-advertise-peer-urls \"http://:2380\" must be \"host:port\" "
            + "(unexpected empty host (http://:2380))",
        "--initial-advertise-peer-urls http://192.0.2.7:2380"),
    Rejection(
        ["--advertise-client-urls=http://:2379"],
        "--advertise-client-urls \"http://:2379\" must be in the format \"host:port\", "
            + "\"unix:/path/to/socket\" or \"unixs:/path/to/socket\" "
            + "(unexpected empty host (http://:2379))",
        "--advertise-client-urls http://192.0.2.7:2379"),
    Rejection(
        ["--advertise-client-urls=http://0.0.0.0:2379"],
        "--advertise-client-urls advertises http://0.0.0.0:2379, a wildcard address",
        "--advertise-client-urls http://192.0.2.7:2379", warning: true),
    Rejection(
        ["--initial-advertise-peer-urls=http://10.0.0.1:2480"],
        "--initial-advertise-peer-urls advertises http://10.0.0.1:2480, but --listen-peer-urls "
            + "listens on port 2380",
        "--initial-advertise-peer-urls http://10.0.0.1:2380", warning: true),
]

@Suite("Rules between settings", .oneAtATime)
struct ValidationTests {
    private let host = ConfigHost(defaultAddress: { "192.0.2.7" })

    @Test(
        "have etcd's errors, with the corrected line",
        arguments: singleRules + addressRules)
    func rule(_ rule: Rejection) {
        let (text, code) = check(rule.words, host: host)
        #expect(text.contains((rule.isWarning ? "warning: " : "error: ")), "\(text)")
        #expect(text.contains(rule.message), "\(text)")
        if let correction = rule.correction {
            #expect(text.contains("   correct: \(correction)\n"), "\(text)")
        }
        #expect(code == (rule.isWarning ? 0 : 1))
        switch load(rule.words, host: host) {
        case .run(_, let notices):
            #expect(rule.isWarning)
            #expect(notices.contains { $0.message.contains(rule.message) })
        case .failure(let message, let code):
            #expect(!rule.isWarning && code == 1)
            #expect(message.contains(rule.message))
        default: Issue.record("unexpected outcome")
        }
    }

    @Test("report all problems at once, at startup and in `config check`")
    func allAtOnce() {
        let words = [
            "--name=a", "--election-timeout=400", "--peer-cert-file=/c", "--log-level=loud",
            "--listen-client-urls=http://h:2379", "--initial-cluster=b=http://10.0.0.1:2380",
        ]
        let (text, _) = check(words, ["ETCD_PRE_VOTE": "perhaps"])
        #expect(text.hasPrefix("configuration: 7 errors"), "\(text)")
        let (message, code) = failure(load(words, ["ETCD_PRE_VOTE": "perhaps"]))
        #expect(code == 1)
        #expect(message.hasPrefix("failed to verify flags: 7 errors"))
        let problems = text.split(separator: "\n").filter { $0.contains("error: ") }
        #expect(problems.count == 7)
        for line in problems { #expect(message.contains(line)) }
    }

    @Test("give corrections in the format of the setting")
    func forms() {
        let variable = check([], ["ETCD_ELECTION_TIMEOUT": "400"]).text
        #expect(variable.contains("correct: ETCD_ELECTION_TIMEOUT=500"))
        let file = check(["--config-file=/c"], files: ["/c": "ETCD_ELECTION_TIMEOUT=400"]).text
        #expect(file.contains("correct: ETCD_ELECTION_TIMEOUT=\"500\""))
        #expect(file.contains("set by: /c:1"))
        let yaml = check(["--config-file=/c"], files: ["/c": "election-timeout: 400"]).text
        #expect(yaml.contains("correct: election-timeout: 500"))
    }

    @Test("advertise the default host if all addresses are listened on")
    func defaultHost() {
        let outcome = load(["--name=a", "--listen-peer-urls=http://0.0.0.0:2390"], host: host)
        #expect(started(outcome)?.initialAdvertisePeerURLs.map(\.text) == ["http://192.0.2.7:2390"])
        #expect(started(outcome)?.initialClusterText == "a=http://192.0.2.7:2390")
        #expect(notices(outcome).contains { $0.message == "detected default host for advertise" })
        let own = load(["--name=a", "--listen-peer-urls=http://10.0.0.1:2380"], host: host)
        #expect(started(own)?.initialAdvertisePeerURLs.map(\.text) == ["http://localhost:2380"])
    }

    @Test("have etcd 3.5's defaults, except for the v2 API, which is enabled")
    func defaults() throws {
        let config = try #require(started(load([])))
        #expect(config.name == "default")
        #expect(config.dataDirectory == "default.etcd")
        #expect(config.initialClusterText == "default=http://localhost:2380")
        #expect(config.snapshotCount == 100_000)
        #expect(config.snapshotCatchupEntries == 5_000)
        #expect(config.heartbeatMilliseconds == 100)
        #expect(config.electionMilliseconds == 1_000)
        #expect(config.maxRequestBytes == 1_572_864)
        #expect(config.preVote && config.strictReconfigCheck && config.enableV2)
        #expect(config.isNewCluster && config.initialClusterToken == "etcd-cluster")
        #expect(config.logFormat == .json && config.logLevel == .info)
        #expect(config.logOutputs == [.standardError])
        #expect(config.cors.isEmpty && config.hostWhitelist.isEmpty)
    }

    @Test("treat zero snapshots as the default")
    func zeroCounts() {
        let zero = started(load(["--snapshot-count=0", "--snapshot-catchup-entries=0"]))
        #expect(zero?.snapshotCount == 100_000)
        #expect(zero?.snapshotCatchupEntries == 5_000 && zero?.setsCatchupEntries == false)
        #expect(started(load([]))?.setsCatchupEntries == false)
        #expect(started(load(["--snapshot-catchup-entries=5000"]))?.setsCatchupEntries == true)
    }

    @Test(
        "accept revisions, hours and durations for compactions",
        arguments: [
            ("periodic", "", .off), ("periodic", "0", .off), ("periodic", "-1h", .off),
            ("revision", "0", .off), ("periodic", "5", .periodic(milliseconds: 18_000_000)),
            ("periodic", "90m", .periodic(milliseconds: 5_400_000)),
            ("periodic", "2562047h47m16.854775807s", .periodic(milliseconds: 9_223_372_036_854)),
            ("periodic", "2562047", .periodic(milliseconds: 9_223_369_200_000)),
            ("revision", "1000", .revisions(1_000)),
            ("quota", "2", .quota(milliseconds: 7_200_000)),
            ("quota", "10m", .quota(milliseconds: 600_000)),
            ("revision", "9223372036854775807", .revisions(.max)),
        ] as [(String, String, ServerConfig.Compaction)])
    func compaction(mode: String, retention: String, expected: ServerConfig.Compaction) {
        let words = ["--auto-compaction-mode=\(mode)", "--auto-compaction-retention=\(retention)"]
        #expect(started(load(words))?.compaction == expected)
    }

    @Test("limit the request size to what the Raft log can store")
    func endlessRequests() {
        let outcome = load(["--max-request-bytes=18446744073709551615"])
        #expect(started(outcome)?.maxRequestBytes == 268_369_920)
        #expect(notices(outcome).contains { $0.message.contains("maximum size of a WAL record") })
    }

    @Test("treat an empty list of URLs as the default, but as set")
    func emptyURLs() {
        #expect(
            started(load(["--initial-advertise-peer-urls="]))?.initialAdvertisePeerURLs.map(\.text)
                == ["http://localhost:2380"])
        #expect(
            check(["--listen-client-urls="]).text.contains(
                "--advertise-client-urls is required when --listen-client-urls is set explicitly"))
    }

    @Test("treat --debug as the level debug")
    func debug() {
        #expect(started(load(["--debug", "--log-level=warn"]))?.logLevel == .debug)
    }
}
