//  Manages segments: prepares the next one, switches to it, releases and purges old ones.

package import Raft
package import RuntimeCore

extension WAL {
    // MARK: Preparation

    /// Prepares blocks with zeros for later appends: first in the rest of the current segment, then
    /// in the next one. Each call allocates, writes and syncs at most 1 MiB.
    ///
    /// A failure only makes appends slower, unless the sync of the current segment fails.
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

    /// Runs one step of the only part of `prepareNextSegment` that writes nothing. A cut must
    /// otherwise allocate the whole segment, while appends wait.
    package func allocateNextSegment() throws(WALError) {
        try checkUsable()
        try withFileErrors { () throws(FileError) in
            try nextSegment.allocate(in: directory, segmentBytes: segmentBytes)
        }
    }

    /// Whether `allocateNextSegment` has work to do.
    package var canAllocateNextSegment: Bool { !nextSegment.isAllocated(to: segmentBytes) }

    /// The offsets up to which the current and the next segment get zeros. Each gets one step until
    /// appends have used half of the first, so that a start alone does not write two segments.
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
            // Zeros after the end are harmless, even if incomplete. Not retried for this segment.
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
    /// The batch is already in the log, so a full disk is not an error: the current segment then
    /// grows until there is space for a new one.
    package func cutIfFull() throws(WALError) {
        guard tail.offset >= segmentBytes else { return }
        try cut()
    }

    /// Switches to the prepared segment, if any, before the current one is full: a write that finds
    /// no space at the end of the current one has space there. If the disk has no room to complete
    /// that segment, it is removed, which also frees space.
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

    /// If the disk is full, the current segment stays in use.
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

    /// The finished segment must be durable before the next one gets its name, so that only the
    /// last segment of a log can be torn.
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

    /// - Returns: the number of bytes written.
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

    /// Unlocks the segments that are not needed to open the log at a snapshot of `index`.
    package func releaseSegments(upTo index: LogIndex) {
        let held = finished + [tail.segment]
        guard let first = held.lastIndex(where: { $0.name.firstIndex <= index }) else { return }
        for segment in finished.prefix(first) { segment.file.close() }
        finished.removeFirst(first)
    }

    /// Removes the oldest released segments while there are more than `number` in total; 0 keeps
    /// all, as in etcd.
    ///
    /// - Parameter limit: how many this call removes at most.
    /// - Returns: the paths of the removed segments. One of the files may be reused for the next
    ///   segment.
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
