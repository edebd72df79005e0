//  The Lease service over gRPC.

import EtcdFrontEnd
import EtcdHTTPServer
import EtcdProto
import HTTPTestSupport
import LoneMember
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC
@testable import EtcdRequests
@testable import EtcdServer

@Suite("Lease service", .oneAtATime, .timeLimit(.minutes(1)))
struct LeaseServiceTests {
    private static let prefix = "/etcdserverpb.Lease/"

    @Test("a lease is granted, listed, attached to a key and revoked")
    func life() throws {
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

    @Test("renewals receive responses in order, also for unknown leases")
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

    @Test("renewals run side by side, and their responses keep the order")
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
