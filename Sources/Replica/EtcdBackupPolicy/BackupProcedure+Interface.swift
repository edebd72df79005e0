//  The settings, queries, events and phases of `BackupProcedure`.

import RuntimeCore

extension BackupProcedure {
    package struct Settings: Sendable {
        /// The URL of the backup store, for messages.
        package let url: String
        let schedule: BackupSchedule
        let retention: BackupSchedule.Retention
        /// Whether this member has `--backup-recipients`.
        let encrypts: Bool
        /// How the member's data has moved since it last ran; `nil` if it has not.
        let move: DataMove.Kind?

        package init(
            url: String, intervalNanoseconds: Int64, retention: BackupSchedule.Retention,
            encrypts: Bool = false, move: DataMove.Kind? = nil
        ) {
            self.encrypts = encrypts
            self.move = move
            self.url = url
            schedule = BackupSchedule(intervalNanoseconds: intervalNanoseconds)
            self.retention = retention
        }
    }

    /// An operation that the procedure asks its caller to execute.
    package enum Query: Sendable {
        /// List the backups and the moves in the store. Response: `backups`.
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
        /// Measure the free space. Response: `space`.
        case measure
        /// Delete incomplete files, and then measure. Response: `space`.
        case reclaimSpace
        /// List the archive of a line, oldest first. Response: `segments`.
        case listSegments(line: String)
        /// Save the record of this member's move, if its line has backups. Then record the new
        /// place in the data directory. Response: `done`.
        case saveMove(DataMove?)
        /// Delete a backup, or the record of a move. Response: `done`.
        case remove(StoredFile)
        /// Delete the archive segments that have no entry after this backup, except those that end
        /// at or before the index `after`. Response: `done`.
        case removeSegments(before: BackupName, after: UInt64)
        /// Propose a new branch to Raft, which begins a new backup line. No response.
        case propose(LineageBranch)
    }

    package enum Event: ProcedureEvent {
        case wake
        case done
        /// `predecessors` are the lines whose clusters ran with the settings of this member.
        case backups([StoredBackup], moves: [DataMove] = [], predecessors: Set<String> = [])
        case lineage(BackupLineage)
        /// The size that the backup will have, and the corruption that was found in the database.
        case opened(size: Int, corruption: [String])
        case saved(StoredFile)
        /// `nil` if the store does not tell its space.
        case space(BackupSpace?)
        case segments([StoredSegment])
        case failed(BackupError)
    }

    /// A backup that is being made.
    struct Draft {
        let name: BackupName
        let began: Instant
        var size = 0
        /// The errors of the attempts for which the store had no room.
        var rejections: [BackupError] = []
    }

    /// The response for which the procedure waits. An optional draft is a backup that needs room.
    enum Phase {
        case idle, listing
        /// Measuring the space between two backups.
        case watching
        case readingLineage([StoredBackup], [DataMove])
        /// Afterwards, this member may make a backup with this name.
        case savingMove(BackupName, member: UInt64)
        case removingMove
        /// Verifying the newest backup. If it is not intact, this member makes a new backup, with
        /// the name in `otherwise`.
        case checkingNewest(StoredBackup, otherwise: BackupName, member: UInt64)
        case saving(Draft)
        case checkingEarlier(StoredBackup, rest: ArraySlice<StoredBackup>)
        case measuring(Draft?)
        case listingSegments(RoomSearch, Draft?)
        case checkingMinimum(StoredBackup, RoomSearch, Draft?)
        case removing(StoredBackup, rest: ArraySlice<StoredBackup>, Draft?)
        case removingSegments(rest: ArraySlice<StoredBackup>, Draft?)
    }
}
