//  Flags override variables, which override a KEY=VALUE file. A YAML file replaces all others.

import EtcdConfig
import TestSupport
import Testing

@Suite("Precedence", .oneAtATime)
struct PrecedenceTests {
    private let file = ["/c": "# [member]\nETCD_NAME=file\nETCD_MAX_WALS='7'\n"]

    @Test("flags override variables, which override files")
    func order() {
        let three = load(
            ["--config-file=/c", "--name=flag"], ["ETCD_NAME": "variable"], files: file)
        #expect(started(three)?.name == "flag")
        #expect(started(three)?.maxWALs == 7)
        #expect(
            notices(three).contains {
                $0.level == .warning && $0.setting == "name"
                    && $0.message
                        == "conflicting environment variable \"ETCD_NAME\" is shadowed by "
                        + "corresponding command-line flag (either unset environment variable or "
                        + "disable flag)"
            })
        let overFile = notices(three).filter { $0.level == .info }.map(\.message)
        #expect(overFile == ["--name overrides ETCD_NAME of /c:2"])
        let two = load(["--config-file=/c"], ["ETCD_NAME": "variable"], files: file)
        #expect(started(two)?.name == "variable")
        #expect(notices(two).contains { $0.message == "ETCD_NAME overrides ETCD_NAME of /c:2" })
        #expect(started(load(["--config-file=/c"], files: file))?.name == "file")
    }

    @Test("used variables are logged, and empty ones ignored")
    func used() {
        let outcome = load([], ["ETCD_NAME": "v", "ETCD_MAX_WALS": ""])
        #expect(started(outcome)?.maxWALs == 5)
        let reported = notices(outcome).filter {
            $0.message == "recognized and used environment variable"
        }
        #expect(reported.map { $0.fields.map(\.value) } == [["ETCD_NAME", "v"]])
    }

    @Test("an unknown variable is logged by name only, because its value can be a password")
    func unknown() {
        let outcome = load([], ["ETCD_NAM": "v", "ETCD_VERSION": "3", "HOME": "/"])
        let warned = notices(outcome).filter { $0.message.contains("variable") }
        #expect(warned.map(\.setting) == ["ETCD_NAM", "ETCD_VERSION"])
        #expect(warned[0].message == "unrecognized environment variable")
        #expect(warned[0].fields.map(\.value) == ["ETCD_NAM", "did you mean ETCD_NAME?"])
    }

    @Test("an invalid variable is rejected with etcd's text")
    func badVariable() {
        let (text, code) = failure(load([], ["ETCD_HEARTBEAT_INTERVAL": "x"]))
        #expect(
            text.contains("invalid value \"x\" for ETCD_HEARTBEAT_INTERVAL: parse error"))
        #expect(code == 1)
    }

    @Test("a YAML file replaces flags and variables, which are logged")
    func yaml() {
        let files = ["/c.yml": "name: yaml\n"]
        let outcome = load(
            ["--name=flag", "--config-file", "/c.yml"], ["ETCD_MAX_WALS": "9"], files: files)
        #expect(started(outcome)?.name == "yaml")
        #expect(started(outcome)?.maxWALs == 5)
        let reported = notices(outcome).map(\.message)
        #expect(
            reported.contains(
                "loaded server configuration, other configuration command line flags and "
                    + "environment variables will be ignored if provided"))
        #expect(reported.contains("--name has no effect: /c.yml replaces all flags"))
        #expect(reported.contains("ETCD_MAX_WALS has no effect: /c.yml replaces all variables"))
        #expect(failure(load(["--config-file=/c.yml", "--max-wals=x"], files: files)).code == 2)
    }

    @Test("ETCD_CONFIG_FILE names the file, unless the flag does")
    func configVariable() {
        let files = ["/a": "ETCD_NAME=a", "/b": "{\"name\": \"b\"}"]
        let variable = ["ETCD_CONFIG_FILE": "/b"]
        #expect(started(load([], variable, files: files))?.name == "b")
        #expect(started(load(["--config-file=/a"], variable, files: files))?.name == "a")
    }

    @Test("a missing file is an error")
    func missing() {
        let (text, code) = failure(load(["--config-file", "/none"]))
        #expect(text.contains("open /none: no such file or directory"))
        #expect(code == 1)
    }
}

