//  Watches that share a call, and continue on the next one.

import EtcdClient
import EtcdHTTPServer
import EtcdNet
import EtcdProto
import HTTPTestSupport
import NIOCore
import RuntimeCore
import TestSupport
import Testing

/// Records the requests of watch calls; the test sends the responses.
final class WatchScript: Sendable {
    let requests = Shared<[WatchRequest]>([])
    private let call = Shared<NIOLoopBound<ServedCall>?>(nil)

    var script: CallScript {
        { call, message in
            self.call.value = NIOLoopBound(call, eventLoop: call.stream.eventLoop)
            let request = (try? WatchRequest(decoding: message)) ?? WatchRequest()
            self.requests.change { $0.append(request) }
        }
    }

    /// Waits for the next request.
    func next() async throws -> WatchRequest {
        try await waitUntil { !requests.value.isEmpty }
        return requests.change { $0.removeFirst() }
    }

    /// Waits for the next request, which must create a watch, and confirms it.
    @discardableResult
    func create(id: Int64, at revision: Int64) async throws -> WatchCreateRequest {
        guard case .create(let request)? = try await next().request else {
            throw GRPCStatus(.internal, "another request than a creation")
        }
        send(WatchResponse(header: ResponseHeader(revision: revision), watchID: id, created: true))
        return request
    }

    /// Sends events, or without any a progress notification.
    func send(to id: Int64, at revision: Int64, events: [Int64] = [], value: Bytes = .empty) {
        let events = events.map { Event(kv: KeyValue(modRevision: $0, value: value)) }
        send(WatchResponse(header: ResponseHeader(revision: revision), watchID: id, events: events))
    }

    func send(_ response: WatchResponse) { onCall { $0.send(response) } }

    func fail(_ status: GRPCStatus = .memberStops) { onCall { $0.fail(status) } }

    private func onCall(_ body: @escaping @Sendable (ServedCall) -> Void) {
        guard let call = call.value else { return }
        call.eventLoop.execute { body(call.value) }
    }
}

extension ClientStream<WatchResponse> {
    /// Describes the next response.
    fileprivate func text() async throws -> String {
        guard let response = try await next() else { return "end" }
        if let cancellation = response.cancellation { return cancellation.message }
        if response.created { return "created" }
        if response.events.isEmpty { return "progress \(response.header?.revision ?? 0)" }
        return "events \(response.events.compactMap(\.kv?.modRevision))"
    }
}

@Suite("v3 client: watches", .oneAtATime, .timeLimit(.minutes(2)))
struct WatchTests {
    private let member = WatchScript()

    @Test("continues after the creation, the last event or the last progress, but never earlier")
    func resumes() async throws {
        try await withCluster([watch: member.script]) { (client, _) async throws in
            let changes = client.watch(WatchCreateRequest())
            #expect(try await member.create(id: 0, at: 10).startRevision == 0)
            #expect(try await changes.text() == "created")
            member.fail()
            #expect(try await member.create(id: 3, at: 50).startRevision == 11)
            // A watch that catches up receives the current revision in the header.
            member.send(to: 3, at: 50, events: [12, 14])
            #expect(try await changes.text() == "events [12, 14]")
            member.fail()
            #expect(try await member.create(id: 0, at: 50).startRevision == 15)
            member.send(to: 0, at: 50)
            #expect(try await changes.text() == "progress 50")
            member.fail(.ok)
            // This member lags behind.
            #expect(try await member.create(id: 0, at: 40).startRevision == 51)
            member.send(to: 0, at: 45)
            member.fail()
            #expect(try await member.create(id: 0, at: 60).startRevision == 51)
            member.send(WatchResponse(watchID: 0, canceled: true, compactRevision: 55))
            #expect(try await changes.text().hasSuffix("has been compacted"))
            #expect(try await changes.text() == "end")
        }
    }

    @Test("watches share one call, and one that ends before its creation is cancelled after it")
    func shares() async throws {
        try await withCluster([watch: member.script]) { client, servers in
            let first = client.watch(WatchCreateRequest())
            let released = client.watch(WatchCreateRequest())
            let last = client.watch(WatchCreateRequest())
            released.cancel()
            await #expect(throws: GRPCStatus.canceled) { try await released.next() }
            for id: Int64 in [7, 8, 9] { try await member.create(id: id, at: 1) }
            #expect(try await member.next().request == .cancel(WatchCancelRequest(watchID: 8)))
            member.send(to: 9, at: 2, events: [2])
            member.send(to: 7, at: 3, events: [3])
            #expect(try await [first.text(), first.text()] == ["created", "events [3]"])
            #expect(try await [last.text(), last.text()] == ["created", "events [2]"])
            #expect(servers[0].count(watch) == 1)
        }
    }

