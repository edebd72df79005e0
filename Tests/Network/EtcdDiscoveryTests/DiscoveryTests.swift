//  Both discovery protocols, with a service in memory.

import Logging
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdDiscovery

private let me = RegisteredMember(id: "1a", value: "me=http://10.0.0.1:2380")
private let you = RegisteredMember(id: "2b", value: "you=http://10.0.0.2:2380")
private let they = RegisteredMember(
    id: "3c", value: "they=http://10.0.0.3:2380,they=http://10.0.1.3:2380")

@Suite("Discovery", .oneAtATime)
struct DiscoveryTests {
    private func discovery(
        _ registry: FakeRegistry, version: Discovery.Version = .v2,
        sleeps: RecordedSleeps = RecordedSleeps()
    ) -> Discovery {
        var discovery = Discovery(
            version: version, registry: registry, service: "http://x", logger: .silent)
        discovery.sleep = { sleeps.take($0) }
        return discovery
    }

    private func join(
        _ registry: FakeRegistry, version: Discovery.Version = .v2,
        sleeps: RecordedSleeps = RecordedSleeps()
    ) async throws -> DiscoveryOutcome {
        try await discovery(registry, version: version, sleeps: sleeps).join(
            id: me.id, entries: try entries(me.value))
    }

    @Test("a member registers and waits for its peers, listed in order of registration")
    func success() async throws {
        let registry = FakeRegistry(size: "3", members: [you])
        registry.state.withLock { $0.newcomers = [they] }
        let outcome = try await join(registry)
        #expect(
            outcome
                == .joined(
                    try entries(
                        "you=http://10.0.0.2:2380,me=http://10.0.0.1:2380,"
                            + "they=http://10.0.0.3:2380,they=http://10.0.1.3:2380")))
        #expect(registry.state.withLock { $0.waits } == 1)
    }

    @Test("a cluster of one does not wait")
    func alone() async throws {
        #expect(try await join(FakeRegistry(size: "1")) == .joined(try entries(me.value)))
    }

    @Test(
        "errors have etcd's texts",
        arguments: [
            (nil, [], "discovery: size key not found"),
            ("", [], "discovery: size key is bad"),
            ("abc", [], "discovery: size key is bad"),
            ("0", [], "discovery: size key is bad"),
            ("-1", [], "discovery: size key is bad"),
            ("+1", [], "discovery: size key is bad"),
            ("99999999999999999999", [], "discovery: size key is bad"),
            (
                "2", [RegisteredMember(id: "2b", value: "me=http://10.0.0.2:2380")],
                "discovery: found duplicate name"
            ),
            (
                "2", [RegisteredMember(id: "2b", value: "you=xx://10.0.0.2:2380")],
                "discovery: invalid URL"
            ),
            (
                "2", [RegisteredMember(id: "2b", value: "you=http://10.0.0.2")],
                "discovery: invalid URL"
            ),
            (
                "2", [RegisteredMember(id: "2b", value: "you=http://10.0.0.1:2380")],
                "discovery cluster you=http://10.0.0.1:2380,me=http://10.0.0.1:2380 has "
                    + "duplicate url"
            ),
            (
                "2", [RegisteredMember(id: "1a", value: "old=http://10.0.0.9:2380")],
                "discovery: found duplicate id"
            ),
        ] as [(String?, [RegisteredMember], String)])
    func failures(size: String?, members: [RegisteredMember], expected: String) async throws {
        let registry = FakeRegistry(size: size, members: members)
        let error = await #expect(throws: DiscoveryError.self) { try await join(registry) }
        #expect(error?.description == expected)
    }

    @Test("version 3 has its own error for bad URLs, and accepts a repeated registration")
    func version3() async throws {
        let bad = FakeRegistry(
            size: "2", members: [RegisteredMember(id: "2b", value: "you=nowhere")])
        let error = await #expect(throws: DiscoveryError.self) {
            try await join(bad, version: .v3)
        }
        #expect(error?.description == "discovery: invalid peer URL")
        let again = FakeRegistry(size: "2", members: [me, you])
        again.state.withLock { $0.rejectsDuplicates = false }
        #expect(
            try await join(again, version: .v3)
                == .joined(try entries(me.value + "," + you.value)))
    }

    @Test("a full cluster is reported with its members, without a registration")
    func full() async throws {
        let registry = FakeRegistry(size: "2", members: [you, they])
        #expect(
            try await join(registry) == .full(try entries(you.value + "," + they.value)))
        #expect(registry.state.withLock { $0.members } == [you, they])
    }

    @Test("a member that registers after the cluster has become full receives that error")
    func overtaken() async throws {
        let registry = FakeRegistry(size: "1")
        let late = RacedRegistry(registry, rival: you)
        var discovery = Discovery(version: .v2, registry: late, service: "", logger: .silent)
        discovery.sleep = { _ in }
        let outcome = try await discovery.join(id: me.id, entries: try entries(me.value))
        #expect(outcome == .full(try entries(you.value)))
    }

    @Test("requests are retried with growing intervals while the service is unavailable")
    func retries() async throws {
        let registry = FakeRegistry(size: "1")
        registry.state.withLock {
            $0.failures = Array(repeating: .transient("connection refused"), count: 10)
        }
        let sleeps = RecordedSleeps()
        #expect(try await join(registry, sleeps: sleeps) == .joined(try entries(me.value)))
        #expect(sleeps.all == [2, 4, 8, 16, 32, 64, 128, 256, 256, 256])
    }

    @Test("permanent errors are not retried")
    func permanent() async throws {
        let registry = FakeRegistry(size: "1")
        registry.state.withLock { $0.failures = [.permanent(.badEndpoint)] }
        let sleeps = RecordedSleeps()
        let error = await #expect(throws: DiscoveryError.self) {
            try await join(registry, sleeps: sleeps)
        }
        #expect(error == .badEndpoint)
        #expect(sleeps.all.isEmpty)
    }

    @Test("a registration whose response was lost is recognised")
    func lostResponse() async throws {
        let registry = FakeRegistry(size: "1")
        registry.state.withLock { $0.losesResponse = true }
        #expect(try await join(registry) == .joined(try entries(me.value)))
    }

    @Test("a proxy waits for all members")
    func observer() async throws {
        let registry = FakeRegistry(size: "2", members: [you])
        registry.state.withLock { $0.newcomers = [they] }
        #expect(text(try await discovery(registry).members()) == you.value + "," + they.value)
        #expect(registry.state.withLock { $0.members.count } == 2)
    }
}

/// Registers another member before every registration.
private struct RacedRegistry: DiscoveryRegistry {
    let inner: FakeRegistry
    let rival: RegisteredMember

    init(_ inner: FakeRegistry, rival: RegisteredMember) {
        self.inner = inner
        self.rival = rival
    }

    func size() async throws(RegistryFailure) -> String? { try await inner.size() }
    func registrations() async throws(RegistryFailure) -> Registrations {
        try await inner.registrations()
    }
    func register(_ member: RegisteredMember) async throws(RegistryFailure) -> Bool {
        _ = try await inner.register(rival)
        return try await inner.register(member)
    }
    func waitForEvent(after position: UInt64) async throws(RegistryFailure) {}
}
