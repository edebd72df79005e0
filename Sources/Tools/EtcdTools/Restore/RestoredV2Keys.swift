//  What a restore checks and reports about the keys of the v2 API.

import EtcdBackend
import EtcdBackupPolicy
import EtcdDataDirectory
import EtcdStateMachine
import EtcdToolSupport
import EtcdV2Store
import EtcdWAL
import JSON
import Raft
import RuntimeCore
import RuntimePosix

/// The state of the v2 keys in a database.
struct RestoredV2Keys {
    /// The store index; 0 without a readable copy.
    private(set) var index: UInt64 = 0
    /// Why the database is known to lack v2 keys that its cluster had; `nil` if it is not.
    private(set) var loss: String?
    /// Whether keys may be outdated or missing, although the file does not show a loss.
    private(set) var isDoubtful = false
    /// Whether the database has the v2 keys of its last entry.
    private(set) var isComplete = false

    init(in backend: Backend) {
        do throws(V2KeysCorruption) {
            guard let copy = try SavedV2Keys.load(from: backend) else { return }
            let store = V2Store(copy.image)
            index = store.currentIndex
            let (status, hasKeys) = (copy.status, store.hasNodes(below: Bytes("/1")))
            // After a rollback, etcd keeps the copy in its database, but does not update it.
            isComplete =
                status.isCurrent && status.index == DatabaseRecords.appliedIndex(in: backend)
            isDoubtful = !status.isCurrent || !isComplete && hasKeys
            if !status.isCurrent, status.lastChange > 0 || hasKeys {
                loss = V2KeysCorruption.notCurrent.description
            }
        } catch {
            loss = error.description
        }
    }

    /// Returns the error for a backup with this `loss`; `nil` if there is none.
    func error(about source: String) -> BackupError? {
        loss.map {
            BackupError(
                "\(source) lacks v2 keys: \($0); a restore accepts that only if you name the file "
                    + "or the --index; see troubleshooting.md#lacks-v2-keys", kind: .corrupted)
        }
    }

    /// Returns the highest store index that a stopped member has saved; 0 if it has not run since
    /// it was restored, because no client has then seen its index.
    static func lastIndex(of directory: DataDirectory, _ backend: Backend) -> UInt64 {
        if DatabaseRecords.appliedTerm(in: backend) == 1 { return 0 }
        let saved = RestoredV2Keys(in: backend).index
        // Below cluster version 3.6, the snapshot file has the store, and etcd has no other copy.
        let files = Snapshotter(fileSystem: PosixFileSystem(), directory: directory.snapshots)
        guard let snapshot = try? files.loadNewest(recordedIn: directory.wal).file,
            let image = try? V2Image(restOf: snapshot.data)
        else { return saved }
        return max(saved, V2Store(image).currentIndex)
    }

    /// Returns the file in which `snapshot save` has put the v2 keys of an etcd, with the store
    /// index of that moment; `nil` if the backup has none beside it.
    static func file(beside source: String) -> (path: String, index: UInt64)? {
        let backup = source.hasPrefix("file://") ? String(source.dropFirst(7)) : source
        let path = SnapshotSave.v2KeysPath(of: backup)
        guard (try? PosixFileSystem().info(path)) != nil else { return nil }
        return (path, (try? revision(ofKeyFile: path)) ?? 0)
    }

    /// Reads the file only up to its revision, because it may be as large as the store.
    private static func revision(ofKeyFile path: String) throws -> UInt64? {
        let next = try LongBytes(contentsOf: path, in: PosixFileSystem()).makeReader()
        var json = JSONReader(.empty) { try? next() }
        guard case .beginObject = try json.next() else { return nil }
        while case .string(let name) = try json.next() {
            guard name == Bytes("revision") else {
                try json.skipValue()
                continue
            }
            guard case .number(let digits) = try json.next() else { return nil }
            return UInt64(digits.text)
        }
        return nil
    }
}
