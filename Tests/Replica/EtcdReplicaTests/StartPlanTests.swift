//  Startups from files that do not match each other, and from the files of etcd 3.8, which has no
//  snapshot files.

import EtcdBackend
import EtcdLease
import EtcdMembership
import EtcdProto
import EtcdWAL
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Checks at startup", .oneAtATime)
struct StartPlanTests {
    private let disk = SimulatedDisk()
    private let directory = DataDirectory(root: "/data", walDirectory: "")
    private let rebuild = "run: mv /data/member/snap /data/member/snap.damaged"
    private let first = Member(id: 1, peerURLs: ["http://a:1"])
    private let second = Member(id: 2, peerURLs: ["http://b:1"])

    /// Writes a WAL of 30 entries in several segments; entry 25 adds the second member. The WAL
    /// records a snapshot at 20, and has leftover files that a startup deletes.
    private func makeWAL(hasSnapshotFile: Bool = true) throws {
        let opened = try Bootstrap.create(
            directory, in: disk, localID: 1, clusterID: 7, initialMembers: [first],
            segmentBytes: 4_096)
        let change = ConfChange(id: 1, kind: .addNode, node: 2, context: Bytes(second.json()))
        for index in (2...30).map({ LogIndex(UInt64($0)) }) {
            let entry =
                index == 25
                ? Entry(term: 2, index: index, kind: .confChange, data: Bytes(change.encoded))
                : Entry(term: 2, index: index, data: Bytes([UInt8](repeating: 1, count: 500)))
            try opened.wal.append(
                entries: [entry], hardState: HardState(term: 2, vote: 1, commit: index),
                mustSync: true)
            guard index == 20 else { continue }
            let metadata = SnapshotMetadata(confState: ConfState(voters: [1]), index: 20, term: 2)
            if hasSnapshotFile {
                try opened.snapshotter.save(
                    Snapshot(
                        metadata: metadata, data: ClusterRecords.saved(Cluster(members: [first]))))
            }
            try opened.wal.saveSnapshot(WALSnapshot(metadata))
        }
        opened.wal.close()
        try disk.write([1], to: "\(directory.wal)/0.tmp")
        try disk.write([1], to: "\(directory.snapshots)/db.tmp.1")
    }

    private func makeDatabase(
        applied: LogIndex, term: Term = 2, members: [Member]? = nil, version: String = "3.7.0"
    ) throws {
        let backend = try Backend.open(
            path: directory.database, in: disk, buckets: V3State.buckets,
            settings: Backend.Settings())
        DatabaseRecords.setApplied(applied, term, ConfState(), in: backend)
        let present = members ?? (applied < 25 ? [first] : [first, second])
        DatabaseRecords.replaceMembership(
            with: Cluster(members: present, version: version), in: backend)
        try backend.commit()
        backend.close()
    }

    private func segments() throws -> [String] {
        try disk.list(directory.wal).filter { $0.hasSuffix(".wal") }.map {
            "\(directory.wal)/\($0)"
        }
    }

    private func open() throws -> OpenedWAL {
        try Bootstrap.open(directory, in: disk, segmentBytes: 4_096)
    }

    /// Expects an error with the reason and the next step, and unchanged files.
    private func expectRejection(_ reason: String, advice: String) throws {
        func files() throws -> [String: [UInt8]] {
            var found: [String: [UInt8]] = [:]
            for folder in [directory.wal, directory.snapshots] {
                for name in try disk.list(folder) { found[name] = disk["\(folder)/\(name)"] }
            }
            return found
        }
        let before = try files()
        let text = #expect(throws: BootstrapError.self) { try open() }?.description ?? ""
        #expect(text.contains(reason) && text.contains(advice), "\(text)")
        #expect(try files() == before)
    }

    @Test(
        "a database between the snapshot and the end of the WAL is accepted",
        arguments: [20, 24, 30])
    func fits(applied: UInt64) throws {
        try makeWAL()
        try makeDatabase(applied: LogIndex(applied))
        #expect(try open().entries.count == 10)
        #expect(disk["\(directory.wal)/0.tmp"] == nil)
    }

    @Test("a WAL or a database that another process has locked does not count as corrupted")
    func locked() throws {
        try makeWAL()
        try makeDatabase(applied: 30)
        func expectLocked() {
            let error = #expect(throws: BootstrapError.self) { try open() }
            #expect(error?.situation == .locked && error?.corruption == nil)
        }
        let opened = try open()
        expectLocked()
        opened.wal.close()
        let backend = try Backend.open(directory.database, in: disk)
        expectLocked()
        backend.close()
    }

    @Test("entries that the database has applied count as committed")
    func lostCommitIndex() throws {
        try makeWAL()
        try makeDatabase(applied: 30)
        let opened = try open()
        try opened.wal.append(entries: [Entry(term: 2, index: 31)], hardState: nil, mustSync: true)
        opened.wal.close()
        try makeDatabase(applied: 31)
        #expect(try open().hardState.commit == 31)
    }