    @Test("an earlier progress request does not make a watch from a past revision skip events")
    func overtakenProgress() async throws {
        try await withCluster([watch: member.script]) { client, _ in
            let current = client.watch(WatchCreateRequest())
            client.requestProgress()
            let past = client.watch(WatchCreateRequest(startRevision: 5))
            try await member.create(id: 0, at: 20)
            _ = try await member.next()
            try await member.create(id: 1, at: 20)
            member.send(to: -1, at: 20)
            #expect(try await [current.text(), current.text()] == ["created", "progress 20"])
            #expect(try await member.next().request == .progress(WatchProgressRequest()))
            member.send(to: 1, at: 20, events: [6])
            member.send(to: -1, at: 20)
            #expect(
                try await [past.text(), past.text(), past.text()]
                    == ["created", "events [6]", "progress 20"])
        }
    }

    @Test("a watch that is not read leaves its call, and continues when it has been read")
    func slowReader() async throws {
        try await withCluster([watch: member.script]) { client, servers in
            let changes = client.watch(WatchCreateRequest())
            try await member.create(id: 0, at: 1)
            let value = Bytes([UInt8](repeating: 0, count: 1 << 20))
            for revision: Int64 in 2...65 {
                member.send(to: 0, at: revision, events: [revision], value: value)
            }
            try await servers[0].wait(for: "closed")
            member.requests.value = []
            #expect(try await changes.text() == "created")
            for revision in 2...65 { #expect(try await changes.text() == "events [\(revision)]") }
            #expect(try await member.create(id: 0, at: 99).startRevision == 66)
        }
    }

    @Test("a watch fails over from a member that loses its leader")
    func moves() async throws {
        let (home, other) = (Shared<Int?>(nil), WatchScript())
        let scripts = (0..<2).map { number -> [String: CallScript] in
            [
                probe: { call, _ in call.fail(home.value == number ? .noLeader : .ok) },
                watch: { call, message in
                    guard home.value == nil else { return other.script(call, message) }
                    home.value = number
                    call.send(WatchResponse(header: ResponseHeader(revision: 4), created: true))
                },
            ]
        }
        try await withCluster(scripts[0], scripts[1]) { (client, servers) async throws in
            let changes = client.watch(WatchCreateRequest())
            #expect(try await changes.text() == "created")
            #expect(try await other.create(id: 0, at: 9).startRevision == 5)
            #expect(servers.map { $0.count(watch) } == [1, 1])
            withExtendedLifetime(changes) {}
        }
    }

    @Test("a watch leaves a connection that does not respond, even while no member is ready")
    func unresponsiveConnection() async throws {
        let isUnresponsive = Shared(false)
        let scripts: [String: CallScript] = [
            probe: { call, _ in if !isUnresponsive.value { call.fail(.ok) } }, watch: member.script,
        ]
        try await withCluster(scripts, scripts) { client, servers in
            let changes = client.watch(WatchCreateRequest())
            try await member.create(id: 0, at: 4)
            #expect(try await changes.text() == "created")
            let home = try #require(servers.first { $0.count(watch) == 1 })
            let closed = home.count("closed")
            isUnresponsive.value = true
            // A probe, and then the watch.
            try await home.wait(for: "closed", count: closed + 2)
            isUnresponsive.value = false
            #expect(try await member.create(id: 0, at: 9).startRevision == 5)
            withExtendedLifetime(changes) {}
        }
    }

    @Test("a revision that cannot be continued ends the watch with an error")
    func hostileRevision() async throws {
        try await withCluster([watch: member.script]) { client, _ in
            let changes = client.watch(WatchCreateRequest())
            try await member.create(id: 0, at: .max)
            let status = await failure { () async throws(GRPCStatus) in _ = try await changes.next()
            }
            #expect(status?.message.contains("invalid revision") == true)
        }
    }

    @Test("a watch that requires a leader fails if no member has one")
    func requiresLeader() async throws {
        try await withCluster([watch: member.script]) { client, _ in
            let changes = client.watch(WatchCreateRequest(), requiresLeader: true)
            try await member.create(id: 0, at: 1)
            #expect(try await changes.text() == "created")
            // The member restarts, and rejects the new call during its election.
            member.fail()
            _ = try await member.next()
            member.fail(.noLeader)
            try await member.create(id: 0, at: 1)
            member.fail(.noLeader)
            await #expect(throws: GRPCStatus.noLeader) { try await changes.next() }
        }
    }
}
