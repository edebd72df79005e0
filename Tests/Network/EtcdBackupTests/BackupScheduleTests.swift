//  Names, slots and retention of scheduled backups.

import CommandLineParser
import EtcdConfig
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdBackup
@testable import EtcdBackupPolicy

@Suite(.oneAtATime) struct BackupScheduleTests {
    private static let hour: Int64 = 3_600_000_000_000
    private static let now = WallTime(unixNanoseconds: 1_700_000_000_000_000_000)

    private func backups(_ count: Int) -> [StoredBackup] {
        (1 - count...0).compactMap { hours in
            let time = Self.now.advanced(byNanoseconds: Int64(hours) * Self.hour)
            let name = BackupName(
                time: time, cluster: "1", line: "1", writer: 1, index: 1, revision: 1
            ).description
            return StoredBackup(StoredFile(name: name, size: 544))
        }
    }

    @Test(
        "A backup line counts as replaced if another line was written during its pause",
        arguments: [
            ([0, 1], [2, 3], true), ([0, 3], [1, 2], true), ([2, 3], [0, 1], false),
            ([0, 2], [1, 3], false),
        ])
    func replacement(own: [Int], other: [Int], isReplaced: Bool) {
        let all = backups(4)
        let lines = [own, other].map { hours in BackupLine(backups: hours.map { all[$0] }) }
        #expect(lines[0].wasReplaced(by: lines[1]) == isReplaced)
    }

    @Test("A backup name contains time and revision, and other names are rejected")
    func names() {
        let lineage = BackupLineage(
            cluster: 0xC1, member: 0xAAAA_0000_00B2, index: 900, revision: 12_345, branch: 0x1_0000)
        let name = lineage.name(at: Self.now, process: 7)
        #expect(name.description == "etcd-20231114T221320Z-c1-100c1-7000000b2-900-12345.db")
        #expect(BackupName(name.description) == name)
        for text in [
            "", "etcd-20231114T221320Z-c1-1e-b2-x-12345.db", "etcd-20231114T221320Z-12345.db",
            "\(name).part", "etcd-20231314T221320Z-c1-1e-b2-9-1.db", "backup.db",
            "etcd-20231114T221320Z-c1-1e-b2-9-01.db", "etcd-20231114-c1-1e-b2-9-1.db",
            "etcd-20231114T221320Z-c1-1e-b2-57a-900-12345.db",
        ] {
            #expect(BackupName(text) == nil, "\(text)")
        }
    }

    @Test("Followers come first, then the leader, then members that cannot be reached")
    func positions() {
        let voters = [1, 2, 3, 4].map { MemberID($0) }
        func position(_ id: UInt64, leader: UInt64 = 1) -> Int? {
            BackupSchedule.position(of: MemberID(id), voters: voters, leader: MemberID(leader)) {
                $0 != MemberID(2)
            }
        }
        #expect([3, 4, 1].map { position($0) } == [0, 1, 2])
        #expect(position(2) == 0, "a member that runs can reach itself")
        #expect(position(5) == nil, "a learner")
        #expect(position(3, leader: 0) == nil, "no leader")
    }

    @Test("All members have the same intervals, and all slots are within one")
    func slots() {
        let schedule = BackupSchedule(intervalNanoseconds: Self.hour)
        let start = schedule.start(of: Self.now)
        #expect(CivilDate(start).text() == "2023-11-14T22:00:00Z")
        #expect(CivilDate(schedule.slot(2, of: 3, from: start)).text() == "2023-11-14T22:20:00Z")
        let short = BackupSchedule(intervalNanoseconds: 2_000_000_000)
        #expect(short.slot(2, of: 3, from: start) == start.advanced(byNanoseconds: 1_000_000_000))
    }

    @Test("The retention is a number or an age, and keeps a minimum")
    func retention() throws {
        let backups = backups(10)
        func kept(_ text: String, after hours: Int64 = 0) throws -> Int {
            let now = Self.now.advanced(byNanoseconds: hours * Self.hour)
            let schedule = BackupSchedule(intervalNanoseconds: Self.hour)
            let retention = BackupSchedule.Retention(try BackupRetention(text))
            return 10 - retention.expired(backups, by: schedule, at: now).count
        }
        #expect(try kept("0") == 10)
        #expect(try kept("3") == 3)
        #expect(try kept("20") == 10)
        #expect(try kept("4h") == 5)
        #expect(try kept("4h", after: 100) == 4, "a clock that is ahead")
        #expect(try kept("4h", after: -100) == 4, "a clock that is behind")
        #expect(try kept("1") == 2)
        #expect(try kept("1s", after: 100) == 2)
        #expect(throws: ValueError.self) { try BackupRetention("7d") }
    }
}
