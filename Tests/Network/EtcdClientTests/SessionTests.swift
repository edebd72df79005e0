//  Leases that renew themselves, and the locks on them.

import EtcdClient
import EtcdHTTPServer
import EtcdNet
import EtcdProto
import HTTPTestSupport
import NIOCore
import RuntimeCore
import TestSupport
import Testing

private let keepAlive = "/etcdserverpb.Lease/LeaseKeepAlive"
private let revoke = "/etcdserverpb.Lease/LeaseRevoke"

/// The scripts of a member that grants lease 7.
private func leases(ttl: Int64, renew: @escaping CallScript) -> [String: CallScript] {
    [
        "/etcdserverpb.Lease/LeaseGrant": { call, _ in
            call.respond(LeaseGrantResponse(id: 7, ttl: ttl))
        },
        keepAlive: renew, revoke: { call, _ in call.respond(LeaseRevokeResponse()) },
    ]
}

private func untilCancelled() async throws(GRPCStatus) {
    try await (NIODeadline.now() + .hours(1)).wait()
}

@Suite("v3 client: sessions and locks", .oneAtATime, .timeLimit(.minutes(2)))
struct SessionTests {
    @Test("a second keep-alive is sent while the first one hangs")
    func hedges() async throws {
        let attempts = Shared(0)
        let scripts = leases(ttl: 600) { call, _ in
            if attempts.next() > 1 { call.respond(LeaseKeepAliveResponse(id: 7, ttl: 600)) }
        }
        try await withCluster(scripts) { client, _ in
            var keepAlives = LeaseKeepAlives(of: 7, client: client, until: .now() + minute)
            let response = try await keepAlives.next()
            #expect(response?.ttl == 600)
        }
    }

    @Test("short work needs no keep-alive, and its lease is revoked")
    func shortWork() async throws {
        try await withCluster(leases(ttl: 600) { _, _ in }) { client, members in
            #expect(try await Session.run(client, seconds: 600) { $0.lease } == 7)
            try await members[0].wait(for: revoke)
        }
    }

    @Test(
        "work is cancelled if the lease is gone, cannot be renewed, or the client is rejected",
        arguments: ["session expired", "context deadline exceeded", "permission denied"])
    func lost(_ reason: String) async throws {
        let isWorking = Shared(false)
        let scripts = leases(ttl: 4) { call, _ in
            switch isWorking.value ? reason : "" {
            case "": call.respond(LeaseKeepAliveResponse(id: 7, ttl: 4))
            case "session expired": call.respond(LeaseKeepAliveResponse(id: 7))
            case "permission denied": call.fail(GRPCStatus(.permissionDenied, reason))
            default: break
            }
        }
        try await withCluster(scripts) { client, _ in
            let status = await failure { () async throws(GRPCStatus) in
                try await Session.run(client, seconds: 4) { (_) throws(GRPCStatus) in
                    isWorking.value = true
                    defer { isWorking.value = false }
                    try await untilCancelled()
                }
            }
            #expect(status?.code == .aborted && status?.message.hasSuffix(reason) == true)
            #expect(!isWorking.value)
        }
    }

    @Test("the validity of a lease counts from the request, not from the response")
    func validity() async throws {
        let arrival = Shared(NIODeadline.distantFuture)
        let scripts = leases(ttl: 600) { call, _ in
            arrival.change { $0 = min($0, .now()) }
            call.stream.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(20)) {
                call.respond(LeaseKeepAliveResponse(id: 7, ttl: 600))
            }
        }
        try await withCluster(scripts) { client, members in
            var keepAlives = LeaseKeepAlives(of: 7, client: client, until: .now() + minute)
            _ = try await keepAlives.next()
            let end = keepAlives.validUntil
            // On a slow machine, a second request may have been the first to succeed.
            #expect(end <= arrival.value + .seconds(600) || members[0].count(keepAlive) > 1)
        }
    }

    @Test(
        "a retried lock request keeps its place, and the work ends when the lock's key is deleted")
    func lock() async throws {
        let (attempts, exists, watches) = (Shared(0), Shared(true), WatchScript())
        let own = KeyValue(key: Bytes("name/7"), createRevision: 5)
        var scripts = leases(ttl: 600) { call, _ in
            call.respond(LeaseKeepAliveResponse(id: 7, ttl: 600))
        }
        scripts["/etcdserverpb.KV/Txn"] = { call, _ in
            if attempts.next() == 1 { return call.fail(.memberStops) }
            call.respond(
                TxnResponse(
                    header: ResponseHeader(revision: 9),
                    responses: [ResponseOp(response: .range(RangeResponse(kvs: [own])))]))
        }
        scripts[range] = { call, message in
            let isOwn = (try? RangeRequest(decoding: message))?.key == own.key
            call.respond(isOwn && exists.value ? RangeResponse(kvs: [own]) : RangeResponse())
        }
        scripts[watch] = watches.script
        try await withCluster(scripts) { (client, _) async throws in
            let holder = Task {
                try await Session.run(client, seconds: 600) { (session) throws(GRPCStatus) in
                    let lock = try await Lock(Bytes("name"), in: session)
                    _ = try await lock.acquire { _ in }
                    try await lock.hold { () throws(GRPCStatus) in try await untilCancelled() }
                }
            }
            #expect(try await watches.create(id: 0, at: 9).key == own.key)
            exists.value = false
            watches.send(to: 0, at: 10, events: [10])
            await #expect(throws: Session.expired) { try await holder.value }
        }
    }
}
