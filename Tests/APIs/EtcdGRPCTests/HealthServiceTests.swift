//  The health service for probes and load balancers.

import EtcdProto
import EtcdRequestDispatch
import LoneMember
import NIOEmbedded
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite("Health service", .oneAtATime)
struct HealthServiceTests {
    private static let head = ":status: 200, content-type: application/grpc"

    @Test("the server is serving, and other names are unknown")
    func check() throws {
        let client = try GRPCTestClient(HealthService().methods)
        #expect(
            try client.call("/grpc.health.v1.Health/Check", [])
                == [Self.head, "message 0801", "grpc-status: 0 end"])
        #expect(
            try client.call("/grpc.health.v1.Health/Check", [10, 1, 120], stream: 3)
                == [Self.head + ", grpc-status: 5, grpc-message: unknown service end"])
        #expect(
            try client.call("/grpc.health.v1.Health/List", [], stream: 5)
                == [Self.head, "message 0a0412020801", "grpc-status: 0 end"])
    }

    @Test("a watcher receives changes until it disconnects")
    func watch() throws {
        let service = HealthService()
        let client = try GRPCTestClient(service.methods)
        #expect(
            try client.call("/grpc.health.v1.Health/Watch", []) == [Self.head, "message 0801"])
        #expect(
            try client.call("/grpc.health.v1.Health/Watch", [10, 1, 120], stream: 3)
                == [Self.head, "message 0803"])
        service.set(nil, for: .writes, .silent)
        #expect(try client.responses().isEmpty)
        service.set("the disk is full", for: .writes, .silent)
        // Clearing a different cause does not change the status.
        service.set(nil, for: .defragmentation, .silent)
        #expect(try client.responses() == ["message 0802"])
        #expect(
            try client.call("/grpc.health.v1.Health/Check", [], stream: 5)[1] == "message 0802")
        try client.reset(1)
        service.set(nil, for: .writes, .silent)
        #expect(try client.responses().isEmpty)
    }

    @Test("reports NOT_SERVING during a defragmentation, if enabled")
    func defragmentation() throws {
        let fixture = try ServiceFixture()
        let stream = try fixture.begin("/grpc.health.v1.Health/Watch", HealthCheckRequest())
        func statuses() throws -> [HealthCheckResponse.ServingStatus] {
            fixture.member.run()
            return try fixture.client.take(HealthCheckResponse.self, stream: stream).map(\.status)
        }
        func defragment() throws {
            _ = try fixture.begin("/etcdserverpb.Maintenance/Defragment", DefragmentRequest())
        }
        #expect(try statuses() == [.serving])
        try defragment()
        #expect(try statuses().isEmpty)
        fixture.health.followDefragmentation(of: fixture.member.handler, logger: .silent)
        try defragment()
        #expect(try statuses() == [.notServing, .serving])
    }

    @Test("learners are healthy")
    func learner() throws {
        let client = try GRPCTestClient(
            HealthService().methods, memberStatus: TestMemberStatus(isLearner: true))
        #expect(try client.call("/grpc.health.v1.Health/Check", []).last == "grpc-status: 0 end")
    }
}
