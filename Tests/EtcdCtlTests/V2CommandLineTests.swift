//  The command line of etcdctl for the v2 API.

import EtcdConfig
import TestSupport
import Testing

@testable import EtcdCtl

@Suite(.oneAtATime) struct V2CommandLineTests {
    private static let flags = [
        V2Flag("recursive", .boolean, "all", alias: "r"),
        V2Flag("ttl", .integer, "seconds", initial: "0"), V2Flag("roles", .list, "roles"),
    ]

    @Test(
        "Flags can follow arguments, but not a separator",
        arguments: [
            (["a", "-r", "--ttl", "5", "b"], ["-r", "--ttl", "5", "a", "b"]),
            (["a", "--ttl=5", "--", "-r"], ["--ttl=5", "--", "a", "-r"]),
            // Whatever follows a flag may be its value.
            (["-r", "a", "--", "b"], ["-r", "a", "--", "b"]), (["a", "-x"], ["a", "-x"]),
        ])
    func order(_ words: [String], _ ordered: [String]) {
        #expect(V2Arguments.reordered(words, Self.flags) == ordered)
    }

    @Test("Flags have one dash or two, and lists collect their values")
    func values() throws {
        let found = try V2Arguments(
            ["-ttl=5", "--r", "--roles", "a", "-roles=b", "key", "-r"], Self.flags)
        #expect(found.values == ["ttl": ["5"], "recursive": ["true"], "roles": ["a", "b"]])
        #expect(found.rest == ["key", "-r"])
        #expect(found.isOn("recursive"))
    }

    @Test(
        "Errors have the texts of Go",
        arguments: [
            ("--nosuch", "flag provided but not defined: -nosuch"), ("---", "bad flag syntax: ---"),
            ("--ttl", "flag needs an argument: -ttl"),
            ("--ttl=x", "invalid value \"x\" for flag -ttl: parse error"),
            ("-r=x", "invalid boolean value \"x\" for -recursive: parse error"),
        ])
    func errors(_ word: String, _ message: String) {
        #expect(throws: ValueError(message)) { try V2Arguments([word], Self.flags) }
    }

    @Test("Help texts have aligned columns")
    func help() {
        let command = V2Command(
            name: "rm", short: "remove a key", arguments: "<key>", flags: Self.flags)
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
