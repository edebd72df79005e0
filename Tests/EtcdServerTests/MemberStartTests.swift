//  The record of the members' starts in the database.

import EtcdBackend
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdServer

@Suite("Starts of members", .oneAtATime)
struct MemberStartTests {
    @Test("are recorded once and in order, and discarded when a new history begins")
    func record() throws {
        let backend = try Backend.open(
            path: "/db", in: SimulatedDisk(), buckets: V3State.buckets, settings: Backend.Settings()
        )
        defer { backend.close() }
        func record(_ id: UInt64, at index: UInt64, isReplayed: Bool = false) -> [UInt64] {
            MemberStart(id: id, index: index, revision: 1)
                .record(in: backend, isReplayed: isReplayed)
            return MemberStart.all(in: backend.views.view()).map(\.id)
        }
        #expect(record(1, at: 10, isReplayed: true) == [1], "applied by another program")
        #expect(record(2, at: 20) == [1, 2])
        #expect(record(1, at: 21) == [1, 2], "a repeated request")
        #expect(record(3, at: 5, isReplayed: true) == [1, 2])
        #expect(record(4, at: 5) == [4], "restored by etcd's tool")
        #expect(record(0, at: 6) == [0], "a forced new cluster")
        #expect(record(4, at: 5, isReplayed: true) == [0])
        for id in UInt64(10)..<300 { _ = record(id, at: id) }
        #expect(record(300, at: 300) == Array(173...300))
    }

    @Test("know their time")
    func time() {
        let now = ManualClock.start.wall
        let start = MemberStart(
            id: RequestIDs.first(member: MemberID(0xFFFF), now: now) + 1, index: 1, revision: 1)
        #expect(start.isAfter(now.advanced(bySeconds: -1)))
        #expect(!start.isAfter(now.advanced(bySeconds: 1)))
    }
}
