//  Errors of a database file, with messages for operators.

package import RuntimeCore

/// Why an operation on a database file failed.
package enum BoltError: AdvisableError, Sendable, Equatable, CustomStringConvertible {
    /// An error of the file system. After a failed write (a full disk) the committed state is
    /// unchanged.
    case file(FileError)
    /// The file is not in bbolt's format, or has an unknown version of it.
    case notDatabase(path: String, reason: String)
    /// A page violates the format or does not match its checksum. Nothing was changed.
    case corrupted(path: String, page: UInt64, reason: String)
    /// An earlier fsync has failed. The content of the disk is unknown, so nothing more is written.
    case abandoned(path: String)

    package var adviceTopic: AdviceTopic? {
        if case .file(let error) = self { error.adviceTopic } else { nil }
    }

    package var description: String {
        switch self {
        case .file(let error): "\(error)"
        case .notDatabase(let path, let reason): "\(path) is not a database: \(reason)"
        case .corrupted(let path, let page, let reason): "\(path), page \(page): \(reason)"
        case .abandoned(let path): "\(path) accepts no more writes, because an fsync has failed"
        }
    }
}

/// Runs an operation on a file and converts its error.
func withFileErrors<Result>(_ body: () throws(FileError) -> Result) throws(BoltError) -> Result {
    do throws(FileError) {
        return try body()
    } catch {
        throw .file(error)
    }
}
