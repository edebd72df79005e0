//  The grammar of the command line, its errors, and the precedence of sources.

import EtcdConfig
import TestSupport
import Testing

/// Arguments, and the first line that etcd 3.4.23 writes to standard error.
private let badLines: [(words: [String], message: String)] = [
    (["--bogus"], "flag provided but not defined: -bogus"),
    (["-bogus=1", "x"], "flag provided but not defined: -bogus"),
    (["---x"], "bad flag syntax: ---x"),
    (["--=x"], "bad flag syntax: --=x"),
    (["--name"], "flag needs an argument: -name"),
    (["-config-file"], "flag needs an argument: -config-file"),
    (
        ["--heartbeat-interval=abc"],
        "invalid value \"abc\" for flag -heartbeat-interval: parse error"
    ),
    (
        ["--heartbeat-interval", "-1"],
        "invalid value \"-1\" for flag -heartbeat-interval: parse error"
    ),
    (["--snapshot-count="], "invalid value \"\" for flag -snapshot-count: parse error"),
    (["--max-snapshots=08"], "invalid value \"08\" for flag -max-snapshots: parse error"),
    (
        ["--max-snapshots=18446744073709551616"],
        "invalid value \"18446744073709551616\" for flag -max-snapshots: value out of range"
    ),
    (
        ["--max-concurrent-streams=99999999999"],
        "invalid value \"99999999999\" for flag -max-concurrent-streams: "
            + "strconv.ParseUint: parsing \"99999999999\": value out of range"
    ),
    (
        ["--quota-backend-bytes=zz"],
        "invalid value \"zz\" for flag -quota-backend-bytes: parse error"
    ),
    (
        ["--grpc-keepalive-min-time=5"],
        "invalid value \"5\" for flag -grpc-keepalive-min-time: parse error"
    ),
    (["--enable-v2=maybe"], "invalid boolean value \"maybe\" for -enable-v2: parse error"),
    (
        ["--initial-cluster-state=foo"],
        "invalid value \"foo\" for flag -initial-cluster-state: invalid value"
    ),
    (["--proxy=foo"], "invalid value \"foo\" for flag -proxy: invalid value"),
    (
        ["--v2-deprecation=never"],
        "invalid value \"never\" for flag -v2-deprecation: invalid value \"never\""
    ),
    (
        ["--listen-client-urls=ftp://1.2.3.4:5"],
        "invalid value \"ftp://1.2.3.4:5\" for flag -listen-client-urls: "
            + "URL scheme must be http, https, unix, or unixs: ftp://1.2.3.4:5"
    ),
]

@Suite("Command line", .oneAtATime)
struct CommandLineTests {
    @Test("errors have etcd's text, code 2 and a hint about --help", arguments: badLines)
    func bad(_ words: [String], _ message: String) {
        let (text, code) = failure(load(words))
        #expect(text.hasPrefix(message), "\(text)")
        #expect(code == 2)
        #expect(text.contains("See 'etcd-swift --help'."))
    }

    @Test(
        "the error for an invalid value names the expected format and the likely number",
        arguments: [
            ("quota-backend-bytes=8G", "of bytes", "8589934592"),
            ("max-request-bytes=1.5MiB", "of bytes", "1572864"),
            ("bootstrap-defrag-threshold-megabytes=1GB", "of megabytes", "1024"),
            ("election-timeout=5s", "of milliseconds", "5000"),
            ("auth-token-ttl=10m", "of seconds", "600"),
            ("heartbeat-interval=1us", "of milliseconds", nil),
            ("quota-backend-bytes=99999999999T", "of bytes", nil),
            ("snapshot-count=10k", "number, in digits only", nil),
            ("max-wals=08", "without a leading zero", nil),
            ("max-concurrent-streams=-1", "from 0 to 4294967295", nil),
            ("pre-vote=yes", "true or false", nil), ("version=yes", "true or false", nil),
            ("backup-interval=1d", "ms, s, m or h", nil),
            ("auto-compaction-retention=7d", "hours, or a duration", nil),
        ] as [(String, String, String?)])
    func valueForm(_ flag: String, _ form: String, _ meant: String?) {
        let (text, _) = failure(load(["--" + flag]))
        #expect(text.contains(form), "\(text)")
        let correction = text.split(separator: "\n").first { $0.contains("correct: ") }
        #expect(correction.map { String($0.filter(\.isNumber)) } == meant)
    }

