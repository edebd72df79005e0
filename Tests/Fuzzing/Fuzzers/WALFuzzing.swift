//  WAL segments and snapshot files. The targets add the checksums, which a fuzzer cannot guess.

import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import TestSupport

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdStateMachine
@testable import EtcdWAL

enum WALFuzzing {
    private static let directory = FuzzedMember.directory

    /// Inspects a WAL, and starts a member from it.
    ///
    /// The input consists of parts: a kind, a length of one byte, and content. Kinds 1 to 5 are
    /// those of records, which get their frames here. Kind 6 begins the segment that its two
    /// numbers name. The content of other kinds is written as it is.
    static func segments(_ input: [UInt8]) -> Bool {
        let disk = ExactDisk()
        var input = FuzzInput(input)
        var name = SegmentName(sequence: 0, firstIndex: 0)
        var segment: [UInt8] = []
        var checksum: UInt32 = 0
        while !input.isEmpty {
            let kind = input.byte()
            let content = input.part()
            if let kind = WALRecord.Kind(rawValue: UInt64(kind)) {
                checksum = CRC32C.extend(checksum, with: Bytes(content))
                segment += frame(WALRecord(kind: kind, crc: checksum, data: Bytes(content)))
            } else if kind == 6 {
                disk.store(segment, at: "\(directory.wal)/\(name.text)")
                var numbers = FuzzInput(content)
                name = SegmentName(
                    sequence: numbers.number(bytes: 8),
                    firstIndex: LogIndex(numbers.number(bytes: 8)))
                segment = []
            } else {
                segment += content
            }
        }
        disk.store(segment, at: "\(directory.wal)/\(name.text)")

        _ = try? WAL.survey(fileSystem: disk, directory: directory.wal)
        disk.files.endProcess()
        let recorded = try? WAL.validSnapshots(fileSystem: disk, directory: directory.wal)
        if let record = recorded?.last, record.index > 0 {
            let voters = record.confState ?? ConfState(voters: [1])
            let members = FuzzedMember.members(voters.voters)
            store(
                Snapshot(
                    metadata: SnapshotMetadata(
                        confState: voters, index: record.index, term: record.term),
                    data: ClusterRecords.saved(Cluster(members: members))), on: disk)
        }
        return startTwice(on: disk)
    }

    /// Reads the input as a snapshot file, and then starts a member from a file with the input as
    /// its content.
    static func snapshotFile(_ input: [UInt8]) -> Bool {
        _ = try? EncodedSnapshot.decode(LongBytes(Bytes(input)))
        guard let snapshot = try? Snapshot(decoding: Bytes(input)) else { return false }
        let disk = ExactDisk()
        let metadata = snapshot.metadata
        var log = FrameEncoder()
        var identity: [UInt8] = []
        WALMetadata(nodeID: 1, clusterID: 7).encode(into: &identity)
        log.appendChecksum()
        log.append(metadata: Bytes(identity))
        log.append(WALSnapshot(metadata))
        log.append(HardState(term: metadata.term, vote: .none, commit: metadata.index))
        disk.store(
            log.bytes, at: "\(directory.wal)/\(SegmentName(sequence: 0, firstIndex: 0).text)")
        store(snapshot, on: disk)
        _ = try? Snapshotter(fileSystem: disk, directory: directory.snapshots).survey()
        return startTwice(on: disk)
    }

    private static func frame(_ record: WALRecord) -> [UInt8] {
        var bytes: [UInt8] = []
        record.encode(into: &bytes)
        return littleEndian(Frame.word(bytes.count)) + bytes
            + repeatElement(0, count: Frame.padding(bytes.count))
    }

    /// Stores the file of a snapshot, and the database that it needs.
    private static func store(_ snapshot: Snapshot, on disk: ExactDisk) {
        succeeding {
            try FuzzedMember.createDatabase(
                at: directory.database, on: disk, upTo: snapshot.metadata.index)
            try Snapshotter(fileSystem: disk, directory: directory.snapshots).save(snapshot)
        }
    }

    /// The second startup reads what the first one has added to the files.
    private static func startTwice(on disk: ExactDisk) -> Bool {
        guard let member = FuzzedMember.start(on: disk) else { return false }
        member.use()
        let hasFailed = member.hasStopped
        member.kill()
        return FuzzedMember.start(on: disk) != nil && !hasFailed
    }
}
