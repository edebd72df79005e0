//  The part of the WAL that other threads may read while the member appends to it.

import EtcdProto
package import Raft
import RuntimeCore

/// A description of the durable WAL segments and the snapshot file that the next startup would
/// read. The data that it describes does not change as long as the member needs it.
package struct DurableWAL: Sendable {
    let directory: String
    let segmentBytes: Int
    /// The sequence number of the first segment that the next startup reads.
    package let firstSegment: UInt64
    /// The segment that is being written, and the index in its name.
    package let tail: (sequence: UInt64, firstIndex: LogIndex)
    let end: LogPosition
    /// The term of the last hard state. No entry has a higher one.
    let term: Term
    let snapshotDirectory: String
    let snapshot: String?

    /// About how many bytes have ever been written. Only the difference of two values is of use.
    package var writtenBytes: Int {
        Int(truncatingIfNeeded: end.segment) &* segmentBytes &+ end.offset
    }

    package init(_ wal: WAL, _ snapshotter: Snapshotter) {
        directory = wal.directory.path
        segmentBytes = wal.segmentBytes
        firstSegment = (wal.finished.first ?? wal.tail.segment).name.sequence
        tail = (wal.tail.segment.name.sequence, wal.tail.segment.name.firstIndex)
        end = wal.syncedEnd
        term = wal.hardState.term
        snapshotDirectory = snapshotter.directory
        snapshot = snapshotter.newestInLog
    }
}

/// A position between two records of the WAL.
struct LogPosition: Sendable, Equatable {
    /// What follows a position.
    enum Step {
        case record(WALRecord)
        case endOfSegment
        /// The reason why the bytes at the position are not what was written.
        case invalid(String)
    }

    /// The sequence number of the segment.
    var segment: UInt64
    var offset = 0
    /// The running checksum at this position; `nil` if it is not known.
    var checksum: UInt32?

    /// Reads the record at this position, verifies its checksum, and advances past it. At the end
    /// of a segment, advances to the next segment.
    ///
    /// - Parameters:
    ///   - reader: a reader of this position's segment.
    ///   - end: the end of the durable records.
    mutating func advance(with reader: inout SegmentReader, upTo end: LogPosition)
        throws(FileError) -> Step
    {
        let isLast = segment == end.segment
        if isLast, offset >= end.offset {
            guard self == end else {
                return .invalid("these are not the records that were written")
            }
            self = LogPosition(segment: segment + 1)
            return .endOfSegment
        }
        reader.seek(to: offset)
        switch try reader.step() {
        case .cutShort(let reason), .invalid(let reason): return .invalid(reason)
        case .end:
            if isLast || offset == 0 {
                return .invalid("records that were already durable are missing")
            }
            // If the segment has lost records, the head of the next one has another checksum.
            self = LogPosition(segment: segment + 1, checksum: checksum)
            return .endOfSegment
        case .frame(let frame, let size):
            guard let record = try? WALRecord(decoding: frame[0..<size]) else {
                return .invalid("an invalid record")
            }
            if record.kind == .crc {
                guard record.crc == checksum ?? record.crc else {
                    return .invalid("the segment does not continue the previous segment")
                }
            } else if record.crc != CRC32C.extend(checksum ?? 0, with: record.data) {
                return .invalid("a record does not match its checksum")
            }
            reader.accept(frame)
            offset = reader.offset
            checksum = record.crc
            return .record(record)
        }
    }
}
