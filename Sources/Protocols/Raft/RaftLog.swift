//  The in-memory log: all entries since the last compaction, and four indexes: how far the log was
//  returned for writing, is durable, is committed, and was returned for applying.
//
//  Writes are pipelined: several `Ready`s may be in flight to the disk. This is safe because
//  replacing a suffix of the log lowers the mark of every outstanding write to the part that is
//  still valid. Comparing terms when a write completes would not suffice: a suffix may be replaced
//  and later restored with the same term while the write in between has not completed yet.

import RuntimeCore

/// A log index with the term of its entry.
struct LogPosition: Sendable, Hashable {
    var index: LogIndex
    var term: Term
}

/// A `Ready` that the driver is writing.
struct OutstandingWrite: Sendable {
    let number: UInt64
    let hardState: HardState
    /// The index up to which the log is durable when this write completes. A truncation of the log
    /// lowers it.
    var mark: LogIndex
    /// The index of the snapshot in this write, if there is one.
    let snapshot: LogIndex?
}

/// The log since the last compaction.
///
/// An entry passes two sequences of marks, which advance independently:
///
///     appended -> handedToDisk -> durable --+
///                                           +--> handedToApply -> applied
///     appended -> committed ----------------+
///
/// `committed` can be ahead of `durable`, because a quorum need not include this member. Such
/// entries are not applied yet, so the database never contains an entry that the log could lose in
/// a crash.
struct RaftLog {
    /// The last compacted entry, or (0, 0).
    private(set) var base: LogPosition
    /// The entries after `base`, contiguous, from `head` on. The slots before `head` are garbage,
    /// which is removed when it makes up more than half, so that compaction takes constant time per
    /// entry.
    private var storage: [Entry]
    private var head = 0
    /// The size of the applied entries after `base`.
    private var appliedBytes = 0
    /// The size of the committed entries after `base`.
    private var committedBytes = 0
    /// The size of all entries that were committed since startup.
    private(set) var committedBytesTotal = 0
    /// The newest snapshot on this member; the term at its index stays known after compaction.
    private(set) var newestSnapshot: LogPosition

    /// Invariant: `applied <= handedToApply <= min(committed, durable)`, except while a snapshot
    /// is being installed.
    private(set) var applied: LogIndex
    private(set) var handedToApply: LogIndex
    private(set) var committed: LogIndex
    /// The commit index of the last write. If this member is the only voter, it can be ahead of
    /// `committed`.
    private(set) var writtenCommit: LogIndex = 0
    /// Invariant: `durable <= handedToDisk <= lastIndex`, except that restoring a snapshot resets
    /// `durable` and `handedToDisk`.
    private(set) var durable: LogIndex
    private(set) var handedToDisk: LogIndex
    private var writes: [OutstandingWrite] = []
    /// A snapshot from the leader that was not put into a `Ready` yet.
    private(set) var snapshotToHandOut: Snapshot?
    /// The index of the restored snapshot until it is durable.
    private(set) var unpersistedSnapshot: LogIndex?
    /// The index of a membership change that was returned for applying. Later entries wait until it
    /// is in force.
    private(set) var awaitedConfChange: LogIndex?
    /// The committed entries that the driver has passed without their data, and has not completed
    /// yet. They are neither applied nor sent.
    private(set) var omitted: (first: LogIndex, last: LogIndex)?

    init(
        commit: LogIndex, snapshot: SnapshotMetadata, entries: [Entry], applied: LogIndex,
        lastOmitted: LogIndex = 0
    ) {
        base = LogPosition(index: snapshot.index, term: snapshot.term)
        newestSnapshot = base
        storage =
            entries.first.map { $0.index > snapshot.index } ?? true
            ? entries : entries.filter { $0.index > snapshot.index }
        var expected = base.index
        for entry in storage {
            precondition(entry.index == expected.next, "gap in the log before \(entry.index)")
            expected = entry.index
        }
        // The commit index is written without an fsync, so after a crash it may be lower than the
        // applied index.
        committed = max(commit, applied, snapshot.index)
        precondition(committed <= expected, "log ends at \(expected), committed \(committed)")
        self.applied = max(applied, snapshot.index)
        handedToApply = self.applied
        durable = expected
        handedToDisk = expected
        appliedBytes = bytes(after: base.index, through: self.applied)
        committedBytes = bytes(after: base.index, through: committed)
        precondition(lastOmitted <= committed, "Only committed entries may lack their data.")
        if lastOmitted > base.index { omitted = (firstIndex, lastOmitted) }
    }

    // MARK: Access

    var firstIndex: LogIndex { base.index.next }
    var lastIndex: LogIndex { base.index + (storage.count - head) }
    var last: LogPosition {
        storage.count == head
            ? base : LogPosition(index: lastIndex, term: storage[storage.count - 1].term)
    }

