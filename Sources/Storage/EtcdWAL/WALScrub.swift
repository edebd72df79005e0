//  The scrub of the WAL and the snapshot file: verifies their checksums in small steps while the
//  member runs. It reads from the disk itself, not from the page cache.

import EtcdProto
import Raft
package import RuntimeCore

/// One pass that verifies everything that was durable when the pass began. Its steps can run on any
/// thread.
///
/// The pass includes the segments before the last snapshot, because etcd reads them at startup.
package struct WALScrub: Sendable {
    /// The bytes that all steps have verified.
    package private(set) var bytes = 0
    package private(set) var isComplete = false
    private let log: DurableWAL
    private var position: LogPosition
    private var content = WALSequence()
    private var hasBegun = false

    /// The sequence number of the segment that was read last.
    package var segment: UInt64 { position.segment }

    package init(_ log: DurableWAL) {
        self.log = log
        position = LogPosition(segment: log.firstSegment)
    }

    /// Verifies about `count` bytes of the WAL or, as the last step, the snapshot file.
    ///
    /// - Parameter current: returns the files that the member needs now. The owner of the WAL must
    ///   update that value before it deletes or reuses a file.
    /// - Returns: the corruption that this step has found, if any.
    /// - Throws: if a file cannot be read for a reason that does not prove corruption.
    package mutating func advance(
        by count: Int, in fileSystem: any FileSystem, current: () -> DurableWAL?
    ) throws(FileError) -> StorageCorruption? {
        if !exchange(&hasBegun, with: true), let oldest = try segments(in: fileSystem).first {
            position.segment = min(position.segment, oldest)
        }
        let isInLog = position.segment <= log.end.segment
        let problem: String?
        do throws(FileError) {
            problem = try isInLog ? readWAL(count, in: fileSystem) : readSnapshot(in: fileSystem)
        } catch {
            guard error.kind == .inputOutput else { throw error }
            problem = error.description
        }
        isComplete = !isInLog
        guard let problem else { return nil }
        let needed = current() ?? log
        guard isInLog else {
            return needed.snapshot == log.snapshot ? StorageCorruption(.database, problem) : nil
        }
        // A segment that is purged during the pass would look like a lost one.
        let present = try segments(in: fileSystem)
        if position.segment < needed.firstSegment, !present.contains(position.segment) {
            let next = present.first { $0 > position.segment } ?? .max
            position = LogPosition(segment: min(next, needed.firstSegment))
        } else if position.offset == 0, position.checksum != nil,
            !present.contains(position.segment - 1)
        {
            position.checksum = nil
        } else {
            return StorageCorruption(.log, problem)
        }
        content = WALSequence()
        return nil
    }

    /// Returns the sequence numbers in the directory, in ascending order.
    private func segments(in fileSystem: any FileSystem) throws(FileError) -> [UInt64] {
        try WALDirectory(fileSystem: fileSystem, path: log.directory).segments().map(\.sequence)
    }

    /// Opens a file for reading, or returns `nil` if it is missing. Throws if its whole directory
    /// is missing: the directory may only have been moved, which is no corruption.
    private func open(_ path: String, in fileSystem: any FileSystem) throws(FileError) -> (
        any File
    )? {
        do throws(FileError) {
            return try fileSystem.open(path, .read, permissions: WALDirectory.filePermissions)
        } catch {
            guard error.kind == .notFound, try fileSystem.info(parentPath(of: path)) != nil else {
                throw error
            }
            return nil
        }
    }

    /// Verifies the snapshot file. Returns a description of the problem, or `nil` if it is intact.
    private mutating func readSnapshot(in fileSystem: any FileSystem) throws(FileError) -> String? {
        guard let name = log.snapshot else { return nil }
        let path = "\(log.snapshotDirectory)/\(name)"
        guard let file = try open(path, in: fileSystem) else { return "\(path) is missing" }
        defer { file.close() }
        let content = try LongBytes(file, fromDevice: true)
        bytes += content.count
        if case .success = try EncodedSnapshot.decode(content) { return nil }
        return "\(path) does not match its checksum"
    }

    /// Verifies about `count` bytes of a segment. Returns a description of the problem, or `nil` if
    /// they are intact.
    private mutating func readWAL(_ count: Int, in fileSystem: any FileSystem) throws(FileError)
        -> String?
    {
        let directory = WALDirectory(fileSystem: fileSystem, path: log.directory)
        guard let name = try directory.segments().first(where: { $0.sequence == position.segment }),
            let file = try open(directory.path(of: name), in: fileSystem)
        else { return "segment \(position.segment) is missing in \(log.directory)" }
        defer { file.close() }
        var reader = try SegmentReader(
            path: file.path, file: file, at: position.offset, fromDevice: true)
        let end = bytes + count
        while bytes < end, position.segment == name.sequence {
            if let reason = try readRecord(&reader) {
                return WALError.corrupt(file.path, at: position.offset, reason).description
            }
        }
        return nil
    }

    private mutating func readRecord(_ reader: inout SegmentReader) throws(FileError) -> String? {
        var next = position
        switch try next.advance(with: &reader, upTo: log.end) {
        case .invalid(let reason): return reason
        case .endOfSegment: break
        case .record(let record):
            if let problem = content.check(record, at: position.offset) { return problem }
            bytes += next.offset - position.offset
        }
        position = next
        return nil
    }
}

/// Decodes consecutive records as a starting member does, without keeping them. This detects a
/// corrupted record type, which the checksum of a record does not cover.
private struct WALSequence: WALRecordReceiver, Sendable {
    /// The types of the first records of each segment.
    private static let head: [WALRecord.Kind] = [.crc, .metadata]

    var metadata: Bytes?
    var hardState = HardState.initial
    /// The index of the last entry or of a later snapshot; `nil` before the first entry.
    private var lastIndex: LogIndex?
    private var recordsInSegment = 0

    /// Returns what is wrong with the record at `offset` of its segment, if anything.
    mutating func check(_ record: WALRecord, at offset: Int) -> String? {
        if offset == 0 { recordsInSegment = 0 }
        defer { recordsInSegment += 1 }
        if let expected = Self.head.dropFirst(recordsInSegment).first, record.kind != expected {
            return "the head of the segment has a record of another type"
        }
        return take(record)
    }

    mutating func take(_ entry: Entry) -> String? {
        if entry.term == 0 || entry.index <= hardState.commit
            || entry.kind == .confChange && entry.data.isEmpty
        {
            return "a record has the type of an entry, but other content"
        }
        guard let last = exchange(&lastIndex, with: entry.index), entry.index > last.next else {
            return nil
        }
        return "entry \(entry.index) follows entry \(last)"
    }

    mutating func take(_ snapshot: WALSnapshot) -> String? {
        lastIndex = lastIndex.map { max($0, snapshot.index) }
        return nil
    }
}
