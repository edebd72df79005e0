//  The read side of the store, for any thread.

import EtcdBackend
package import EtcdProto
package import RuntimeCore
import Synchronization

/// The read side of the store. It is thread-safe, and one object serves a member for its lifetime.
///
/// A read takes three things in this order: the current revision R, a view of the database, and the
/// revisions of the requested keys as of R from the index. A write goes the other way: it puts
/// records into the database, then keys into the index, and then publishes the new current
/// revision. So a view taken after reading R contains all records up to R, and a write becomes
/// visible as a whole.
///
/// Only a compaction deletes records. It publishes its revision C before the first deletion, and a
/// read checks C <= R at every access to the index. While that holds, the compaction keeps the
/// records that the index returns. A compaction with C > R that begins after the check may delete a
/// record that the read still needs, because a view includes uncommitted deletions. The read then
/// fails as compacted, or starts again if it requested the current revision.
package final class StoreReader: Sendable {
    /// The state that the lock guards.
    struct State: ~Copyable {
        var index = TreeIndex()
        /// The revision of the last compaction; -1 if the store has never been compacted.
        var compactRevision: Int64 = -1
        /// Whether the index was freed for that of a received snapshot.
        var isReleased = false

        /// Throws unless the index can answer a read at the revision `main`.
        func checkRead(at main: Int64) throws(MVCCError) {
            if isReleased { throw .unavailable }
            if main < compactRevision { throw .compacted }
        }
    }

    package let compactionHashes = CompactionHashes()
    let views: BackendViews
    let settings: MVCCStore.Settings
    let state = ReadWriteLocked(State())
    /// Whether a read of events for watchers has met corruption, so that events may be missing.
    let hasMissedEvents = Atomic(false)
    private let current = Atomic<Int64>(1)
    private let compact = Atomic<Int64>(-1)
    private let replacing = Atomic<Bool>(false)

    init(views: BackendViews, settings: MVCCStore.Settings) {
        self.views = views
        self.settings = settings
    }

    /// The revision of the newest complete write; 1 for a new store.
    package var currentRevision: Int64 { current.load(ordering: .sequentiallyConsistent) }

    /// The revision of the last compaction, below which nothing can be read; -1 if the store has
    /// never been compacted.
    package var compactRevision: Int64 { compact.load(ordering: .sequentiallyConsistent) }

    /// The memory for the clients of this member.
    package var budget: MemoryBudget { settings.budget }

    /// Returns the size of the current record of a key; 0 if it has none. May wait for the disk.
    package func recordBytes(of key: Bytes) -> Int {
        let view = currentView()
        let found = try? view.candidate(of: key, at: view.revision)
        return found.flatMap { view.record(of: $0.revision)?.count } ?? 0
    }

    /// The number of keys that exist now.
    package var keyCount: Int { state.read { $0.index.keyCount } }

    /// About how much memory the key index takes, with the room to delete all keys.
    package var indexBytes: Int { state.read { $0.index.memoryBytes } }

    /// Returns the number of keys that a range request would visit, as an estimate of its cost. The
    /// result is 2³² if even counting them would take long.
    package func keysVisited(by request: RangeRequest) -> Int {
        if request.rangeEnd.isEmpty { return 1 }
        let range = KeyRange(key: request.key, rangeEnd: request.rangeEnd)
        let main = request.revision > 0 ? request.revision : currentRevision
        let count = state.read { RevisionView.countedPart(of: range, at: main, $0.index) }
        // This applies also to a request with a limit, because the response contains the number of
        // all keys.
        if count.resume != nil { return 1 << 32 }
        if request.countOnly { return 1 }
        let stopsEarly =
            request.limit > 0 && request.sortTarget == .key && !request.hasRevisionFilters
        return stopsEarly ? min(count.keys, Int(request.limit)) : count.keys
    }

    // MARK: reading

    /// Executes a range request. Of the header, only the revision is set: the current one.
    ///
    /// - Parameters:
    ///   - maxResponseBytes: the limit of keys and values; throws `responseTooLarge` beyond it.
    ///   - countsAll: whether `count` includes keys beyond the limit of a request without sorting
    ///     and filters. Counting them may take long.
    package func range(
        _ request: RangeRequest, maxResponseBytes: Int = .max, countsAll: Bool = true
    ) throws(MVCCError) -> RangeResponse {
        try read(retries: request.revision <= 0) { revisionView throws(MVCCError) in
            let budget = ResponseBudget(ofRead: maxResponseBytes, budget)
            return try revisionView.range(request, budget, countsAll: countsAll)
        }
    }

    /// Finds the range requests that a transaction would execute in the current state, and checks
    /// that their revisions can be read.
    ///
    /// - Throws: `compacted` or `futureRevision`.
    package func checkRanges(of request: TxnRequest) throws(MVCCError) {
        try read(retries: false) { revisionView throws(MVCCError) in
            try revisionView.checkRanges(request, revisionView.plan(request))
        }
    }

    /// Executes a transaction that has only range requests, all as of the same revision.
    ///
    /// - Parameter maxResponseBytes: the size limit of all keys and values; throws
    ///   `responseTooLarge` beyond it.
    package func readTxn(_ request: TxnRequest, maxResponseBytes: Int = .max)
        throws(MVCCError) -> TxnResponse
    {
        try read(retries: true) { revisionView throws(MVCCError) in
            try revisionView.readTxn(request, bytesMax: maxResponseBytes)
        }
    }

    /// The maximum number of attempts for a read that compactions interrupt. Only a new compaction
    /// causes a retry, so the limit is not reached in practice.
    private static let attemptsMax = 16

    /// Runs `body` as of the current revision. If `retries` is true and a compaction interrupts it,
    /// runs it again.
    private func read<Response>(
        retries: Bool, _ body: (RevisionView) throws(MVCCError) -> Response
    ) throws(MVCCError) -> Response {
        var attempts = Self.attemptsMax
        while true {
            let revisionView = currentView()
            do throws(MVCCError) {
                return try body(revisionView)
            } catch {
                attempts -= 1
                // The request itself may name compacted revisions: retry only after a new
                // compaction.
                let wasCompactedMeanwhile = revisionView.revision < compactRevision
                guard error == .compacted, retries, wasCompactedMeanwhile, attempts > 0 else {
                    throw error
                }
            }
        }
    }

    /// Returns the current state of the store. The revision must be read before the database view
    /// is taken, so that the view has all records up to it.
    func currentView() -> RevisionView {
        let revision = currentRevision
        return RevisionView(reader: self, revision: revision, view: views.view())
    }

    /// Returns the error for a record that the index names, but that a read at `revision` has not
    /// found in the database.
    func missing(_ record: Revision, at revision: Int64) -> MVCCError {
        if replacing.load(ordering: .sequentiallyConsistent) { return .unavailable }
        if let corruption = views.corruption { return .corrupt("\(corruption)") }
        if revision < compactRevision { return .compacted }
        return .corrupt("no record of revision \(record.main), \(record.sub)")
    }

    // MARK: for the apply thread

    /// Makes a complete write visible.
    func publish(_ revision: Int64) {
        precondition(revision > current.load(ordering: .sequentiallyConsistent))
        current.store(revision, ordering: .sequentiallyConsistent)
    }

    /// Makes revisions below `revision` unreadable, before their records are deleted.
    func publishCompaction(_ revision: Int64) {
        state.write { state in
            state.compactRevision = revision
            // Under the lock, because a read that the index rejects uses this copy to decide
            // whether it starts again.
            compact.store(revision, ordering: .sequentiallyConsistent)
        }
    }

    /// From here on until `install`, a missing record means that the database is being replaced.
    func startReplacing(releasesIndex: Bool) {
        replacing.store(true, ordering: .sequentiallyConsistent)
        guard releasesIndex else { return }
        state.write { state in
            state.index = TreeIndex()
            state.isReleased = true
        }
    }

    /// Replaces the index and the revisions by those that were read from a database.
    func install(_ index: consuming sending TreeIndex, current: Int64, compact: Int64) {
        var index = Optional(index)
        state.write { state in
            if let index = index.take() { state.index = index }
            state.isReleased = false
            state.compactRevision = compact
            self.current.store(current, ordering: .sequentiallyConsistent)
            self.compact.store(compact, ordering: .sequentiallyConsistent)
        }
        replacing.store(false, ordering: .sequentiallyConsistent)
    }
}
