//  The multi-version store: every write creates a revision, and old revisions stay readable until
//  they are compacted. Reads: StoreReader. Writes: MVCCStore+Writes.swift, MVCCStore+Txn.swift.
//  Start: MVCCStore+Restore.swift. Compaction: MVCCStore+Compaction.swift.

package import EtcdBackend
import EtcdProto
package import RuntimeCore

/// The write side of the multi-version key-value store. Use it on the apply thread only.
///
/// It is a deterministic state machine: equal stores that apply equal requests create equal
/// records, responses and events. Records enter the backend's buffer at once, and become durable
/// with its next commit. After a crash, the entries in the WAL are applied again, from the applied
/// index that the last commit has stored.
package final class MVCCStore {
    package struct Settings: Sendable {
        /// The maximum number of index leaves that one step of a compaction processes. A leaf has
        /// up to 300 keys, so a step takes at most about a millisecond.
        package var compactionLeavesMax = 16
        /// Whether a `keys_only` response includes the lease of each key, as before etcd 3.7.
        package var keysOnlyIncludesLeases = false
        /// The minimum number of changes after which the key index is saved to a file. Startup
        /// applies a smaller number of changes quickly enough.
        package var savedChangesMin = 100_000
        /// The size of the part of the index that one step saves.
        package var savedStepBytes = 4 << 20
        /// The most revisions that a compaction collects before it deletes their records.
        package var compactionRoundMax = Int.max
        /// The most memory for the events of one write. Watchers read those of a larger write from
        /// the database.
        package var eventBytesMax = 2 << 20
        /// The memory for clients. It affects how responses are held, but never what is written.
        package var budget = MemoryBudget()

        package init() {}

        package init(_ memory: MemoryShares) {
            // The arrays of a round may be half empty.
            compactionRoundMax = memory.maintenanceBytes / (2 * MemoryLayout<PastRevision>.stride)
            // A step has its block up to three times.
            savedStepBytes = min(savedStepBytes, max(64 << 10, memory.maintenanceBytes / 3))
            eventBytesMax = min(eventBytesMax, memory.writeBufferBytes)
            budget = MemoryBudget(memory)
        }
    }

    package let reader: StoreReader
    let backend: Backend
    let settings: Settings
    /// Receives the deletions of compactions; `nil` in a database without the bucket `authors`.
    package var authors: RevisionAuthors? {
        didSet { authors?.recover(from: backend) }
    }
    /// The changes of the last write.
    var events: [StoreEvent] = []
    /// The compaction in progress.
    var compaction: Compaction?
    /// Records deleted by compactions since the last `takeCompactedRecords`.
    var compactedRecords = 0
    /// The state of the key index that is saved to a file; `nil` if the index is never saved.
    var saving: SavedIndexState?
    /// The reason why the last `restore` could not use the saved index; `nil` if it used the index,
    /// or if there was none.
    package private(set) var savedIndexProblem: String?
    /// The number of records that the last `restore` has read from the database.
    package private(set) var restoredRecords = 0

    /// Opens the store, and resumes an unfinished compaction. The key index is read from the file
    /// where it was saved, or else rebuilt from `backend`.
    ///
    /// - Parameters:
    ///   - files: where the index is saved; `nil` to neither save nor use such a file.
    ///   - random: the source of the names of these files.
    /// - Throws: `corrupt` if a record or a page cannot be read.
    package static func open(
        backend: Backend, settings: Settings = Settings(), savedIn files: IndexFiles? = nil,
        random: RandomSource = RandomSource(seed: 0)
    ) throws(MVCCError) -> MVCCStore {
        let store = MVCCStore(backend: backend, settings: settings)
        store.saving = files.map { SavedIndexState(files: $0, random: random) }
        try store.restore()
        return store
    }

    private init(backend: Backend, settings: Settings) {
        self.backend = backend
        self.settings = settings
        reader = StoreReader(views: backend.views, settings: settings)
    }

    /// Returns the changes of the last write in the order of their execution, all of them at
    /// `reader.currentRevision`. Empty if it changed nothing, if they have already been taken,
    /// or if they exceed `Settings.eventBytesMax`.
    package func takeEvents() -> [StoreEvent] {
        let taken = events
        events = []
        return taken
    }

    // MARK: a received database

    /// Prepares for the replacement of the backend's file by a received snapshot. From now on until
    /// `restore`, reads that do not find their records fail with `unavailable`.
    ///
    /// - Parameter releasesIndex: whether to free the key index now, because there may be no memory
    ///   for two of them. All reads then fail in that way.
    package func willReplace(releasesIndex: Bool = false) {
        reader.startReplacing(releasesIndex: releasesIndex)
        reader.compactionHashes.databaseReplaced()
        compaction = nil
        events = []
    }

    /// Reads the store from the backend; `reader` stays the same object. If this fails, the member
    /// must stop.
    package func restore() throws(MVCCError) {
        let content = try StoreContent(of: backend, savedIn: saving?.files)
        compaction = content.unfinishedCompaction.map {
            Compaction(at: $0, after: content.finishedCompaction)
        }
        reader.install(
            content.takeIndex(), current: content.currentRevision,
            compact: content.compactRevision)
        authors?.recover(from: backend)
        savedIndexProblem = content.savedIndexProblem
        restoredRecords = content.records
        guard saving != nil else { return }
        if content.saved == nil { discardSavedIndex() }
        saving?.saved = content.saved
        saving?.changes = content.records + content.pages + content.removed.revisions
        saving?.removedRecords = content.removed.records
        saving?.removedRevisions = content.removed.revisions
    }

    /// Calls `body` with each key that is attached to a lease, in key order. The lessor needs them
    /// at startup. `body` must not use the store.
    package func forEachLeaseAttachment(_ body: (_ key: Bytes, _ lease: Int64) -> Void) {
        reader.state.read { state in
            state.index.visit(TreeIndex.Bounds(lower: nil, upper: nil), at: Int64.max) { found in
                if case let lease = found.state.lease, lease != 0 { body(Bytes(found.key), lease) }
                return true
            }
        }
    }
}

@available(*, unavailable)
extension MVCCStore: Sendable {}
