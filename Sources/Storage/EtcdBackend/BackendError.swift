//  Errors of the backend.

import Bolt
package import RuntimeCore

/// An error of the database of a member.
package enum BackendError: AdvisableError, Sendable, Equatable, CustomStringConvertible {
    /// An error of the file system, such as a full disk.
    case file(FileError)
    /// The file is corrupted, or is no database. The text names the file and the page.
    case corrupt(String)
    /// Another defragmentation is in progress.
    case defragmentationRunning
    /// The defragmentation was cancelled; the database is unchanged.
    case defragmentationAbandoned(String)

    /// Whether the disk is full. The operation can then be retried when there is space.
    package var isNoSpace: Bool {
        if case .file(let error) = self { error.kind == .noSpace } else { false }
    }

    package var adviceTopic: AdviceTopic? {
        if case .file(let error) = self { error.adviceTopic } else { nil }
    }

    package var description: String {
        switch self {
        case .file(let error): error.description
        case .corrupt(let reason): reason
        case .defragmentationRunning: "a defragmentation is running"
        case .defragmentationAbandoned(let reason): "defragmentation abandoned: \(reason)"
        }
    }

    init(_ error: BoltError) {
        switch error {
        case .file(let error):
            self = .file(error)
        case .abandoned(let path):
            self = .file(
                FileError(
                    kind: .inputOutput, operation: "write", path: path, reason: "\(error)"))
        case .notDatabase, .corrupted:
            self = .corrupt("\(error)")
        }
    }
}

/// Runs an operation on the database file and converts its error.
func withDatabaseErrors<Result>(_ body: () throws(BoltError) -> Result) throws(BackendError)
    -> Result
{
    do throws(BoltError) {
        return try body()
    } catch {
        throw BackendError(error)
    }
}

/// Runs an operation on the file system and converts its error.
func withFileErrors<Result>(_ body: () throws(FileError) -> Result) throws(BackendError) -> Result {
    do throws(FileError) {
        return try body()
    } catch {
        throw .file(error)
    }
}
