//  Opens an existing log: reads it, repairs a torn tail, and prepares it for writing.

package import EtcdProto
package import Raft
package import RuntimeCore

/// The content of a log from a snapshot on.
package struct WALContents: Sendable {
    /// The value passed to `create`.
    package var metadata: Bytes
    /// The last hard state, or the initial one.
    package var hardState: HardState
    /// All entries after the snapshot, without gaps, and without those that a received snapshot has
    /// replaced.
    package var entries: [Entry]
}

extension WAL {
    /// Returns the snapshots that a member may start from: recorded in the log, and not after its
    /// last known commit index. Oldest first. Changes nothing.
    ///
    /// - Parameter index: segments that end before it are not read, so that older snapshots may be
    ///   missing.
    package static func validSnapshots(
        fileSystem: any FileSystem, directory: String, from index: LogIndex = 0
    ) throws(WALError) -> [WALSnapshot] {
        let place = LogDirectory(fileSystem: fileSystem, path: directory)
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
        try read(names[first...], in: place) { record in
            do {
                switch record.kind {
                case .snapshot: snapshots.append(try WALSnapshot(decoding: record.data))
                case .state: commit = try HardState(decoding: record.data).commit
                case .metadata, .entry, .crc: break
                }
                return nil
            } catch {
                return "\(error)"
            }
        }
        return snapshots.filter { $0.index <= commit }
    }

    /// Returns the content of a log from a snapshot on. Changes nothing; ignores a torn record at
    /// the end.
    ///
    /// - Parameter start: must be recorded in the log; index 0 for the beginning of the log.
    package static func read(fileSystem: any FileSystem, directory: String, at start: WALSnapshot)
        throws(WALError) -> WALContents
    {
        let place = LogDirectory(fileSystem: fileSystem, path: directory)
        var recovery = LogRecovery(start: start)
        try read(neededSegments(in: place, from: start.index)[...], in: place) { record in
            recovery.take(record)
        }
        return WALContents(
            metadata: try recovery.finish(in: place.path), hardState: recovery.hardState,
            entries: recovery.entries)
    }

    /// - Parameter take: returns an error message for an invalid record.
    private static func read(
        _ names: ArraySlice<SegmentName>, in place: LogDirectory, _ take: (WALRecord) -> String?
    ) throws(WALError) {
        var files: [(path: String, file: any File)] = []
        defer { for (_, file) in files { file.close() } }
        for name in names {
            let path = place.path(of: name)
            files.append(
                (
                    path,
                    try withFileErrors { () throws(FileError) in
                        try place.fileSystem.open(
                            path, .read, permissions: LogDirectory.filePermissions)
                    }
                ))
        }
        var reader = try LogReader(files)
        while let record = try reader.next() {
            if let problem = take(record) { throw reader.corrupt(problem) }
        }
    }

