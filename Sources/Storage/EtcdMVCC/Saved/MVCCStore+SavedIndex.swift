//  The records by which the database describes the saved index.

import EtcdBackend
package import RuntimeCore

/// The database record that names the file of the saved key index, and says what that file
/// contains. It is committed together with the store's other records, so that it always matches
/// them (Ordering.md, *saved index*).
struct SavedIndex: Equatable {
    static let key = Bytes("savedIndex")
    /// The key prefix of the records that list the revisions removed since the save. Each key
    /// consists of this prefix and the sequence number of its record.
    static let removedPrefix = "savedIndex/"
    static let end = Bytes("savedIndex0")
    private static let byteCount = 40

    /// A random number that is the name of the file. No other save, on any member, has the same
    /// number.
    var id: UInt64
    /// The file contains all changes up to this revision.
    var first: Int64
    /// The file contains no change after this revision.
    var last: Int64
    /// Copies of the revisions of the last scheduled and the last finished compaction; -1 if there
    /// was none. If another program such as etcd compacts the store, it does not update these
    /// copies. They then differ from the originals, which shows that the saved index is outdated.
    var scheduled: Int64
    var finished: Int64

    var bytes: Bytes {
        let numbers = [Int64(bitPattern: id), first, last, scheduled, finished]
        return Bytes(numbers.flatMap { withUnsafeBytes(of: $0.bigEndian) { Array($0) } })
    }

    init(id: UInt64, first: Int64, last: Int64, scheduled: Int64, finished: Int64) {
        self.id = id
        self.first = first
        self.last = last
        self.scheduled = scheduled
        self.finished = finished
    }

    init?(_ record: Bytes) {
        guard record.count == Self.byteCount else { return nil }
        let numbers = record.withUnsafeBytes { buffer in
            stride(from: 0, to: Self.byteCount, by: 8).map {
                Int64(bigEndian: buffer.loadUnaligned(fromByteOffset: $0, as: Int64.self))
            }
        }
        guard 0 <= numbers[1], numbers[1] <= numbers[2], numbers[2] < Revision.mainBound else {
            return nil
        }
        self.init(
            id: UInt64(bitPattern: numbers[0]), first: numbers[1], last: numbers[2],
            scheduled: numbers[3], finished: numbers[4])
    }
}

extension StoreBuckets {
    /// Whether a record belongs to the saved index, which differs between members.
    package static func isSavedIndex(_ bucket: Bytes, _ key: UnsafeRawBufferPointer) -> Bool {
        guard bucket == meta.name else { return false }
        return SavedIndex.key.withUnsafeBytes { key.starts(with: $0) }
    }
}

extension MVCCStore {
    /// The state of the saved index while the store is in use.
    struct SavedIndexState {
        let files: IndexFiles
        var random: RandomSource
        /// The record of the saved index; `nil` if there is none, so that the next startup has to
        /// read all records.
        var saved: SavedIndex?
        /// The number of changes that the next startup would have to apply to the saved index. Each
        /// whole page of a large record counts as a further change, because it must be read.
        var changes = 0
        /// The number of database records that list revisions removed since the save.
        var removedRecords = 0
        var removedRevisions = 0
    }

    /// Whether the database names a saved index, which the next startup can use.
    package var hasSavedIndex: Bool { saving?.saved != nil }

    /// Begins to save the index if it has changed enough since the last time.
    package func beginIndexSave() -> IndexSave? {
        guard var saving, compaction == nil, saving.changes >= changesMax else { return nil }
        let id = saving.random.next()
        self.saving = saving
        return IndexSave(reader, id: id, changes: saving.changes, in: saving.files)
    }

    /// Whether there are so many unsaved changes that applying them would take most of the time of
    /// a startup, as during a bulk load.
    package var isSavedIndexFarBehind: Bool {
        (saving?.changes ?? 0) >= max(4 * settings.savedChangesMin, 2 * changesMax)
    }

    /// The number of changes after which the index is saved again. At startup, applying one change
    /// takes as long as reading about 30 saved keys.
    private var changesMax: Int { max(settings.savedChangesMin, reader.keyCount / 32) }

    /// Records a completed file in the database, so that the next startup uses it. Returns false if
    /// the save is obsolete.
    package func accept(_ save: IndexSave) -> Bool {
        guard saving != nil, compaction == nil, save.isCurrent else { return false }
        discardSavedIndex()
        saving?.changes -= save.changes
        let last = reader.currentRevision
        saving?.saved = SavedIndex(
            id: save.id, first: save.first, last: last, scheduled: -1, finished: -1)
        updateSavedIndex()
        return true
    }

    /// Writes the `SavedIndex` record with the current revisions of compactions. Call it whenever
    /// they change.
    func updateSavedIndex() {
        guard var saved = saving?.saved else { return }
        (saved.scheduled, saved.finished) = StoreContent.compactions(backend)
        saving?.saved = saved
        backend.put(StoreBuckets.meta, key: SavedIndex.key, value: saved.bytes)
    }

    /// Records which revisions a compaction deletes, in the same commit, so that the next startup
    /// can drop them from the saved index. If there are too many, discards the saved index instead.
    func noteRemoved(_ keys: [RevisionKey]) {
        guard let saved = saving?.saved else { return }
        let known = keys.lazy.map(\.revision).filter { $0.main <= saved.last }
        guard !known.isEmpty, let saving else { return }
        let revisions = Array(known)
        self.saving?.changes += revisions.count
        self.saving?.removedRevisions += revisions.count
        let removedMax = max(4 * settings.savedChangesMin, reader.keyCount / 4)
        if saving.removedRevisions + revisions.count > removedMax {
            discardSavedIndex()
            self.saving?.changes += reader.keyCount
            return
        }
        let number = String(saving.removedRecords)
        self.saving?.removedRecords += 1
        backend.put(
            StoreBuckets.meta, key: Bytes(SavedIndex.removedPrefix + number),
            value: RemovedRevisions.encode(revisions))
    }

    /// Deletes all records about the saved index from the database.
    func discardSavedIndex() {
        var keys: [Bytes] = []
        backend.scan(StoreBuckets.meta, from: SavedIndex.key, to: SavedIndex.end) { key, _ in
            keys.append(Bytes(Array(key)))
            return true
        }
        for key in keys { backend.delete(StoreBuckets.meta, key: key) }
        saving?.saved = nil
        saving?.removedRecords = 0
        saving?.removedRevisions = 0
    }
}
