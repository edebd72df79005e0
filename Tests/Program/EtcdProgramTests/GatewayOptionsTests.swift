//  The command line of `gateway start`.

import TestSupport
import Testing

@testable import EtcdProxyCommands

@Suite("Gateway command line", .oneAtATime)
struct GatewayOptionsTests {
    private let defaults = GatewayOptions(
        listenAddress: "127.0.0.1:23790", endpoints: ["127.0.0.1:2379"], discoveryDomain: "",
        discoveryName: "", isDiscoveryInsecure: false, trustedCAFile: "", retryMilliseconds: 60_000)
    private let groupHelp = """
        gateway related command

        Usage:
          etcd-swift gateway [command]

        Available Commands:
          start       start the gateway

        Flags:
          -h, --help   help for gateway

        Use "etcd-swift gateway [command] --help" for more information about a command.

        """

    @Test("flags can have = or a separate value, and other words are ignored")
    func flags() {
        var expected = defaults
        #expect(GatewayOptions.parse(["start"]) == .start(expected))
        #expect(GatewayOptions.parse(["start", "x", "-", "--", "--nope"]) == .start(expected))
        expected.listenAddress = ":1"
        expected.endpoints = ["a:1", "b:2", "c:3"]
        expected.discoveryDomain = "d"
        expected.discoveryName = "n"
        expected.isDiscoveryInsecure = true
        expected.trustedCAFile = "f"
        expected.retryMilliseconds = 90_000
        let words = [
            "start", "--listen-addr", ":1", "--endpoints=a:1,b:2", "--endpoints", "c:3", "stray",
            "--discovery-srv=d", "--discovery-srv-name", "n", "--insecure-discovery",
            "--trusted-ca-file=f", "--retry-delay", "1m30s",
        ]
        #expect(GatewayOptions.parse(words) == .start(expected))
        expected.isDiscoveryInsecure = false
        expected.endpoints = []
        let off = words + ["--insecure-discovery=false", "--endpoints="]
        guard case .start(let options) = GatewayOptions.parse(off) else {
            Issue.record("rejected")
            return
        }
        #expect(!options.isDiscoveryInsecure && options.endpoints == ["a:1", "b:2", "c:3"])
        guard case .start(let none) = GatewayOptions.parse(["start", "--endpoints="]) else {
            Issue.record("rejected")
            return
        }
        #expect(none.endpoints.isEmpty)
    }

    @Test("flags can precede `start`, unless it is their value")
    func flagsFirst() {
        var expected = defaults
        expected.endpoints = ["a:1"]
        expected.listenAddress = ":1"
        for words in [
            ["--endpoints=a:1", "start", "--listen-addr", ":1"],
            ["--endpoints", "a:1", "--listen-addr", ":1", "start"],
        ] {
            #expect(GatewayOptions.parse(words) == .start(expected))
        }
        for words in [["--endpoints=a:1"], ["--endpoints", "start"]] {
            #expect(
                GatewayOptions.parse(words)
                    == .failure(
                        "Error: unknown flag: --endpoints\n"
                            + "Run 'etcd-swift gateway --help' for usage.\n"
                    ))
        }
        for words in [["stop"], ["--endpoints=a:1", "stop"]] {
            let message = """
                Error: unknown command "stop" for "etcd-swift gateway"
                Run 'etcd-swift gateway --help' for usage.

                """
            #expect(GatewayOptions.parse(words) == .failure(message))
        }
    }

    @Test(
        "errors have etcd's text and name the help",
        arguments: [
            ("--nope", "unknown flag: --nope"),
            ("--nope=1", "unknown flag: --nope"),
            ("--endpoints", "flag needs an argument: --endpoints"),
            ("-listen-addr=x", "unknown shorthand flag: 'l' in -listen-addr=x"),
            ("--=x", "bad flag syntax: --=x"),
            (
                "--retry-delay=5",
                "invalid argument \"5\" for \"--retry-delay\" flag: "
                    + "time: missing unit in duration \"5\""
                    + "\n   the value must be a duration with the unit ms, s, m or h, "
                    + "such as 30s or 1h30m"
            ),
            (
                "--retry-delay=-5s",
                "invalid argument \"-5s\" for \"--retry-delay\" flag: it must not be negative"
            ),
            (
                "--insecure-discovery=maybe",
                "invalid argument \"maybe\" for \"--insecure-discovery\" flag: "
                    + "strconv.ParseBool: parsing \"maybe\": invalid syntax"
                    + "\n   the value must be true or false"
            ),
        ])
    func rejections(word: String, message: String) {
        guard case .failure(let text) = GatewayOptions.parse(["start", word]) else {
            Issue.record("accepted")
            return
        }
        #expect(text.hasPrefix("Error: \(message)"), "\(text)")
        #expect(text.hasSuffix("\nRun 'etcd-swift gateway start --help' for usage.\n"))
    }

    @Test("help is printed on request")
    func help() {
        for words in [[], ["-h"], ["--help"]] {
            #expect(GatewayOptions.parse(words) == .help(groupHelp))
        }
        for word in ["-h", "--help"] {
            guard case .help(let text) = GatewayOptions.parse(["start", word]) else {
                Issue.record("no help")
                continue
            }
            #expect(text.hasPrefix("start the gateway\n\nUsage:\n  etcd-swift gateway start"))
        }
    }
}
