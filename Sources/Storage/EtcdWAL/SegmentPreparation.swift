//  Allocates the file for the next WAL segment. The steps are small, so that they do not delay
//  appends to the WAL.

import RuntimeCore

/// The file that will become the next WAL segment. It is not used after a restart.
struct SegmentPreparation {
    /// The number of bytes that a step allocates. On tmpfs, an allocation takes as long as a write
    /// of its size.
    static let stepBytes = 1 << 20

    struct Candidate {
        let path: String
        let file: any File
    }

    private var current: Candidate?
    private(set) var allocatedBytes = 0

    /// Whether there is a prepared file, complete or not.
    var hasFile: Bool { current != nil }

    /// Allocates up to `stepBytes` more. An error discards the file.
    mutating func advance(in directory: WALDirectory, segmentBytes: Int) throws(FileError) {
        let candidate = try candidate(in: directory)
        do throws(FileError) {
            // Do not begin an allocation that cannot be completed: it would take the last free
            // space away from the database.
            let free = directory.fileSystem.availableBytes(at: directory.path) ?? .max
            guard free >= segmentBytes - allocatedBytes else {
                throw FileError(
                    kind: .noSpace, operation: "fallocate", path: candidate.path,
                    reason: "No space left on device")
            }
            allocatedBytes = min(allocatedBytes + Self.stepBytes, segmentBytes)
            try candidate.file.preallocate(to: allocatedBytes)
        } catch {
            discard(in: directory)
            throw error
        }
    }

    /// Returns the file, and creates it if there is none yet.
    private mutating func candidate(in directory: WALDirectory) throws(FileError) -> Candidate {
        if let current { return current }
        let path = "\(directory.path)/0.tmp"
        let file = try directory.fileSystem.open(
            path, .replace, permissions: WALDirectory.filePermissions)
        let candidate = Candidate(path: path, file: file)
        current = candidate
        do throws(FileError) {
            try file.lock(.fcntl)
        } catch {
            discard(in: directory)
            throw error
        }
        return candidate
    }

    /// Allocates what is still missing, and returns the file, which the caller owns from now on. An
    /// error discards the file.
    mutating func take(in directory: WALDirectory, segmentBytes: Int) throws(FileError)
        -> Candidate
    {
        let candidate = try candidate(in: directory)
        do throws(FileError) {
            try candidate.file.preallocate(to: segmentBytes)
        } catch {
            discard(in: directory)
            throw error
        }
        self = SegmentPreparation()
        return candidate
    }

    /// Deletes the file. If that fails, it is deleted when the WAL is next opened.
    mutating func discard(in directory: WALDirectory) {
        close()
        if let current { _ = try? directory.fileSystem.remove(current.path) }
        self = SegmentPreparation()
    }

    func close() { current?.file.close() }
}
