//  The data directory of this process, and its admission record.

package import EtcdDataDirectory
import Logging
import RuntimeCore

/// Serializes the changes to the data directory, and keeps a copy of the admission record. Callable
/// from any thread.
package final class GuardedFiles: Sendable {
    struct Status: Sendable {
        /// The admission record, as read after the last `change` or `update`.
        var record = AdmissionRecord()
        /// The number of calls of `change`.
        var changes = 0
        /// Whether the member has opened its WAL and its database.
        var wasOpened = false
        /// Whether the data directory had data while this process waited for its lock.
        var hasWaitedForData = false
    }

    /// The files, only for reading. Make changes through `change` and `update`.
    package let files: RepairFiles
    let status = Locked(Status())
    private let fileSystem: any FileSystem & Sendable
    private let fileLock = Locked(())

    init(_ directory: DataDirectory, in fileSystem: any FileSystem & Sendable) {
        self.fileSystem = fileSystem
        files = RepairFiles(directory, in: fileSystem)
    }

    package var record: AdmissionRecord { status.withLock { $0.record } }

    /// Runs operations on the data directory, and reads the admission record again. No query may
    /// follow in the same round, because the round would run again and repeat them.
    @discardableResult
    func change<Value: Sendable>(_ body: (RepairFiles) throws -> Value) rethrows -> Value {
        status.withLock { $0.changes += 1 }
        return try withLockedFiles(body)
    }

    /// Changes the record durably. Touches no file if the record stays the same. Throws if the
    /// member's files were open and have been deleted, because their directory must stay gone.
    func update(_ change: (inout AdmissionRecord) -> Void) throws {
        var changed = record
        change(&changed)
        if changed == record { return }
        if status.withLock({ $0.wasOpened }) { _ = try fileSystem.list(files.directory.member) }
        try withLockedFiles { try $0.update(change) }
    }

    /// Records that the member was removed from its cluster (`RepairFiles.markRemoved`).
    func markRemoved() throws { try withLockedFiles { try $0.markRemoved() } }

    private func withLockedFiles<Value: Sendable>(_ body: (RepairFiles) throws -> Value) rethrows
        -> Value
    {
        try fileLock.withLock { _ in
            defer {
                if let record = try? files.readRecord() { status.withLock { $0.record = record } }
            }
            return try body(files)
        }
    }

    /// Stores the reason of an `other-data` notice in the admission record, for `diagnose`. Ignores
    /// other notices, and write errors.
    func recordConflict(_ notice: Notice) {
        if notice.situation == .otherData { try? update { $0.conflict = notice.reason } }
    }

    /// Clears the parts of the admission record that apply only until the member serves. A write
    /// error is ignored, so call this again later.
    func recordService() {
        try? update { record in
            record.abstention = nil
            record.fetchedIndex = nil
            record.conflict = nil
            record.wasRemoved = false
        }
    }

    /// The log field that names the folder to which the last repair has moved files; empty if it
    /// moved none.
    var asideField: Logger.Metadata {
        files.lastAside.map { ["damaged-files": "\($0)"] } ?? [:]
    }
}
