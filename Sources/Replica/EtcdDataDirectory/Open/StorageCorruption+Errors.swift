//  Distinguishes corruption from the other reasons why a startup cannot use its files.

import EtcdAuth
import EtcdBackend
import EtcdLease
import EtcdMVCC
import EtcdWAL
import RuntimeCore

extension StorageCorruption {
    /// Returns `nil` unless the error proves corruption.
    init?(found error: any Error) {
        guard let part = Self.part(of: error) else { return nil }
        let evidence =
            (error as? StorageCorruption)?.evidence ?? (error as? StorageMismatch)?.evidence
        self.init(part, "\(error)", evidence: evidence ?? .unreadable)
    }

    private static func part(of error: any Error) -> Part? {
        switch error {
        case let corruption as StorageCorruption: corruption.part
        case let mismatch as StorageMismatch: mismatch.part
        case let error as WALError: error.isCorruption || error.isUnreadable ? .log : nil
        case BackendError.file(let error): error.isUnreadable ? .database : nil
        case BackendError.corrupt, MVCCError.corrupt, LeaseError.corrupt, is UnreadableAuthRecord:
            .database
        default: nil
        }
    }
}

extension Situation {
    /// Returns `locked` if the error says that another process has locked a file, and otherwise
    /// `nil`.
    init?(lockIn error: any Error) {
        switch error {
        case let error as WALError where error.kind == .locked: self = .locked
        case BackendError.file(let error) where error.kind == .locked: self = .locked
        default: return nil
        }
    }
}
