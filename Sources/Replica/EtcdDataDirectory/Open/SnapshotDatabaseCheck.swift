//  Checks a database that another member has sent, before it is used.

import Bolt
import EtcdBackend
import EtcdMVCC
import EtcdStateMachine
package import Raft
package import RuntimeCore

/// The check of a database that a leader has sent with a snapshot.
package enum SnapshotDatabaseCheck {
    /// Throws unless the file is an intact database that has applied all entries up to `index`. The
    /// member could not restart from any other file. Blocks; call it on a background thread.
    package static func check(
        _ path: String, index: LogIndex, in fileSystem: any FileSystem
    ) throws {
        // Opening a missing or empty file would create an empty database.
        guard let info = try fileSystem.info(path), info.size > 0 else {
            throw BootstrapError(description: "the received database is missing or empty")
        }
        var options = BoltOptions()
        options.readsAllHeaders = true
        let database = try Database.open(path: path, in: fileSystem, options: options)
        defer { database.close() }
        try VerifiedImage(database.readTransactions.pin()).verify()
        let meta = database.readTransactions.pin().bucket(StoreBuckets.meta.name)
        let applied = DatabaseRecords.appliedIndex(meta?.get(DatabaseRecords.consistentIndexKey))
        guard applied >= index else {
            throw BootstrapError(
                description: "the received database holds entries up to \(applied), but belongs "
                    + "to a snapshot at \(index)")
        }
        // A database from etcd has no checksums. Add them here, so that the apply role need not
        // wait for that.
        try database.addChecksums()
    }
}
