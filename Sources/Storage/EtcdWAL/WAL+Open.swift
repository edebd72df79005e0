//  Opens an existing WAL: reads it, discards a torn write at its end, and prepares it for writing.
//  A torn write is one of which only a part has reached the disk, as after a power failure.

package import EtcdProto
package import Raft
package import RuntimeCore

/// The content of a WAL from a snapshot on.
package struct WALContents: Sendable {
    /// The metadata that was passed to `WAL.create`. It identifies the member and the cluster.
    package var metadata: Bytes
    /// The last hard state, or the initial one.
    package var hardState: HardState
    /// All entries after the snapshot, without gaps, and without those that a received snapshot has
    /// replaced.
    package var entries: [Entry]
    /// The first of these entries, whose data may be missing until it is read again. They are
    /// committed. There are none if the reader has asked for all data.
    package var omitted: [WALPiece] = []
    /// An error that describes invalid bytes after the last record, or a blank last segment that
    /// `WAL.examine` has found; otherwise `nil`. `WAL.open` discards both like a torn write.
    package var invalidEnd: WALError?
}

/// A WAL that has been locked and read, but not changed. Use it on one thread only.
package final class ExaminedWAL {
    package let contents: WALContents
    fileprivate let place: WALDirectory
    fileprivate let reader: WALReader
    fileprivate let lastIndex: LogIndex
    /// The locked segments. Empty after they have been closed, or passed to a `WAL`.
    fileprivate var held: [HeldSegment]
    /// The path of the last segment if it is empty or has only zeros. It is not part of `held`.
    fileprivate let blank: String?

    fileprivate init(
        _ contents: WALContents, in place: WALDirectory, reader: WALReader, lastIndex: LogIndex,
        held: [HeldSegment], blank: String?
    ) {
        self.contents = contents
        self.place = place
        self.reader = reader
        self.lastIndex = lastIndex
        self.held = held
        self.blank = blank
    }

    /// The position of the incomplete write at the end of the WAL, which `WAL.open` discards; `nil`
    /// if there is none.
    package var tear: (path: String, offset: Int)? {
        guard let tear = reader.tear, let last = held.last else { return blank.map { ($0, 0) } }
        return (last.path, tear.offset)
    }

    /// Releases the locks, unless `WAL.open` has taken them.
    package func close() {
        for segment in held { segment.file.close() }
        held = []
    }
}

@available(*, unavailable)
extension ExaminedWAL: Sendable {}

extension WAL {
    /// Returns the snapshots that a member may start from, oldest first. These are the snapshots
    /// that the WAL records and whose index it knows to be committed. Changes nothing.
    ///
    /// - Parameter index: segments that end before this index are not read, so older snapshots may
    ///   be missing from the result.
    package static func validSnapshots(
        fileSystem: any FileSystem, directory: String, from index: LogIndex = 0
    ) throws(WALError) -> [WALSnapshot] {
        let place = WALDirectory(fileSystem: fileSystem, path: directory)
        let names = try segmentNames(in: place)
        // Old segments may be partly purged, so use only the contiguous ones up to the end.
        var first = names.count - 1
        while first > 0, names[first - 1].sequence + 1 == names[first].sequence,
            index == 0 || names[first].firstIndex > index
        {
            first -= 1
        }
        var snapshots: [WALSnapshot] = []
        var commit = LogIndex(0)
        try withReader(of: names[first...], in: place) { reader throws(WALError) in
            while let record = try reader.next() {
                do {
                    switch record.kind {
                    case .snapshot:
                        let snapshot = try WALSnapshot(decoding: record.data)
                        // If a later segment begins before the snapshot's end, a crash has kept
                        // the member from adopting it, and a start would not find this record.
                        let later = names[(first + reader.segment + 1)...]
                        if later.allSatisfy({ $0.firstIndex > snapshot.index }) {
                            snapshots.append(snapshot)
                        }
                    case .state: commit = try HardState(decoding: record.data).commit
                    case .metadata, .entry, .crc: break
                    }
                } catch {
                    throw reader.corrupt("\(error)")
                }
            }
        }
        return snapshots.filter { $0.index <= commit }
    }

