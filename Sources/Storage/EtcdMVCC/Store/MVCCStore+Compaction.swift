//  Compaction of old revisions: begun at once, executed in steps, resumed after a restart.

import EtcdBackend
import RuntimeCore

extension MVCCStore {
    /// The pages that a step may read for each record of its limit. All counts of pages in this
    /// file are those of `wholePages`, which do not depend on the page size of the database.
    private static let leafPagesPerRecord = 2
    /// The further pages that a step may read for each page that clients have written. A leaf holds
    /// up to four large records, and all are read to delete one.
    private static let leafPagesPerWrittenPage = 4

    /// A compaction in progress.
    struct Compaction {
        let revision: Int64
        var phase: Phase
        var records: CompactedRecords
        /// The revisions of the earlier compactions whose tombstones may still be stored,
        /// ascending.
        ///
        /// A compaction keeps the tombstones of its own revision, but drops their keys from the
        /// index. Otherwise a member whose memory is full could never free it by one large delete:
        /// while it refuses writes, there is no later revision to compact.
        var earlier: [Int64]
        /// The job that computes this compaction's hash, until `takeHashJob` returns it. A
        /// compaction that resumes an interrupted one has no job, because some of the records to
        /// hash have already been deleted.
        var hash: CompactionHashJob?
        /// The pages of the large records that clients have written since the last step.
        var writtenPages = 0

        enum Phase {
            /// The compaction removes revisions from the index, and collects them in `records`. The
            /// value is the key at which it continues.
            case index(Bytes)
            /// The compaction deletes the collected records from the database. If they were too
            /// many for one round, it then continues in the index at the key `resume`.
            case records(resume: Bytes?)
            /// The compaction deletes the tombstones of the first revision in `earlier`, from this
            /// sub revision on.
            case tombstones(Int64)
        }

        /// `previous` is the revision of the previous compaction.
        init(at revision: Int64, after previous: Int64) {
            self.revision = revision
            earlier = previous > 0 ? [previous] : []
            phase = .index(.empty)
            records = CompactedRecords(previous: previous, main: revision)
        }
    }

    /// Whether a compaction is in progress.
    package var hasCompaction: Bool { compaction != nil }

    /// Whether the next step processes the index, and deletes no records yet.
    package var isCompactingIndex: Bool {
        if case .index = compaction?.phase { true } else { false }
    }

    /// Returns the number of records deleted by compactions since the last call.
    package func takeCompactedRecords() -> Int {
        defer { compactedRecords = 0 }
        return compactedRecords
    }

    /// Begins a compaction, which makes revisions below `revision` unreadable at once.
    /// `compactStep` then deletes the records that reads at `revision` or later do not need.
    ///
    /// The revision is recorded in the database no later than the commit of the first deletion, so
    /// a crash never leaves deletions without that record.
    /// - Throws: `compacted` if the store has already been compacted at or after `revision`;
    ///   `futureRevision` if the store has not reached it.
    package func beginCompaction(at revision: Int64) throws(MVCCError) {
        let previous = reader.compactRevision
        if revision <= previous { throw .compacted }
        if revision > reader.currentRevision { throw .futureRevision }
        write(revision, to: StoreBuckets.scheduledCompactRevision)
        updateSavedIndex()
        reader.publishCompaction(revision)
        var next = Compaction(at: revision, after: previous)
        // An unfinished compaction has removed these revisions from the index; only its list has
        // them.
        if var unfinished = compaction {
            for key in unfinished.records.take(Int.max) { next.records.append(key) }
            next.earlier = unfinished.earlier + next.earlier
        } else {
            next.hash = CompactionHashJob(
                reader: reader, revision: revision, compactRevision: previous)
        }
        compaction = next
    }

    /// Returns the job that computes the compaction's hash, which must finish before the next
    /// `compactStep`. Each job is returned only once; otherwise the result is `nil`.
    package func takeHashJob() -> CompactionHashJob? {
        defer { compaction?.hash = nil }
        return compaction?.hash
    }

