//  The advice after mistakes of new users: wrong commands, incomplete URLs and copied text.

import EtcdConfig
import TestSupport
import Testing

private func words(_ line: String) -> [String] { line.split(separator: " ").map(String.init) }

/// A setting, a value with a mistake, a part of the advice, and the value that was meant.
private let badValues: [(String, String, String, String)] = [
    ("listen-client-urls", "0.0.0.0:2379", "add http://", "http://0.0.0.0:2379"),
    ("listen-client-urls", ":2379", "add http://", "http://0.0.0.0:2379"),
    ("advertise-client-urls", "http://a:1,b:2", "add http://", "http://a:1,http://b:2"),
    ("listen-peer-urls", "10.0.0.1", "has no port", "http://10.0.0.1:2380"),
    ("listen-metrics-urls", "http://10.0.0.1:1/", "remove the slash", "http://10.0.0.1:1"),
    ("initial-cluster", "a=h:1,b=i:2", "add http://", "a=http://h:1,b=http://i:2"),
    ("advertise-client-urls", "http://a：1", "a full-width colon (U+FF1A)", "http://a:1"),
    ("advertise-client-urls", "“http://a:1”", "a curly quote (U+201C)", "http://a:1"),
    ("advertise-client-urls", "http://a–b:1", "an en dash (U+2013)", "http://a-b:1"),
    (
        "initial-cluster", "a=http://h:1，b=http://i:2", "a full-width comma (U+FF0C)",
        "a=http://h:1,b=http://i:2"
    ),
    ("max-wals", "7\u{A0}", "a no-break space (U+00A0)", "7"),
    ("max-wals", "７", "a full-width character (U+FF17)", "7"),
    ("max-wals", "7 # files", "a comment is part of the value", "7"),
    ("name", "infra\u{200B}0", "an invisible character (U+200B)", "infra0"),
    ("cors", "a，b", "a full-width comma (U+FF0C)", "a,b"),
    ("data-dir", "‘/data’", "a curly quote (U+2018)", "/data"),
    ("data-dir", "/data # of etcd", "a comment is part of --data-dir", "/data"),
    ("wal-dir", "/wal ; fast", "a comment is part of --wal-dir", "/wal"),
]

@Suite("Advice", .oneAtATime)
struct AdviceTests {
    @Test("help and version are commands, too")
    func commands() {
        for (command, flag) in [("help", "--help"), ("version", "--version")] {
            #expect("\(load([command]))" == "\(load([flag]))")
        }
        #expect(failure(load(["help", "nosuch"])).message.hasPrefix("there is no command"))
    }

    @Test(
        "an error is followed by its correction, and not by the usage",
        arguments: [
            ("put a b", "correct: etcd-swift ctl put a b"),
            ("member list", "correct: etcd-swift ctl member list"),
            ("-w table endpoint status", "correct: etcd-swift ctl -w table endpoint status"),
            ("--user root:secret get a", "correct: etcd-swift ctl --user *** get a"),
            ("user add root:secret", "correct: etcd-swift ctl user add ***"),
            ("ls /", "correct: ETCDCTL_API=2 etcd-swift ctl ls /"),
            ("start --name a", "correct: etcd-swift --name a"),
            ("diagnos", "did you mean etcd-swift diagnose?"),
            ("membr list", "did you mean etcd-swift ctl member?"),
            ("--enable-v2 false", "correct: --enable-v2=false"),
            ("–name a —data-dir b", "correct: etcd-swift --name a --data-dir b"),
            ("--data–dir b", "correct: etcd-swift --data-dir b"),
            ("--name\u{A0}a", "correct: etcd-swift --name a"),
            ("--data-dir “a b”", "correct: etcd-swift --data-dir \"a b\""),
            ("config check –name a", "correct: etcd-swift config check --name a"),
            ("–discovery-password secret", "correct: etcd-swift --discovery-password ***"),
            ("--name put --nosuch", "flag provided but not defined: -nosuch"),
        ])
    func commandLines(line: String, advice: String) {
        let lines = failure(load(words(line))).message.split(separator: "\n")
        #expect(lines.dropLast().last?.trimmingBlanks == advice, "\(lines)")
        #expect(lines.count <= 5)
    }

