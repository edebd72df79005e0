//  Versions and downgrades over gRPC.

import EtcdProto
import EtcdRequests
import EtcdStateMachine
import LoneMember
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite("Maintenance service", .oneAtATime)
struct MaintenanceServiceTests {
    private static let path = "/etcdserverpb.Maintenance/"
    private let fixture: ServiceFixture

    init() throws {
        fixture = try ServiceFixture()
        fixture.member.setClusterVersion("3.7.0")
    }

    private func downgrade(_ action: DowngradeRequest.DowngradeAction, _ version: String = "")
        throws -> String?
    {
        let responses: [DowngradeResponse] = try fixture.call(
            Self.path + "Downgrade", DowngradeRequest(action: action, version: version))
        return responses.first?.version
    }

    @Test("responses to downgrade requests contain the cluster version before the change")
    func downgrades() throws {
        let state = fixture.member.handler.v3
        #expect(try downgrade(.validate, "3.6") == "3.7")
        #expect(try downgrade(.cancel) == "3.7")
        #expect(!state.downgrade.isEnabled)
        #expect(try downgrade(.enable, "3.6") == "3.7")
        #expect(state.downgrade.target == .etcd36)
        #expect(
            try fixture.failure(Self.path + "Downgrade", DowngradeRequest(version: "3.6"))
                == "grpc-status: 9, grpc-message: etcdserver: cluster has a downgrade job in "
                + "progress end")
        #expect(try downgrade(.cancel) == "3.7")
        #expect(!state.downgrade.isEnabled)
    }

    @Test("every message of a backup contains the storage version")
    func snapshot() throws {
        // The first request also migrates the database.
        _ = try fixture.put("a")
        let parts: [SnapshotResponse] = try fixture.call(Self.path + "Snapshot", SnapshotRequest())
        #expect(!parts.isEmpty && parts.allSatisfy { $0.version == "3.7.0" })
    }
}
