//  Prepares the next segment: allocates it, writes zeros and syncs them, in small steps that do not
//  delay the log.

import RuntimeCore

/// Uses at most two files: the next segment (`0.tmp` or `1.tmp`), and under the other name an old
/// segment to be reused after it. Neither is used after a restart.
struct SegmentPreparation {
    /// The number of bytes that a step allocates, or fills with zeros: large enough to finish in
    /// time, small enough not to delay a concurrent append. On tmpfs, an allocation takes as long
    /// as a write of its size.
    static let stepBytes = 1 << 20
    private static let stepZeros = [UInt8](repeating: 0, count: stepBytes)

    struct Candidate {
        let path: String
        let file: any File
        /// The space that a new file has so far. An old segment keeps the space that it has.
        var allocatedBytes = 0
        /// The number of bytes with zeros.
        var zeroedBytes = 0
        /// An old segment, which still contains records after `zeroedBytes`.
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

    /// Runs one step of the allocation, unless that is complete. After an error, nothing is
    /// prepared.
    mutating func allocate(in directory: WALDirectory, segmentBytes: Int) throws(FileError) {
        if current == nil { try begin(in: directory) }
        guard var candidate = current, !isAllocated(to: segmentBytes) else { return }
        do throws(FileError) {
            // Steps that cannot be completed would take the last free space from the database.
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

    /// Runs one step of the preparation: the zeros follow the allocation. After an error, nothing
    /// is prepared.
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
            try file.lock()
        } catch {
            discard(in: directory)
            throw error
        }
    }

    /// Returns the prepared file, even if it is incomplete: the rest is then allocated, and reads
    /// as zeros, too. The caller owns the file from now on.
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

    /// Keeps an old segment's file for reuse instead of removing it.
    ///
    /// The rename is durable before the content is overwritten: a crash must not leave a segment of
    /// zeros.
    /// - Returns: false if the file is not needed; it is unchanged then.
    mutating func recycle(_ path: String, in directory: WALDirectory) throws(FileError) -> Bool {
        guard spare == nil else { return false }
        let isNext = current == nil
        let newPath = self.path(isNext ? taken : taken + 1, in: directory)
        let file = try directory.fileSystem.open(
            path, .readWrite, permissions: WALDirectory.filePermissions)
        do throws(FileError) {
            try file.lock()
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

    /// Removes the prepared files. If that fails, the next start does it.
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
