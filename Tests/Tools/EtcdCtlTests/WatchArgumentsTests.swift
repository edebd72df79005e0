//  Keys and commands of `watch`, from the command line and from variables.

import CommandLineParser
import EtcdProto
import EtcdToolSupport
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdCtl

@Suite(.oneAtATime) struct WatchArgumentsTests {
    private static func parse(
        _ line: String, key: String = "", rangeEnd: String = ""
    ) throws -> WatchArguments {
        let words = line.split(separator: " ").map { String($0) }
        var path = ToolPath(root: V3Program.root)
        let rest = try path.resolve(words)
        let invocation = try #require(try path.parse(rest, line: words))
        return try WatchArguments(
            invocation, WatchArguments.Environment(key: key, rangeEnd: rangeEnd))
    }

    @Test(
        "Keys and commands",
        arguments: [
            ("watch a", ["a"], []), ("watch a b --rev 3", ["a", "b"], []),
            ("--hex watch a -- echo x", ["a"], ["echo", "x"]),
            ("watch a --rev 1 b -- echo a", ["a", "b"], ["echo", "a"]),
        ] as [(String, [String], [String])])
    func arguments(_ line: String, _ keys: [String], _ command: [String]) throws {
        let arguments = try Self.parse(line)
        #expect(arguments.keys == keys)
        #expect(arguments.command == command)
    }

    @Test("Keys from environment variables allow a command, but no key as an argument")
    func variables() throws {
        let arguments = try Self.parse("watch -- echo x", key: "k", rangeEnd: "l")
        #expect(arguments.keys == ["k", "l"])
        #expect(arguments.command == ["echo", "x"])
        let conflict = "bad number of arguments (found conflicting environment key)"
        #expect(throws: ToolError(conflict, exitCode: 128)) { try Self.parse("watch a", key: "k") }
    }

    @Test("Requests")
    func requests() throws {
        #expect(
            try Self.parse("watch a --prefix --rev 7 --prev-kv").request()
                == WatchCreateRequest(
                    key: Bytes("a"), rangeEnd: Bytes("b"), startRevision: 7, prevKV: true))
        let error = ToolError("`range_end` and `--prefix` are mutually exclusive", exitCode: 128)
        #expect(throws: error) { try Self.parse("watch a b --prefix").request() }
    }

    @Test(
        "Errors",
        arguments: [
            ("watch", "bad number of arguments"),
            ("watch a --", "bad number of arguments (found separator --, but no commands)"),
        ])
    func errors(_ line: String, _ message: String) {
        #expect(throws: ToolError(message, exitCode: 128)) { try Self.parse(line) }
    }
}
