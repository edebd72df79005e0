//  Which endpoint a call goes to, and when it is retried.

import EtcdClient
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import HTTPTestSupport
import NIOCore
import RuntimeCore
import TestSupport
import Testing

private let serving: [String: CallScript] = [
    range: { call, _ in call.respond(RangeResponse()) },
    put: { call, _ in call.respond(PutResponse()) },
]
private let stopped = GRPCStatus(.unavailable, "etcdserver: server stopped")

@Suite("v3 client: endpoints and retries", .oneAtATime, .timeLimit(.minutes(2)))
struct FailoverTests {
    @Test("spreads calls over the members")
    func spreads() async throws {
        try await withCluster(serving, serving, serving) { client, members in
            try await waitUntil {
                try await client.call(PutRequest(), timeout: minute)
                return members.allSatisfy { $0.count(put) > 0 }
            }
        }
    }

    @Test(
        "a write that a member has rejected before executing it goes to another one",
        arguments: [
            .noLeader, GRPCStatus(.unavailable, "etcdserver: rpc not supported for learner"),
            GRPCStatus(.failedPrecondition, "etcdserver: rpc not supported for learner"),
        ])
    func rejected(_ status: GRPCStatus) async throws {
        try await withCluster([put: { call, _ in call.fail(status) }], serving) { client, members in
            var calls = 0
            try await waitUntil {
                try await client.call(PutRequest(), timeout: minute)
                calls += 1
                return members[0].count(put) > 0
            }
            #expect(members[1].count(put) == calls)
        }
    }

    @Test("a member whose probe reports no leader receives no writes")
    func leaderless() async throws {
        var cutOff = serving
        cutOff[probe] = { call, _ in call.fail(.noLeader) }
        try await withCluster(cutOff, serving) { client, members in
            for _ in 0..<20 { try await client.call(PutRequest(), timeout: minute) }
            #expect(members[0].count(put) == 0)
        }
        try await withCluster(cutOff, cutOff) { client, members in
            try await client.call(RangeRequest(serializable: true), timeout: minute)
            let status = await failure { () async throws(GRPCStatus) in
                try await client.call(PutRequest(), timeout: .milliseconds(300))
            }
            #expect(status == .deadlineExceeded)
            #expect(members.allSatisfy { $0.count(put) == 0 })
        }
    }

    @Test("a write whose result is unknown is reported, and never retried")
    func unknownResult() async throws {
        let failing: [String: CallScript] = [put: { call, _ in call.fail(stopped) }]
        try await withCluster(failing, failing) { client, members in
            let status = await failure { () async throws(GRPCStatus) in
                try await client.call(PutRequest(), timeout: minute)
            }
            #expect(status == stopped)
            #expect(members[0].count(put) + members[1].count(put) == 1)
        }
    }

    @Test("reads, read-only transactions and idempotent writes are retried")
    func retried() async throws {
        let attempts = Shared(0)
        let flaky: CallScript = { call, _ in
            if attempts.next() % 3 == 0 { call.respond(PutResponse()) } else { call.fail(stopped) }
        }
        try await withCluster([range: flaky, put: flaky, "/etcdserverpb.KV/Txn": flaky]) {
            client, _ in
            let read = RequestOp(request: .range(RangeRequest()))
            try await client.call(RangeRequest(), timeout: minute)
            try await client.call(TxnRequest(success: [read]), timeout: minute)
            try await client.call(PutRequest(), timeout: minute, isIdempotent: true)
            #expect(attempts.value == 9)
            let write = TxnRequest(
                success: [read], failure: [RequestOp(request: .put(PutRequest()))])
            await #expect(throws: stopped) { try await client.call(write, timeout: minute) }
        }
    }

    @Test("a read fails over from a member that stops responding, but a write does not")
    func unresponsiveMember() async throws {
        // The member that receives the write stops responding, also to the first read after it.
        let hung = Shared<Int?>(nil)
        let scripts = (0..<2).map { number -> [String: CallScript] in
            let respond: CallScript = { call, _ in
                if hung.value != number { call.respond(RangeResponse()) }
            }
            return [probe: respond, range: respond, put: { _, _ in hung.value = number }]
        }
        try await withCluster(scripts[0], scripts[1]) { client, members in
            try await waitUntil {
                try await client.call(RangeRequest(), timeout: minute)
                return members.allSatisfy { $0.count(range) > 0 }
            }
            let write = Task { try await client.call(PutRequest(), until: nil) }
            try await waitUntil { hung.value != nil }
            try await withThrowingTaskGroup { group in
                for _ in 0..<20 {
                    group.addTask { try await client.call(RangeRequest(), timeout: minute) }
                }
                try await group.waitForAll()
            }
            write.cancel()
            await #expect(throws: GRPCStatus.canceled) { try await write.value }
            #expect(members[0].count(put) + members[1].count(put) == 1)
        }
    }

    @Test("does not wait for an endpoint that accepts connections but does not respond")
    func unresponsiveEndpoint() async throws {
        let server = try await CallServer(serving)
        let mute = try await MuteServer(saying: [], on: server.loops.next())
        var settings = ClientSettings(endpoints: ["127.0.0.1:\(mute.port)", server.endpoint])
        settings.connection.dialTimeout = .hours(1)
        let client = try Client(settings, loop: clientLoops.next())
        for _ in 0..<4 { try await client.call(PutRequest(), timeout: minute) }
        client.close()
        try await mute.stop()
        try await server.stop()
    }

    @Test("opens further connections when the server limits the streams of one")
    func streamLimit() async throws {
        var scripts = serving
        scripts[snapshot] = { call, _ in call.send(SnapshotResponse()) }
        try await withCluster(scripts, streamsMax: 2) { client, _ in
            let streams = (0..<7).map { _ in client.snapshot(until: nil) }
            for stream in streams { #expect(try await stream.next() != nil) }
            try await client.call(PutRequest(), timeout: minute)
            withExtendedLifetime(streams) {}
        }
    }

    @Test("a waiting call goes to an endpoint that is added, and ends when the client is closed")
    func waiting() async throws {
        let other = try await CallServer(serving)
        try await withCluster([:]) { client, members in
            await members[0].hangUp()
            let write = Task { try await client.call(PutRequest(), until: nil) }
            client.use([members[0].endpoint, other.endpoint])
            _ = try await write.value
            client.use([members[0].endpoint])
            let read = client.snapshot(until: nil)
            client.close()
            await #expect(throws: GRPCStatus.canceled) { try await read.next() }
        }
        try await other.stop()
    }
}
