//  Versions of the cluster and the database, and downgrades (Protocol/etcd-3.7.md 1 to 3).

import EtcdBackend
import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

/// A member whose cluster has a version.
private struct VersionFixture {
    let replica: ReplicaFixture
    private(set) var role: ApplyRole
    private var index: LogIndex = 0

    init(cluster: String? = "3.7.0", release: SemanticVersion = .etcd37) {
        replica = ReplicaFixture(settings: V3State.Settings(serverVersion: release))
        role = replica.replica.makeApplyRole(v3: replica.v3)
        replica.replica.status.publish(leader: 1, raftState: .leader)
        if let cluster { apply(.clusterVersionSet(cluster)) }
    }

    mutating func apply(_ kind: InternalRaftRequest.Kind) {
        index = index.next
        // The role checks the schema ten times a second.
        run(&role, at: index.rawValue * 1_000, [.entries([.v3(kind, at: index)])])
    }

    mutating func setDowngrade(to target: String?) {
        apply(.downgradeInfoSet(DowngradeInfoSetRequest(enabled: target != nil, ver: target ?? "")))
    }

    var schema: Bytes? {
        replica.v3.backend.get(DatabaseRecords.meta, key: DatabaseRecords.storageVersionKey)
    }

    func check(_ action: DowngradeRequest.DowngradeAction, _ version: String = "")
        -> Result<String, ServerError>
    {
        let request = DowngradeRequest(action: action, version: version)
        return replica.handler.versions.checkDowngrade(request).map(\.version)
    }
}

@Suite("Versions of cluster and database", .oneAtATime)
struct VersionTests {
    @Test("the schema of the database follows the cluster version")
    func schema() {
        var fixture = VersionFixture(cluster: nil)
        #expect(fixture.replica.v3.views.schemaVersion == nil)
        let steps: [(String, String?)] = [
            ("3.5.0", nil), ("3.7.0", "3.7.0"), ("3.6.0", "3.6.0"), ("3.5.0", nil),
            ("3.6.0", "3.6.0"),
        ]
        for (cluster, record) in steps {
            fixture.apply(.clusterVersionSet(cluster))
            #expect(fixture.schema == record.map { Bytes($0) })
            #expect(fixture.replica.v3.views.schemaVersion?.description == cluster)
        }
    }

    @Test("the database of a cluster before 3.5 has no term, until the version is raised")
    func oldSchema() throws {
        var fixture = VersionFixture(cluster: "3.0.0")
        let v3 = fixture.replica.v3
        for (cluster, schema) in [("3.0.0", "3.5.0"), ("3.4.0", nil), ("3.7.0", "3.7.0")] {
            fixture.apply(.clusterVersionSet(cluster))
            try v3.commit()
            #expect(DatabaseRecords.schemaVersion(in: v3.backend)?.description == schema)
            #expect(v3.views.schemaVersion?.description == schema)
            #expect(DatabaseRecords.appliedIndex(in: v3.backend) == v3.appliedIndex)
        }
    }

    @Test("only a lower schema is worth a commit that stops the member")
    func commits() {
        var fixture = VersionFixture(cluster: "3.7.0")
        #expect(fixture.schema == Bytes("3.7.0"))
        #expect(fixture.replica.v3.backend.pendingOperations > 0)
        fixture.apply(.clusterVersionSet("3.6.0"))
        #expect(fixture.schema == Bytes("3.6.0"))
        #expect(fixture.replica.v3.backend.pendingOperations == 0)
    }