    /// Returns the term of the entry at `index`; `nil` if the entry is compacted or does not exist
    /// yet.
    func term(at index: LogIndex) -> Term? {
        if index > base.index {
            return index <= lastIndex ? storage[slot(index)].term : nil
        }
        if index == base.index { return base.term }
        return index == newestSnapshot.index ? newestSnapshot.term : nil
    }

    func contains(_ position: LogPosition) -> Bool { term(at: position.index) == position.term }

    /// Returns whether a log that ends at `candidate` is at least as up to date as this one (paper
    /// 5.4.1). The last term decides before the length, because a deposed leader can have a long
    /// log of entries that were never committed.
    func isUpToDate(_ candidate: LogPosition) -> Bool {
        let mine = last
        return candidate.term > mine.term
            || (candidate.term == mine.term && candidate.index >= mine.index)
    }

    /// Returns the entries from `first` on: at least one if it exists, then as many as fit.
    func entries(from first: LogIndex, through end: LogIndex, bytesMax: Int) -> [Entry] {
        precondition(first > base.index)
        let stop = min(end, lastIndex)
        guard first <= stop else { return [] }
        let start = slot(first)
        let limit = slot(stop) + 1
        var bytes = 0
        var position = start
        while position < limit {
            bytes += storage[position].sizeEstimateBytes
            if bytes > bytesMax && position > start { break }
            position += 1
        }
        return Array(storage[start..<position])
    }

    /// Returns the last position at or below `index` whose term is at most `term`: the best
    /// estimate of where two logs match (paper 5.3, fast back-tracking). Term 0 if it is compacted.
    func lastPosition(atOrBelow index: LogIndex, termAtMost term: Term) -> LogPosition {
        var index = min(index, lastIndex)
        while index > 0 {
            guard let own = self.term(at: index) else { return LogPosition(index: index, term: 0) }
            if own <= term { return LogPosition(index: index, term: own) }
            index = index - 1
        }
        return LogPosition(index: 0, term: 0)
    }

    /// True if a membership change is committed but not applied yet.
    var hasUnappliedConfChange: Bool {
        let first = max(applied, base.index).next
        guard first <= committed else { return false }
        return storage[slot(first)...slot(committed)].contains { $0.kind != .normal }
    }

    // MARK: Modification

    mutating func append(_ entry: Entry) {
        precondition(entry.index == lastIndex.next)
        storage.append(entry)
    }

    /// Gives the first omitted entries their data. Ignores entries that are no longer needed.
    mutating func complete(_ entries: [Entry]) {
        for entry in entries {
            guard let (first, last) = omitted, entry.index >= first else { continue }
            precondition(entry.index == first && entry.term == term(at: first))
            committedBytes += entry.data.count - storage[slot(first)].data.count
            storage[slot(first)] = entry
            omitted = first < last ? (first.next, last) : nil
        }
    }

    /// Merges a leader's entries, whose preceding entry matches. Returns false if that would
    /// replace a committed entry, which no correct leader requests.
    ///
    /// The log is truncated only at an entry with a different term, never merely because the append
    /// ends earlier: a delayed append must not remove entries that this member has acknowledged
    /// since.
    mutating func merge(_ entries: [Entry]) -> Bool {
        guard let conflict = entries.firstIndex(where: { term(at: $0.index) != $0.term }) else {
            return true
        }
        let first = entries[conflict].index
        guard first > max(committed, writtenCommit) else { return false }
        if first <= lastIndex { truncate(from: first) }
        precondition(first == lastIndex.next)
        storage.append(contentsOf: entries[conflict...])
        return true
    }

    /// Removes the entries from `index` on. Writes in progress may contain them, so their
    /// completion must no longer mark these indexes as durable.
    private mutating func truncate(from index: LogIndex) {
        storage.removeSubrange(slot(index)...)
        durable = min(durable, index - 1)
        handedToDisk = min(handedToDisk, index - 1)
        for position in writes.indices {
            writes[position].mark = min(writes[position].mark, index - 1)
        }
    }

    /// Raises the commit index to `index`. Returns false if it was already that high.
    @discardableResult
    mutating func commit(to index: LogIndex) -> Bool {
        guard index > committed else { return false }
        precondition(index <= lastIndex, "committed beyond the log")
        let added = bytes(after: committed, through: index)
        committedBytes += added
        committedBytesTotal += added
        committed = index
        return true
    }

