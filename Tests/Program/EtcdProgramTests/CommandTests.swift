//  The table of commands, and the help, manual page, completion and advice derived from it.

import EtcdConfig
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import CommandLineParser
@testable import EtcdDiagnosis
@testable import EtcdHelmHook
@testable import EtcdProgram
@testable import EtcdTools

@Suite("Commands", .oneAtATime)
struct CommandTests {
    @Test("every command and option has a help text")
    func help() {
        for path in Program.forms {
            #expect(path.command.short.hasSuffix("."), "\(path.text)")
            // The options of these commands have the texts of etcd.
            if path.words.last == "start" { continue }
            for flag in path.command.flags {
                #expect(flag.isHidden || flag.help.hasSuffix("."), "\(flag.name)")
            }
        }
    }

    @Test("--help prints the recorded text")
    func recordedHelp() throws {
        let top = (0..<4).reduce(#filePath) { path, _ in parentPath(of: path) }
        let recorded = try PosixFileSystem().readToEnd("\(top)/config/help.txt")
        #expect(recorded == Array(Program.help.utf8), "run etcd-swift --help > config/help.txt")
    }

    @Test("the parsers of the tools know every flag of the manual page")
    func entries() throws {
        for entry in Program.subcommands {
            var path = ToolPath(root: RecoveryTools.root("etcd-swift"))
            if entry.words == ["diagnose"] {
                path = ToolPath(root: DiagnoseCommand.command)
            } else if entry.words == ["helm-hook"] {
                path = ToolPath(root: HelmHookCommand.command)
            } else if entry.words == ["version"] || (try? path.resolve(entry.words)) == nil {
                continue
            }
            for flag in entry.command.flags {
                #expect(path.flag("--\(flag.name)") != nil, "\(entry.text) --\(flag.name)")
            }
        }
    }

    @Test("the man page names every setting and command, and contains no accidental roff requests")
    func manual() {
        let page = ManualPage.roff
        for setting in Setting.all {
            let name = setting.name.replacing("-", with: "\\-")
            #expect(page.contains("\\fB\\-\\-\(name)\\fR"), "\(setting.name)")
        }
        let requests: Set<String> = [
            "TH", "SH", "SS", "TP", "B", "BR", "I", "br", "nf", "fi", "RS", "RE",
        ]
        for line in page.split(separator: "\n") where line.hasPrefix(".") || line.hasPrefix("'") {
            let request = String(line.dropFirst().prefix { $0 != " " })
            #expect(line.hasPrefix(".") && requests.contains(request), "\(line)")
        }
    }

    @Test("completion offers every flag")
    func completion() {
        func offered(_ words: String...) -> [String] {
            ToolCompletion(words, root: Program.root, dialect: .go).candidates.map(\.word)
        }
        for flags in [offered("--"), offered("-name", "a", "-"), offered("config", "check", "-")] {
            #expect(Set(Setting.all.map { "--\($0.name)" }).subtracting(flags) == [])
        }
        #expect(offered("heal") == ["healthcheck"])
        #expect(offered("--name", "a", "heal") == [])
        #expect(offered("config", "") == ["check", "print"])
        #expect(offered("healthcheck", "--insecure-s") == ["--insecure-skip-tls-verify"])
        #expect(offered("-initial-cluster-state=e") == ["existing"])
    }
}