    /// Returns the content of a WAL from a snapshot on. Changes nothing, and ignores a torn record
    /// at the end.
    ///
    /// - Parameter start: a snapshot that the WAL records. Index 0 reads from the beginning.
    package static func read(
        fileSystem: any FileSystem, directory: String, at start: WALSnapshot,
        keeping retained: WALRetainedData = .all
    ) throws(WALError) -> WALContents {
        let place = WALDirectory(fileSystem: fileSystem, path: directory)
        let names = try neededSegments(in: place, from: start.index)
        var recovery = WALRecovery(start: start, keeping: retained)
        return try withReader(of: names[...], in: place) { reader throws(WALError) in
            try recovery.read(&reader, in: place.path)
        }
    }

    private static func withReader<Value>(
        of names: ArraySlice<SegmentName>, in place: WALDirectory,
        _ body: (inout WALReader) throws(WALError) -> Value
    ) throws(WALError) -> Value {
        var files: [(path: String, file: any File)] = []
        defer { for (_, file) in files { file.close() } }
        for name in names {
            let path = place.path(of: name)
            files.append(
                (
                    path,
                    try withFileErrors { () throws(FileError) in
                        try place.fileSystem.open(
                            path, .read, permissions: WALDirectory.filePermissions)
                    }
                ))
        }
        var reader = try WALReader(files)
        return try body(&reader)
    }

    /// Locks the WAL and reads it from a snapshot on. Changes nothing. If the WAL is corrupted in a
    /// way that a power failure cannot explain, throws an error with the file and the offset.
    ///
    /// - Parameter start: a snapshot that the WAL records. Index 0 reads from the beginning.
    package static func examine(
        fileSystem: any FileSystem, directory: String, at start: WALSnapshot,
        keeping retained: WALRetainedData = .all
    ) throws(WALError) -> ExaminedWAL {
        let place = WALDirectory(fileSystem: fileSystem, path: directory)
        let names = try neededSegments(in: place, from: start.index)
        var held: [HeldSegment] = []
        do throws(WALError) {
            for name in names { held.append(try place.hold(name)) }
            var reader = try WALReader(held.map { ($0.path, $0.file) })
            var recovery = WALRecovery(start: start, keeping: retained)
            var contents = try recovery.read(&reader, in: place.path)
            let last = try withFileErrors { () throws(FileError) in try place.segments().last }
            let blank = last == names.last ? nil : last.map(place.path)
            if let blank {
                contents.invalidEnd = .corrupt(
                    blank, at: 0, "the segment is empty or has only zeros")
            }
            return ExaminedWAL(
                contents, in: place, reader: reader, lastIndex: recovery.lastIndex, held: held,
                blank: blank)
        } catch {
            for segment in held { segment.file.close() }
            throw error
        }
    }

    /// Opens an examined WAL for writing. Its content is durable on return, even if the process
    /// that wrote it was killed before its fsync.
    ///
    /// If a power failure has torn the last write, that write is discarded, and kept in
    /// `{name}.broken` if the disk has room. A blank last segment is renamed to `{name}.broken`.
    package static func open(_ log: ExaminedWAL, segmentBytes: Int) throws(WALError) -> WAL {
        defer { log.close() }
        let place = log.place
        let reader = log.reader
        let segment = log.held[log.held.count - 1]
        let fileSystem = place.fileSystem
        try withFileErrors { () throws(FileError) in
            try fileSystem.syncAncestors(of: place.path)
            // Delete the files that an earlier run has prepared, because their state is unknown.
            for name in try fileSystem.list(place.path) where name == "0.tmp" || name == "1.tmp" {
                try fileSystem.remove("\(place.path)/\(name)")
            }
            if let blank = log.blank { try fileSystem.rename(blank, to: blank + ".broken") }
            // The previous process may have been killed after it renamed the last segment, and
            // before it made the new name durable.
            try fileSystem.syncDirectory(place.path)
        }
        let tail = try withFileErrors(path: segment.path) { () throws(FileError) in
            if reader.tear != nil { try repair(segment, in: place, at: reader.offset) }
            return try prepareTail(segment, at: reader.offset, segmentBytes: segmentBytes)
        }
        let finished = Array(log.held.dropLast())
        log.held = []
        return WAL(
            directory: place, metadata: log.contents.metadata, segmentBytes: segmentBytes,
            finished: finished, tail: tail, checksum: reader.checksum, lastIndex: log.lastIndex,
            hardState: log.contents.hardState)
    }

