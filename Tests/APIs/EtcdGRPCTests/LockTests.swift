//  Locks over the gateway. Their order, and the keys that remain, were compared with etcd 3.5.1.

import EtcdNet
import EtcdProto
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import HTTPTestSupport
import LoneMember
import NIOCore
import NIOEmbedded
import Protobuf
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC
@testable import EtcdReplica

/// The content of the store after calls of locks and elections.
struct RecipeFixture {
    let gateway: GatewayFixture

    init(leases: [Int64]) throws {
        gateway = try GatewayFixture()
        for lease in leases {
            let grant = LeaseGrantRequest(ttl: 600, id: lease)
            _ = gateway.member.handler.leases.grant(
                grant, context: CallContext(),
                address: ReplyAddress(port: gateway.member.dispatchers.all[0], token: .max))
        }
        gateway.member.run()
    }

    /// All keys and values.
    func contents() throws -> [String] {
        let all = RangeRequest(key: [0], rangeEnd: [0])
        return try gateway.member.handler.kv.readRange(all, context: CallContext()).get().kvs.map {
            $0.value.isEmpty ? $0.key.text : "\($0.key.text)=\($0.value.text)"
        }
    }

    static func base64(_ text: String) -> String {
        var output: [UInt8] = []
        ProtobufJSON.writeBase64(Bytes(text), into: &output)
        return String(decoding: output, as: UTF8.self)
    }

    func lock(_ name: String, lease: Int64) -> RecordingResponder {
        gateway.post(
            "/v3/lock/lock",
            "{\"name\":\(RecipeFixture.base64(name)),\"lease\":\"\(lease)\"}")
    }

    func delete(_ key: String) {
        gateway.post("/v3/kv/deleterange", "{\"key\":\(RecipeFixture.base64(key))}")
    }

    func isOwned(_ responder: RecordingResponder, key: String) -> Bool {
        responder.body.hasSuffix(",\"key\":\(RecipeFixture.base64(key))}")
    }
}

@Suite(.oneAtATime) struct LockTests {
    @Test("the first client receives the lock, and again with the same lease")
    func givesLock() throws {
        let fixture = try RecipeFixture(leases: [1_000])
        #expect(fixture.isOwned(fixture.lock("l1", lease: 1_000), key: "l1/3e8"))
        #expect(try fixture.contents() == ["l1/3e8"])
        #expect(fixture.isOwned(fixture.lock("l1", lease: 1_000), key: "l1/3e8"))
        #expect(fixture.gateway.member.revision == 2)
        #expect(fixture.gateway.member.openStreams == 0)
    }

    @Test("a client without a lease gets a new one")
    func makesLease() throws {
        let fixture = try RecipeFixture(leases: [])
        #expect(fixture.gateway.post("/v3/lock/lock", "{}").status == 200)
        let leases = fixture.gateway.member.handler.leases.list().leases.map(\.id)
        #expect(leases.count == 1)
        #expect(try fixture.contents() == ["/" + String(leases[0], radix: 16)])
    }

    @Test("other clients wait in order")
    func queuesWaiters() throws {
        let fixture = try RecipeFixture(leases: [1, 2, 3])
        _ = fixture.lock("l", lease: 1)
        let second = fixture.lock("l", lease: 2)
        let third = fixture.lock("l", lease: 3)
        #expect(second.status == nil)
        #expect(fixture.gateway.member.openStreams == 2)
        fixture.delete("l/1")
        #expect(fixture.isOwned(second, key: "l/2"))
        #expect(third.status == nil)
        // The end of the owner's lease deletes its key.
        _ = fixture.gateway.member.handler.leases.revoke(
            LeaseRevokeRequest(id: 2), context: CallContext(),
            address: ReplyAddress(port: fixture.gateway.member.dispatchers.all[0], token: .max))
        fixture.gateway.member.run()
        #expect(fixture.isOwned(third, key: "l/3"))
        #expect(fixture.gateway.member.openStreams == 0)
    }

    @Test("a client that disconnects while it waits leaves the queue")
    func skipsDisconnectedWaiters() throws {
        let fixture = try RecipeFixture(leases: [1, 2, 3])
        _ = fixture.lock("l", lease: 1)
        let second = fixture.lock("l", lease: 2)
        let third = fixture.lock("l", lease: 3)
        second.close()
        fixture.gateway.member.run()
        #expect(try fixture.contents() == ["l/1", "l/3"])
        #expect(third.status == nil)
        #expect(fixture.gateway.member.openStreams == 1)
        fixture.delete("l/1")
        #expect(fixture.isOwned(third, key: "l/3"))
    }

    @Test("a client that is told to retry keeps its key, unless the member has granted the lease")
    func keepsKeyForRetry() throws {
        let fixture = try RecipeFixture(leases: [1, 2])
        _ = fixture.lock("l", lease: 1)
        _ = fixture.campaign(1, "a")
        let waiting = [
            fixture.lock("l", lease: 2), fixture.lock("l", lease: 0), fixture.campaign(2, "b"),
        ]
        fixture.gateway.member.dispatchers.memberStops()
        fixture.gateway.member.run()
        #expect(waiting.allSatisfy { $0.status == 503 })
        #expect(try fixture.contents() == ["e/1=a", "e/2=b", "l/1", "l/2"])
    }

    @Test("every timeout tells the client to retry")
    func timeouts() {
        let errors: [ServerError] = [
            .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost,
        ]
        for error in errors { #expect(GRPCStatus(inRecipe: error).code == .unavailable) }
    }

    @Test("a waiting client whose key is deleted receives an error")
    func reportsDeletedKey() throws {
        let fixture = try RecipeFixture(leases: [1, 2])
        _ = fixture.lock("l", lease: 1)
        let second = fixture.lock("l", lease: 2)
        fixture.delete("l/2")
        #expect(second.status == nil)
        fixture.delete("l/1")
        #expect(second.status == 500)
        #expect(second.body == GatewayFixture.error(2, "mutex: session is expired"))
        #expect(try fixture.contents() == [])
    }

    @Test("unknown leases are rejected with etcd's code")
    func rejectsUnknownLease() throws {
        let fixture = try RecipeFixture(leases: [])
        let response = fixture.lock("l", lease: 9)
        #expect(response.status == 500)
        #expect(response.body == GatewayFixture.error(2, "etcdserver: requested lease not found"))
    }

    @Test("the owner releases the lock")
    func unlocks() throws {
        let fixture = try RecipeFixture(leases: [1])
        _ = fixture.lock("l", lease: 1)
        let response = fixture.gateway.post("/v3/lock/unlock", "{\"key\":\"bC8x\"}")
        #expect(response.status == 200)
        #expect(try fixture.contents() == [])
        let none = fixture.gateway.post("/v3/lock/unlock", "{}")
        #expect(none.status == 500)
        #expect(none.body.contains("etcdserver: key is not provided"))
    }

    @Test("after a timeout the key remains, because the client's retry receives the lock with it")
    func timesOut() throws {
        let fixture = try RecipeFixture(leases: [1])
        let member = fixture.gateway.member
        let (response, _) = fixture.gateway.begin(
            "/v3/lock/lock", [], method: "POST", body: #"{"name":"bA==","lease":"1"}"#)
        member.loop.advanceTime(by: .minutes(1))
        #expect(response.body == GatewayFixture.error(14, "etcdserver: request timed out"))
        #expect(member.registry.count == 0)
        member.run()
        #expect(try fixture.contents() == ["l/1"])
        #expect(fixture.isOwned(fixture.lock("l", lease: 1), key: "l/1"))
    }
}
