//  Errors of the log and snapshot files, with file and offset.

package import RuntimeCore

/// An error of the log or the snapshot files.
package struct WALError: Error, Sendable, Equatable, CustomStringConvertible {
    package enum Kind: Sendable, Equatable {
        /// The disk is full; the log is unchanged, and the call can be retried.
        case noSpace
        /// Another process has opened the log.
        case locked
        /// The log, or a file that it needs, does not exist.
        case missing
        /// The log already exists.
        case exists
        /// The content of a file is damaged, and not by an interrupted write.
        case corrupt
        /// The log contains no record of the requested snapshot.
        case snapshotNotFound
        /// A record exceeds the size that readers accept.
        case tooLarge
        /// A write or sync failed earlier, or the log is closed: the content of the disk is
        /// unknown.
        case unusable
        /// Any other error of the file system.
        case file
    }

    package let kind: Kind
    package let description: String
    /// Whether the device has failed to read a file.
    package private(set) var isUnreadable = false

    package init(_ kind: Kind, _ description: String) {
        self.kind = kind
        self.description = description
    }

    /// The disk is full, but no data is damaged: retry when there is space.
    package var isNoSpace: Bool { kind == .noSpace }

    /// Files are damaged or missing, so that another attempt would fail, too.
    package var isCorruption: Bool {
        kind == .corrupt || kind == .missing || kind == .snapshotNotFound
    }

    /// - Parameter path: the current path of the file; that in `error` may be outdated.
    init(_ error: FileError, path: String? = nil) {
        isUnreadable = error.isUnreadable
        switch error.kind {
        case .noSpace: kind = .noSpace
        case .locked: kind = .locked
        case .notFound: kind = .missing
        default: kind = .file
        }
        description =
            kind == .locked
            ? "\(path ?? error.path) is in use by another process"
            : "\(error.operation) \(path ?? error.path): \(error.reason)"
    }

    static func corrupt(_ path: String, at offset: Int, _ reason: String) -> WALError {
        WALError(.corrupt, "\(path) is damaged at byte \(offset): \(reason)")
    }
}

/// Runs file operations and converts their errors.
func withFileErrors<Result>(
    path: String? = nil, _ body: () throws(FileError) -> Result
) throws(WALError) -> Result {
    do throws(FileError) {
        return try body()
    } catch {
        throw WALError(error, path: path)
    }
}

extension FileError {
    /// Whether the device has failed to read what it has stored, as with a bad sector.
    package var isUnreadable: Bool { kind == .inputOutput && operation.hasSuffix("read") }
}