    @Test("all mistakes are reported at once, with the likely correction")
    func allMistakes() {
        let (text, code) = failure(
            load(["--nmae", "x", "--pre-vote=3", "--addr", "1.2.3.4:4001", "--max-wals", "y"]))
        #expect(code == 2)
        for line in [
            "flag provided but not defined: -nmae (did you mean --name?)",
            "flag provided but not defined: -addr (removed in etcd 3; use --advertise-client-urls)",
            "invalid boolean value \"3\" for -pre-vote: parse error",
            "invalid value \"y\" for flag -max-wals: parse error",
        ] {
            #expect(text.contains(line + "\n"), "\(text)")
        }
    }

    @Test(
        "arguments that belong to no flag are rejected",
        arguments: [["x"], ["--", "x"], ["-"], ["--enable-v2", "false"], ["put"]])
    func stray(_ words: [String]) {
        let (text, code) = failure(load(words))
        #expect(text.hasPrefix("\"\(words.last ?? "")\" is not a valid flag"))
        #expect(code == 1)
    }

    @Test("the last of repeated flags counts")
    func repeated() {
        #expect(started(load(["--name", "a", "-name=b", "--name=c"]))?.name == "c")
    }

    @Test("numbers and durations are parsed as in Go")
    func numbers() {
        let config = started(
            load([
                "--heartbeat-interval=0x10", "--election-timeout=1_000_0", "--max-wals=0b11",
                "--max-snapshots=017", "--warning-apply-duration=1m1.5s",
            ]))
        #expect(config?.heartbeatMilliseconds == 16)
        #expect(failure(load(["--election-timeout=1__0"])).code == 2)
        #expect(config?.electionMilliseconds == 10_000)
        #expect(config?.maxWALs == 3)
        #expect(config?.maxSnapshots == 15)
        #expect(config?.warningApplyMilliseconds == 61_500)
        let short = started(
            load(["--warning-unary-request-duration=1us", "--backend-batch-interval=1us"]))
        #expect(short?.warningUnaryNanoseconds == 1_000)
        #expect(short?.commitMilliseconds == 1)
        #expect(started(load(["--max-concurrent-streams=0"]))?.maxConcurrentStreams == .max)
    }

    @Test("flags that etcd ignores cause a warning", arguments: Setting.ignoredFlags.sorted())
    func ignored(_ name: String) {
        let found = notices(load(["-\(name)", "--name=a"]))
        #expect(found.contains { $0.setting == name && $0.level == .warning })
    }

    @Test(
        "shows the help regardless of other arguments",
        arguments: ["-h", "--help", "-help", "--help=false"])
    func help(_ word: String) {
        for words in [[word], ["--name", "a", word, "--bogus"]] {
            #expect("\(load(words)) \(load(words, for: .check))" == "help help")
        }
    }

    @Test("--version prints etcd's lines and an additional one")
    func version() {
        #expect("\(load(["--version", "--name=a"]))" == "version")
        let lines = ProgramVersion.text.split(separator: "\n")
        #expect(
            lines.map { $0.split(separator: ":")[0] } == [
                "etcd Version", "Git SHA", "Go Version", "Go OS/Arch", "etcd-swift Version",
            ])
        #expect(lines[0] == "etcd Version: 3.7.5")
        #expect(failure(load(["--version=x"])).code == 2)
        #expect(started(load(["--version=false"])) != nil)
    }

    @Test("the member runs as the newest patch of the emulated release")
    func emulatedVersion() throws {
        let versions = try [[], ["--emulated-version=3.6"], ["--emulated-version", "3.5"]].map {
            "\(try #require(started(load($0))).serverVersion)"
        }
        #expect(versions == ["3.7.5", "3.6.18", "3.5.37"])
        #expect(failure(load(["--emulated-version=3.2"])).code == 2)
        let holds = [[], ["--emulated-version=3.7"]].map { started(load($0))?.holdsVersion }
        #expect(holds == [true, false])
    }

    @Test(
        "secrets are not shown",
        arguments: [
            (
                ["e", "--discovery-user", "u:p", "--name=x"],
                ["e", "--discovery-user", "***", "--name=x"]
            ),
            (["e", "-discovery-password=p", "y"], ["e", "-discovery-password=***", "y"]),
            (
                ["e", "--discovery", "http://u:p@h/t", "--force-new-cluster", "z"],
                ["e", "--discovery", "http://***@h/t", "--force-new-cluster", "z"]
            ),
            (
                ["e", "gateway", "start", "--unknown", "v"],
                ["e", "gateway", "start", "--unknown", "v"]
            ),
            (["e", "--discovery-password"], ["e", "--discovery-password"]),
            (
                ["e", "--wal-dir=", "--discovery-password=p"],
                ["e", "--wal-dir=", "--discovery-password=***"]
            ),
        ])
    func shown(words: [String], expected: [String]) {
        #expect(Setting.shown(commandLine: words) == expected)
    }
}