    /// Executes one step: processes a part of the index, or deletes up to `limit` records. Returns
    /// `true` if the compaction is finished, or if none is in progress.
    package func compactStep(limit: Int) -> Bool {
        guard var current = compaction.take() else { return true }
        let limit = max(limit, 1)
        let before = compactedRecords
        switch current.phase {
        case .index(let position):
            compactIndex(&current, from: position, limit: limit)
        case .records(let resume):
            delete(takeRecords(of: &current, limit: limit))
            guard current.records.count == 0 else { break }
            current.records.reopen()
            current.phase = resume.map { .index($0) } ?? .tombstones(0)
        case .tombstones: break
        }
        if deleteTombstones(of: &current, limit: limit - (compactedRecords - before)),
            authors?.finishCompaction(at: current.revision, limit: limit, in: backend) != false
        {
            write(current.revision, to: StoreBuckets.finishedCompactRevision)
            updateSavedIndex()
            return true
        }
        current.writtenPages = 0
        compaction = current
        return false
    }

    /// - Parameter keys: ascending.
    private func delete(_ keys: [RevisionKey]) {
        noteRemoved(keys)
        compactedRecords += keys.count
        for key in keys { backend.delete(StoreBuckets.key, key: key.bytes) }
        authors?.removeObsolete(keys.map(\.revision.main), in: backend)
    }

    /// Deletes up to `limit` tombstones of earlier compactions, if all older records are deleted.
    /// Returns true if the compaction has nothing more to delete.
    private func deleteTombstones(of current: inout Compaction, limit: Int) -> Bool {
        guard case .tombstones(var sub) = current.phase else { return false }
        var keys: [RevisionKey] = []
        defer { delete(keys) }
        while let main = current.earlier.first {
            var next: Int64?
            backend.scan(
                StoreBuckets.key, from: RevisionKey(Revision(main: main, sub: sub)).bytes,
                to: RevisionKey(Revision(main: main + 1, sub: 0)).bytes
            ) { key, _ in
                guard let key = RevisionKey(key), key.isTombstone else { return true }
                if keys.count < limit { keys.append(key) } else { next = key.revision.sub }
                return next == nil
            }
            current.phase = .tombstones(next ?? 0)
            if next != nil { return false }
            current.earlier.removeFirst()
            sub = 0
        }
        return true
    }

    /// Returns the records for one step, and starts to read their leaves from the disk.
    ///
    /// Writes wait while the next commit reads and copies these leaves. So a step takes fewer than
    /// `limit` records if they are large: with the default limit, about 8 MB of leaves. It takes
    /// more while clients write large records, so that the compaction keeps up with them.
    private func takeRecords(of current: inout Compaction, limit: Int) -> [RevisionKey] {
        let view = backend.views.view()
        var keys: [RevisionKey] = []
        var pages = -Self.leafPagesPerWrittenPage * current.writtenPages
        while current.records.count > 0, keys.count < limit, pages / Self.leafPagesPerRecord < limit
        {
            let next = current.records.take(min(RevisionView.prefetchedRecords, limit - keys.count))
            pages += Self.wholePages(in: view.prefetch(StoreBuckets.key, keys: next.map(\.bytes)))
            keys += next
        }
        return keys
    }

    /// Processes one leaf of the index after the other, releasing the lock in between, until
    /// `limit` revisions are found or `compactionLeavesMax` leaves are done.
    private func compactIndex(_ current: inout Compaction, from start: Bytes, limit: Int) {
        var position = start
        var removed: [RevisionKey] = []
        var isDone = false
        for _ in 0..<settings.compactionLeavesMax where removed.count < limit {
            isDone = reader.state.write { state in
                state.index.compactNext(
                    at: current.revision, from: &position, limit: limit, into: &removed)
            }
            if isDone { break }
        }
        for key in removed { current.records.append(key) }
        let isFull = current.records.count > settings.compactionRoundMax
        current.phase =
            isDone || isFull ? .records(resume: isDone ? nil : position) : .index(position)
    }

    private func write(_ revision: Int64, to key: Bytes) {
        let value = RevisionKey(Revision(main: revision, sub: 0)).bytes
        backend.put(StoreBuckets.meta, key: key, value: value)
    }
}
