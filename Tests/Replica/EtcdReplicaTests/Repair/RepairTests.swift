//  How a repair changes the data directory, and what a crash during the repair leaves.

import EtcdBackend
import EtcdLease
import EtcdMembership
import EtcdProto
import EtcdWAL
import Protobuf
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Repair", .oneAtATime)
struct RepairTests {
    private let directory = DataDirectory(root: "/data", walDirectory: "")
    private let members = (1...3).map {
        Member(id: MemberID(UInt64($0)), peerURLs: ["http://m\($0):1"], name: "m\($0)")
    }

    @Test("a missing acknowledged entry proves data loss, unless a later term may have cut it")
    func acknowledgement() {
        let known = Acknowledgement(term: 3, index: 10)
        #expect(known.isBeyond(LogEnd(term: 3, index: 9)))
        #expect(known.isBeyond(LogEnd(term: 2, index: 11)))
        #expect(!known.isBeyond(LogEnd(term: 3, index: 10)))
        #expect(!known.isBeyond(LogEnd(term: 4, index: 9)))
    }

    private func makeDatabase(
        _ path: String, applied: LogIndex, version: String? = nil, on disk: SimulatedDisk
    ) throws {
        let backend = try Backend.open(
            path: path, in: disk, buckets: V3State.buckets, settings: Backend.Settings())
        DatabaseRecords.setApplied(applied, 2, ConfState(), in: backend)
        DatabaseRecords.replaceMembership(
            with: Cluster(members: members, version: version), in: backend)
        try backend.commit()
        backend.close()
    }

    @Test(
        "a member rejoins in its former role, even if its WAL contains its removal",
        arguments: [false, true], [false, true])
    func roleAfterRemoval(isLearner: Bool, replacesVoter: Bool) throws {
        let disk = SimulatedDisk()
        let log = try Bootstrap.create(
            directory, in: disk, localID: 4, clusterID: 7, initialMembers: members,
            segmentBytes: 4_096)
        let context = Bytes(Member(id: 4, peerURLs: ["http://m4:1"]).json())
        let changes = [
            ConfChange(
                id: 1, kind: isLearner ? .addLearnerNode : .addNode, node: 4, context: context),
            ConfChange(id: 2, kind: .removeNode, node: 4),
        ]
        try log.wal.append(
            entries: zip([4, 5], changes).map {
                Entry(term: 2, index: $0, kind: .confChange, data: Bytes($1.encoded))
            }, hardState: HardState(term: 2, vote: 1, commit: 5), mustSync: true)
        log.wal.close()
        try makeDatabase(directory.database, applied: 5, on: disk)
        let files = RepairFiles(directory, in: disk)
        if replacesVoter {
            try files.update { $0.replacement = Replacement(setting: "m4", lost: 9, voters: 4) }
        }
        try files.giveUp(at: 0)
        #expect(files.record.rejoin?.isLearner == (isLearner && !replacesVoter))
    }

    /// Creates the WAL of member 1, which has voted for itself in term 1.
    private func makeWAL(_ directory: DataDirectory, members: [Member], on disk: SimulatedDisk)
        throws -> WAL
    {
        try Bootstrap.createWAL(
            directory, in: disk, localID: 1, clusterID: 7, initialMembers: members,
            release: .etcd37, vote: 1, segmentBytes: 4_096
        ).wal
    }

    @Test("a WAL on another volume is moved aside on that volume, and messages name the place")
    func otherVolume() throws {
        let disk = SimulatedDisk()
        let directory = DataDirectory(root: "/data", walDirectory: "/data/member-wal")
        #expect(directory.memberAndWAL == "/data/member and /data/member-wal")
        try makeWAL(directory, members: members, on: disk).close()
        try makeDatabase(directory.database, applied: 3, on: disk)
        let name = try #require(try disk.list(directory.wal).first { $0.hasSuffix(".wal") })
        let segment = try disk.contents(of: "\(directory.wal)/\(name)")
        // The first rename of each file would cross volumes.
        var tried: Set<String> = []
        disk.intercept = { operation in
            guard operation.kind == .rename, operation.path.hasPrefix(directory.wal) else {
                return nil
            }
            return tried.insert(operation.path).inserted ? .other : nil
        }
        let files = RepairFiles(directory, in: disk)
        try files.giveUp(at: 0)
        disk.intercept = nil
        disk.losePower()
        #expect(disk["/data/member-wal/damaged/1/\(name)"] == segment)
        #expect(files.lastAside == "/data/member/damaged/1 and /data/member-wal/damaged/1")
        // A second request finds no files, and keeps the way back to the cluster.
        try files.giveUp(at: 0)
        #expect(files.record.rejoin?.peerURLs == ["http://m2:1", "http://m3:1"])
        try Bootstrap.create(
            directory, in: disk, localID: 4, clusterID: 7, initialMembers: [], segmentBytes: 4_096
        ).wal.close()
    }

