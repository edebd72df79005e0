//  The Lease service over gRPC.

import EtcdHTTPServer
import EtcdLease
import EtcdProto
import EtcdRequestDispatch
import EtcdStateMachine
import HTTPTestSupport
import LoneMember
import NIOCore
import NIOEmbedded
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC
@testable import EtcdReplica
@testable import EtcdRequests

@Suite("Lease service", .oneAtATime, .timeLimit(.minutes(1)))
struct LeaseServiceTests {
    private static let prefix = "/etcdserverpb.Lease/"

    @Test("a lease is granted, listed, attached to a key and revoked")
    func lifecycle() throws {
        let fixture = try ServiceFixture()
        let granted: [LeaseGrantResponse] = try fixture.call(
            Self.prefix + "LeaseGrant", LeaseGrantRequest(ttl: 60, id: 7))
        #expect(granted[0].id == 7)
        #expect(granted[0].ttl == 60)
        #expect(granted[0].header?.raftTerm == 2)
        #expect(
            try fixture.failure(Self.prefix + "LeaseGrant", LeaseGrantRequest(ttl: 60, id: 7))
                == "grpc-status: 9, grpc-message: etcdserver: lease already exists end")
        _ = try fixture.put("a", lease: 7)
        let listed: [LeaseLeasesResponse] = try fixture.call(
            Self.prefix + "LeaseLeases", LeaseLeasesRequest())
        #expect(listed[0].leases == [LeaseStatus(id: 7)])
        let left: [LeaseTimeToLiveResponse] = try fixture.call(
            Self.prefix + "LeaseTimeToLive", LeaseTimeToLiveRequest(id: 7, keys: true))
        #expect(left[0].grantedTTL == 60)
        #expect(left[0].keys == [Bytes("a")])
        let _: [LeaseRevokeResponse] = try fixture.call(
            Self.prefix + "LeaseRevoke", LeaseRevokeRequest(id: 7))
        let revoked: [LeaseTimeToLiveResponse] = try fixture.call(
            Self.prefix + "LeaseTimeToLive", LeaseTimeToLiveRequest(id: 7))
        #expect(revoked[0].ttl == -1)
        #expect(revoked[0].header?.clusterID == 0xc1)
        #expect(
            try fixture.failure(Self.prefix + "LeaseRevoke", LeaseRevokeRequest(id: 7))
                == "grpc-status: 5, grpc-message: etcdserver: requested lease not found end")
    }

    @Test("keep-alives receive responses in order, also for unknown leases")
    func keepAlive() throws {
        let fixture = try ServiceFixture()
        let _: [LeaseGrantResponse] = try fixture.call(
            Self.prefix + "LeaseGrant", LeaseGrantRequest(ttl: 60, id: 7))
        let stream = fixture.newStream()
        try fixture.client.open(Self.prefix + "LeaseKeepAlive", stream: stream)
        let requests = [7, 8, 7].map { LeaseKeepAliveRequest(id: $0) }
        try fixture.client.data(
            requests.flatMap { GRPCTestClient.framed(ServiceFixture.bytes($0)) }, stream: stream,
            ends: true)
        fixture.member.run()
        let responses: [LeaseKeepAliveResponse] = try fixture.client.take(stream: stream)
        #expect(responses.map(\.id) == [7, 8, 7])
        #expect(responses.map(\.ttl) == [60, 0, 60])
        #expect(fixture.member.dispatchers.all[0].waiterCount == 0)
    }

    /// Lets four seconds pass in which the member applies nothing, and then lets it catch up.
    /// Returns the seconds that lease 7 has left.
    private func stall(_ member: LoneMember) throws -> Int64? {
        let clock = try #require(member.handler.clock as? ManualClock)
        member.loop.run()
        clock.advance(milliseconds: 4_000)
        member.loop.advanceTime(by: .seconds(4))
        member.run()
        return member.handler.v3.lessor.timeToLive(7, withKeys: false, now: clock.monotonic())?.ttl
    }

    @Test("the TTL of a keep-alive that has waited behind another one counts from its response")
    func heldResponse() throws {
        let fixture = try GatewayFixture()
        fixture.post("/v3/lease/grant", "{\"ID\":\"7\",\"TTL\":\"60\"}")
        fixture.member.handler.status.publish(leadsUntil: Instant(nanoseconds: .max))
        let (responder, sink) = try #require(fixture.open("/v3/lease/keepalive"))
        _ = sink.receive(ByteBuffer(string: "{\"ID\":\"8\"}{\"ID\":\"7\"}{\"ID\":\"7\"}"))
        #expect(try stall(fixture.member) == 60)
        let responses = responder.body.split(separator: "\n")
        #expect(responses.map { $0.contains("\"TTL\":\"60\"") } == [false, true, true])
    }

    /// Requests lease 7, and returns the stream of the call.
    private func beginGrant(ttl: Int64, _ fixture: ServiceFixture) throws -> Int {
        let stream = fixture.newStream()
        try fixture.client.open(Self.prefix + "LeaseGrant", stream: stream)
        let request = ServiceFixture.bytes(LeaseGrantRequest(ttl: ttl, id: 7))
        try fixture.client.data(GRPCTestClient.framed(request), stream: stream, ends: true)
        return stream
    }

    @Test("the TTL of a slow grant counts from its response")
    func slowGrant() throws {
        let fixture = try ServiceFixture()
        // The member begins to serve leases with its first entry.
        _ = try fixture.put("a")
        let stream = try beginGrant(ttl: 60, fixture)
        #expect(try stall(fixture.member) == 60)
        let responses: [LeaseGrantResponse] = try fixture.client.take(stream: stream)
        #expect(responses.map(\.ttl) == [60])
    }

    @Test(
        "a slow grant that cannot be renewed reports the remaining TTL",
        arguments: [60, 5] as [Int64])
    func slowGrantWithoutLeader(ttl: Int64) throws {
        let fixture = try ServiceFixture()
        let stream = try beginGrant(ttl: ttl, fixture)
        fixture.member.handler.status.publish(leader: .none, raftState: .follower)
        _ = try stall(fixture.member)
        fixture.member.loop.advanceTime(by: .seconds(2))
        let responses: [LeaseGrantResponse] = try fixture.client.take(stream: stream)
        #expect(responses.map(\.ttl) == (ttl == 60 ? [53] : []))
    }

    @Test("a JSON stream wraps an error before its first message, unless the request is invalid")
    func firstError() throws {
        let fixture = try GatewayFixture()
        fixture.member.handler.status.publishStopping()
        let (failed, sink) = try #require(fixture.open("/v3/lease/keepalive"))
        _ = sink.receive(ByteBuffer(string: "{\"ID\":\"7\"}"))
        #expect(failed.status == 503 && failed.isFinished)
        #expect(
            failed.body == "{\"error\":{\"code\":14,\"message\":\"etcdserver: server stopped\"}}\n")
        let invalid = fixture.post("/v3/election/observe", "{\"name\":1}")
        #expect(invalid.status == 400 && invalid.body.hasPrefix("{\"code\":3,"))
    }

    @Test("keep-alives run concurrently, and their responses keep the order")
    func keepAliveOrder() throws {
        let fixture = try GatewayFixture()
        fixture.post("/v3/lease/grant", "{\"ID\":\"7\",\"TTL\":\"60\"}")
        let (responder, sink) = try #require(fixture.open("/v3/lease/keepalive"))
        _ = sink.receive(ByteBuffer(string: "{\"ID\":\"7\"}{\"ID\":\"8\"}"))
        let dispatcher = fixture.member.dispatchers.all[0]
        #expect(dispatcher.waiterCount == 2)
        responder.becomeWritable()
        #expect(dispatcher.waiterCount == 2)
        fixture.member.run()
        let responses = responder.body.split(separator: "\n")
        #expect(responses.map { $0.contains("\"ID\":\"7\"") } == [true, false])
        #expect(dispatcher.waiterCount == 0)
        sink.complete()
        #expect(responder.isFinished)
    }
}
