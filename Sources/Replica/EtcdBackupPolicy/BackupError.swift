//  The errors of backups.

import RuntimeCore

/// Why a backup cannot be written, read or found, with the place.
package struct BackupError: Error, Sendable, Hashable, CustomStringConvertible {
    package enum Kind: Sendable {
        /// The store has no room.
        case full
        /// The store responds, but the file is not intact.
        case corrupted
        case other
    }

    package let description: String
    package let kind: Kind

    package init(_ description: String) { self.init(description, kind: .other) }

    package init(_ description: String, kind: Kind) {
        self.description = description
        self.kind = kind
    }

    /// Keeps the reason of another error.
    package init(_ place: String, _ error: any Error) {
        let cause = (error as? FileError)?.kind
        let kind: Kind = cause == .noSpace ? .full : cause == .inputOutput ? .corrupted : .other
        self = error as? BackupError ?? BackupError("\(place): \(error)", kind: kind)
    }
}