    @Test("mistakes in values are named in flags, variables and files", arguments: badValues)
    func values(name: String, value: String, advice: String, meant: String) {
        let variable = Setting.variable(for: name)
        func file(_ text: String) -> ConfigOutcome {
            load(["config", "check", "--config-file=/c"], files: ["/c": text])
        }
        for (outcome, line) in [
            (load(["config", "check", "--\(name)", value]), "--\(name) \(meant)"),
            (load(["config", "check"], [variable: value]), "\(variable)=\(meant)"),
            (file("\(variable)=\(value)"), "\(variable)=\"\(meant)\""),
            (file("\(name): '\(value)'"), "\(name): " + (Int(meant) == nil ? "'\(meant)'" : meant)),
        ] {
            let text = if case .check(let text, _) = outcome { text } else { failure(outcome).0 }
            #expect(text.contains(advice), "\(text)")
            #expect(text.contains("   correct: \(line)\n"), "\(text)")
        }
    }

    @Test(
        "mistakes in the lines of files are named",
        arguments: [
            ("name：a", "a full-width colon", "name: a"),
            ("name:\u{A0}a", "a no-break space", "name: a"),
            ("data–dir: /a", "an en dash", "data-dir: /a"),
            ("peer-transport-security:\n\u{A0}\u{A0}auto-tls: true", "/c:2", "  auto-tls: true"),
            ("ETCD_NAME=a\nETCD_DATA_DIR＝/a", "/c:2", "ETCD_DATA_DIR=/a"),
            ("ETCD_DATA_DIR=\"/a\" #data", "a comment", "ETCD_DATA_DIR=\"/a\""),
            ("ETCD_DATA_DIR=/a\"", "the quotes", "ETCD_DATA_DIR=\"/a\""),
        ])
    func lines(content: String, advice: String, meant: String) {
        let text = check(["--config-file=/c"], files: ["/c": content]).text
        #expect(text.contains(advice), "\(text)")
        #expect(text.contains("   correct: \(meant)\n"), "\(text)")
    }

    @Test(
        "a member accepts an odd data directory name, as etcd does, and reports where its data is")
    func oddDirectory() {
        let host = ConfigHost(isInitialized: { _, _ in true })
        let outcome = load(["--data-dir", "/a # b"], host: host)
        #expect(started(outcome)?.dataDirectory == "/a # b")
        #expect(notices(outcome).contains { $0.message.hasSuffix("when you correct the setting") })
    }

    @Test("ordinary names, and comments on lines of their own, cause no advice")
    func noAdvice() {
        let file = "# 名称：一，二\nETCD_NAME=成员\nETCD_DATA_DIR=/home/o'brien/数据\n"
        #expect(
            check(["--config-file=/c"], files: ["/c": file]).text == "configuration: no problems\n")
    }

    @Test(
        "tools get advice about flags, but not about keys, values and passwords",
        arguments: [
            ("get a --endpoints=h：1", true, "correct: ctl get a --endpoints=h:1"),
            ("put a “b c”", false, "correct: ctl put a \"b c\""),
            ("member add a --peer-urls h:1", true, "correct: --peer-urls http://h:1"),
            ("del a\u{A0}--prefix", false, "correct: ctl del a --prefix"),
            ("put 键：一 a—b", true, ""), ("get --prefix 键：一", false, ""),
            ("put -- a “b”", true, ""), ("get a --user root:a，b", true, ""),
        ])
    func tools(line: String, hasFailed: Bool, advice: String) {
        let text = CommandLineAdvice.forTool(
            program: "ctl", words(line), environment: [:], hasFailed: hasFailed)
        #expect(text.split(separator: "\n").last?.trimmingBlanks ?? "" == advice)
    }
}