    /// Opens the log for writing, and returns its content from a snapshot on. That content is
    /// durable on return, even if the process that wrote it was killed before its sync.
    ///
    /// If the last record is torn by a power failure, copies the file to `{name}.broken` and
    /// removes the record. Any other damage is an error with file and offset.
    ///
    /// - Parameter start: must be recorded in the log; index 0 for the beginning of the log.
    package static func open(
        fileSystem: any FileSystem, directory: String, at start: WALSnapshot, segmentBytes: Int
    ) throws(WALError) -> (WAL, WALContents) {
        let place = LogDirectory(fileSystem: fileSystem, path: directory)
        let names = try neededSegments(in: place, from: start.index)
        var held: [HeldSegment] = []
        do throws(WALError) {
            for name in names { held.append(try place.hold(name)) }
            try withFileErrors { () throws(FileError) in
                try fileSystem.syncAncestors(of: place.path)
                // Remove files prepared by an earlier run, because their state is unknown.
                for name in try fileSystem.list(place.path)
                where name == "0.tmp" || name == "1.tmp" {
                    try fileSystem.remove("\(place.path)/\(name)")
                }
                // The process that renamed the last segment may have been killed right after.
                try fileSystem.syncDirectory(place.path)
            }
            var reader = try LogReader(held.map { ($0.path, $0.file) })
            var recovery = LogRecovery(start: start)
            while let record = try reader.next() {
                if let problem = recovery.take(record) { throw reader.corrupt(problem) }
            }
            let metadata = try recovery.finish(in: place.path)
            let segment = held.removeLast()
            defer { held.append(segment) }
            let tail = try withFileErrors(path: segment.path) { () throws(FileError) in
                if reader.tear != nil { try repair(segment, in: place, at: reader.offset) }
                return try cleanTail(segment, at: reader.offset, segmentBytes: segmentBytes)
            }
            let wal = WAL(
                directory: place, metadata: metadata, segmentBytes: segmentBytes, finished: held,
                tail: tail, checksum: reader.checksum, lastIndex: recovery.lastIndex,
                hardState: recovery.hardState)
            return (
                wal,
                WALContents(
                    metadata: metadata, hardState: recovery.hardState, entries: recovery.entries)
            )
        } catch {
            for segment in held { segment.file.close() }
            throw error
        }
    }

    // MARK: Finding segments

    private static func segmentNames(in place: LogDirectory) throws(WALError) -> [SegmentName] {
        let names = try withFileErrors { () throws(FileError) in try place.segments() }
        guard !names.isEmpty else {
            throw WALError(.missing, "\(place.path) holds no log segment")
        }
        return names
    }

    /// Returns the segments from the last one that may contain the entry after `index`.
    private static func neededSegments(in place: LogDirectory, from index: LogIndex)
        throws(WALError) -> [SegmentName]
    {
        let names = try segmentNames(in: place)
        guard let first = names.lastIndex(where: { $0.firstIndex <= index }) else {
            throw WALError(
                .missing,
                "\(place.path): the log starts at index \(names[0].firstIndex), after \(index)")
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

    /// Copies the file to another name, and removes the torn record.
    private static func repair(_ segment: HeldSegment, in place: LogDirectory, at offset: Int)
        throws(FileError)
    {
        let copy = try place.fileSystem.open(
            segment.path + ".broken", .replace, permissions: LogDirectory.filePermissions)
        defer { copy.close() }
        let size = try segment.file.size()
        var position = 0
        while position < size {
            let bytes = try segment.file.read(at: position, count: copyBytes)
            if bytes.isEmpty { break }
            try copy.write(bytes, at: position)
            position += bytes.count
        }
        try copy.sync()
        try place.fileSystem.syncDirectory(place.path)
        try segment.file.truncate(to: offset)
        try segment.file.sync()
    }

    /// Makes the last segment durable and fills the rest of it with zeros. Parts of a torn write
    /// may follow the end; if new records overwrote only some of them, the rest would look like
    /// damage later.
    private static func cleanTail(_ segment: HeldSegment, at offset: Int, segmentBytes: Int)
        throws(FileError) -> Tail
    {
        let file = segment.file
        var size = try file.size()
        var position = offset
        while position < size {
            let bytes = try file.read(at: position, count: min(copyBytes, size - position))
            if bytes.isEmpty { break }
            if !Bytes(bytes).isAllZero {
                try file.write([UInt8](repeating: 0, count: bytes.count), at: position)
            }
            position += bytes.count
        }
        // The data that was read may exist only in the system's cache.
        try file.sync()
        if size < segmentBytes {
            do throws(FileError) {
                try file.preallocate(to: segmentBytes)
                size = segmentBytes
            } catch {
                // The allocation is optional: a full disk must not prevent the start of a member.
                if error.kind != .noSpace { throw error }
                size = try file.size()
            }
        }
        return Tail(segment: segment, offset: offset, fileBytes: size, zeroedBytes: offset)
    }
}
