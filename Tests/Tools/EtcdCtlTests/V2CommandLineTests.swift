//  The command line of etcdctl for the v2 API.

import TestSupport
import Testing

@testable import CommandLineParser
@testable import EtcdCtl

@Suite(.oneAtATime) struct V2CommandLineTests {
    private static let flags: [ToolFlag] = [
        .boolean("recursive", "all", shorthand: "r"),
        .signed("ttl", "seconds"), .list("roles", "roles"),
    ]

    private func parse(_ words: [String], _ dialect: FlagDialect) throws -> ToolInvocation {
        var invocation = ToolInvocation(program: "etcdctl")
        try invocation.parse(words, flags: Self.flags, dialect: dialect)
        return invocation
    }

    @Test(
        "Flags can follow arguments, but not a separator",
        arguments: [
            (["a", "-r", "--ttl", "5", "b"], ["-r", "--ttl", "5", "a", "b"]),
            (["a", "--ttl=5", "--", "-r"], ["--ttl=5", "--", "a", "-r"]),
            // Whatever follows a flag may be its value.
            (["-r", "a", "--", "b"], ["-r", "a", "--", "b"]), (["a", "-x"], ["a", "-x"]),
        ])
    func order(_ words: [String], _ ordered: [String]) {
        #expect(FlagParser.flagsFirst(words, Self.flags) == ordered)
    }

    @Test("Flags have one dash or two, and lists collect their values")
    func values() throws {
        let found = try parse(["-ttl=5", "--r", "--roles", "a", "-roles=b", "key", "-r"], .go)
        #expect(["ttl", "recursive", "roles"].map(found.values) == [["5"], ["true"], ["a", "b"]])
        #expect(found.arguments == ["key", "-r"])
        #expect(found.isOn("recursive"))
    }

    @Test(
        "Errors have the texts of Go",
        arguments: [
            ("--nosuch", "flag provided but not defined: -nosuch"), ("---", "bad flag syntax: ---"),
            ("--ttl", "flag needs an argument: -ttl"),
            (
                "--ttl=x",
                "invalid value \"x\" for flag -ttl: parse error"
                    + "\n   the value must be a whole number of seconds, in digits only"
            ),
            (
                "-r=x",
                "invalid boolean value \"x\" for -recursive: parse error"
                    + "\n   the value must be true or false"
            ),
        ])
    func errors(_ word: String, _ message: String) {
        #expect(throws: ValueError(message)) { try parse([word], .urfave) }
    }

    @Test("Help texts have aligned columns")
    func help() {
        let command = ToolCommand(
            use: "rm <key>", short: "remove a key", flags: Self.flags)
        #expect(
            V2Help.command(command, path: "etcdctl rm") == """
                NAME:
                   etcdctl rm - remove a key

                USAGE:
                   etcdctl rm [command options] <key>

                OPTIONS:
                   --recursive, -r  all
                   --ttl value      seconds (default: 0)
                   --roles value    roles
                  \u{20}

                """)
    }
}
