//  Checks of a database from another member, before its rename.

import EtcdBackend
import EtcdMVCC
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Received database", .oneAtATime)
struct SnapshotDatabaseCheckTests {
    private let disk = SimulatedDisk()

    init() throws { try disk.createDirectory("/data", permissions: 0o700) }

    private func makeDatabase(applied: LogIndex) throws {
        let backend = try Backend.open(
            path: "/data/db", in: disk, buckets: V3State.buckets, settings: Backend.Settings())
        DatabaseRecords.setApplied(applied, 3, ConfState(), in: backend)
        try backend.commit()
        backend.close()
    }

    @Test("a database with its snapshot's entries is accepted", arguments: [7, 8] as [LogIndex])
    func complete(applied: LogIndex) throws {
        try makeDatabase(applied: applied)
        try SnapshotDatabaseCheck.check("/data/db", index: 7, in: disk)
    }

    @Test("a read during the replacement of the database can be retried")
    func exchange() {
        #expect(ServerError(MVCCError.unavailable) == .timeoutWaitingForApply)
    }

    @Test("a database that is older than its snapshot is rejected")
    func behind() throws {
        try makeDatabase(applied: 6)
        #expect {
            try SnapshotDatabaseCheck.check("/data/db", index: 7, in: disk)
        } throws: {
            "\($0)"
                == "the received database holds entries up to 6, but belongs to a snapshot at 7"
        }
    }

    @Test("missing, empty, truncated and other files are rejected")
    func corrupted() throws {
        #expect(throws: (any Error).self) {
            try SnapshotDatabaseCheck.check("/data/none", index: 0, in: disk)
        }
        for content in [[], Array("no database at all".utf8), [UInt8](repeating: 0, count: 65_536)]
        {
            let file = try disk.open("/data/other", .replace, permissions: 0o600)
            try file.write(content, at: 0)
            file.close()
            #expect(throws: (any Error).self) {
                try SnapshotDatabaseCheck.check("/data/other", index: 0, in: disk)
            }
        }
        try makeDatabase(applied: 9)
        let whole = try disk.open("/data/db", .readWrite, permissions: 0o600)
        try whole.truncate(to: 9_000)
        whole.close()
        #expect(throws: (any Error).self) {
            try SnapshotDatabaseCheck.check("/data/db", index: 7, in: disk)
        }
    }
}
