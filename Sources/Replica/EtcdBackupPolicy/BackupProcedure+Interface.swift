//  The settings, queries and events of `BackupProcedure`.

import RuntimeCore

extension BackupProcedure {
    package struct Settings: Sendable {
        /// The URL of the backup store, for messages.
        package let url: String
        let schedule: BackupSchedule
        let retention: BackupSchedule.Retention

        package init(url: String, intervalNanoseconds: Int64, retention: BackupSchedule.Retention) {
            self.url = url
            schedule = BackupSchedule(intervalNanoseconds: intervalNanoseconds)
            self.retention = retention
        }
    }

    /// An operation that the procedure asks its caller to execute.
    package enum Query: Sendable {
        /// List the backups in the store. Response: `backups`.
        case list
        /// Read the member's lineage, index and revision, after it has applied all writes that were
        /// acknowledged before. Response: `lineage`.
        case readLineage
        /// Pin the current state of the database, and check it for corruption. Response: `opened`.
        case openDatabase
        /// Save the pinned state, read the file back, and delete the file if it differs. Response:
        /// `saved`, or `opened` with a new state if a failed attempt has released the former one.
        case save(BackupName)
        /// Read a file, and verify its SHA-256. Response: `done`.
        case check(StoredFile)
        /// Delete incomplete files to free space. Response: `free`.
        case reclaimSpace
        /// Delete a backup. Response: `done`.
        case remove(StoredFile)
        /// Delete the archive segments that have no entry after this backup. Response: `done`.
        case removeSegments(before: BackupName)
        /// Propose a new branch to Raft, which begins a new backup line. No response.
        case propose(LineageBranch)
    }

    package enum Event: ProcedureEvent {
        case wake
        case done
        case backups([StoredBackup])
        case lineage(BackupLineage)
        /// The size that the backup will have, and the corruption that was found in the database.
        /// `spareBytes` is as for `free`.
        case opened(size: Int, corruption: [String], spareBytes: Int? = nil)
        case saved(StoredFile)
        /// The bytes that backups may still take; `nil` if they are not known. The number is
        /// negative if the member is short of space on the same file system.
        case free(bytes: Int?)
        case failed(BackupError)
    }
}