    @Test("an impossible migration has etcd's error, and changes nothing")
    func migrations() throws {
        let backend = emptyV3State().backend
        func error(_ version: String, log: SemanticVersion = .etcd35) throws -> String? {
            let target = try #require(SemanticVersion(version))
            do throws(SchemaError) {
                try DatabaseRecords.migrate(backend, to: target, logRequires: log)
                return nil
            } catch {
                return error.description
            }
        }
        #expect(
            try error("3.6.0")
                == "cannot detect storage schema version: missing term information")
        DatabaseRecords.setApplied(3, 2, ConfState(), in: backend)
        #expect(
            try error("3.8.0")
                == "cannot create migration plan: version \"3.8.0\" is not supported")
        #expect(
            try error("4.0.0") == "cannot create migration plan: changing major storage version is "
                + "not supported")
        #expect(DatabaseRecords.schemaVersion(in: backend) == .etcd35)
        #expect(try error("3.7.0") == nil)
        #expect(
            try error("3.6.0", log: .etcd37) == "cannot downgrade storage, WAL contains newer "
                + "entries, as the target version (3.6.0) is lower than the version (3.7.0) "
                + "detected from WAL logs")
        #expect(DatabaseRecords.schemaVersion(in: backend) == .etcd37)
    }

    @Test("a test request for a newer release has no effect from 3.6 on, and stops older members")
    func testRequest() {
        for (release, applied) in [(.etcd36, 2), (.etcd35, 1)] as [(SemanticVersion, LogIndex)] {
            var fixture = VersionFixture(cluster: "3.5.0", release: release)
            fixture.apply(.other(field: 9900, .empty))
            #expect(fixture.replica.v3.appliedIndex == applied)
        }
    }

    @Test("only databases of older releases, and of this one, are accepted")
    func newerSchema() throws {
        let backend = emptyV3State().backend
        DatabaseRecords.setSchema(.etcd37, in: backend)
        let own = SemanticVersion(major: 3, minor: 7, patch: 1)
        try DatabaseRecords.checkSchema(of: backend, own: own)
        #expect {
            try DatabaseRecords.checkSchema(of: backend, own: .etcd36)
        } throws: {
            "\($0)" == "version \"3.7.0\" is not supported"
        }
    }

    @Test("members report the versions of their release")
    func reports() {
        let new = VersionFixture().replica.handler
        #expect(
            Bytes(new.versions.versionJSON()).text
                == #"{"etcdserver":"3.7.0","etcdcluster":"3.7.0","storage":"3.7.0"}"#)
        let status = new.maintenance.statusResponse()
        #expect(status.version == "3.7.0" && status.storageVersion == "3.7.0")
        #expect(status.dbSizeQuota == 2 << 30 && status.downgradeInfo == DowngradeInfo())
        #expect(new.versions.storageVersionText == "3.7.0")

        let old = VersionFixture(cluster: "3.5.0", release: .etcd35).replica.handler
        #expect(
            Bytes(old.versions.versionJSON()).text
                == #"{"etcdserver":"3.5.0","etcdcluster":"3.5.0"}"#)
        let oldStatus = old.maintenance.statusResponse()
        #expect(oldStatus.storageVersion.isEmpty && oldStatus.downgradeInfo == nil)

        // A release without the record, as its own schema has none.
        let mixed = VersionFixture(cluster: "3.5.0").replica.handler
        #expect(mixed.maintenance.statusResponse().storageVersion == "3.5.0")
        #expect(mixed.versions.storageVersionText.isEmpty)
    }
}

@Suite("Downgrade requests", .oneAtATime)
struct DowngradeRequestTests {
    @Test(
        "a target is accepted if it is one minor version below the cluster",
        arguments: [
            ("3.6", .success("3.7")), ("3.6.9", .success("3.7")),
            ("3.7", .failure(.invalidDowngradeTarget)), ("3.5", .failure(.invalidDowngradeTarget)),
            ("2.6.0", .failure(.invalidDowngradeTarget)),
            ("", .failure(.wrongDowngradeVersionFormat)),
            ("3", .failure(.wrongDowngradeVersionFormat)),
            ("3.6.0.1", .failure(.wrongDowngradeVersionFormat)),
        ] as [(String, Result<String, ServerError>)])
    func targets(_ target: String, _ expected: Result<String, ServerError>) {
        let fixture = VersionFixture()
        #expect(fixture.check(.validate, target) == expected)
        #expect(fixture.check(.enable, target) == expected)
    }

    @Test("only one downgrade can be in progress, and the cluster must have a version")
    func state() {
        var fixture = VersionFixture(cluster: nil)
        #expect(fixture.check(.validate, "3.6") == .failure(.clusterVersionUnavailable))
        fixture.apply(.clusterVersionSet("3.7.0"))
        fixture.setDowngrade(to: "3.6.0")
        #expect(fixture.replica.handler.v3.downgrade.target == .etcd36)
        #expect(fixture.check(.enable, "3.6") == .failure(.downgradeInProgress))
        #expect(
            fixture.replica.handler.maintenance.statusResponse().downgradeInfo
                == DowngradeInfo(enabled: true, targetVersion: "3.6.0"))
        #expect(fixture.check(.cancel) == .success("3.7"))
        #expect(
            fixture.replica.handler.versions.changesDowngrade(DowngradeRequest(action: .cancel)))
    }

    @Test("cancelling a downgrade that is not in progress is an error only in release 3.5")
    func needlessEnd() {
        let new = VersionFixture()
        #expect(new.check(.cancel) == .success("3.7"))
        #expect(!new.replica.handler.versions.changesDowngrade(DowngradeRequest(action: .cancel)))
        let old = VersionFixture(cluster: "3.5.0", release: .etcd35)
        #expect(old.check(.cancel) == .failure(.noInflightDowngrade))
        #expect(old.check(.validate, "3.4") == .success("3.5.0"))
    }

    @Test("an unknown action is rejected")
    func unknownAction() {
        let request = DowngradeRequest(action: DowngradeRequest.DowngradeAction(rawValue: 9))
        let handler = VersionFixture().replica.handler
        guard case .failure(.unknownMethod) = handler.versions.startDowngrade(request) else {
            Issue.record("accepted")
            return
        }
    }
}
