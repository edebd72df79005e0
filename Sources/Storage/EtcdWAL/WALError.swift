//  Errors of the WAL and of snapshot files.

package import RuntimeCore

/// An error of the WAL or of a snapshot file.
package struct WALError: AdvisableError, Sendable, Equatable, CustomStringConvertible {
    package enum Kind: Sendable, Equatable {
        /// The disk is full. The WAL is unchanged, and the call can be retried.
        case noSpace
        /// Another process has opened the WAL.
        case locked
        /// The WAL, or a file that it needs, does not exist.
        case missing
        /// The WAL already exists.
        case exists
        /// A file is corrupted in a way that an interrupted write cannot explain.
        case corrupt
        /// The WAL contains no record of the requested snapshot.
        case snapshotNotFound
        /// A record exceeds the size that readers accept.
        case tooLarge
        /// The WAL is closed, or a write or fsync has failed so that the content of the disk is
        /// unknown.
        case unusable
        /// Any other error of the file system.
        case file
    }

    package let kind: Kind
    package let description: String
    /// Whether the device has failed to read a file.
    package private(set) var isUnreadable = false
    package private(set) var adviceTopic: AdviceTopic?

    package init(_ kind: Kind, _ description: String) {
        self.kind = kind
        self.description = description
    }

    /// Whether the disk is full. No data is corrupted, so the call can be retried later.
    package var isNoSpace: Bool { kind == .noSpace }

    /// Whether files are corrupted or missing, so that a retry would fail, too.
    package var isCorruption: Bool {
        kind == .corrupt || kind == .missing || kind == .snapshotNotFound
    }

    /// Converts an error of the file system.
    ///
    /// - Parameter path: the current path of the file. The path in `error` is outdated if the file
    ///   has been renamed since it was opened.
    package init(_ error: FileError, path: String? = nil) {
        isUnreadable = error.isUnreadable
        adviceTopic = error.adviceTopic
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
        WALError(.corrupt, "\(path) is corrupted at byte \(offset): \(reason)")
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
