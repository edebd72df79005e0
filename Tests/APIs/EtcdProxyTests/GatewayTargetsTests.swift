//  The selection of targets, and the command line of the gateway.

import EtcdConfig
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdProxy

@Suite("Gateway targets", .oneAtATime)
struct GatewayTargetsTests {
    /// A generator with a known sequence.
    private struct Steps: RandomNumberGenerator {
        var state: UInt64

        mutating func next() -> UInt64 {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return state ^ (state >> 29)
        }
    }

    private func target(_ host: String, _ priority: UInt16 = 0, _ weight: UInt16 = 0)
        -> GatewayTarget
    {
        GatewayTarget(host: host, port: 1, priority: priority, weight: weight)
    }

    private func picks(_ targets: inout GatewayTargets, _ count: Int, tried: Set<Int> = [])
        -> [String: Int]
    {
        var random = Steps(state: 7)
        var seen: [String: Int] = [:]
        for _ in 0..<count {
            let index = targets.pick(except: tried, using: &random)
            seen[index.map { targets.all[$0].host } ?? "none", default: 0] += 1
        }
        return seen
    }

    @Test("targets without weights are used in turn")
    func turns() {
        var targets = GatewayTargets([target("a"), target("b"), target("c")])
        #expect(picks(&targets, 9) == ["a": 3, "b": 3, "c": 3])
    }

    @Test("a higher priority number is used only if no lower one is available")
    func priorities() {
        var targets = GatewayTargets([target("later", 2), target("a", 1), target("b", 1)])
        #expect(picks(&targets, 4) == ["a": 2, "b": 2])
        var changes = [targets.deactivate(1), targets.deactivate(1)]
        #expect(picks(&targets, 4) == ["b": 4])
        changes.append(targets.deactivate(2))
        #expect(picks(&targets, 4) == ["later": 4])
        changes.append(targets.deactivate(0))
        #expect(picks(&targets, 4) == ["a": 2, "b": 2])
        changes += [targets.activate(2), targets.activate(2)]
        #expect(changes == [true, false, true, true, true, false])
        #expect(picks(&targets, 4) == ["b": 4])
    }

    @Test("a connection tries inactive targets last, and no target twice")
    func inactiveTargets() {
        var targets = GatewayTargets([target("a"), target("b")])
        _ = targets.deactivate(0)
        #expect(picks(&targets, 2) == ["b": 2])
        #expect(picks(&targets, 2, tried: [1]) == ["a": 2])
        #expect(picks(&targets, 2, tried: [0, 1]) == ["none": 2])
    }

    @Test("a target that fails again and again has one retry at a time")
    func retries() {
        var targets = GatewayTargets([target("a")])
        var begun: [Bool] = []
        for round in 0..<3 {
            if round == 2 { targets.endRetry(0) }
            _ = targets.deactivate(0)
            begun.append(targets.beginRetry(0))
            _ = targets.activate(0)
        }
        #expect(begun == [true, false, true])
    }

    @Test("connections are distributed by weight, and weight 0 receives nearly none")
    func weights() {
        var targets = GatewayTargets([target("a", 0, 1), target("b", 0, 3), target("zero")])
        let seen = picks(&targets, 40_000)
        #expect((9_300...10_500).contains(seen["a"] ?? 0), "\(seen)")
        #expect((28_700...30_500).contains(seen["b"] ?? 0), "\(seen)")
        #expect((250...600).contains(seen["zero"] ?? 0), "\(seen)")
    }

    @Test("scheme and path of endpoints are ignored, and errors name invalid ones")
    func endpoints() throws {
        for (text, address) in [
            ("127.0.0.1:2379", "127.0.0.1:2379"), ("http://h:1", "h:1"), ("https://h:1/x", "h:1"),
            ("[::1]:2379", "[::1]:2379"), ("http://[::1]:5", "[::1]:5"), ("unix://h:1", "h:1"),
        ] {
            #expect(try GatewayTarget(endpoint: text).address == address)
        }
        for text in ["a", "a:", "a:b", "a:65536", "::1:5", "[::1:5", ""] {
            do {
                _ = try GatewayTarget(endpoint: text)
                Issue.record("\(text) was accepted")
            } catch {
                #expect(error.description.contains("error parsing endpoint \"\(text)\""))
            }
        }
    }
}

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
