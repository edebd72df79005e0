//  Which databases a member keeps when a snapshot replaces them, also after a crash.

import EtcdBackend
import EtcdMVCC
import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Kept databases", .oneAtATime)
struct KeptDatabaseTests {
    private let disk = SimulatedDisk()
    private let directory = DataDirectory(root: "/data", walDirectory: "")
    private var kept: KeptDatabases { KeptDatabases(beside: directory.snapshots, in: disk) }

    /// Executes steps such as `a=1`, `-a` for a deletion, and `compact`, and closes the database.
    private func write(_ steps: String, index: LogIndex, on disk: SimulatedDisk) throws {
        let state = emptyV3State(on: disk)
        for step in steps.split(separator: " ") {
            let words = step.split(separator: "=").map { Bytes($0) }
            if step == "compact" {
                try state.store.beginCompaction(at: state.store.reader.currentRevision)
                while state.store.hasCompaction { _ = state.store.compactStep(limit: 100) }
            } else if words.count == 2 {
                _ = try state.store.put(
                    PutRequest(key: words[0], value: words[1]), leases: state.attachments)
            } else {
                _ = try state.store.deleteRange(
                    DeleteRangeRequest(key: words[0].dropFirst(1)), leases: state.attachments)
            }
        }
        state.noteApplied(index, 1)
        try state.commit()
        state.backend.close()
    }

    private func receive(_ steps: String, index: LogIndex = 99) throws {
        let other = SimulatedDisk()
        try write(steps, index: index, on: other)
        let path = DatabaseRecords.receivedPath(index, in: directory.snapshots)
        try disk.replaceAtomically(
            path, temporary: path + ".new", with: try other.contents(of: directory.database),
            permissions: 0o600)
    }

    private func start(index: LogIndex = 99) throws {
        try RepairFiles(directory, in: disk).resume()
        #expect(try disk.info(directory.database) != nil)
        let state = try Bootstrap.openV3State(
            directory, in: disk, snapshot: SnapshotMetadata(index: index, term: 1),
            cluster: Cluster(), settings: V3State.Settings(), random: RandomSource(seed: 1))
        #expect(state.appliedIndex == index)
        try state.commit()
        state.backend.close()
    }

    @Test(
        "a database is kept if the snapshot cannot have developed from it",
        arguments: [
            ("a=1 b=1", "", "not reached revision 3"),
            ("a=1 b=1", "a=1", "not reached revision 3"),
            ("a=1 b=1", "a=1 b=2 c=1", "at revision 3"),
            ("a=1 b=1", "a=1 -a c=1", "at revision 3"),
            ("a=1 b=1", "x=1 y=1 x=2 y=2 compact", "at revision 2"),
            ("a=1 a=2 a=3 compact", "x=1 y=1 z=1 x=2", "at revision 4"),
            ("a=1 b=1", "x=1 -x y=1 y=2 compact", "no trace"),
        ])
    func otherData(own: String, received: String, reason: String) throws {
        try write(own, index: 9, on: disk)
        let before = try disk.contents(of: directory.database)
        try receive(received)
        try start()
        #expect(kept.all.map(\.path) == ["/data/member/damaged/1/snap/db"])
        #expect(kept.all.first?.reason.contains(reason) == true)
        #expect(try disk.contents(of: "/data/member/damaged/1/snap/db").count == before.count)
    }

    @Test("the record keeps who is outvoted in which part, and reads that of format 3")
    func recordedVerdict() throws {
        let verdict: [DataPart: [MemberID]] = [.v2Keys: [1], .authRevision: [2, 3]]
        try RepairFiles(directory, in: disk).update { $0.verdict = verdict }
        #expect(try AdmissionRecord.read(from: directory, in: disk)?.verdict == verdict)
        let lines = "phase idle\noutvoted true\n"
        try disk.replaceAtomically(
            directory.admission, temporary: "\(directory.admission).tmp",
            with: Array("crc32c \(CRC32C.checksum(Bytes(lines)))\n\(lines)".utf8),
            permissions: 0o600)
        #expect(try AdmissionRecord.read(from: directory, in: disk)?.verdict == [.keys: [.none]])
    }

    @Test("an outvoted member keeps its database, but not the copy that has replaced it")
    func outvoted() throws {
        try write("a=1", index: 9, on: disk)
        try RepairFiles(directory, in: disk).update { $0.verdict = [.keys: [1]] }
        for index: LogIndex in [20, 30] {
            try receive("a=1 b=1", index: index)
            try start(index: index)
        }
        #expect(kept.all.map(\.reason) == ["the data of this member differed from the majority"])
    }

    @Test("a follower that lags keeps nothing", arguments: 1...12)
    func lagging(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        var steps = ["stays=1"]
        while steps.count < 40 {
            let key = "k\(random.below(5))"
            if random.below(3) == 0 { steps.append("-\(key)") }
            steps.append("\(key)=\(steps.count)")
            if random.below(8) == 0 { steps.append("compact") }
        }
        try write(steps.prefix(Int(random.below(41))).joined(separator: " "), index: 9, on: disk)
        try receive(steps.joined(separator: " "))
        try start()
        #expect(try disk.info("/data/member/damaged") == nil)
    }

    @Test("without proof, only two databases are kept")
    func bound() throws {
        var steps = "k0=1"
        try write(steps, index: 9, on: disk)
        for round in 1...4 {
            steps += " -k\(round - 1) k\(round)=1 compact"
            let index = LogIndex(UInt64(10 * round))
            try receive(steps, index: index)
            try start(index: index)
        }
        #expect(kept.all.count == 2)
    }

    @Test("a crash at any step loses neither database", arguments: [false, true])
    func crash(losesPower: Bool) throws {
        try write("a=1 b=1", index: 9, on: disk)
        try receive("x=1")
        for path in ["/", "/data", directory.member] { try disk.syncDirectory(path) }
        let initial = SimulatedDisk(copying: disk)
        var hasLackedDatabase = false
        for step in 0... {
            disk.restore(from: initial)
            var left = step
            disk.intercept = { _ in
                left -= 1
                return left < 0 ? .inputOutput : nil
            }
            try? start()
            disk.intercept = nil
            if losesPower { disk.losePower() } else { disk.endProcess() }
            if try disk.info(directory.database) == nil { hasLackedDatabase = true }
            try start()
            let old = try Backend.openReadOnly(try #require(kept.all.last?.path), in: disk)
            #expect(DatabaseRecords.appliedIndex(in: old) == 9)
            old.close()
            if left >= 0 { break }
        }
        #expect(hasLackedDatabase)
    }
}
