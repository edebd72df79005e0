//  Manages the segments (files) of the WAL: prepares the next one, switches to it, and releases and
//  purges old ones. The switch to a new segment is called a cut, as in etcd.

package import Raft
package import RuntimeCore

extension WAL {
    // MARK: Preparation

    /// Allocates up to 1 MiB more of the next segment. Without these calls, the switch to that
    /// segment would have to allocate all of it while appends wait. An error leaves the WAL usable.
    package func prepareNextSegment() throws(WALError) {
        try checkUsable()
        try withFileErrors { () throws(FileError) in
            try nextSegment.advance(in: directory, segmentBytes: segmentBytes)
        }
    }

    /// Whether `prepareNextSegment` has work to do.
    package var canPrepareNextSegment: Bool { nextSegment.allocatedBytes < segmentBytes }

    // MARK: Switching segments

    /// Starts a new segment if the current one is full.
    ///
    /// A full disk is not an error here, because the records have already been written. The current
    /// segment then grows until there is space for a new one.
    package func cutIfFull() throws(WALError) {
        guard tail.offset >= segmentBytes else { return }
        try cut()
    }

    /// Switches to the prepared segment, although the current one is not full yet. Call it when the
    /// disk is full: the prepared segment already has its space. If the disk has no room to
    /// complete that segment, its file is deleted, which also frees space.
    /// - Returns: whether there was a prepared segment.
    package func cutToPrepared() throws(WALError) -> Bool {
        try checkUsable()
        guard nextSegment.hasFile else { return false }
        try cut()
        return true
    }

    /// Starts a new segment if the current one has this sequence number, unless the disk is full.
    package func cut(after sequence: UInt64) throws(WALError) {
        try checkUsable()
        if tail.segment.name.sequence == sequence { try cut() }
    }

    /// Returns the paths of the segments up to a sequence number, oldest first.
    package static func segments(
        through sequence: UInt64, in directory: String, fileSystem: any FileSystem
    ) throws(FileError) -> [String] {
        let place = WALDirectory(fileSystem: fileSystem, path: directory)
        return try place.segments().filter { $0.sequence <= sequence }.map(place.path)
    }

    /// Switches to a new segment. If the disk is full, the current segment stays in use.
    private func cut() throws(WALError) {
        try finishTail()
        let candidate: SegmentPreparation.Candidate
        let head: Int
        do throws(FileError) {
            candidate = try nextSegment.take(in: directory, segmentBytes: segmentBytes)
        } catch {
            guard error.kind == .noSpace else { throw fail(error, error.path) }
            return
        }
        let name = SegmentName(
            sequence: tail.segment.name.sequence + 1, firstIndex: lastIndex.next)
        let path = directory.path(of: name)
        do throws(FileError) {
            head = try writeHead(to: candidate.file)
            try directory.fileSystem.rename(candidate.path, to: path)
        } catch {
            candidate.file.close()
            _ = try? directory.fileSystem.remove(candidate.path)
            guard error.kind == .noSpace else { throw fail(error, candidate.path) }
            return
        }
        finished.append(tail.segment)
        tail = Tail(
            segment: HeldSegment(name: name, path: path, file: candidate.file), offset: head,
            fileBytes: max(head, segmentBytes))
        do throws(FileError) {
            try directory.fileSystem.syncDirectory(directory.path)
        } catch {
            throw fail(error, path)
        }
        checksum = encoder.checksum
    }

    /// Truncates the current segment after its last record, and makes it durable. This must happen
    /// before the next segment gets its name, so that only the last segment can have a torn write.
    private func finishTail() throws(WALError) {
        do throws(FileError) {
            if tail.fileBytes > tail.offset {
                try tail.segment.file.truncate(to: tail.offset)
                tail.fileBytes = tail.offset
                hasUnsynced = true
            }
        } catch {
            throw fail(error, tail.segment.path)
        }
        try sync()
    }

    /// Writes and fsyncs the first records of a new segment. Returns their size in bytes.
    private func writeHead(to file: any File) throws(FileError) -> Int {
        encoder.begin(checksum: checksum)
        encoder.appendChecksum()
        encoder.append(metadata: metadata)
        if hardState != .initial { encoder.append(hardState) }
        try file.write(encoder.bytes, at: 0)
        try file.sync()
        return encoder.bytes.count
    }

    // MARK: Release

    /// Unlocks the segments that are not needed to open the WAL at a snapshot with this index.
    /// `purge` may then delete them.
    package func releaseSegments(upTo index: LogIndex) {
        let held = finished + [tail.segment]
        guard let first = held.lastIndex(where: { $0.name.firstIndex <= index }) else { return }
        for segment in finished.prefix(first) { segment.file.close() }
        finished.removeFirst(first)
    }

    /// The free space on the disk of the WAL; `nil` if it is not known.
    package var availableBytes: Int? { directory.fileSystem.availableBytes(at: directory.path) }

    /// Returns the approximate size of the segments that `purge` would delete if it did not keep
    /// the entries from `indexes` on.
    package func bytes(beyond number: Int, from indexes: [LogIndex]) throws(WALError) -> Int {
        try withFileErrors { () throws(FileError) in
            try surplus(beyond: number, keepingEntriesFrom: []).count
                - surplus(beyond: number, keepingEntriesFrom: indexes).count
        } * segmentBytes
    }

    /// Returns the segments that `purge` deletes, oldest first.
    private func surplus(beyond number: Int, keepingEntriesFrom indexes: [LogIndex])
        throws(FileError) -> [SegmentName]
    {
        guard number > 0 else { return [] }
        let names = try directory.segments()
        let needed = indexes.compactMap { index in names.last { $0.firstIndex <= index } }
        let oldestKept = needed.reduce((finished.first ?? tail.segment).name, min)
        return names.dropLast(number).filter { $0 < oldestKept }
    }

    /// Deletes the oldest released segments while there are more than `number` segments in total. A
    /// `number` of 0 keeps all, as in etcd.
    ///
    /// - Parameters:
    ///   - indexes: the segments with these entries and all later ones stay. An entry that has
    ///     already been deleted keeps nothing, because the later ones are of no use without it.
    ///   - limit: the maximum number of segments that this call deletes.
    /// - Returns: the former paths of the deleted segments.
    package func purge(keeping number: Int, entriesFrom indexes: [LogIndex] = [], limit: Int = .max)
        throws(WALError) -> [String]
    {
        try checkUsable()
        return try withFileErrors { () throws(FileError) in
            var purged: [String] = []
            // Oldest first, so that a crash leaves no gap.
            for name in try surplus(beyond: number, keepingEntriesFrom: indexes).prefix(limit) {
                let path = directory.path(of: name)
                try directory.fileSystem.remove(path)
                purged.append(path)
            }
            if !purged.isEmpty { try directory.fileSystem.syncDirectory(directory.path) }
            return purged
        }
    }
}
