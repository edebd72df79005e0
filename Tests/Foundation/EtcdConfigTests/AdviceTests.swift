//  The advice after mistakes of new users: incomplete URLs and copied text.

import EtcdConfig
import TestSupport
import Testing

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
    @Test("mistakes in values are named in flags, variables and files", arguments: badValues)
    func values(name: String, value: String, advice: String, meant: String) {
        let variable = Setting.variable(for: name)
        func file(_ text: String) -> ConfigOutcome {
            load(["--config-file=/c"], files: ["/c": text], for: .check)
        }
        for (outcome, line) in [
            (load(["--\(name)", value], for: .check), "--\(name) \(meant)"),
            (load([], [variable: value], for: .check), "\(variable)=\(meant)"),
            (file("\(variable)=\(value)"), "\(variable)=\"\(meant)\""),
            (file("\(name): '\(value)'"), "\(name): " + (Int(meant) == nil ? "'\(meant)'" : meant)),
        ] {
            let text = if case .report(let text, _) = outcome { text } else { failure(outcome).0 }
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
}