    @Test("a sole member rebuilds corrupted v2 keys from its WAL, instead of starting without them")
    func corruptedV2Keys() throws {
        try makeWAL()
        try makeDatabase(applied: 22)
        let backend = try Backend.open(directory.database, in: disk)
        backend.put(V2KeysRecords.bucket, key: Bytes("status"), value: Bytes("damaged"))
        try backend.commit()
        backend.close()
        let error = #expect(throws: BootstrapError.self) { try open() }
        let corruption = try #require(error?.corruption)
        #expect(RepairFiles(directory, in: disk).rebuilds(after: corruption))
    }

    @Test("a WAL without its last segment ends before the database")
    func lastSegment() throws {
        try makeWAL()
        try makeDatabase(applied: 30)
        disk[try #require(try segments().last)] = nil
        try expectRejection(
            "holds entries up to 30, but the WAL ends at", advice: "it catches up if")
    }

    @Test("a repair knows the member and its cluster, although the last segment has only zeros")
    func blankLastSegment() throws {
        try makeWAL()
        try makeDatabase(applied: 30)
        let last = try #require(try segments().last)
        disk[last] = disk[last]?.map { _ in 0 }
        let error = #expect(throws: BootstrapError.self) { try open() }
        #expect(error?.corruption?.evidence == .shortLog)
        let origin = RepairOrigin(directory, in: disk)
        #expect(origin.localID == 1 && origin.clusterID == 7)
    }

    @Test("a torn WAL tail is not truncated if the database has applied it")
    func appliedTear() throws {
        try makeWAL()
        try makeDatabase(applied: 30)
        let path = try #require(try segments().last)
        let content = try #require(disk[path])
        disk[path] = Array(content.prefix(try #require(content.lastIndex { $0 != 0 }) - 200))
        try expectRejection(
            "holds entries up to 30, but the WAL ends at 29", advice: "it catches up if")
    }

    @Test("a database from before the snapshot is rejected")
    func older() throws {
        try makeWAL()
        try makeDatabase(applied: 19)
        try expectRejection(
            "holds entries up to 19, but the newest snapshot is at 20", advice: rebuild)
    }

    enum Flip: CaseIterable { case nothing, oldSegment, endOfWAL, snapshotFile, database }

    @Test(
        "files that do not fit together count as intact only if they pass their checksums",
        arguments: Flip.allCases, [true, false])
    func mismatchBesideCorruption(flip: Flip, isOlder: Bool) throws {
        try makeWAL()
        try makeDatabase(applied: isOlder ? 19 : 22, term: isOlder ? 2 : 3)
        func change(_ path: String?, at offset: ([UInt8]) -> Int?) throws {
            let path = try #require(path)
            var content = try #require(disk[path])
            content[try #require(offset(content))] ^= 0x40
            disk[path] = content
        }
        var part: StorageCorruption.Part = isOlder ? .database : .log
        switch flip {
        case .nothing: break
        case .oldSegment:
            try change(segments().first) { _ in 2_000 }
            part = .log
        case .endOfWAL: try change(segments().last) { $0.lastIndex { $0 != 0 } }
        case .snapshotFile:
            let name = try disk.list(directory.snapshots).first { $0.hasSuffix(".snap") }
            try change(name.map { "\(directory.snapshots)/\($0)" }) { $0.count / 2 }
        case .database:
            // A value that a startup does not read.
            let value = [UInt8](repeating: 7, count: 10_000)
            let backend = try Backend.open(
                path: directory.database, in: disk, buckets: V3State.buckets,
                settings: Backend.Settings())
            backend.put(Lessor.bucket, key: Bytes("key"), value: Bytes(value))
            try backend.commit()
            backend.close()
            try change(directory.database) { $0.firstRange(of: value.prefix(16))?.lowerBound }
        }
        let found = #expect(throws: BootstrapError.self) { try open() }?.corruption
        #expect(found?.evidence == (flip == .nothing ? .mismatch : .unreadable))
        #expect(found?.part == part)
    }

    @Test(
        "a missing or empty database is rebuilt only from a complete WAL without snapshot files",
        arguments: [false, true], [false, true])
    func missing(isEmpty: Bool, hasSnapshotFile: Bool) throws {
        try makeWAL(hasSnapshotFile: hasSnapshotFile)
        if isEmpty { try disk.write([], to: directory.database) }
        if hasSnapshotFile {
            try expectRejection("of the backend is missing", advice: rebuild)
        } else {
            let opened = try open()
            opened.wal.close()
            #expect(opened.snapshot == nil && opened.entries.count == 30)
        }
        disk[try segments()[0]] = nil
        try expectRejection("of the backend is missing", advice: "cp BACKUP")
    }

    @Test("a restore applies a corrupted WAL up to the first lost entry that it needs")
    func readable() throws {
        try makeWAL()
        let path = try #require(try segments().dropLast().last)
        var content = try #require(disk[path])
        let end = try #require(content.lastIndex(of: 1))
        content[end - 300] ^= 1
        disk[path] = content
        func read(applied: LogIndex) throws -> ReadableWAL {
            try makeDatabase(applied: applied)
            let database = try StoredDatabase(
                for: WALSnapshot(index: 0, term: 0), of: directory, in: disk)
            return ReadableWAL(directory, for: database, in: disk)
        }
        let indexes = try read(applied: 30).entries.map(\.index.rawValue)
        let lost = try #require(Set<UInt64>(21...30).subtracting(indexes).min())
        #expect(indexes.count == 9)
        let behind = try read(applied: 20)
        #expect(behind.corruption != nil && behind.last.rawValue == lost - 1)
        #expect(behind.entries.map(\.index.rawValue) == Array(21..<lost))
    }

    @Test("the database of another cluster is rejected")
    func otherMembers() throws {
        try makeWAL()
        try makeDatabase(applied: 22, members: [Member(id: 9, peerURLs: ["http://z:1"])])
        try expectRejection("none of its members appears in the WAL", advice: rebuild)
    }

    @Test("a database with another lineage is rejected, unless etcd 3.4 has left its term behind")
    func otherTerm() throws {
        try makeWAL()
        try makeDatabase(applied: 22, term: 3)
        try expectRejection("that entry has term 3 there, and 2 in the WAL", advice: rebuild)
        try makeDatabase(applied: 22, term: 3, version: "3.4.0")
        #expect(try open().entries.count == 10)
    }

    // MARK: etcd 3.8

    @Test("without a snapshot file, a complete WAL is replayed")
    func wholeWAL() throws {
        try makeWAL(hasSnapshotFile: false)
        try makeDatabase(applied: 22)
        let opened = try open()
        #expect(opened.snapshot == nil && opened.entries.count == 30)
    }

    @Test(
        "with neither snapshot file nor complete WAL, the membership comes from the database",
        arguments: [(22, 20, 1), (25, 25, 2), (29, 25, 2)] as [(UInt64, UInt64, Int)])
    func rebuilt(applied: UInt64, start: UInt64, count: Int) throws {
        try makeWAL(hasSnapshotFile: false)
        try makeDatabase(applied: LogIndex(applied))
        disk[try segments()[0]] = nil
        // The second startup reads the file that the first one has saved.
        for isFirst in [true, false] {
            #expect(try StartPlan(directory, in: disk).isSnapshotRebuilt == isFirst)
            let opened = try open()
            defer { opened.wal.close() }
            let members = Array([first, second].prefix(count))
            #expect(opened.snapshotMetadata.index == LogIndex(start))
            #expect(opened.snapshotMetadata.confState.voters == members.map(\.id))
            #expect(opened.entries.first?.index == LogIndex(start + 1))
            #expect(try Bootstrap.restoreState(of: opened, into: V2State()).members == members)
        }
    }

    @Test("below cluster version 3.6, the snapshot file is needed for its v2 keys")
    func olderCluster() throws {
        try makeWAL(hasSnapshotFile: false)
        try makeDatabase(applied: 22, version: "3.5.0")
        disk[try segments()[0]] = nil
        try expectRejection(
            "the WAL starts at index", advice: "has other members, see troubleshooting.md#damaged")
    }

    @Test("a received snapshot without data gets the members of its configuration")
    func emptyData() throws {
        var member = V2Member(on: disk)
        member.apply(.version37, .put("a", "1"))
        let received = try Backend.open(
            path: DatabaseRecords.receivedPath(9, in: ""), in: disk, buckets: V3State.buckets,
            settings: Backend.Settings())
        DatabaseRecords.setApplied(10, 1, ConfState(), in: received)
        // Entry 10 has added the third member.
        let members = [first, second, Member(id: 3, peerURLs: ["http://c:1"])]
        DatabaseRecords.replaceMembership(
            with: Cluster(members: members, version: "3.7.0"), in: received)
        try received.commit()
        received.close()
        let metadata = SnapshotMetadata(confState: ConfState(voters: [1, 2]), index: 9, term: 1)
        member.send(.restore(Snapshot(metadata: metadata)))
        #expect(member.fixture.replica.status.applied == 9)
        #expect(member.fixture.replica.members.list == [first, second])
        #expect(member.state.peek(Bytes("/1/a")) == Bytes("1") && !member.state.isCurrent)
        let stored = DatabaseRecords.membership(in: member.fixture.v3.backend, otherwise: Cluster())
        #expect(stored.members == members)
    }
}
