//  Names, turns and retention of scheduled backups.

import EtcdConfig
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdBackup
@testable import EtcdServer

@Suite(.oneAtATime) struct BackupScheduleTests {
    private static let hour: Int64 = 3_600_000_000_000
    private static let now = WallTime(unixNanoseconds: 1_700_000_000_000_000_000)

    private func backups(_ count: Int) -> [StoredBackup] {
        (1 - count...0).compactMap { hours in
            let time = Self.now.advanced(byNanoseconds: Int64(hours) * Self.hour)
            let name = BackupName(time: time, revision: 1, origin: nil).description
            return StoredBackup(StoredFile(name: name, size: 544))
        }
    }

    @Test("A name contains time and revision, and nothing else is a name")
    func names() {
        let name = BackupName(time: Self.now, revision: 12_345, origin: nil)
        #expect(name.description == "etcd-20231114T221320Z-12345.db")
        #expect(BackupName(name.description) == name)
        let long = "etcd-20231114T221320Z-c1-1e-b2-57a-900-12345.db"
        #expect(
            BackupName(long)?.origin
                == .init(cluster: 0xC1, line: 0x1E, member: 0xB2, start: 0x57A, index: 900))
        for text in [
            "", "etcd-20231114T221320Z-c1-1e-b2-57a-x-12345.db", "etcd-20231114T221320Z-1-2.db",
            "etcd-20231114T221320Z-12345.db.part", "etcd-20231314T221320Z-1.db", "backup.db",
            "etcd-20231114T221320Z-x.db", "etcd-20231114T221320Z-01.db", "etcd-20231114-1.db",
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

    @Test("All members have the same intervals, and all turns are within one")
    func turns() {
        let schedule = BackupSchedule(intervalNanoseconds: Self.hour)
        let start = schedule.start(of: Self.now)
        #expect(CivilDate(start).text() == "2023-11-14T22:00:00Z")
        #expect(CivilDate(schedule.turn(2, of: 3, from: start)).text() == "2023-11-14T22:20:00Z")
        let short = BackupSchedule(intervalNanoseconds: 2_000_000_000)
        #expect(short.turn(2, of: 3, from: start) == start.advanced(byNanoseconds: 1_000_000_000))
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
