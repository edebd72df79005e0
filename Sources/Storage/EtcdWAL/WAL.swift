//  The write-ahead log (WAL): appends, fsync, and the handling of disk errors.

package import EtcdProto
package import Raft
import RuntimeCore

/// An open write-ahead log, which stores the Raft entries, the hard state and the positions of
/// snapshots. It consists of files called segments. Use it on its owner's thread only.
///
/// A method that throws `.noSpace` has not changed the WAL, and can be retried. Any other error
/// during a write or an fsync makes the WAL unusable: all later calls throw `.unusable`, and the
/// member must restart from the data on disk.
package final class WAL {
    /// The segment that is being written.
    struct Tail {
        var segment: HeldSegment
        /// The offset at which the next record is written.
        var offset: Int
        /// The size of the file: at least `offset`, with zeros after `offset`.
        var fileBytes: Int
        /// The offset up to which zeros have really been written. Beyond it the blocks are only
        /// allocated. An fsync of such blocks must also write the file system's journal, and takes
        /// several times as long.
        var zeroedBytes = 0
    }

    /// A term, index or segment number at or above this limit counts as corruption, because
    /// incrementing it could overflow. The limit is far above the numbers that a member accepts
    /// from its peers.
    static let numberLimit: UInt64 = 3 << 61

    /// The number of zeros that are written at a time: enough for hundreds of small records, and
    /// few enough that the append which carries them takes only a little longer.
    static let zeroAheadBytes = 128 << 10
    /// Only an append of at most this size is followed by zeros. For larger ones, writing every
    /// block twice would cost more than it saves.
    static let smallWriteBytes = 32 << 10

    let directory: WALDirectory
    /// The encoded IDs of the member and the cluster. Every segment begins with a copy.
    let metadata: Bytes
    /// A segment is full at this size.
    package let segmentBytes: Int
    /// Locked segments before the tail, oldest first.
    var finished: [HeldSegment]
    var tail: Tail
    /// The running checksum after the last record. The checksum of the next record continues it.
    var checksum: UInt32
    /// The index of the last entry, or of a later snapshot; part of the next segment's name.
    var lastIndex: LogIndex
    /// The last hard state that was written. Every new segment begins with a copy.
    var hardState: HardState
    var encoder = FrameEncoder()
    var hasUnsynced = false
    /// The end of the WAL at its last fsync.
    private(set) var syncedEnd: LogPosition
    /// Whether all written entries, terms and votes are durable, so that they may be acknowledged.
    package private(set) var isDurable = true
    var nextSegment = SegmentPreparation()
    /// The reason why the WAL is unusable; `nil` while it can be used.
    private(set) var failure: WALError?

    init(
        directory: WALDirectory, metadata: Bytes, segmentBytes: Int, finished: [HeldSegment],
        tail: Tail, checksum: UInt32, lastIndex: LogIndex, hardState: HardState
    ) {
        self.directory = directory
        self.metadata = metadata
        self.segmentBytes = segmentBytes
        self.finished = finished
        self.tail = tail
        self.checksum = checksum
        self.lastIndex = lastIndex
        self.hardState = hardState
        syncedEnd = LogPosition(
            segment: tail.segment.name.sequence, offset: tail.offset, checksum: checksum)
    }

    deinit { closeFiles() }

    // MARK: Writing

    /// Writes entries and then the hard state, in one write.
    ///
    /// An entry replaces an earlier one with the same index, and all entries after that one. The
    /// process stops if the entries would leave a gap or replace a committed entry, or if the
    /// commit index would decrease or exceed the last index. The next startup could not use such a
    /// WAL.
    ///
    /// - Parameter mustSync: whether all data written so far is durable on return. Otherwise a
    ///   crash may lose the batch, but only together with everything after it. Must be true for
    ///   entries, a new term and a vote: `WALRemainder` relies on that to tell a torn write from
    ///   corruption.
    package func append(entries: [Entry], hardState: HardState?, mustSync: Bool)
        throws(WALError)
    {
        try write(entries: entries, hardState: hardState)
        if mustSync { try sync() }
        try cutIfFull()
    }

    /// Writes entries and the hard state without an fsync. This is the first step of `append`, for
    /// callers that measure each step. They then call `sync`, if needed, and `cutIfFull`. Only this
    /// step throws `.noSpace`.
    package func write(entries: [Entry], hardState: HardState?) throws(WALError) {
        try checkUsable()
        let state = hardState == .initial ? nil : hardState
        let before = self.hardState
        var last = lastIndex
        encoder.begin(checksum: checksum)
        for entry in entries {
            precondition(entry.index <= last.next, "An entry must not leave a gap in the WAL.")
            precondition(entry.index > before.commit, "A committed entry must not be replaced.")
            last = entry.index
            encoder.append(entry)
        }
        if let state {
            precondition(state.commit >= before.commit, "The commit index must not decrease.")
            precondition(state.commit <= last, "The commit index must not be beyond the WAL.")
            encoder.append(state)
        }
        try writeEncoded()
        if !entries.isEmpty, encoder.bytes.count <= Self.smallWriteBytes { try zeroAhead() }
        lastIndex = last
        let after = state ?? before
        self.hardState = after
        if !entries.isEmpty || (after.term, after.vote) != (before.term, before.vote) {
            isDurable = false
        }
    }

    /// Records that the entries up to `index` are committed, unless that is already recorded. The
    /// entries must be in the WAL. The record becomes durable with the next fsync.
    ///
    /// This is for callers that skip hard states in which only the commit index has changed. Later
    /// hard states must not have a lower commit index.
    package func raiseCommit(to index: LogIndex) throws(WALError) {
        guard hardState.commit < index else { return }
        var state = hardState
        state.commit = index
        try write(entries: [], hardState: state)
    }

    /// Writes and fsyncs a record of a snapshot, whose file must already be durable. A member can
    /// start from that snapshot once the WAL also shows that its index is committed.
    package func saveSnapshot(_ snapshot: WALSnapshot) throws(WALError) {
        try checkUsable()
        encoder.begin(checksum: checksum)
        encoder.append(snapshot)
        try writeEncoded()
        lastIndex = max(lastIndex, snapshot.index)
        try sync()
        try cutIfFull()
    }

    /// Fsyncs the WAL, deletes the prepared file and releases all locks. The WAL is unusable
    /// afterwards.
    package func close() {
        guard failure == nil else {
            closeFiles()
            return
        }
        // Only commit indexes can still lack an fsync here, and losing them is harmless.
        if hasUnsynced { _ = try? tail.segment.sync() }
        nextSegment.discard(in: directory)
        failure = WALError(.unusable, "\(directory.path) is closed")
        closeFiles()
    }

    private func closeFiles() {
        for segment in finished { segment.file.close() }
        tail.segment.file.close()
        nextSegment.close()
    }

    // MARK: Tail

    func checkUsable() throws(WALError) {
        if let failure { throw failure }
    }

    /// Marks the WAL as unusable after a failed write or fsync, because the content of the disk is
    /// then unknown. Returns the error to throw.
    func fail(_ error: FileError, _ path: String) -> WALError {
        let text = WALError(error, path: path).description
        failure = WALError(
            .unusable, "\(directory.path) cannot be used after a failure: \(text)")
        // Never `.noSpace`, because a retry would not help.
        return WALError(.unusable, text)
    }

    /// Makes all data written so far durable.
    package func sync() throws(WALError) {
        guard hasUnsynced else { return }
        do throws(FileError) {
            try tail.segment.sync()
        } catch {
            throw fail(error, tail.segment.path)
        }
        hasUnsynced = false
        isDurable = true
        syncedEnd = LogPosition(
            segment: tail.segment.name.sequence, offset: tail.offset, checksum: checksum)
    }

    /// Appends the encoder's frames to the tail, all or none.
    private func writeEncoded() throws(WALError) {
        let count = encoder.bytes.count
        if count == 0 { return }
        guard encoder.largestRecord <= Limits.walRecordBytesMax else {
            throw WALError(
                .tooLarge, "a WAL record of \(encoder.largestRecord) bytes is too large")
        }
        do throws(FileError) {
            try tail.segment.file.write(encoder.bytes, at: tail.offset)
        } catch {
            guard error.kind == .noSpace else { throw fail(error, tail.segment.path) }
            try rollBack(count)
            throw WALError(error, path: tail.segment.path)
        }
        hasUnsynced = true
        checksum = encoder.checksum
        tail.offset += count
        tail.fileBytes = max(tail.fileBytes, tail.offset)
    }

    /// Writes zeros after the last record if the previous zeros are used up. The next fsync then
    /// updates the file system's metadata once, for all records that will replace these zeros.
    private func zeroAhead() throws(WALError) {
        guard tail.zeroedBytes <= tail.offset, tail.offset < tail.fileBytes else { return }
        tail.zeroedBytes = min(tail.offset + Self.zeroAheadBytes, tail.fileBytes)
        do throws(FileError) {
            let zeros = [UInt8](repeating: 0, count: tail.zeroedBytes - tail.offset)
            try tail.segment.file.write(zeros, at: tail.offset)
        } catch {
            // These bytes read as zeros in any case, so a full disk does no harm here.
            if error.kind != .noSpace { throw fail(error, tail.segment.path) }
        }
    }

    /// After a failed write of `count` bytes, overwrites the bytes after the tail's end with zeros,
    /// durably: a crash must not leave a mixture of this attempt and the next one.
    private func rollBack(_ count: Int) throws(WALError) {
        let file = tail.segment.file
        let zeros = [UInt8](repeating: 0, count: max(0, min(count, tail.fileBytes - tail.offset)))
        do throws(FileError) {
            if try file.size() > tail.fileBytes { try file.truncate(to: tail.fileBytes) }
            if !zeros.isEmpty, (try? file.write(zeros, at: tail.offset)) == nil {
                // Some file systems need free space even to overwrite: remove the allocated rest
                // instead.
                try file.truncate(to: tail.offset)
                tail.fileBytes = tail.offset
            }
        } catch {
            throw fail(error, tail.segment.path)
        }
        hasUnsynced = true
        try sync()
    }
}

@available(*, unavailable)
extension WAL: Sendable {}
