//  Which entries of the WAL a follower may get.

import EtcdBackend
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

@Suite("Entries from the WAL", .oneAtATime)
struct EntrySourceTests {
    private func refusal(
        of member: RunningMember, on disk: SimulatedDisk, after: LogIndex, marginBytes: Int? = nil
    ) -> EntryRead.Refusal? {
        let request = EntriesRequest(
            member: 2, after: after, through: member.replica.status.applied, bytesMax: 1)
        let read = EntryRead(
            request: request, reader: WALEntryReader(), limit: marginBytes.map { (1, $0) })
        let response = EntrySource(member.replica, files: disk).perform(read)
        if case .entriesRead(_, .failure(let refusal)) = response { return refusal }
        return nil
    }

    @Test("a restarted member reads the entries before its snapshot, except those of etcd")
    func entriesOfEtcd() throws {
        let disk = try SimulatedDisk.ofStoppedMember(keys: 30, snapshotCount: 10)
        var member = try RunningMember(on: disk, at: 1)
        member.run()
        #expect(refusal(of: member, on: disk, after: 5) == nil)
        let last = member.replica.status.applied
        member.stop()
        // etcd leaves a database without our record.
        let backend = try Backend.open(
            path: RunningMember.directory.database, in: disk, buckets: V3State.buckets,
            settings: Backend.Settings())
        backend.delete(DatabaseRecords.meta, key: Lineage.key)
        try backend.commit()
        backend.close()
        for seconds in UInt64(2)...3 {
            member = try RunningMember(on: disk, at: seconds, snapshotCount: 10)
            try member.put(0..<15)
            #expect(refusal(of: member, on: disk, after: last - 1) == .closed)
            #expect(refusal(of: member, on: disk, after: last) == nil)
            member.stop()
        }
    }

    @Test("v2 entries of the wrong format are closed, although this process has not applied them")
    func closedLog() {
        let request = V2Request(method: .put, path: Bytes("/1/a"), value: Bytes("1"))
        var entries = [
            .v2(request, at: 7), .v3(.v2(request), at: 8), Entry.v3(.put("a", "1"), at: 9),
        ]
        for place in entries.indices { entries[place].term = 2 }
        for (version, closed) in [("3.5.0", [9]), ("3.6.0", [7, 8])] as [(String, [LogIndex])] {
            var member = V2Member()
            member.apply(.clusterVersionSet(version))
            let source = EntrySource(member.fixture.replica, files: member.fixture.disk)
            #expect(entries.filter(source.isClosed).map(\.index) == closed)
            // In a restored cluster, these entries stand for the backup.
            #expect(source.isClosed(Entry(term: 1, index: 2, kind: .confChange)))
        }
    }

    @Test("a snapshot is sent if it is smaller than the entries")
    func sizes() throws {
        let disk = SimulatedDisk()
        let member = try RunningMember(on: disk)
        // The database is not committed, so it stays small.
        try member.put(0..<200)
        let last = member.replica.status.applied
        #expect(refusal(of: member, on: disk, after: 2, marginBytes: 0) == .snapshotIsSmaller)
        #expect(refusal(of: member, on: disk, after: 2, marginBytes: 1 << 20) == nil)
        #expect(refusal(of: member, on: disk, after: 2) == nil)
        #expect(refusal(of: member, on: disk, after: last - 3, marginBytes: 0) == nil)
    }
}
