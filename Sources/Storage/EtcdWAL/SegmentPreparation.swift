//  Prepares the file for the next WAL segment: allocates it, fills it with zeros and fsyncs it. The
//  steps are small, so that they do not delay appends to the WAL.

import RuntimeCore

/// The files that will become the next WAL segments.
///
/// There are at most two, `0.tmp` and `1.tmp`. One becomes the next segment. The other is an old
/// segment that waits to be reused after that. Neither file is used after a restart.
struct SegmentPreparation {
    /// The number of bytes that a step allocates, or fills with zeros: large enough to finish in
    /// time, small enough not to delay a concurrent append. On tmpfs, an allocation takes as long
    /// as a write of its size.
    static let stepBytes = 1 << 20
    private static let stepZeros = [UInt8](repeating: 0, count: stepBytes)

    struct Candidate {
        let path: String
        let file: any File
        /// The number of bytes allocated so far for a new file. A reused segment needs no
        /// allocation.
        var allocatedBytes = 0
        /// The number of bytes, from the beginning of the file, that have been filled with zeros.
        var zeroedBytes = 0
        /// Whether the file is an old segment, which still contains records after `zeroedBytes`.
        let isReused: Bool
    }

    private(set) var current: Candidate?
    private var spare: Candidate?
    /// The number of segments taken so far; its parity determines the name of the next file.
    private var taken = 0

    private func path(_ number: Int, in directory: WALDirectory) -> String {
        "\(directory.path)/\(number % 2).tmp"
    }

    /// Returns zeros for a step that starts at `offset` and ends at `end` at the latest.
    static func zeros(from offset: Int, to end: Int) -> [UInt8] {
        end - offset >= stepBytes
            ? stepZeros : [UInt8](repeating: 0, count: max(0, end - offset))
    }

    func isAllocated(to size: Int) -> Bool {
        current.map { $0.isReused || $0.allocatedBytes >= size } ?? false
    }

    func isZeroed(to offset: Int) -> Bool {
        current.map { $0.zeroedBytes >= offset } ?? false
    }

    /// Whether there is a prepared file, complete or not.
    var hasFile: Bool { current != nil || spare != nil }

    /// Allocates up to `stepBytes` more for the next segment, unless it is fully allocated. An
    /// error discards the prepared files.
    mutating func allocate(in directory: WALDirectory, segmentBytes: Int) throws(FileError) {
        if current == nil { try begin(in: directory) }
        guard var candidate = current, !isAllocated(to: segmentBytes) else { return }
        do throws(FileError) {
            // Do not begin an allocation that cannot be completed: it would take the last free
            // space away from the database.
            let free = directory.fileSystem.availableBytes(at: directory.path) ?? .max
            guard free >= segmentBytes - candidate.allocatedBytes else {
                throw FileError(
                    kind: .noSpace, operation: "fallocate", path: candidate.path,
                    reason: "No space left on device")
            }
            candidate.allocatedBytes = min(candidate.allocatedBytes + Self.stepBytes, segmentBytes)
            try candidate.file.preallocate(to: candidate.allocatedBytes)
        } catch {
            discard(in: directory)
            throw error
        }
        current = candidate
    }

    /// Runs one step of the preparation. The file is first allocated completely, and then filled
    /// with zeros. An error discards the prepared files.
    mutating func advance(in directory: WALDirectory, segmentBytes: Int) throws(FileError) {
        try allocate(in: directory, segmentBytes: segmentBytes)
        guard isAllocated(to: segmentBytes), var candidate = current,
            candidate.zeroedBytes < segmentBytes
        else { return }
        do throws(FileError) {
            let zeros = SegmentPreparation.zeros(from: candidate.zeroedBytes, to: segmentBytes)
            try candidate.file.write(zeros, at: candidate.zeroedBytes)
            candidate.zeroedBytes += zeros.count
            if candidate.zeroedBytes == segmentBytes, candidate.isReused {
                try candidate.file.truncate(to: segmentBytes)
            }
            try candidate.file.sync()
        } catch {
            discard(in: directory)
            throw error
        }
        current = candidate
    }

    private mutating func begin(in directory: WALDirectory) throws(FileError) {
        if let spare {
            current = spare
            self.spare = nil
            return
        }
        let path = path(taken, in: directory)
        let file = try directory.fileSystem.open(
            path, .replace, permissions: WALDirectory.filePermissions)
        current = Candidate(path: path, file: file, isReused: false)
        do throws(FileError) {
            try file.lock(.fcntl)
        } catch {
            discard(in: directory)
            throw error
        }
    }

    /// Returns the file for the next segment, which the caller owns from now on. If the preparation
    /// is incomplete, the rest of the file is only allocated, which also reads as zeros.
    mutating func take(in directory: WALDirectory, segmentBytes: Int) throws(FileError)
        -> Candidate
    {
        if current == nil { try begin(in: directory) }
        var candidate = current!
        do throws(FileError) {
            if candidate.isReused, candidate.zeroedBytes < segmentBytes {
                try candidate.file.truncate(to: 0)
                candidate.zeroedBytes = 0
            }
            try candidate.file.preallocate(to: segmentBytes)
        } catch {
            discard(in: directory)
            throw error
        }
        current = nil
        taken += 1
        return candidate
    }

    /// Keeps the file of an old segment for reuse, instead of deleting it.
    ///
    /// The file is renamed durably before it is overwritten, because a crash must not leave a
    /// segment that contains only zeros.
    /// - Returns: false if no further file is needed. The file is then unchanged.
    mutating func recycle(_ path: String, in directory: WALDirectory) throws(FileError) -> Bool {
        guard spare == nil else { return false }
        let isNext = current == nil
        let newPath = self.path(isNext ? taken : taken + 1, in: directory)
        let file = try directory.fileSystem.open(
            path, .readWrite, permissions: WALDirectory.filePermissions)
        do throws(FileError) {
            try file.lock(.fcntl)
            try directory.fileSystem.rename(path, to: newPath)
            try directory.fileSystem.syncDirectory(directory.path)
        } catch {
            file.close()
            throw error
        }
        let candidate = Candidate(path: newPath, file: file, isReused: true)
        if isNext { current = candidate } else { spare = candidate }
        return true
    }

    /// Deletes the prepared files. If that fails, they are deleted when the WAL is next opened.
    mutating func discard(in directory: WALDirectory) {
        close()
        for candidate in [current, spare] {
            guard let candidate else { continue }
            _ = try? directory.fileSystem.remove(candidate.path)
        }
        current = nil
        spare = nil
    }

    func close() {
        current?.file.close()
        spare?.file.close()
    }
}
