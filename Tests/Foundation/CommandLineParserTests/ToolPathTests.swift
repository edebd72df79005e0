//  The command line of the tools: accepted arguments, and errors.

import TestSupport
import Testing

@testable import CommandLineParser

@Suite(.oneAtATime) struct ToolPathTests {
    private static let tree = ToolCommand(
        use: "tool", short: "",
        inheritedFlags: [
            .duration("timeout", "time to wait", initial: "10s"),
            .text(
                "write-out", "set the output format", shorthand: "w", initial: "simple",
                choices: ["json", "table"]),
        ],
        subcommands: [
            ToolCommand(
                use: "snapshot <subcommand>", short: "Manages etcd node snapshots",
                subcommands: [
                    ToolCommand(
                        use: "restore <filename> --data-dir {output dir} [options]",
                        short: "Restores an etcd member snapshot to an etcd directory",
                        flags: [
                            .text(
                                "data-dir", "Path to the output data directory", isRequired: true),
                            .text("name", "Human-readable name", initial: "default"),
                            .boolean("skip-hash-check", "Ignore snapshot integrity hash value"),
                            .unsigned("bump-revision", "How much to increase the revision"),
                        ],
                        body: { _ in 0 }),
                    ToolCommand(use: "status <filename>", short: "Status", body: { _ in 0 }),
                    ToolCommand(
                        use: "save <filename>", short: "Save", isHidden: true, body: { _ in 0 }),
                ]),
            ToolCommand(
                use: "hashkv <filename>", short: "Hash", flags: [.signed("rev", "revision")],
                argumentCount: 1, body: { _ in 0 }),
            ToolCommand(
                use: "shell [bash|zsh]", short: "Shell", argumentCount: 1,
                choices: ["bash", "zsh"],
                showsFlagsInUse: false, body: { _ in 0 }),
        ])

    private func read(_ line: String) throws -> (ToolPath, ToolInvocation?) {
        var path = ToolPath(root: Self.tree)
        let rest = try path.resolve(line.split(separator: " ").map { String($0) })
        let invocation = try path.parse(rest)
        if let invocation { try path.check(invocation) }
        return (path, invocation)
    }

    @Test(
        "Flags can be anywhere, in every form that pflag accepts",
        arguments: [
            "snapshot restore --data-dir=d file", "snapshot restore file --data-dir d",
            "--write-out simple snapshot restore file --data-dir d",
            "snapshot -w simple restore --data-dir d -- file", "snap rest file --data-dir d",
            "snapshot --data-dir=d restore file",
        ])
    func spellings(_ line: String) throws {
        let (path, invocation) = try read(line)
        #expect(path.text == "tool snapshot restore")
        #expect(invocation?.text("data-dir") == "d")
        #expect(invocation?.arguments == ["file"])
        #expect(invocation?.text("name") == "default")
        #expect(invocation?.isGiven("name") == false)
    }

    @Test("Switches need no value, and accept one after an equals sign")
    func switches() throws {
        let on = try read("snapshot restore --data-dir d --skip-hash-check f").1
        #expect(on?.isOn("skip-hash-check") == true)
        let off = try read("snapshot restore --data-dir d --skip-hash-check=F f").1
        #expect(off?.isOn("skip-hash-check") == false)
        #expect(try read("snapshot status f -wjson").1?.text("write-out") == "json")
        #expect(try read("snapshot status f -w=json").1?.text("write-out") == "json")
        #expect(try read("snapshot status f -h").1 == nil)
    }

    @Test(
        "Errors have the texts of cobra and pflag",
        arguments: [
            ("snapshot restore f", "required flag(s) \"data-dir\" not set"),
            ("snapshot restore --nosuch f", "unknown flag: --nosuch"),
            ("snapshot restore -x f", "unknown shorthand flag: 'x' in -x"),
            ("snapshot restore --data-dir", "flag needs an argument: --data-dir"),
            ("snapshot status f -w", "flag needs an argument: 'w' in -w"),
            ("snapshot status --=a", "bad flag syntax: --=a"),
            (
                "snapshot restore --skip-hash-check=maybe f",
                "invalid argument \"maybe\" for \"--skip-hash-check\" flag: strconv.ParseBool: "
                    + "parsing \"maybe\": invalid syntax"
                    + "\n   the value must be true or false"
            ),
            (
                "snapshot restore --bump-revision -1 f",
                "invalid argument \"-1\" for \"--bump-revision\" flag: strconv.ParseUint: "
                    + "parsing \"-1\": invalid syntax"
                    + "\n   the value must be a whole number from 0 to \(UInt64.max)"
            ),
            (
                "hashkv --rev 99999999999999999999 f",
                "invalid argument \"99999999999999999999\" for \"--rev\" flag: strconv.ParseInt: "
                    + "parsing \"99999999999999999999\": value out of range"
                    + "\n   the value must be a whole number that fits into 64 bits"
            ),
            ("hashkv", "accepts 1 arg(s), received 0"),
            ("hashkv a b", "accepts 1 arg(s), received 2"),
            ("shell", "accepts 1 arg(s), received 0"),
            ("shell csh", "invalid argument \"csh\" for \"tool shell\""),
            (
                "hashkv a --timeout 5",
                "invalid argument \"5\" for \"--timeout\" flag: time: missing unit in "
                    + "duration \"5\""
                    + "\n   the value must be a duration with the unit ms, s, m or h, "
                    + "such as 30s or 1h30m"
            ),
            (
                "hashkv a --timeout 5q",
                "invalid argument \"5q\" for \"--timeout\" flag: time: unknown unit \"q\" in "
                    + "duration \"5q\""
                    + "\n   the value must be a duration with the unit ms, s, m or h, "
                    + "such as 30s or 1h30m"
            ),
            (
                "hashkv a --timeout x",
                "invalid argument \"x\" for \"--timeout\" flag: time: invalid duration \"x\""
                    + "\n   the value must be a duration with the unit ms, s, m or h, "
                    + "such as 30s or 1h30m"
            ),
        ])
    func rejections(_ line: String, _ message: String) {
        #expect(throws: ValueError(message)) { _ = try read(line) }
    }

