//  Migrations of a stopped member's database: `migrate`.

import EtcdBackend
import EtcdDataDirectory
import EtcdMVCC
import EtcdProto
import EtcdStateMachine
import EtcdToolSupport
import EtcdWAL
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdTools

@Suite(.oneAtATime) struct StorageMigrationTests {
    private let place = ToolDirectory()

    init() throws {
        try place.makeMember(entries: 0, commit: 3)
        try place.makeDatabase(place.data.database, keys: 1)
        try withDatabase { backend in
            backend.put(
                StoreBuckets.meta, key: Bytes("term"), value: Bytes([0, 0, 0, 0, 0, 0, 0, 2]))
            try backend.commit()
        }
    }

    private func withDatabase<Value>(_ body: (Backend) throws -> Value) throws -> Value {
        let backend = try Backend.open(
            path: place.data.database, in: place.files, buckets: V3State.buckets,
            settings: Backend.Settings())
        defer { backend.close() }
        return try body(backend)
    }

    private var record: String? {
        get throws {
            try withDatabase { $0.get(StoreBuckets.meta, key: Bytes("storageVersion"))?.text }
        }
    }

    private func migrate(to version: SemanticVersion, isForced: Bool = false) throws {
        try StorageMigration.migrate(place.data, to: version, isForced: isForced)
    }

    @Test("The database gets the schema of the target, which 3.5 does not record")
    func migrations() throws {
        let steps: [(SemanticVersion, String?)] = [
            (.etcd37, "3.7.0"), (.etcd37, "3.7.0"), (.etcd36, "3.6.0"), (.etcd35, nil),
        ]
        for (version, expected) in steps {
            try migrate(to: version)
            #expect(try record == expected)
        }
    }

    @Test("A WAL for a newer release prevents a migration that is not forced")
    func newerLog() throws {
        try migrate(to: .etcd37)
        var content: [UInt8] = []
        DowngradeVersionTestRequest(ver: "3.6.0").encode(into: &content)
        var data: [UInt8] = []
        InternalRaftRequest(
            header: RequestHeader(id: 1), kind: .other(field: 9900, Bytes(content))
        ).encode(into: &data)
        let opened = try Bootstrap.open(place.data, in: place.files)
        try opened.wal.append(
            entries: [Entry(term: 2, index: 4, data: Bytes(data))],
            hardState: HardState(term: 2, vote: .none, commit: 4), mustSync: true)
        opened.wal.close()
        #expect {
            try migrate(to: .etcd35)
        } throws: {
            ($0 as? ToolError)?.message.hasPrefix(
                "cannot downgrade storage, WAL contains newer entries") == true
        }
        #expect(try record == "3.7.0")
        try migrate(to: .etcd36)
        #expect(try record == "3.6.0")
        try migrate(to: .etcd35, isForced: true)
        #expect(try record == nil)
    }

    @Test(
        "An invalid target version has etcd's error",
        arguments: [
            ("3.6.0", "wrong target version format, expected \"X.Y\", got \"3.6.0\""),
            ("3", "wrong target version format, expected \"X.Y\", got \"3\""),
            ("3.4", "target version \"3.4\" not supported. Minimal \"3.5\""),
            (
                "3.x",
                "failed to parse target version: strconv.ParseInt: parsing \"x\": invalid syntax"
            ),
        ])
    func targets(_ text: String, _ message: String) {
        #expect(throws: ToolError(message)) { try StorageMigration.version(text) }
    }
}
