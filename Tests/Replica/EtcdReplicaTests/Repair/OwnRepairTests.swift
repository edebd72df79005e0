//  The repairs that need no peer, with a power failure at each of their operations.

import EtcdMembership
import EtcdWAL
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Repairs without peers", .oneAtATime)
struct OwnRepairTests {
    private let directory = RunningMember.directory

    private func finding(on disk: SimulatedDisk) -> StorageCorruption? {
        defer { disk.endProcess() }
        return #expect(throws: BootstrapError.self) { try RunningMember(on: disk) }?.corruption
    }

    private func keysAfterStart(on disk: SimulatedDisk) throws -> Int {
        let member = try RunningMember(on: disk)
        member.run()
        defer { member.stop() }
        return member.keyCount
    }

    @Test("the mark of a removal does not outlast a deletion of the files at any moment")
    func removalDuringDeletion() throws {
        for step in 0... {
            let disk = try SimulatedDisk.ofStoppedMember(keys: 1)
            var operations = 0
            disk.intercept = { [unowned disk, directory] _ in
                if operations == step { disk[directory.database] = nil }
                operations += 1
                return nil
            }
            let files = RepairFiles(directory, in: disk)
            try? files.markRemoved()
            disk.intercept = nil
            let isDeleted = disk[directory.database] == nil
            #expect((disk[directory.admission] == nil) == isDeleted)
            #expect(files.record.wasRemoved == !isDeleted)
            if !isDeleted { break }
        }
    }

