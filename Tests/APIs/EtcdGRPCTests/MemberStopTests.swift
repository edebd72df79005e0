//  Calls that are still open when the member stops. Clients of etcd retry after Unavailable, but
//  not after most other codes.

import EtcdProto
import EtcdRequestDispatch
import HTTPTestSupport
import LoneMember
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite("Calls while the member stops", .oneAtATime, .timeLimit(.minutes(1)))
struct MemberStopTests {
    @Test(
        "open streams fail as unavailable, and so do later ones",
        arguments: [
            "/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive",
            "/grpc.health.v1.Health/Watch",
        ])
    func streams(path: String) throws {
        let fixture = try ServiceFixture()
        func open() throws {
            let stream = fixture.newStream()
            try fixture.client.open(path, stream: stream)
            try fixture.client.data(
                GRPCTestClient.framed([]), stream: stream, ends: path.contains("Health"))
            fixture.member.run()
        }
        func failures() throws -> Int {
            fixture.member.run()
            return try fixture.client.responses().count { $0.contains("grpc-status: 14") }
        }
        try open()
        #expect(try failures() == 0)
        fixture.member.dispatchers.memberStops()
        #expect(try failures() == 1)
        try open()
        #expect(try failures() == 1)
        #expect(fixture.member.openStreams == 0)
    }

    @Test("requests are served until the end")
    func requests() throws {
        let fixture = try ServiceFixture()
        fixture.member.dispatchers.memberStops()
        #expect(try fixture.put("a")?.header?.revision == 2)
    }

    @Test("waits for locks and elections fail as unavailable, and keep their place for a retry")
    func recipes() throws {
        let fixture = try RecipeFixture(leases: [1, 2])
        _ = fixture.lock("l", lease: 1)
        _ = fixture.campaign(1, "a")
        let waiting = [fixture.lock("l", lease: 2), fixture.campaign(2, "b")]
        let observer = fixture.gateway.post("/v3/election/observe", "{\"name\":\"ZQ==\"}")
        #expect(waiting.map(\.status) == [nil, nil])
        fixture.gateway.member.dispatchers.memberStops()
        fixture.gateway.member.run()
        #expect(waiting.map(\.status) == [503, 503])
        #expect(observer.body.contains("code\":14"))
        #expect((waiting + [observer]).allSatisfy { $0.isFinished })
        #expect(try fixture.contents() == ["e/1=a", "e/2=b", "l/1", "l/2"])
    }
}