    // MARK: Finding segments

    /// Returns the names of the segments in order, without a last segment that is empty or has only
    /// zeros. A disk leaves such a segment when it keeps the name of a new file but loses its data.
    /// etcd also starts with such a WAL.
    static func segmentNames(in place: WALDirectory) throws(WALError) -> [SegmentName] {
        let names = try withFileErrors { () throws(FileError) in try place.segments() }
        guard let last = names.last else {
            throw WALError(.missing, "\(place.path) contains no WAL segment")
        }
        guard last.sequence < numberLimit else {
            throw WALError(.corrupt, "\(place.path(of: last)): the segment number is too large")
        }
        let isNext = names.dropLast().last.map { $0.sequence + 1 == last.sequence } == true
        return isNext && isBlank(last, in: place) ? names.dropLast() : names
    }

    /// Returns whether a segment is empty or has only zeros. Returns false after an I/O error,
    /// which is reported later, when the segment is read.
    private static func isBlank(_ name: SegmentName, in place: WALDirectory) -> Bool {
        let path = place.path(of: name)
        guard let file = try? place.fileSystem.open(path, .read, permissions: 0) else {
            return false
        }
        defer { file.close() }
        var reader = try? SegmentReader(path: path, file: file)
        return (try? reader?.skipZeros()) == false
    }

    /// Returns the last segment that may contain the entry after `index`, and all later segments.
    private static func neededSegments(in place: WALDirectory, from index: LogIndex)
        throws(WALError) -> [SegmentName]
    {
        let names = try segmentNames(in: place)
        guard let first = names.lastIndex(where: { $0.firstIndex <= index }) else {
            throw WALError(
                .missing,
                "\(place.path): the WAL starts at index \(names[0].firstIndex), after \(index)")
        }
        let needed = Array(names[first...])
        for (name, next) in zip(needed, needed.dropFirst())
        where name.sequence + 1 != next.sequence {
            throw WALError(
                .missing,
                "\(place.path): no segment \(HexPair.digits(name.sequence + 1)) between "
                    + "\(name.text) and \(next.text)")
        }
        return needed
    }

    // MARK: Repair

    private static let copyBytes = 1 << 20

    /// Copies the segment to `{name}.broken`, and truncates it at the torn write. Without the
    /// truncation, new records might overwrite only a part of the torn write, and the rest would
    /// later look like corruption.
    private static func repair(_ segment: HeldSegment, in place: WALDirectory, at offset: Int)
        throws(FileError)
    {
        let path = segment.path + ".broken"
        do throws(FileError) {
            let copy = try place.fileSystem.open(
                path, .replace, permissions: WALDirectory.filePermissions)
            defer { copy.close() }
            let size = try segment.file.size()
            // Zeros become holes. If space is short, so do the records that stay in the segment.
            let hasRoom = place.fileSystem.availableBytes(at: place.path) ?? .max > 2 * size
            for position in stride(from: hasRoom ? 0 : offset, to: size, by: copyBytes) {
                let bytes = try segment.file.read(at: position, count: copyBytes)
                if Bytes(bytes).firstNonZeroWord != nil { try copy.write(bytes, at: position) }
            }
            try copy.truncate(to: size)
            try copy.sync()
        } catch {
            // No program reads the copy, so a full disk must not prevent a member from starting.
            if error.kind != .noSpace { throw error }
            try? place.fileSystem.remove(path)
        }
        try place.fileSystem.syncDirectory(place.path)
        try segment.file.truncate(to: offset)
        try segment.sync()
    }

    /// Makes the last segment durable, and allocates the rest of it.
    private static func prepareTail(_ segment: HeldSegment, at offset: Int, segmentBytes: Int)
        throws(FileError) -> Tail
    {
        let file = segment.file
        var size = try file.size()
        // The records that were just read may exist only in the page cache.
        try segment.sync()
        if size < segmentBytes {
            do throws(FileError) {
                try file.preallocate(to: segmentBytes)
                size = segmentBytes
            } catch {
                // The allocation is optional: a full disk must not prevent a member from starting.
                if error.kind != .noSpace { throw error }
                size = try file.size()
            }
        }
        return Tail(segment: segment, offset: offset, fileBytes: size)
    }
}