    // etcd continues to serve, but cannot restart until it has purged the segment.
    @Test(
        "a running member repairs its WAL, and a crash during the repair does no further harm",
        arguments: [(0, 100_000), (20, 100_000), (39, 100_000), (0, 25)] as [(Int, UInt64)])
    func healing(corruptedKey: Int, snapshotCount: UInt64) throws {
        let disk = SimulatedDisk()
        let member = try RunningMember(
            on: disk, snapshotCount: snapshotCount, scrubMilliseconds: 500)
        try member.put(0..<40)
        disk.flip("value-\(corruptedKey)-", in: disk.segments)
        let files = RepairFiles(directory, in: disk)
        let images = try disk.crashes {
            for _ in 0..<30 {
                member.run(milliseconds: 100)
                if let healed = member.replica.status.takeHealedWAL() {
                    try files.setAside(healed, at: 1)
                }
            }
        }
        #expect(member.replica.status.corruption == nil && files.record.count == 1)
        var hasStarted = false
        for image in images {
            if let keys = try? keysAfterStart(on: image) {
                #expect(keys == 40)
                hasStarted = true
            } else {
                image.endProcess()
                #expect(!hasStarted && finding(on: image)?.part == .log)
            }
        }
        #expect(hasStarted)
        // Check all segments, as etcd reads them.
        let survey = try WAL.survey(fileSystem: try #require(images.last), directory: directory.wal)
        #expect(survey.findings.isEmpty)
        try member.put(40..<41)
        member.run(milliseconds: 2_000)
        #expect(member.keyCount == 41 && member.replica.status.takeHealedWAL() == nil)
    }

    @Test("a WAL in which a read for a follower has met corruption is repaired at once")
    func healingAfterRead() throws {
        let disk = SimulatedDisk()
        let member = try RunningMember(on: disk, scrubMilliseconds: 3_600_000)
        try member.put(0..<40)
        disk.flip("value-0-", in: disk.segments)
        member.run(milliseconds: 3_000)
        #expect(member.replica.status.takeHealedWAL() == nil)
        member.router.route([ConsensusOutput.corruptedSegment(0)])
        member.run(milliseconds: 3_000)
        #expect(member.replica.status.takeHealedWAL()?.segment == 0)
    }

    // etcd serves the changed value, and panics without its database.
    @Test(
        "a corrupted or missing database is rebuilt from a complete WAL", arguments: [false, true])
    func rebuilding(isMissing: Bool) throws {
        let disk = try SimulatedDisk.ofStoppedMember(keys: 40, snapshotCount: 15)
        disk.flip("value-3-", in: [directory.database])
        if isMissing { disk[directory.database] = nil }
        let corruption = try #require(finding(on: disk))
        #expect(RepairFiles(directory, in: disk).rebuilds(after: corruption))
        let images = try disk.crashes {
            try RepairFiles(directory, in: disk).rebuildDatabase(for: corruption, at: 1)
            _ = try keysAfterStart(on: disk)
        }
        for image in images {
            let files = RepairFiles(directory, in: image)
            try files.resume()
            if files.record.corruption != nil || (try? keysAfterStart(on: image)) == nil {
                image.endProcess()
                let again = try #require(files.record.corruption ?? finding(on: image))
                try #require(files.rebuilds(after: again))
                try files.rebuildDatabase(for: again, at: 2)
            }
            #expect(try keysAfterStart(on: image) == 40)
        }
    }

    @Test("a database is not rebuilt if an operator may have put it there")
    func noRebuilding() throws {
        let disk = try SimulatedDisk.ofStoppedMember(keys: 40, snapshotCount: 15)
        let files = RepairFiles(directory, in: disk)
        disk[directory.database] = try SimulatedDisk.ofStoppedMember(keys: 3)[directory.database]
        let older = try #require(finding(on: disk))
        #expect(older.description.contains("(snap: snapshot file doesn't exist)"))
        #expect(!files.rebuilds(after: older))
        disk[disk.segments[0]] = nil
        #expect(!files.rebuilds(after: StorageCorruption(.database, "a page")))
    }

    // etcd starts with all keys.
    @Test(
        "invalid bytes after the last record are moved aside, and the member does not vote",
        arguments: [false, true])
    func invalidEnd(isRandom: Bool) throws {
        let disk = try SimulatedDisk.ofStoppedMember(keys: 40)
        let path = try #require(disk.segments.last)
        let end = try #require(WAL.survey(fileSystem: disk, directory: directory.wal).segments.last)
        var random = RandomSource(seed: 1)
        let bytes = (0..<4_096).map { _ in isRandom ? UInt8(random.below(256)) : 0xFF }
        let corrupted = try disk.contents(of: path).prefix(end.usedBytes) + bytes
        disk[path] = Array(corrupted)
        for image in try disk.crashes(during: { _ = try keysAfterStart(on: disk) }) + [disk] {
            #expect(try keysAfterStart(on: image) == 40)
            #expect(image["\(path).broken"] == Array(corrupted))
            #expect(RepairFiles(directory, in: image).record.abstention == .tornTail)
        }
    }

    // etcd starts with all keys, and then skips new writes until its WAL has caught up.
    @Test("a WAL that ends before its database continues from the index of the database")
    func shortWAL() throws {
        let disk = SimulatedDisk()
        let killed = try RunningMember(on: disk)
        try killed.put(0..<40)
        killed.run(milliseconds: 300)
        disk.endProcess()
        disk[try #require(disk.segments.last)] = nil
        disk[try #require(disk.segments.last)] = nil
        let corruption = try #require(finding(on: disk))
        #expect(
            corruption.evidence == .shortLog && corruption.description.contains("the WAL ends at"))
        func accept(on disk: SimulatedDisk) throws {
            _ = try Bootstrap.continueWAL(
                of: directory, in: disk, segmentBytes: RunningMember.segmentBytes)
        }
        for image in try disk.crashes(during: { try accept(on: disk) }) {
            if StartPlan.hasShortWAL(directory, in: image) { try accept(on: image) }
            let member = try RunningMember(on: image)
            try member.put(40..<41)
            #expect(member.keyCount == 41 && member.replica.members.clusterID == 7)
            // A change of the membership fails without this record.
            #expect(member.replica.v2State.peek(Bytes("/0/members/1/raftAttributes")) != nil)
        }
    }

    @Test("of the files of older repairs, only databases that fail their checksums are deleted")
    func removal() throws {
        let disk = try SimulatedDisk.ofStoppedMember(keys: 40)
        let files = RepairFiles(directory, in: disk)
        #expect(files.lastAside == nil)
        for number in 1...4 {
            if number != 2 { disk.flip("value-3-", in: [directory.database]) }
            try files.rebuildDatabase(for: StorageCorruption(.database, "a page"), at: number)
            #expect(try keysAfterStart(on: disk) == 40)
            try files.finish()
        }
        let kept = (1...4).filter { disk["/data/member/damaged/\($0)/snap/db"] != nil }
        #expect(kept == [2, 3, 4] && files.lastAside == "/data/member/damaged/4")
    }
}