    @Test(
        "The time to wait for a database is a duration",
        arguments: [
            ("", 10_000_000_000), (" --timeout 0", 0), (" --timeout=1m30s", 90_000_000_000),
        ])
    func timeout(_ flag: String, _ nanoseconds: Int64) throws {
        #expect(try read("hashkv a" + flag).1?.nanoseconds("timeout") == nanoseconds)
    }

    @Test(
        "Completion knows commands, flags and their values",
        arguments: [
            ("", ["snapshot", "hashkv", "shell"], .none),
            ("sn", ["snapshot"], .none), ("snapshot ", ["restore", "status"], .none),
            ("snapshot restore --n", ["--name"], .none),
            ("snapshot status -", ["--help", "-h", "--timeout", "--write-out", "-w"], .none),
            ("snapshot restore --data-dir ", [], .directories),
            ("snapshot restore --data-dir=x", [], .directories),
            ("hashkv -w j", ["json"], .all), ("hashkv --write-out=t", ["table"], .all),
            ("hashkv ", [], .all), ("hashkv --timeout ", [], .all), ("shell z", ["zsh"], .none),
            ("nosuch ", [], .all),
        ] as [(String, [String], ToolCompletion.Files)])
    func completion(_ line: String, _ words: [String], _ files: ToolCompletion.Files) {
        let arguments = line.split(separator: " ", omittingEmptySubsequences: false)
        let found = ToolCompletion(arguments.map { String($0) }, root: Self.tree)
        #expect(found.candidates.map(\.word) == words)
        #expect(found.files == files)
    }

    @Test("Completions have the format of cobra, and every shell has a script")
    func completionTexts() {
        let found = ToolCompletion(["snapshot", "st"], root: Self.tree)
        #expect(found.text == "status\tStatus\n:4\n")
        for shell in ToolCompletion.shells {
            let script = ToolCompletion.script(shell, for: "etcdutl")
            #expect(script.contains("etcdutl") && script.contains("__complete"))
            #expect(!script.contains("PROGRAM"))
        }
    }

    @Test("An unknown command is reported with similar ones")
    func unknown() {
        #expect(throws: ValueError("unknown command \"nosuch\" for \"tool\"")) {
            _ = try read("nosuch")
        }
        #expect(
            throws: ValueError(
                "unknown command \"snapshott\" for \"tool\"\n\nDid you mean this?\n\tsnapshot\n")
        ) { _ = try read("snapshott") }
    }

    @Test("Help texts have cobra's layout")
    func help() throws {
        var path = ToolPath(root: Self.tree)
        _ = try path.resolve(["snapshot"])
        #expect(
            path.usage() == """
                Usage:
                  tool snapshot [command]

                Available Commands:
                  restore     Restores an etcd member snapshot to an etcd directory
                  status      Status

                Flags:
                  -h, --help   help for snapshot

                Global Flags:
                      --timeout duration   time to wait (default 10s)
                  -w, --write-out string   set the output format (default "simple")

                Use "tool snapshot [command] --help" for more information about a command.

                """)
        _ = try path.resolve(["restore"])
        #expect(
            path.usage() == """
                Usage:
                  tool snapshot restore <filename> --data-dir {output dir} [options] [flags]

                Flags:
                      --bump-revision uint   How much to increase the revision
                      --data-dir string      Path to the output data directory
                  -h, --help                 help for restore
                      --name string          Human-readable name (default "default")
                      --skip-hash-check      Ignore snapshot integrity hash value

                Global Flags:
                      --timeout duration   time to wait (default 10s)
                  -w, --write-out string   set the output format (default "simple")

                """)
    }
}
