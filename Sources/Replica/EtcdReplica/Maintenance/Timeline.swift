//  Records when a member has seen each revision (MVCCAndWatch.md). This is not replicated state.

import EtcdProto
package import RuntimeCore

/// A mapping between wall-clock times and revisions, built from regular observations of the newest
/// revision and saved in a file. Thread-safe.
///
/// It prefers no answer to a wrong one. It assumes nothing between observations that are far apart,
/// and discards all observations if the clock is set or the revision decreases.
package final class Timeline: Sendable {
    package static let intervalMilliseconds: Int64 = 250
    /// Two observations that are further apart than this have a gap between them. This is also the
    /// largest jump of the clock that is tolerated.
    private static let toleranceMilliseconds: Int64 = 5_000
    /// The number of observations (one minute) to wait before a failed save is retried.
    private static let retryObservations = 240
    /// The size of one record in the file: a revision, a time, and their checksum.
    private static let recordBytes = 24
    /// The number of records that are read or written at a time.
    private static let partRecords = 4_096

    /// The error for a time whose revision is not known.
    package struct Unknown: Error, Sendable {
        package let reason: String
    }

    /// An observation: a revision, and a time at which it was the newest one.
    package struct Mark: Sendable, Hashable {
        package let revision: Int64
        package let time: Int64

        package init(revision: Int64 = 0, time: Int64 = 0) {
            self.revision = revision
            self.time = time
        }

        fileprivate var text: String { RevisionTime(revision: revision, time: time).text }
    }

    private struct State {
        /// The observations, with non-decreasing times and revisions. Only the first and the last
        /// observation of each revision are kept.
        var marks: [Mark] = []
        /// The difference between the wall clock and the monotonic one at the last observation.
        var clockOffset: Int64?
        /// How many marks, counted from the oldest, are in the file with their current values.
        var savedCount = 0
        /// The newest revision when the last save began; `nil` if that save has failed.
        var savedRevision: Int64?
        var observationsUntilRetry = 0
        var isSaving = false
        /// Whether the file has existed. It is never created again, because that would disturb the
        /// deletion of the data directory.
        var hasHadFile = false

        /// Adds a mark. If there are `limit` marks, discards the oldest quarter first.
        mutating func append(_ mark: Mark, limit: Int) {
            if marks.count >= limit {
                marks.removeFirst(limit / 4)
                savedCount = 0
            }
            // An array that doubles would end beyond the limit. Unused pages take no memory.
            if marks.count == Timeline.partRecords { marks.reserveCapacity(limit) }
            marks.append(mark)
        }
    }

    private let path: String
    private let files: any FileSystem & Sendable
    private let marksMax: Int
    private let state: Locked<State>

    /// Loads the file, if it exists, up to its first corrupted record.
    ///
    /// - Parameter marksMax: beyond this number of observations, the oldest quarter is discarded.
    package init(path: String, in files: any FileSystem & Sendable, marksMax: Int) {
        self.path = path
        self.files = files
        self.marksMax = marksMax
        var state = State()
        if let file = try? files.open(path, .read, permissions: 0o600) {
            defer { file.close() }
            var count = 0
            let partBytes = Self.partRecords * Self.recordBytes
            while let part = try? file.read(at: count * Self.recordBytes, count: partBytes) {
                state.hasHadFile = state.hasHadFile || !part.isEmpty
                let last = state.marks.last ?? Mark()
                let marks = part.withUnsafeBytes { Timeline.marks(in: $0, after: last) }
                for mark in marks { state.append(mark, limit: marksMax) }
                count += marks.count
                if marks.count < Self.partRecords { break }
            }
            // A file with more marks than fit is written again.
            if count == state.marks.count { state.savedCount = count }
            state.savedRevision = state.marks.last?.revision
        }
        self.state = Locked(state)
    }

    /// Creates a timeline that keeps as many observations as fit into its share of `memory`.
    package convenience init(
        path: String, in files: any FileSystem & Sendable, memory: MemoryShares = .unlimited
    ) {
        self.init(
            path: path, in: files,
            marksMax: memory.timelineBytes / MemoryLayout<Mark>.stride)
    }

    private static func marks(in file: UnsafeRawBufferPointer, after previous: Mark)
        -> [Mark]
    {
        func number(at offset: Int) -> Int64 {
            Int64(littleEndian: file.loadUnaligned(fromByteOffset: offset, as: Int64.self))
        }
        var marks: [Mark] = []
        for start in stride(from: 0, through: file.count - recordBytes, by: recordBytes) {
            let mark = Mark(revision: number(at: start), time: number(at: start + 8))
            let content = UnsafeRawBufferPointer(rebasing: file[start..<start + 16])
            let last = marks.last ?? previous
            guard number(at: start + 16) == Int64(CRC32C.extend(0, with: content)),
                mark.revision >= last.revision, mark.time >= last.time
            else { break }
            marks.append(mark)
        }
        return marks
    }

    private static func record(_ mark: Mark) -> [UInt8] {
        func bytes(_ number: Int64) -> [UInt8] {
            withUnsafeBytes(of: number.littleEndian) { Array($0) }
        }
        let content = bytes(mark.revision) + bytes(mark.time)
        return content + bytes(Int64(CRC32C.checksum(Bytes(content))))
    }

    // MARK: Recording

    /// Records the newest revision. Call it only while the member is caught up with its cluster.
    ///
    /// - Returns: whether the caller should call `save`. False while the revision stays the same,
    ///   because the end of an idle period is saved together with the next revision.
    @discardableResult
    package func observe(_ revision: Int64, at now: ClockReading) -> Bool {
        let time = max(1, now.wall.unixMilliseconds)
        let offset = time - Int64(now.monotonic.nanoseconds / 1_000_000)
        return state.withLock { state in
            if let last = state.marks.last {
                let step = max(abs(offset - (state.clockOffset ?? offset)), last.time - time)
                if revision < last.revision || step > Self.toleranceMilliseconds {
                    state.marks = []
                    state.savedCount = 0
                    state.savedRevision = nil
                }
            }
            state.clockOffset = offset
            let mark = Mark(
                revision: revision, time: max(time, state.marks.last?.time ?? 0))
            if state.marks.dropLast().last?.revision == revision {
                state.marks.removeLast()
                state.savedCount = min(state.savedCount, state.marks.count)
            }
            state.append(mark, limit: marksMax)
            state.observationsUntilRetry = max(0, state.observationsUntilRetry - 1)
            return !state.isSaving && state.observationsUntilRetry == 0
                && state.savedRevision != revision
        }
    }

    /// Writes the new observations to the file, unless another thread is doing so. There is no
    /// fsync, because losing the end of the file only leaves a gap.
    package func save() throws(FileError) {
        while try savePart() {}
    }

    /// Returns whether there may be more to save.
    private func savePart() throws(FileError) -> Bool {
        let work = state.withLock { state -> (start: Int, marks: [Mark])? in
            if state.isSaving || state.savedCount == state.marks.count { return nil }
            let start = state.savedCount
            state.isSaving = true
            state.savedCount = min(state.marks.count, start + Self.partRecords)
            state.savedRevision = state.marks.last?.revision
            return (start, Array(state.marks[start..<state.savedCount]))
        }
        guard let work else { return false }
        var isSaved = false
        defer {
            state.withLock { state in
                state.isSaving = false
                if isSaved { return }
                state.savedCount = min(state.savedCount, work.start)
                state.savedRevision = nil
                state.observationsUntilRetry = Self.retryObservations
            }
        }
        let mode: FileOpenMode = state.withLock { $0.hasHadFile } ? .readWrite : .readWriteCreate
        let file = try files.open(path, mode, permissions: 0o600)
        defer { file.close() }
        state.withLock { $0.hasHadFile = true }
        let offset = work.start * Self.recordBytes
        let bytes = work.marks.flatMap { Self.record($0) }
        // Discarded marks must not follow the new ones.
        if try file.size() > offset + bytes.count { try file.truncate(to: offset) }
        try file.write(bytes, at: offset)
        isSaved = true
        return work.marks.count == Self.partRecords
    }

    // MARK: Queries

    /// The last observation.
    package var latest: Mark? { state.withLock { $0.marks.last } }

    /// The first observation of the last revision.
    package var lastChange: Mark? {
        latest.flatMap { last in neighbors { $0.revision >= last.revision }.after }
    }

    /// Returns the time at which a revision was first seen; `nil` if it was written during a gap.
    package func time(of revision: Int64) -> Int64? {
        let (before, after) = neighbors { $0.revision >= revision }
        guard let before, let after, after.time - before.time <= Self.toleranceMilliseconds
        else { return nil }
        return after.time
    }

    /// Returns the newest revision that this member had seen at `time`, which is in the past and in
    /// milliseconds since 1970. Throws if there are no observations around that time.
    package func revision(at time: Int64) throws(Unknown) -> Int64 {
        let (before, after) = neighbors { $0.time > time }
        guard let before else {
            throw Unknown(
                reason: after.map { "the oldest time that this member knows is that of \($0.text)" }
                    ?? "this member knows no times yet")
        }
        if after?.revision == before.revision || time == before.time
            || (after?.time ?? time) - before.time <= Self.toleranceMilliseconds
        {
            return before.revision
        }
        let oldest = state.withLock { $0.marks.first } ?? before
        throw Unknown(
            reason: "this member was stopped, cut off or behind between \(before.text) and "
                + "\(after?.text ?? "now"), so ask another member; the oldest time that it knows "
                + "is that of \(oldest.text)")
    }

    /// Returns the last mark that does not meet the condition, and the first one that does.
    private func neighbors(
        _ isAfter: (Mark) -> Bool
    ) -> (before: Mark?, after: Mark?) {
        state.withLock { state -> (before: Mark?, after: Mark?) in
            var low = 0
            var high = state.marks.count
            while low < high {
                let middle = (low + high) / 2
                if isAfter(state.marks[middle]) { high = middle } else { low = middle + 1 }
            }
            return (state.marks[..<low].last, state.marks[low...].first)
        }
    }
}
