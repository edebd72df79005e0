//  What the report of a restore says about the data in a backup.

import EtcdBackend
import EtcdMVCC
import EtcdProto
import EtcdStateMachine
import EtcdToolSupport
import EtcdV2Store
import RuntimeCore

/// The numbers that clients would see. Those of `snapshot status` differ, as in etcd: they count
/// the record with which an earlier restore has raised the revision.
struct BackupContent {
    let revision: Int64
    let v3Keys: Int64
    /// The number of keys and directories; 0 also if they cannot be read.
    let v2Keys: Int

    /// Reads the whole database at `path`, and throws if its structure is corrupted.
    init(of path: String) throws {
        let backend = try DatabaseFile.open(path)
        defer { backend.close() }
        if let problem = backend.showingProgress("checking", { backend.check() }).first {
            throw ToolError("invalid database: \(problem)")
        }
        let store = try backend.openStore()
        var all = RangeRequest(key: [0], rangeEnd: [0])
        all.countOnly = true
        revision = store.reader.currentRevision
        v3Keys = Int64(try store.reader.range(all).count)
        v2Keys = (try? SavedV2Keys.currentStore(in: backend))?.nodeCount ?? 0
    }
}