    /// Replaces the log with a leader's snapshot, which is durable when its `Ready` is.
    mutating func restore(_ snapshot: Snapshot) {
        let index = snapshot.metadata.index
        precondition(index > committed)
        base = LogPosition(index: index, term: snapshot.metadata.term)
        newestSnapshot = base
        storage = []
        omitted = nil
        head = 0
        appliedBytes = 0
        committedBytes = 0
        committed = index
        handedToApply = index
        handedToDisk = index
        durable = 0
        for position in writes.indices { writes[position].mark = 0 }
        snapshotToHandOut = snapshot
        unpersistedSnapshot = index
        awaitedConfChange = nil
    }

    // MARK: Output

    var hasEntriesToPersist: Bool { handedToDisk < lastIndex }

    mutating func takeEntriesToPersist() -> [Entry] {
        guard hasEntriesToPersist else { return [] }
        let taken = Array(storage[slot(handedToDisk.next)...])
        handedToDisk = lastIndex
        return taken
    }

    mutating func takeSnapshot() -> Snapshot? {
        defer { snapshotToHandOut = nil }
        return snapshotToHandOut
    }

    /// Records that everything returned for writing so far is durable once the `Ready` with this
    /// number is.
    mutating func startWrite(number: UInt64, hardState: HardState, snapshot: LogIndex?) {
        writtenCommit = hardState.commit
        writes.append(
            OutstandingWrite(
                number: number, hardState: hardState, mark: handedToDisk, snapshot: snapshot))
    }

    /// Marks the writes up to this one as durable. Returns the hard state that is durable now.
    mutating func finishWrites(upTo number: UInt64) -> HardState? {
        var finished = 0
        while finished < writes.count && writes[finished].number <= number {
            let write = writes[finished]
            durable = max(durable, write.mark)
            if let snapshot = write.snapshot {
                if snapshot == unpersistedSnapshot { unpersistedSnapshot = nil }
                applied = max(applied, snapshot)
            }
            finished += 1
        }
        guard finished > 0 else { return nil }
        let hardState = writes[finished - 1].hardState
        writes.removeFirst(finished)
        return hardState
    }

    private var lastApplicable: LogIndex {
        min(committed, durable, omitted.map { $0.first - 1 } ?? committed)
    }

    var hasEntriesToApply: Bool { awaitedConfChange == nil && handedToApply < lastApplicable }

    /// Takes committed, durable entries that were not returned before, up to the next membership
    /// change.
    mutating func takeEntriesToApply(bytesMax: Int) -> [Entry] {
        guard hasEntriesToApply else { return [] }
        var taken = entries(from: handedToApply.next, through: lastApplicable, bytesMax: bytesMax)
        if let change = taken.firstIndex(where: { $0.kind != .normal }) {
            taken.removeSubrange((change + 1)...)
            awaitedConfChange = taken[change].index
        }
        handedToApply = handedToApply + taken.count
        return taken
    }

    mutating func confChangeApplied() { awaitedConfChange = nil }

    mutating func apply(upTo index: LogIndex) {
        precondition(index <= committed, "applied \(index), committed \(committed)")
        let former = max(applied, base.index)
        applied = max(applied, index)
        appliedBytes += bytes(after: former, through: applied)
        if let awaited = awaitedConfChange, index >= awaited { awaitedConfChange = nil }
    }

    /// The size of the entries that are committed but not applied.
    var unappliedBytes: Int { committedBytes - appliedBytes }

    private func bytes(after index: LogIndex, through last: LogIndex) -> Int {
        guard index < last else { return 0 }
        return storage[slot(index.next)...slot(last)].reduce(0) { $0 + $1.sizeEstimateBytes }
    }

    /// Drops the oldest applied entries until the remaining ones have at most `bytesMax` bytes.
    mutating func compact(toBytes bytesMax: Int) {
        while appliedBytes > bytesMax { compact(upTo: firstIndex) }
    }

    mutating func compact(upTo index: LogIndex) {
        precondition(index <= applied, "compaction to \(index), applied \(applied)")
        guard index > base.index else { return }
        let compacted = slot(index)
        base = LogPosition(index: index, term: storage[compacted].term)
        for position in head...compacted {
            appliedBytes -= storage[position].sizeEstimateBytes
            committedBytes -= storage[position].sizeEstimateBytes
            // The slot may remain for a while.
            storage[position].data = .empty
        }
        head = compacted + 1
        if head > storage.count / 2 {
            storage.removeFirst(head)
            head = 0
        }
    }

    mutating func snapshotTaken(at position: LogPosition) {
        if position.index > newestSnapshot.index { newestSnapshot = position }
    }

    private func slot(_ index: LogIndex) -> Int { head + (index - base.index) - 1 }
}

extension Entry {
    /// Approximates the encoded size for limits: the payload plus index, term and kind.
    package var sizeEstimateBytes: Int { data.count + 16 }
}
