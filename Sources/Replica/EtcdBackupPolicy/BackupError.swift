//  The errors of backups.

import RuntimeCore

/// An error in writing, reading or finding a backup. The description names the file or the store.
package struct BackupError: Error, Sendable, Hashable, CustomStringConvertible {
    package enum Kind: Sendable {
        /// The store has no room.
        case full
        /// The store responds, but the file is not intact.
        case corrupted
        /// The file is encrypted, and no given identity opens it.
        case noKey
        /// The file is not encrypted, although it should be.
        case unencrypted
        case other
    }

    /// Why a member without recipients adds nothing to the store.
    static let missingRecipients = BackupError(
        "the backups are encrypted, but this member lacks --backup-recipients; give it the public "
            + "keys, or see backup.md#end-the-encryption", kind: .unencrypted)

    package let description: String
    package let kind: Kind

    package init(_ description: String) { self.init(description, kind: .other) }

    package init(_ description: String, kind: Kind) {
        self.description = description
        self.kind = kind
    }

    /// Wraps another error, and prefixes its text with `place`. A `BackupError` is kept unchanged.
    package init(_ place: String, _ error: any Error) {
        let cause = (error as? FileError)?.kind
        let kind: Kind = cause == .noSpace ? .full : cause == .inputOutput ? .corrupted : .other
        self = error as? BackupError ?? BackupError("\(place): \(error)", kind: kind)
    }
}
