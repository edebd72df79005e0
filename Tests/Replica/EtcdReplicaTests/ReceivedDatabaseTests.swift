//  A startup after a received snapshot whose database has not yet replaced the previous one.

import EtcdBackend
import EtcdMembership
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Received database at startup", .oneAtATime)
struct ReceivedDatabaseTests {
    private let disk = SimulatedDisk()
    private let directory = DataDirectory(root: "/data", walDirectory: "")

    /// Creates the databases of a member that has applied three entries and received a snapshot.
    private func open(received: Bool, willReplace: (LogIndex) -> Void) throws -> V3State {
        let state = emptyV3State(on: disk)
        state.noteApplied(3, 1)
        try state.commit()
        state.backend.close()
        if received {
            let other = try Backend.open(
                path: DatabaseRecords.receivedPath(9, in: directory.snapshots), in: disk,
                buckets: V3State.buckets, settings: Backend.Settings())
            DatabaseRecords.setApplied(9, 1, ConfState(voters: [1]), in: other)
            try other.commit()
            other.close()
        }
        return try Bootstrap.openV3State(
            directory, in: disk, snapshot: SnapshotMetadata(index: 9, term: 1), cluster: Cluster(),
            settings: V3State.Settings(), random: RandomSource(seed: 1), willReplace: willReplace)
    }

    @Test("the received database replaces the previous one, and that is reported")
    func replaces() throws {
        var replaced: [LogIndex] = []
        let state = try open(received: true) { replaced.append($0) }
        #expect(replaced == [3])
        #expect(state.appliedIndex == 9)
    }

    @Test("if the received database is missing, the member does not start")
    func missing() {
        #expect {
            _ = try open(received: false) { _ in Issue.record("nothing can replace it") }
        } throws: {
            "\($0)".contains(
                "failed to find database snapshot file (snap: snapshot file doesn't exist): "
                    + "/data/member/snap/db holds entries up to 3, the newest snapshot is at 9")
        }
    }
}
