//  The membership in the database, compared with that in a snapshot of the Raft log.

import EtcdBackend
import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Database records", .oneAtATime)
struct DatabaseRecordsTests {
    private let backend: Backend
    private let old = Cluster(
        members: [Member(id: 1, peerURLs: ["http://old:1"])], removed: [9], version: "3.4.0")

    init() throws {
        let disk = SimulatedDisk()
        try disk.createDirectory("/data", permissions: 0o700)
        backend = try Backend.open(
            path: "/data/db", in: disk, buckets: V3State.buckets, settings: Backend.Settings())
    }

    private var membership: Cluster { DatabaseRecords.membership(in: backend, otherwise: old) }

    @Test("applied changes have precedence over an older snapshot, or none")
    func membershipOfDatabase() {
        let members = [
            Member(id: 1, peerURLs: ["http://a:1"], name: "a", clientURLs: ["http://a:2"]),
            Member(id: 0xbeef, peerURLs: ["http://b:1"], isLearner: true),
        ]
        for member in members { DatabaseRecords.set(member, in: backend) }
        DatabaseRecords.set(Member(id: 0xdead, peerURLs: ["http://c:1"]), in: backend)
        DatabaseRecords.remove(0xdead, from: backend)
        DatabaseRecords.setClusterVersion("3.6.0", in: backend)
        let expected = Cluster(members: members, removed: [0xdead], version: "3.6.0")
        #expect(membership == expected)
        #expect(DatabaseRecords.membership(in: backend, otherwise: Cluster()) == expected)
    }

    @Test("a member left by an old restore is removed when any member announces itself")
    func leftBehind() {
        let fixture = ReplicaFixture()
        let local = Member(id: 1, peerURLs: ["http://a:1"], name: "a", clientURLs: ["http://a:2"])
        for member in [local, Member(id: 0xdead, peerURLs: ["http://c:1"])] {
            DatabaseRecords.set(member, in: fixture.v3.backend)
        }
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let announcement = V2Request(
            method: .put, path: ClusterRecords.attributesPath(1),
            value: Bytes(local.attributesJSON))
        run(&role, at: 0, [.entries([.v2(announcement, at: 1)])])
        let membership = DatabaseRecords.membership(in: fixture.v3.backend, otherwise: Cluster())
        #expect(membership == Cluster(members: [local], removed: [0xdead]))
    }

    @Test("without records, the membership of the snapshot applies")
    func membershipOfSnapshot() {
        #expect(membership == old)
        DatabaseRecords.setClusterVersion("3.5.0", in: backend)
        #expect(membership == Cluster(members: old.members, removed: [9], version: "3.5.0"))
    }
}
