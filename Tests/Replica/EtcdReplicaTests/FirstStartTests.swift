//  The files of a new member, after crashes and with missing parts.

import EtcdBackend
import EtcdMembership
import EtcdWAL
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("First start of a replica", .oneAtATime)
struct FirstStartTests {
    private static let initialMembers = ClusterFormation.initialMembers(
        [("a", "http://a:1"), ("b", "http://b:1"), ("c", "http://c:1")], token: "t")

    private let disk = SimulatedDisk()
    private let directory = DataDirectory(root: "/data", walDirectory: "/log/wal")

    private func create(initialMembers: [Member] = FirstStartTests.initialMembers) throws
        -> OpenedWAL
    {
        try Bootstrap.create(
            directory, in: disk, localID: FirstStartTests.initialMembers[0].id, clusterID: 7,
            initialMembers: initialMembers, segmentBytes: 4_096)
    }

    private func open() throws -> OpenedWAL {
        try Bootstrap.open(directory, in: disk, segmentBytes: 4_096)
    }

    /// Creates a database like the apply role.
    private func makeDatabase(applied: LogIndex) throws {
        try disk.createDirectory(directory.snapshots, permissions: 0o700)
        let backend = try Backend.open(
            path: directory.database, in: disk, buckets: V3State.buckets,
            settings: Backend.Settings())
        DatabaseRecords.setApplied(applied, 1, ConfState(), in: backend)
        try backend.commit()
        backend.close()
    }

    @Test("a WAL contains the initial members as soon as it exists", arguments: 0..<4)
    func founding(syncs: Int) throws {
        disk.syncsBeforeFailure = syncs
        _ = try? create()
        disk.syncsBeforeFailure = nil
        disk.losePower()
        let opened = try Bootstrap.hasWAL(directory, in: disk) ? open() : create()
        #expect(opened.entries.map(\.index) == [1, 2, 3])
        #expect(opened.hardState == HardState(term: 1, vote: .none, commit: 3))
        opened.wal.close()
        let again = try open()
        #expect(again.entries == opened.entries)
    }

    @Test(
        "the first entries have the bytes of the release",
        arguments: [(SemanticVersion.etcd36, [8, 0, 16, 0]), (.etcd37, [16, 0, 24])]
            as [(SemanticVersion, [UInt8])])
    func foundingBytes(release: SemanticVersion, start: [UInt8]) throws {
        let opened = try Bootstrap.create(
            directory, in: disk, localID: FirstStartTests.initialMembers[0].id, clusterID: 7,
            initialMembers: FirstStartTests.initialMembers, release: release, segmentBytes: 4_096)
        #expect(opened.entries.map { $0.data.array.starts(with: start) } == [true, true, true])
    }

    @Test("a joining member starts with an empty WAL")
    func joining() throws {
        try create(initialMembers: []).wal.close()
        let opened = try open()
        #expect(opened.entries.isEmpty && opened.hardState == .initial)
    }

    // MARK: a missing WAL

    @Test("a database without its WAL is rejected at every startup")
    func orphan() throws {
        try makeDatabase(applied: 9)
        for _ in 0..<2 {
            #expect {
                _ = try create()
            } throws: { error in
                let text = "\(error)"
                return text.contains("/data/member/snap/db holds entries up to 9")
                    && text.contains("there is no WAL in /log/wal")
            }
            #expect(try !Bootstrap.hasWAL(directory, in: disk))
        }
    }

    @Test("an unused database is replaced")
    func unusedDatabase() throws {
        try makeDatabase(applied: 0)
        #expect(try create().entries.count == 3)
    }

    @Test("an invalid file in place of the database is reported as such")
    func noDatabase() throws {
        try disk.createDirectory(directory.snapshots, permissions: 0o700)
        let file = try disk.open(directory.database, .replace, permissions: 0o600)
        try file.write(Array("no database".utf8), at: 0)
        file.close()
        #expect {
            _ = try create()
        } throws: {
            "\($0)".contains("cannot open the database /data/member/snap/db")
        }
    }

    @Test("a database restored from a backup gets a WAL")
    func restored() throws {
        try makeDatabase(applied: 9)
        try Bootstrap.restore(
            directory, in: disk, localID: FirstStartTests.initialMembers[0].id,
            initialMembers: FirstStartTests.initialMembers, revisionBump: 0)
        #expect(try Bootstrap.hasWAL(directory, in: disk))
    }

    // MARK: after a killed process

    @Test("entries that a killed process did not fsync are fsynced before they are used")
    func unsyncedTail() throws {
        let opened = try create()
        let written = Entry(term: 1, index: 4, data: Bytes("x"))
        try opened.wal.append(entries: [written], hardState: nil, mustSync: false)
        disk.endProcess()
        #expect(try open().entries.last == written)
        disk.losePower()
        #expect(try open().entries.last == written)
    }

    @Test("the directory entry of a segment is fsynced after a kill, too")
    func unsyncedName() throws {
        let opened = try create()
        let large = Entry(term: 1, index: 4, data: Bytes([UInt8](repeating: 1, count: 5_000)))
        let last = Entry(term: 1, index: 5, data: Bytes("x"))
        for entry in [large, last] {
            try opened.wal.append(entries: [entry], hardState: nil, mustSync: true)
        }
        let segments = try disk.list(directory.wal).filter { $0.hasSuffix(".wal") }
        try #require(segments.count == 2)
        let name = "\(directory.wal)/\(segments[1])"
        let prepared = "\(directory.wal)/0.tmp"
        try disk.rename(name, to: prepared)
        try disk.syncDirectory(directory.wal)
        try disk.rename(prepared, to: name)
        disk.endProcess()
        #expect(try open().entries.last == last)
        disk.losePower()
        #expect(try open().entries.last == last)
    }

    @Test(
        "database pages that a killed process did not fsync are fsynced before they are used",
        arguments: 0..<2)
    func unsyncedDatabase(syncs: Int) throws {
        try makeDatabase(applied: 5)
        for path in [directory.snapshots, directory.member, directory.root, "/"] {
            try disk.syncDirectory(path)
        }
        let backend = try openDatabase()
        DatabaseRecords.setApplied(9, 1, ConfState(), in: backend)
        // Writes before the failure remain in the page cache.
        disk.syncsBeforeFailure = syncs
        #expect(throws: BackendError.self) { try backend.commit() }
        disk.endProcess()
        let again = try openDatabase()
        let seen = DatabaseRecords.appliedIndex(in: again)
        #expect(seen == (syncs == 0 ? 5 : 9))
        disk.losePower()
        #expect(DatabaseRecords.appliedIndex(in: try openDatabase()) == seen)
    }

    private func openDatabase() throws -> Backend {
        try Backend.open(
            path: directory.database, in: disk, buckets: V3State.buckets,
            settings: Backend.Settings())
    }
}
