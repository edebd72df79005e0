//  Manages the segments (files) of the WAL: prepares the next one, switches to it, and releases and
//  purges old ones. The switch to a new segment is called a cut, as in etcd.

package import Raft
package import RuntimeCore

extension WAL {
    // MARK: Preparation

    /// Writes zeros where later records will be appended, which makes their fsyncs faster: first in
    /// the rest of the current segment, then in the next one. Each call allocates, writes and
    /// fsyncs at most 1 MiB.
    ///
    /// A failure in the next segment, or a full disk, only makes appends slower. Any other failure
    /// in the current segment makes the WAL unusable.
    /// - Returns: whether there is more to do.
    package func prepareNextSegment() throws(WALError) -> Bool {
        try checkUsable()
        if max(tail.offset, tail.zeroedBytes) < zeroingGoal.tail {
            try zeroAhead()
            return true
        }
        try withFileErrors { () throws(FileError) in
            try nextSegment.advance(in: directory, segmentBytes: segmentBytes)
        }
        return canPrepareNextSegment
    }

    /// Whether `prepareNextSegment` has work to do.
    package var canPrepareNextSegment: Bool {
        let goal = zeroingGoal
        return max(tail.offset, tail.zeroedBytes) < goal.tail
            || !nextSegment.isZeroed(to: goal.next)
    }

    /// Allocates another part of the next segment. Unlike `prepareNextSegment`, it writes no zeros.
    /// Without this call, the switch to the next segment (a cut) would have to allocate the whole
    /// segment while appends wait.
    package func allocateNextSegment() throws(WALError) {
        try checkUsable()
        try withFileErrors { () throws(FileError) in
            try nextSegment.allocate(in: directory, segmentBytes: segmentBytes)
        }
    }

    /// Whether `allocateNextSegment` has work to do.
    package var canAllocateNextSegment: Bool { !nextSegment.isAllocated(to: segmentBytes) }

    /// The offsets up to which the current and the next segment should be filled with zeros.
    ///
    /// After the WAL is opened, each of the two segments gets only 1 MiB of zeros, until half a MiB
    /// of records has been appended. So a member that starts and then stays idle does not fill two
    /// whole segments with zeros.
    private var zeroingGoal: (tail: Int, next: Int) {
        let step = SegmentPreparation.stepBytes
        guard tail.segment.name.sequence == initialEnd.segment,
            tail.offset < initialEnd.offset + step / 2
        else { return (segmentBytes, segmentBytes) }
        return (min(initialEnd.offset + step, segmentBytes), min(step, segmentBytes))
    }

    private func zeroAhead() throws(WALError) {
        let start = max(tail.offset, tail.zeroedBytes)
        let zeros = SegmentPreparation.zeros(from: start, to: segmentBytes)
        do throws(FileError) {
            try tail.segment.file.write(zeros, at: start)
        } catch {
            guard error.kind == .noSpace else { throw fail(error, tail.segment.path) }
            // Zeros after the last record are harmless, even if only some were written. Do not try
            // again in this segment.
            tail.zeroedBytes = segmentBytes
            tail.fileBytes = max(tail.fileBytes, start + zeros.count)
            throw WALError(error, path: tail.segment.path)
        }
        tail.zeroedBytes = start + zeros.count
        tail.fileBytes = max(tail.fileBytes, tail.zeroedBytes)
        hasUnsynced = true
        try sync()
    }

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
            fileBytes: max(head, segmentBytes), zeroedBytes: candidate.zeroedBytes)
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

    /// Deletes the oldest released segments while there are more than `number` segments in total. A
    /// `number` of 0 keeps all, as in etcd. A file may be renamed and reused for a later segment
    /// instead of being deleted.
    ///
    /// - Parameter limit: the maximum number of segments that this call deletes.
    /// - Returns: the former paths of the deleted segments.
    package func purge(keeping number: Int, limit: Int = .max) throws(WALError) -> [String] {
        try checkUsable()
        guard number > 0 else { return [] }
        let oldestHeld = (finished.first ?? tail.segment).name
        return try withFileErrors { () throws(FileError) in
            let names = try directory.segments()
            var purged: [String] = []
            // Oldest first, so that a crash leaves no gap.
            for name in names.dropLast(number).prefix(limit) where name < oldestHeld {
                let path = directory.path(of: name)
                if try !nextSegment.recycle(path, in: directory) {
                    try directory.fileSystem.remove(path)
                }
                purged.append(path)
            }
            if !purged.isEmpty { try directory.fileSystem.syncDirectory(directory.path) }
            return purged
        }
    }
}
