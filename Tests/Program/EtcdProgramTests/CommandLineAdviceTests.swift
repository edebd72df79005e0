//  The advice after a wrong command, and after a command line that was copied from a web page.

import CommandLineParser
import EtcdConfig
import EtcdTools
import TestSupport
import Testing

@testable import EtcdCtl
@testable import EtcdProgram

private func words(_ line: String) -> [String] { line.split(separator: " ").map(String.init) }

@Suite("Advice for command lines", .oneAtATime)
struct CommandLineAdviceTests {
    @Test("the advice knows all commands of both clients")
    func names() {
        let additions = V3Program.additions(BackupKeys.reader)
        let v3 = Set((V3Program.root.subcommands + additions).map(\.name))
        let v2Program = V2Program(backup: V2BackupCommand.command)
        let v2 = Set(v2Program.root.subcommands.map(\.name)).subtracting(v3)
        let own = Program.commands.map(\.entry.name)
        #expect(v3.subtracting(own) == CommandLineAdvice.clientCommands)
        #expect(v2.subtracting(own) == CommandLineAdvice.v2ClientCommands)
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
            ("--enable-v2 false --name member", "correct: --enable-v2=false"),
            ("–name a —data-dir b", "correct: etcd-swift --name a --data-dir b"),
            ("--data–dir=b --pre-vote false", "correct: etcd-swift --data-dir=b --pre-vote false"),
            ("--data–dir b", "correct: etcd-swift --data-dir b"),
            ("--name\u{A0}a", "correct: etcd-swift --name a"),
            ("--data-dir “a b”", "correct: etcd-swift --data-dir \"a b\""),
            ("config check –name a", "correct: etcd-swift config check --name a"),
            ("–discovery-password secret", "correct: etcd-swift --discovery-password ***"),
            ("--name put --nosuch", "flag provided but not defined: -nosuch"),
        ])
    func commandLines(line: String, advice: String) {
        let outcome = ConfigLoader.load(
            arguments: words(line.replacing("config check ", with: "")), environment: [:],
            readFile: { _ in [] }, advise: { CommandLineAdvice.forMember(words(line), parsed: $0) })
        let lines =
            if case .failure(let text, _) = outcome { text.split(separator: "\n") } else {
                [Substring]()
            }
        #expect(lines.dropLast().last?.trimmingBlanks == advice, "\(lines)")
        #expect(lines.count <= 5)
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