    @Test("a member without peers or without free space keeps its files", arguments: [false, true])
    func cannotGiveUp(isAlone: Bool) throws {
        let disk = SimulatedDisk()
        try makeWAL(directory, members: isAlone ? [members[0]] : members, on: disk).close()
        if !isAlone { disk.capacity = disk.usedBytes + 100_000 }
        let files = RepairFiles(directory, in: disk)
        let error = #expect(throws: BootstrapError.self) { try files.giveUp(at: 0) }
        #expect(error?.description.contains(isAlone ? "no other members" : "free space") == true)
        #expect(try Bootstrap.hasWAL(directory, in: disk))
        #expect(files.record == AdmissionRecord())
    }

    @Test("the advice fits a WAL that is a volume of its own")
    func adviceForWALVolume() throws {
        let disk = SimulatedDisk()
        let separate = DataDirectory(root: directory.root, walDirectory: "/volume")
        try makeWAL(separate, members: [members[0]], on: disk).close()
        let error = #expect(throws: BootstrapError.self) {
            try RepairFiles(directory, in: disk).giveUp(at: 0)
        }
        #expect(error?.description.contains("Add the member's --wal-dir") == true)
        try RepairFiles(separate, in: disk).update {
            $0.corruption = StorageCorruption(.log, "a record")
        }
        let move = "mkdir /data/member/wal && mv /volume/* /data/member/wal && "
        let advice = Remedy(separate, in: disk).description
        #expect(advice.contains(move) && advice.contains("--wal-dir /volume --move-aside"))
    }

    @Test("a WAL continues only from a database ahead of it, in its term and without a vote")
    func continuedWAL() throws {
        let disk = SimulatedDisk()
        try makeWAL(directory, members: members, on: disk).close()
        #expect(throws: BootstrapError.self) {
            try Bootstrap.continueWAL(of: directory, in: disk, segmentBytes: 4_096)
        }
        try makeDatabase(directory.database, applied: 9, version: "3.7.0", on: disk)
        _ = try Bootstrap.continueWAL(of: directory, in: disk, segmentBytes: 4_096)
        let state = try StartPlan(directory, in: disk).contents.hardState
        #expect(state == HardState(term: 2, vote: MemberID.none, commit: 9))
    }

    @Test(
        "entries that a snapshot of the leader has replaced do not stand in for its lost file",
        arguments: ["3.5.0", "3.7.0"])
    func replacedEntries(version: String) throws {
        let disk = SimulatedDisk()
        let wal = try makeWAL(directory, members: members, on: disk)
        try wal.append(entries: [Entry(term: 1, index: 4)], hardState: nil, mustSync: true)
        try wal.saveSnapshot(
            WALSnapshot(index: 4, term: 2, confState: ConfState(voters: [1, 2, 3])))
        try wal.append(
            entries: [], hardState: HardState(term: 2, vote: 2, commit: 4), mustSync: true)
        wal.close()
        try makeDatabase(directory.database, applied: 4, version: version, on: disk)
        if version == "3.5.0" {
            #expect(throws: (any Error).self) { _ = try StartPlan(directory, in: disk) }
        } else {
            let plan = try StartPlan(directory, in: disk)
            #expect(plan.isSnapshotRebuilt && plan.contents.entries.isEmpty)
        }
    }

    @Test("a fetched database is rejected if it lacks the member, or fails a checksum")
    func fetchedDatabase() throws {
        let disk = SimulatedDisk()
        try makeWAL(directory, members: members, on: disk).close()
        let files = RepairFiles(directory, in: disk)
        try makeDatabase(files.receivedDatabase, applied: 9, on: disk)
        let value = [UInt8](repeating: 7, count: 10_000)
        let backend = try Backend.open(files.receivedDatabase, in: disk)
        backend.put(Lessor.bucket, key: Bytes("key"), value: Bytes(value))
        try backend.commit()
        backend.close()
        try files.checkReceived(member: 1)
        #expect(throws: BootstrapError.self) { try files.checkReceived(member: 4) }
        var content = try disk.contents(of: files.receivedDatabase)
        let place = try #require(content.firstRange(of: value.prefix(16))?.lowerBound)
        content[place] ^= 1
        disk[files.receivedDatabase] = content
        #expect(throws: BackendError.self) { try files.checkReceived(member: 1) }
    }

    /// Cuts the power at each operation of `change` in turn, and checks the next start. The WAL has
    /// five entries, three of them committed; the fetched database has nine.
    private func interrupt(
        _ corruption: StorageCorruption, change: (RepairFiles) throws -> Void,
        check: (SimulatedDisk, RepairFiles, _ isDone: Bool) throws -> Void
    ) throws {
        for limit in 0..<200 {
            let disk = SimulatedDisk()
            let files = RepairFiles(directory, in: disk)
            let log = try Bootstrap.create(
                directory, in: disk, localID: 2, clusterID: 7, initialMembers: members,
                segmentBytes: 4_096)
            try log.wal.append(
                entries: [
                    Entry(term: 2, index: 4, data: .empty), Entry(term: 2, index: 5, data: .empty),
                ],
                hardState: HardState(term: 2, vote: 1, commit: 3), mustSync: true)
            log.wal.close()
            try makeDatabase(directory.database, applied: 3, on: disk)
            try makeDatabase(files.receivedDatabase, applied: 9, on: disk)
            try disk.syncDirectory(directory.snapshots)
            disk.losePower()
            let corrupted = try disk.contents(of: directory.database)
            try files.update { $0.corruption = corruption }
            var count = 0
            disk.intercept = { _ in
                count += 1
                return count > limit ? .inputOutput : nil
            }
            try? change(files)
            disk.intercept = nil
            disk.losePower()
            try files.resume()
            // The corrupted file is never lost, and never stays in place without a record of the
            // corruption.
            let isAside = (try? disk.contents(of: "/data/member/damaged/1/snap/db")) == corrupted
            let isInPlace = (try? disk.contents(of: directory.database)) == corrupted
            #expect(isInPlace ? files.record.corruption != nil : isAside, "operation \(limit)")
            try check(disk, files, count <= limit)
            if count <= limit { return }
        }
        Issue.record("the change never finishes")
    }

    @Test("a fetched database changes neither vote nor commit index, whenever the power fails")
    func install() throws {
        let corruption = StorageCorruption(.database, "a page")
        try interrupt(corruption) {
            _ = try $0.installDatabase(for: corruption, at: 1_000)
        } check: { disk, files, isDone in
            let plan = try StartPlan(directory, in: disk)
            #expect(plan.contents.hardState == HardState(term: 2, vote: 1, commit: 3))
            guard isDone else { return }
            #expect(plan.isBehindDatabase && files.record.corruption == nil)
            #expect(!files.record.allowsRepair(limit: 1, at: 80_000))
            #expect(files.record.allowsRepair(limit: 1, at: 90_000))
            try files.finish()
            #expect(throws: StorageMismatch.self) { _ = try StartPlan(directory, in: disk) }
        }
    }

    @Test("a corrupted WAL stays and is recorded, or all files are gone and the member rejoins")
    func empty() throws {
        let corruption = StorageCorruption(.log, "a record")
        let rejoin = Rejoin(formerID: 2, clusterID: 7, peerURLs: ["http://m1:1"], isLearner: false)
        try interrupt(corruption) {
            try $0.setAllAside(for: corruption, as: rejoin, at: 1_000)
        } check: { disk, files, isDone in
            if try Bootstrap.hasWAL(directory, in: disk) {
                #expect(files.record.corruption == corruption && !isDone)
            } else {
                let recorded = files.record.rejoin
                #expect(recorded == rejoin && StoredDatabase.isMissing(in: directory, disk))
            }
        }
    }
}
