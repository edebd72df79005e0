//  How a repair changes the data directory, and what a crash during the repair leaves.

import EtcdBackend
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

    private func makeDatabase(_ path: String, applied: LogIndex, on disk: SimulatedDisk) throws {
        let backend = try Backend.open(
            path: path, in: disk, buckets: V3State.buckets, settings: Backend.Settings())
        DatabaseRecords.setApplied(applied, 2, ConfState(), in: backend)
        DatabaseRecords.replaceMembership(with: Cluster(members: members), in: backend)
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
