//  Backups: their content, and directories restored from them.

import Crypto
import EtcdBackend
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdToolSupport
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdTools

@Suite(.oneAtATime) struct SnapshotTests {
    private let place: ToolDirectory

    init() throws { place = ToolDirectory() }

    private var backup: String { "\(place.root)/backup.db" }

    /// A database with its digest at the end, as members send it.
    private func makeBackup(keys: Int) throws {
        try place.makeDatabase("\(place.root)/plain.db", keys: keys)
        let image = try place.bytes("\(place.root)/plain.db")
        try place.files.write(image + Array(SHA256.hash(data: image)), to: backup)
    }

    private func restore(
        _ source: String? = nil, skipsDigest: Bool = false, bump: UInt64 = 0, isAlone: Bool = false
    ) async throws -> DataDirectory {
        let initialCluster = try InitialCluster(
            name: "a",
            cluster: "a=http://127.0.0.1:2380" + (isAlone ? "" : ",b=http://127.0.0.1:2381"),
            token: "t",
            peerURLs: "http://127.0.0.1:2380")
        try await SnapshotRestore(
            source: source ?? backup, members: .given(initialCluster),
            skipsDigest: skipsDigest, givenBump: bump > 0 ? bump : nil
        ).run(into: RestoreTarget(place.data))
        return place.data
    }

    @Test("The status counts keys and has the last revision, with and without a digest")
    func status() throws {
        try makeBackup(keys: 5)
        let status = try SnapshotStatus(of: backup)
        #expect(status.revision == 6)
        #expect(status.totalKeys == 5)
        #expect(status.version == nil)
        #expect(try SnapshotStatus(of: "\(place.root)/plain.db") == status)
    }

    @Test("The status has the release of the schema, and counts no deleted keys")
    func versionedStatus() throws {
        let path = "\(place.root)/plain.db"
        try place.makeDatabase(path, keys: 5)
        let backend = try Backend.open(
            path: path, in: place.files, buckets: V3State.buckets, settings: Backend.Settings())
        DatabaseRecords.setSchema(.etcd37, in: backend)
        var deleted: [UInt8] = []
        KeyValue(key: Bytes("key0")).encode(into: &deleted)
        backend.put(
            StoreBuckets.key,
            key: RevisionKey(Revision(main: 7, sub: 0), isTombstone: true).bytes,
            value: Bytes(deleted))
        try backend.commit()
        let busy = #expect(throws: ToolError.self) { try SnapshotStatus(of: path) }
        #expect(busy?.exitCode == 2)
        #expect(busy?.message.hasPrefix("failed to open database: ") == true)
        backend.close()
        let status = try SnapshotStatus(of: path)
        #expect(status.totalKeys == 4)
        #expect(status.revision == 7)
        #expect("\(status.version.map { "\($0)" } ?? "")" == "3.7.0")
    }

    @Test("The status of a corrupted file names the pages")
    func corruptedStatus() throws {
        try makeBackup(keys: 500)
        let size = try place.bytes(backup).count
        // Page 4 is the first after meta pages, free list and first root.
        for page in 4..<size / 4096 { try place.corrupt(backup, at: page * 4096 + 8) }
        let error = #expect(throws: ToolError.self) { try SnapshotStatus(of: backup) }
        #expect(error?.message.contains("snapshot file integrity check failed") == true)
        #expect(error?.message.contains("page") == true)
    }

    @Test("The status of a file with a wrong digest is an error, as its restore is")
    func statusWithWrongDigest() throws {
        try makeBackup(keys: 5)
        try place.corrupt(backup, at: try place.bytes(backup).count - 1)
        let error = #expect(throws: ToolError.self) { try SnapshotStatus(of: backup) }
        #expect(error?.message.contains("sha256 at the end of \(backup) does not match") == true)
    }

