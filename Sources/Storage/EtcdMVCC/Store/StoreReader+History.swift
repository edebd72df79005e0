//  The store's history for watchers.

import EtcdBackend
package import EtcdProto
package import RuntimeCore
import Synchronization

extension StoreReader: WatchHistory {
    package var isCorrupted: Bool { hasMissedEvents.load(ordering: .sequentiallyConsistent) }

    private func noteCorruption() {
        if views.corruption != nil {
            hasMissedEvents.store(true, ordering: .sequentiallyConsistent)
        }
    }

    /// Calls `body` with the changes in the revisions `from...through`, as `WatchHistory`
    /// describes. Their records are not copied.
    ///
    /// Call it on the apply thread only. `from` must not be below `compactRevision`, because
    /// missing records would go unnoticed.
    package func events(
        from: Int64, through: Int64, maxRevisions: Int, _ body: (StoreEvent) -> Bool
    ) -> Int64 {
        let through = min(through, currentRevision)
        guard from <= through else { return through }
        var covered = from - 1
        var revisions = 0
        var isComplete = true
        let start = RevisionKey(Revision(main: max(from, 0), sub: 0)).bytes
        let end = RevisionKey(Revision(main: through, sub: Int64.max)).bytes
        let view = views.view()
        view.scan(StoreBuckets.key, from: start, to: end) { storedKey, record in
            guard let key = RevisionKey(storedKey), let fields = KeyValueFields(record) else {
                view.reportInvalidRecord(in: StoreBuckets.key)
                return false
            }
            if revisions == 0 || key.revision.main != covered {
                if revisions >= maxRevisions {
                    isComplete = false
                    return false
                }
                revisions += 1
                covered = key.revision.main
            }
            let place = view.place(of: record, key: storedKey, in: StoreBuckets.key)
            isComplete = body(StoreEvent(key, view.bytes(at: place), fields))
            return isComplete
        }
        noteCorruption()
        return isComplete ? through : covered
    }

    /// The record of `key` before the changes of `revision`; `nil` if the key did not exist or the
    /// record has been compacted.
    package func previousValue(of key: Bytes, before revision: Int64) -> StoredBytes? {
        let revisionView = currentView()
        let main = revision - 1
        guard main >= 1, main <= revisionView.revision,
            let previous = try? revisionView.candidate(of: key, at: main)
        else { return nil }
        let record = revisionView.record(of: previous.revision)
        if record == nil { noteCorruption() }
        return record
    }
}

extension StoreEvent {
    fileprivate init(_ key: RevisionKey, _ record: StoredBytes, _ fields: KeyValueFields) {
        self.init(
            isDelete: key.isTombstone, key: record[fields.key].bytes, record: record,
            modRevision: key.revision.main, sub: key.revision.sub,
            createRevision: key.isTombstone ? 0 : fields.createRevision)
    }
}
