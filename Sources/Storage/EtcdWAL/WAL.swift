//  The write-ahead log: appending, syncing, and handling of disk errors.

package import EtcdProto
package import Raft
import RuntimeCore

/// An open log, confined to its owner's thread.
///
/// All methods may throw `.noSpace` without changing the log, and can then be retried. Any other
/// error during a write or sync makes the log unusable: all later calls throw `.unusable`, and the
/// member must restart from the data on disk.
package final class WAL {
    /// The segment that is being written.
    struct Tail {
        var segment: HeldSegment
        /// The end of the used part.
        var offset: Int
        /// The size of the file: at least `offset`, with zeros after `offset`.
        var fileBytes: Int
        /// Up to here, zeros were written and not only allocated. A sync of allocated blocks must
        /// also write the file system's journal, and takes several times as long.
        var zeroedBytes: Int
    }

    /// A term, index or segment number at or above this limit counts as damage, because
    /// incrementing it could overflow. The limit is far above the numbers that a member accepts
    /// from its peers.
    static let numberLimit: UInt64 = 3 << 61

    let directory: WALDirectory
    /// Repeated at the start of every segment.
    let metadata: Bytes
    /// A segment is full at this size.
    let segmentBytes: Int
    /// Locked segments before the tail, oldest first.
    var finished: [HeldSegment]
    var tail: Tail
    /// The checksum chain at the end of the tail.
    var checksum: UInt32
    /// The index of the last entry, or of a later snapshot; part of the next segment's name.
    var lastIndex: LogIndex
    /// Repeated at the start of every segment.
    var hardState: HardState
    var encoder = FrameEncoder()
    var hasUnsynced = false
    /// The end of the log at its last sync.
    private(set) var syncedEnd: LogPosition
    /// Whether all written entries, terms and votes are durable, so that they may be acknowledged.
    package private(set) var isDurable = true
    var nextSegment = SegmentPreparation()
    /// The end of the log when it was opened.
    let initialEnd: LogPosition
    /// Why the log is unusable.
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
        initialEnd = syncedEnd
    }

    deinit { closeFiles() }

    // MARK: Writing

    /// Writes entries and then the hard state, in one write.
    ///
    /// An entry replaces an earlier one of the same index and all entries after that. The
    /// process stops if entries would leave a gap or replace a committed one, or if the commit
    /// index would fall or lie beyond the log: the next start could not use such a log.
    ///
    /// - Parameter mustSync: whether all data written so far is durable on return. Otherwise a
    ///   crash may lose the batch, but only together with everything after it. Must be true for
    ///   entries, a new term and a vote: `WALRemainder` relies on it.
    package func append(entries: [Entry], hardState: HardState?, mustSync: Bool)
        throws(WALError)
    {
        try write(entries: entries, hardState: hardState)
        if mustSync { try sync() }
        try cutIfFull()
    }

    /// The first step of `append`, for callers that measure each step. Then call `sync`, if needed,
    /// and `cutIfFull`. Only this step throws `.noSpace`.
    package func write(entries: [Entry], hardState: HardState?) throws(WALError) {
        try checkUsable()
        let state = hardState == .initial ? nil : hardState
        let before = self.hardState
        var last = lastIndex
        encoder.begin(checksum: checksum)
        for entry in entries {
            precondition(entry.index <= last.next, "An entry must not leave a gap in the log.")
            precondition(entry.index > before.commit, "A committed entry must not be replaced.")
            last = entry.index
            encoder.append(entry)
        }
        if let state {
            precondition(state.commit >= before.commit, "The commit index must not decrease.")
            precondition(state.commit <= last, "The commit index must not be beyond the log.")
            encoder.append(state)
        }
        try writeEncoded()
        lastIndex = last
        let after = state ?? before
        self.hardState = after
        if !entries.isEmpty || (after.term, after.vote) != (before.term, before.vote) {
            isDurable = false
        }
    }

    /// Records that the entries up to `index`, which must be in the log, are committed, unless this
    /// is already recorded. Durable with the next sync. For callers that do not write hard states
    /// with only a new commit index; later hard states must not have a lower one.
    package func raiseCommit(to index: LogIndex) throws(WALError) {
        guard hardState.commit < index else { return }
        var state = hardState
        state.commit = index
        try write(entries: [], hardState: state)
    }

    /// Records durably that a snapshot file is durable. A member can start from it if its index is
    /// committed according to the log.
    package func saveSnapshot(_ snapshot: WALSnapshot) throws(WALError) {
        try checkUsable()
        encoder.begin(checksum: checksum)
        encoder.append(snapshot)
        try writeEncoded()
        lastIndex = max(lastIndex, snapshot.index)
        try sync()
        try cutIfFull()
    }

    /// Syncs, removes prepared files and releases all locks. The log is unusable afterwards.
    package func close() {
        guard failure == nil else {
            closeFiles()
            return
        }
        // Only commit indexes can be unsynced here, and they may be lost.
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

    /// Marks the log as unusable, because the content of the disk is unknown.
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
                .tooLarge, "a log record of \(encoder.largestRecord) bytes is too large")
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

    /// After a failed write of `count` bytes, overwrites the bytes after the tail's end with zeros,
    /// durably: a crash must not leave a mixture of this attempt and the next one.
    private func rollBack(_ count: Int) throws(WALError) {
        let file = tail.segment.file
        let path = tail.segment.path
        do throws(FileError) {
            if try file.size() > tail.fileBytes { try file.truncate(to: tail.fileBytes) }
        } catch {
            throw fail(error, path)
        }
        do throws(FileError) {
            let end = min(tail.offset + count, tail.fileBytes)
            if end > tail.offset {
                try file.write([UInt8](repeating: 0, count: end - tail.offset), at: tail.offset)
            }
        } catch {
            // Some file systems need free space even to overwrite: remove the allocated rest
            // instead.
            do throws(FileError) {
                try file.truncate(to: tail.offset)
            } catch {
                throw fail(error, path)
            }
            tail.fileBytes = tail.offset
            tail.zeroedBytes = min(tail.zeroedBytes, tail.offset)
        }
        hasUnsynced = true
        try sync()
    }
}

@available(*, unavailable)
extension WAL: Sendable {}
