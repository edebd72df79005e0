//  The addresses and the selection of the gateway's targets.

import CommandLineParser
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