    @Test("A restored directory is a member of the new cluster, with all keys")
    func restored() async throws {
        try makeBackup(keys: 5)
        let directory = try await restore()
        let survey = try DataDirectoryInspection(directory)
        #expect(survey.findings.isEmpty)
        #expect(survey.log?.lastIndex == 2)
        #expect(survey.snapshot?.metadata.index == 2)
        #expect(survey.database?.revision == 6)
        #expect(survey.database?.applied == 2)
        let opened = try Bootstrap.open(directory, in: place.files)
        defer { opened.wal.close() }
        let cluster = try Bootstrap.restoreState(of: opened, into: V2State())
        #expect(cluster.members.count == 2)
        #expect(opened.snapshotMetadata.confState.voters == cluster.members.map(\.id))
        #expect(opened.clusterID == clusterID(of: cluster.members.map(\.id)))
        #expect(opened.hardState.commit == 2)
    }

    @Test("A raised revision is the start of history", arguments: [UInt64(1), 1_000_000_000])
    func bump(_ amount: UInt64) async throws {
        try makeBackup(keys: 5)
        let directory = try await restore(bump: amount)
        let backend = try Backend.open(
            path: directory.database, in: place.files, buckets: V3State.buckets,
            settings: Backend.Settings())
        defer { backend.close() }
        let store = try MVCCStore.open(backend: backend)
        #expect(store.reader.currentRevision == 6 + Int64(amount))
        #expect(store.reader.compactRevision == 6 + Int64(amount))
        while !store.compactStep(limit: 100) {}
        try backend.commit()
        #expect(store.reader.currentRevision == 6 + Int64(amount))
        #expect(backend.get(StoreBuckets.meta, key: Bytes("finishedCompactRev")) != nil)
        // As in etcd, the record of the raised revision remains.
        let again = try MVCCStore.open(backend: backend)
        #expect(again.reader.currentRevision == 6 + Int64(amount))
    }

    @Test("A revision that cannot be raised is rejected, and no files remain")
    func bumpTooFar() async throws {
        try makeBackup(keys: 1)
        await #expect(throws: ToolError.self) { try await restore(bump: UInt64.max) }
        #expect(try place.files.info(place.data.root) == nil)
    }

