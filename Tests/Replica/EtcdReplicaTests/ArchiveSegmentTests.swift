//  Archive segments whose checksum is right, but whose entries a restore must not replay.

import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdBackupPolicy

@Suite("Archive segments", .oneAtATime)
struct ArchiveSegmentTests {
    @Test(
        "a segment without consecutive entries is corrupted",
        arguments: [[], [0], [4, 6], [4, 4]] as [[UInt64]])
    func order(indexes: [UInt64]) {
        var segment = ArchiveSegment()
        segment.entries = indexes.map {
            ArchivedEntry(
                Entry(term: 1, index: LogIndex($0)), time: WallTime(unixNanoseconds: 1),
                isLate: false, revision: 1, hash: 0)
        }
        let file = segment.encoded()
        let error = #expect(throws: BackupError.self) { try ArchiveSegment(decoding: file) }
        #expect(error?.kind == .corrupted)
    }
}