@Suite("Configuration files", .oneAtATime)
struct ConfigFileTests {
    @Test("the format is detected by the content, not by the name")
    func form() {
        let forms: [(String, String)] = [
            ("ETCD_NAME=x", "x"), ("# [member]\n\nETCD_NAME=x", "x"),
            ("[member]\nETCD_NAME=x", "x"),
            ("; c\nname = x", "x"), ("ETCD_NAME=\"x\"\r\n", "x"),
            ("name: x", "x"), ("---\nname: x", "x"), ("# c\nname: 'x'", "x"),
            ("initial-cluster: x=http://localhost:2380\nname: x", "x"), ("{\"name\": \"x\"}", "x"),
            ("", "default"), ("# nothing", "default"),
        ]
        for (text, name) in forms {
            for path in ["/c.conf", "/c.yml"] {
                let outcome = load(["--config-file", path], files: [path: text])
                #expect(started(outcome)?.name == name, "\(text)")
            }
        }
    }

    @Test("a KEY=VALUE file can have headings, quotes and several client ports")
    func classic() {
        let text = """
            # [member]
            ETCD_NAME=etcd2
            ETCD_DATA_DIR="/var/lib/etcd/etcd2"
            #ETCD_WAL_DIR=""
            #ETCD_SNAPSHOT_COUNT="10000"
            ETCD_LISTEN_PEER_URLS='http://0.0.0.0:2380'
            ETCD_LISTEN_CLIENT_URLS="http://0.0.0.0:2379, http://0.0.0.0:4001"
            #ETCD_CORS=""
            #
            #[cluster]
            ETCD_INITIAL_ADVERTISE_PEER_URLS="http://10.0.0.2:2380"
            ETCD_INITIAL_CLUSTER="etcd1=http://10.0.0.1:2380, etcd2=http://10.0.0.2:2380"
            ETCD_INITIAL_CLUSTER_STATE=new
            ETCD_INITIAL_CLUSTER_TOKEN="etcd-cluster"
            ETCD_ADVERTISE_CLIENT_URLS=http://10.0.0.2:2379,http://10.0.0.2:4001
            """
        let path = "/etc/etcd-swift/etcd-swift.conf"
        let outcome = load(["--config-file", path], files: [path: text])
        #expect(notices(outcome) == [])
        let config = started(outcome)
        #expect(config?.name == "etcd2")
        #expect(config?.dataDirectory == "/var/lib/etcd/etcd2")
        #expect(config?.listenClientURLs.map(\.port) == [2379, 4001])
        #expect(
            config?.advertiseClientURLs.map(\.text) == [
                "http://10.0.0.2:2379", "http://10.0.0.2:4001",
            ])
        #expect(config?.initialCluster.map(\.name) == ["etcd1", "etcd2"])
    }

    @Test(
        "values are equal to those of systemd's EnvironmentFile",
        arguments: [
            ("ETCD_NAME= a b  ", "a b"), ("ETCD_NAME=\"a b \" ", "a b "),
            ("ETCD_NAME='a' \"b\" c", "abc"),
            ("ETCD_NAME=a\"b\"", "a\"b\""), ("ETCD_NAME=a'b", "a'b"),
            (#"ETCD_NAME="a\"b\\c\`\$d\e""#, #"a"b\c`$d\e"#),
            (#"ETCD_NAME='a\"b\\'"#, #"a\"b\\"#), (#"ETCD_NAME=a\"b\\c\d\ "#, #"a"b\cd "#),
            ("ETCD_NAME=a \\\n  b", "a   b"), ("ETCD_NAME=\"a\\\nb\"", "ab"),
            ("ETCD_NAME='a\nb'", "a\nb"),
            ("ETCD_NAME=\"a\nb\"", "a\nb"), ("ETCD_NAME=a#b ;c", "a#b ;c"),
            ("  ETCD_NAME = a\r\n", "a"),
            ("; x\n# y \\\nETCD_NAME=a", "a"), ("ETCD_NAME=b\nETCD_NAME=a", "a"),
            ("ETCD_NAME=b\nETCD_NAME=", "default"), ("\u{FEFF}ETCD_NAME=a", "a"),
            (#"ETCD_NAME={"maxsize": 100}"#, #"{"maxsize": 100}"#),
        ])
    func likeSystemd(_ text: String, _ name: String) {
        let outcome = load(["--config-file=/c"], files: ["/c": text], host: withData)
        #expect(started(outcome)?.name == name)
    }

    @Test("YAML may be in UTF-16, as for etcd; other encodings are errors, except in comments")
    func encodings() {
        func name(_ bytes: [UInt8]) -> ConfigOutcome {
            ConfigLoader.load(
                arguments: ["--config-file=/c"], environment: [:], readFile: { _ in bytes })
        }
        for (low, high) in [(0, 8), (8, 0)] {
            func utf16(_ text: String) -> [UInt8] {
                ("\u{FEFF}" + text).utf16.flatMap {
                    [UInt8($0 >> low & 255), UInt8($0 >> high & 255)]
                }
            }
            #expect(started(name(utf16("name: é")))?.name == "é")
            #expect(failure(name(utf16("ETCD_NAME=é"))).message.contains("save it as UTF-8"))
        }
        for (text, place) in [("ETCD_NAME=Z", "/c:2: ETCD_NAME"), ("name: Z", "/c: line 2: name")] {
            let message = failure(name([0x23, 0xFC, 10] + text.utf8 + [0xFC])).message
            #expect(message.contains(place) && message.contains("not UTF-8 text"), "\(message)")
            #expect(started(name([0x23, 0xFC, 10] + text.utf8))?.name == "Z")
        }
    }

    @Test("the output of `config print` loads as the same values")
    func printed() {
        let names = [
            "a b ", "a\"b", "a'b", "a'\"b", #"a\b"#, "a$b`c", #"'"\$`"#, "a\nb", "#a", "é", #"a\"#,
            #"{"a": 1}"#,
        ]
        for name in names {
            let first = load(["--name", name], host: withData, for: .print)
            guard case .report(let text, exitCode: 0) = first else { return #expect(Bool(false)) }
            #expect(
                started(load(["--config-file=/c"], files: ["/c": text], host: withData))?.name
                    == name, "\(text)")
        }
    }

    @Test(
        "`config print` fails for a file that is missing, malformed or invalid",
        arguments: [[:], ["/c.yml": "name: [a"], ["/c.yml": "heartbeat-interval: 90000"]])
    func printedWithErrors(files: [String: String]) {
        let outcome = load(["--config-file=/c.yml"], files: files, for: .print)
        guard case .report(let text, exitCode: 1) = outcome else {
            Issue.record("\(outcome)")
            return
        }
        #expect(text.contains("\n# 1. error: "))
    }

    @Test("secrets are not printed as values")
    func secrets() {
        let text = EtcdConfigTests.printed(
            [
                "--discovery-token=t", "--discovery-endpoints=http://a:1", "--discovery-user=u",
                "--discovery-password=p",
            ])
        #expect(text.contains("\n#ETCD_DISCOVERY_PASSWORD=\"***\"\n"))
    }

    @Test("quotes that no shell has removed are reported, with the corrected line")
    func strayQuotes() {
        let quoted = #"a=http://10.0.0.1:2380,"b=http://10.0.0.2:2380""#
        let right = "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380"
        let cluster = check([], ["ETCD_INITIAL_CLUSTER": quoted, "ETCD_NAME": "\"a\""]).text
        #expect(cluster.contains("--initial-cluster has a stray quote: \(quoted)"))
        #expect(cluster.contains("   correct: ETCD_INITIAL_CLUSTER=\(right)\n"))
        #expect(cluster.contains("   correct: ETCD_NAME=a\n"))
        for (variable, value) in [
            ("ETCD_LISTEN_PEER_URLS", "http://10.0.0.1:2380"), ("ETCD_MAX_WALS", "7"),
            ("ETCD_PRE_VOTE", "true"),
        ] {
            let (text, code) = check([], [variable: "'\(value)'"])
            #expect(text.contains("   correct: \(variable)=\(value)\n"), "\(text)")
            #expect(code == 1)
        }
        let file =
            "ETCD_INITIAL_CLUSTER=\"a=http://10.0.0.1:2380,\"b=http://10.0.0.2:2380\"\nETCD_NAME=a"
        #expect(
            check(["--config-file=/c"], files: ["/c": file]).text
                .contains("   correct: ETCD_INITIAL_CLUSTER=\"\(right)\"\n"))
        #expect(failure(load(["--max-wals='7'"])).message.contains("correct: --max-wals 7\n"))
    }

    @Test("a variable without = is reported by name")
    func invalidVariables() {
        let outcome = load([], host: ConfigHost(invalidVariables: ["ETCD_NAME: node0"]))
        let warning = notices(outcome).first { $0.message == "found invalid environment variable" }
        #expect(warning?.level == .warning)
        #expect(warning?.fields.first?.value == "ETCD_NAME: node0")
    }

    @Test("invalid lines and unknown keys are reported with their position")
    func broken() {
        let text =
            "ETCD_NAME=x\nwhat is this\nETCD_CORS=\"*\nETCD_MAX_WALS=q\nETCD_NAMES=3\n"
            + "export ETCD_CORS=*\nETCD_WAL_DIR='/x\nETCD_LOGGER='zap'"
        let (shown, code) = check(["--config-file=/c"], files: ["/c": text])
        for line in [
            "/c:2: expected KEY=VALUE, found: what is this",
            "/c:3: the quotes of ETCD_CORS are not closed: \"*",
            "/c:6: expected KEY=VALUE, found: export ETCD_CORS=*",
            "/c:7: the quotes of ETCD_WAL_DIR are not closed: '/x",
            "invalid value \"q\" for ETCD_MAX_WALS: parse error (/c:4)",
            "unrecognized key in the configuration file (key: ETCD_NAMES, place: /c:5, "
                + "hint: did you mean ETCD_NAME?",
        ] {
            #expect(shown.contains(line), "\(shown)")
        }
        #expect(code == 1)
    }

    @Test("YAML keys ignore case, null means unset, and integers are nanoseconds")
    func yamlForms() {
        let text = """
            NAME: x
            data-dir:
            warning-apply-duration: 2000000000
            log-outputs: [stderr, /tmp/log]
            enable-v2: no
            socket-options:
              reuse-port: true
            """
        let outcome = load(["--config-file=/c"], files: ["/c": text])
        let config = started(outcome)
        #expect(config?.name == "x")
        #expect(config?.dataDirectory == "x.etcd")
        #expect(config?.warningApplyMilliseconds == 2_000)
        #expect(config?.logOutputs == [.standardError, .file("/tmp/log")])
        #expect(config?.enableV2 == false)
        #expect(config?.socketReusePort == true)
    }

    @Test("a YAML file has the settings of the v3 discovery service")
    func discovery() {
        let text = """
            discovery-fallback: proxy
            discovery-config:
              token: t
              client:
                endpoints: [a:1, b:2]
                request-timeout: 3000000000
                dial-timeout: 4s
                keepalive-time: 1s
                keepalive-timeout: 2s
                secure: {cert: c, key: k, cacert: a, insecure-transport: false}
                auth: {username: u, password: p}
            """
        let config = started(load(["--config-file=/c"], files: ["/c": text]))
        guard case .registry(let registry)? = config?.discovery else {
            Issue.record("\(String(describing: config?.discovery))")
            return
        }
        #expect(registry.token == "t" && registry.endpoints == ["a:1", "b:2"])
        #expect(registry.requestMilliseconds == 3_000 && registry.dialMilliseconds == 4_000)
        #expect(registry.keepAliveMilliseconds == 1_000)
        #expect(registry.keepAliveTimeoutMilliseconds == 2_000)
        #expect([registry.certFile, registry.keyFile, registry.trustedCAFile] == ["c", "k", "a"])
        #expect(!registry.insecureTransport && !registry.skipsVerification)
        #expect(registry.user == "u" && registry.password == "p")
    }

    @Test(
        "files for etcd 3.4 and 3.5 load, with etcd's warnings",
        arguments: [
            "ETCD_MAX_SNAPSHOTS=3\nETCD_V2_DEPRECATION=not-yet",
            "max-snapshots: 3\nv2-deprecation: not-yet",
        ])
    func deprecated(_ text: String) {
        let outcome = load(["--config-file=/c"], files: ["/c": text])
        #expect(started(outcome)?.maxSnapshots == 3)
        let warnings = notices(outcome).filter { $0.level == .warning }.map(\.message)
        for expected in [
            "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
            "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value "
                + "is enforced, ignoring user input.",
        ] {
            #expect(warnings.contains(expected), "\(warnings)")
        }
    }

    @Test("invalid YAML and unknown keys are reported with their position")
    func yamlBroken() {
        #expect(failure(load(["--config-file=/c"], files: ["/c": "name: [x\n"])).code == 1)
        #expect(failure(load(["--config-file=/c"], files: ["/c": "- a\n"])).code == 1)
        let text = """
            max-wals: q
            listen-peer-urls: ftp://x
            nmae: z
            cert-file: c
            client-transport-security: {allowed-dn: [x]}
            quota-backend-bytes: 8Gi
            """
        let (shown, code) = check(["--config-file=/c"], files: ["/c": text])
        for line in [
            "invalid value \"q\" for max-wals: parse error (/c:1)",
            "correct: quota-backend-bytes: 8589934592",
            "URL scheme must be http, https, unix, or unixs: ftp://x (/c:2)",
            "key: nmae, place: /c:3, hint: did you mean name?",
            "key: cert-file, place: /c:4, hint: in a file it belongs to "
                + "client-transport-security.cert-file",
            "key: client-transport-security.allowed-dn, place: /c:5",
        ] {
            #expect(shown.contains(line), "\(shown)")
        }
        #expect(code == 1)
    }

    @Test("the parsers accept any input without a crash")
    func hostile() {
        var state: UInt64 = 7
        let words = [
            "ETCD_NAME", "name", "=", ":", " ", "\n", "\"", "'", "[", "]", "{", "}", "#", "\\", ",",
            "- ", "&a", "*a", "initial-cluster", "listen-peer-urls", "http://", "1", "é", "\t",
            "---",
        ]
        for _ in 0..<3_000 {
            var text = ""
            for _ in 0..<10 {
                state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
                text += words[Int(state >> 33) % words.count]
            }
            _ = load(["--config-file=/c"], files: ["/c": text])
        }
    }
}