    @Test("A wrong or missing digest and invalid files are rejected, and no files remain")
    func rejections() async throws {
        try makeBackup(keys: 5)
        let whole = try place.bytes(backup)
        let cut = "\(place.root)/cut.db"
        let cases: [([UInt8], Bool, String)] = [
            (Array(whole.dropLast(32)), false, "snapshot missing hash but --skip-hash-check=false"),
            (Array(whole.dropLast(33)), false, "snapshot missing hash but --skip-hash-check=false"),
            (whole.dropLast(1) + [whole.last! ^ 1], false, "expected sha256 ["),
            ([whole[0] ^ 1] + whole.dropFirst(), false, "expected sha256 ["),
            ([UInt8](repeating: 0, count: 4096 + 32), true, "no valid meta page"),
            (Array(whole.prefix(512 * 9)), true, "bytes long instead of"),
            ([], true, "is empty"),
        ]
        for (content, skips, message) in cases {
            try place.files.write(content, to: cut)
            let error = await #expect(throws: ToolError.self) {
                try await restore(cut, skipsDigest: skips)
            }
            #expect(error?.message.contains(message) == true, "\(String(describing: error))")
            #expect(try place.files.info(place.data.root) == nil)
        }
    }

    @Test("A copy of a database file can be restored without a digest")
    func withoutDigest() async throws {
        try makeBackup(keys: 5)
        let directory = try await restore("\(place.root)/plain.db", skipsDigest: true)
        #expect(try DataDirectoryInspection(directory).findings.isEmpty)
    }

    @Test(
        "A restore from a data directory applies its WAL, unless other members may get a copy",
        arguments: [true, false])
    func withWAL(isAlone: Bool) async throws {
        let origin = DataDirectory(root: "\(place.root)/crashed", walDirectory: "")
        let opened = try Bootstrap.create(
            origin, in: place.files, localID: ToolDirectory.local.id, clusterID: 1,
            initialMembers: ToolDirectory.initialMembers)
        // The database has three revisions, the last from entry 6.
        try place.makeDatabase(origin.database, keys: 3, applied: 6)
        for index in 4..<UInt64(9) {
            var data: [UInt8] = []
            InternalRaftRequest(
                header: RequestHeader(id: index), kind: .put(PutRequest(key: Bytes("\(index)")))
            ).encode(into: &data)
            try opened.wal.append(
                entries: [Entry(term: 2, index: LogIndex(index), data: Bytes(data))],
                hardState: HardState(term: 2, vote: .none, commit: 3), mustSync: true)
        }
        opened.wal.close()
        let log = try place.files.list(origin.wal).map { try place.bytes("\(origin.wal)/\($0)") }
        let survey = try await DataDirectoryInspection(
            restore(origin.database, skipsDigest: true, isAlone: isAlone))
        #expect(survey.findings.isEmpty)
        #expect(survey.database?.revision == (isAlone ? 6 : 4))
        let after = try place.files.list(origin.wal).map { try place.bytes("\(origin.wal)/\($0)") }
        #expect(after == log)
    }

    @Test("A database can be restored beside an unreadable WAL, with a raised revision")
    func withCorruptedWAL() async throws {
        try place.makeMember(entries: 10, commit: 8)
        let root = "\(place.root)/crashed"
        try place.files.rename(place.data.root, to: root)
        let database = "\(root)/member/snap/db"
        try place.makeDatabase(database, keys: 3)
        let restored = try await restore(database, skipsDigest: true, isAlone: true)
        let survey = try DataDirectoryInspection(restored)
        #expect(survey.findings.isEmpty)
        #expect(survey.database?.revision == 1_000_000_004)
    }

    @Test("Existing files are not overwritten")
    func occupied() async throws {
        try makeBackup(keys: 5)
        try place.files.createDirectory(place.data.root, permissions: 0o700)
        try place.files.write([1], to: "\(place.data.root)/mine")
        let message = "data-dir \"\(place.data.root)\" not empty or could not be read"
        await #expect(throws: ToolError(message)) { try await restore() }
        #expect(try place.files.list(place.data.root) == ["mine"])
    }

    @Test("The hash of a file is equal to that of an open store")
    func hashKV() throws {
        try makeBackup(keys: 5)
        let result = try HashKV.compute(backup, revision: 0)
        #expect(result.values.map(\.json) == ["hash", "hashRevision", "compactRevision"])
        #expect(result.values[1].value == .number(6))
        #expect(result.values[2].value == .number(-1))
        let earlier = try HashKV.compute(backup, revision: 4)
        #expect(earlier.values[0].value != result.values[0].value)
        let future = ToolError("mvcc: required revision is a future revision")
        #expect(throws: future) { try HashKV.compute(backup, revision: 7) }
    }

    @Test(
        "Invalid clusters are rejected with etcd's texts",
        arguments: [
            ("x", "a=http://h:1", "http://h:1", "couldn't find local name \"x\""),
            ("a", "a", "http://h:1", "URL scheme must be http, https, unix, or unixs"),
            ("a", "a=http://h:1", "h:1", "URL scheme must be http, https, unix, or unixs"),
            (
                "a", "a=http://127.0.0.1:1", "http://127.0.0.1:2",
                "--initial-cluster has a=http://127.0.0.1:1 but missing from"
            ),
            (
                "a", "a=http://127.0.0.1:1", "http://127.0.0.1:1,http://127.0.0.1:2",
                "--initial-advertise-peer-urls has http://127.0.0.1:2 but missing from"
            ),
            ("a", "a=http://h:1,b=http://h:1", "http://h:1", "has duplicate url"),
        ])
    func clusters(_ name: String, _ cluster: String, _ urls: String, _ message: String) {
        let error = #expect(throws: ToolError.self) {
            try InitialCluster(name: name, cluster: cluster, token: "t", peerURLs: urls)
        }
        #expect(error?.message.contains(message) == true, "\(String(describing: error))")
    }
}
