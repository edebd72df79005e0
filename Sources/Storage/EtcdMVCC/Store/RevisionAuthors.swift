//  Who has made each revision, and when (MVCCAndWatch.md, "Authors and times of revisions").

package import EtcdBackend
package import EtcdProto
package import RuntimeCore

/// The stamps of the revisions in the database. Only the apply thread changes them, and any thread
/// may read them.
///
/// One record holds a block of consecutive revisions. The newest block is in memory, and is written
/// with each commit, so that a revision costs no write of its own.
package final class RevisionAuthors: Sendable {
    package static let bucket = Bucket(name: Bytes("authors"), number: 11, isSequential: true)
    static let blockRevisions: Int64 = 128
    /// How much later than a following revision's stamp a stamp can be if all clocks agree.
    private static let disorderMilliseconds: Int64 = 10_000
    /// The key of the last compaction that has also removed stamps. It sorts after all blocks.
    private static let compactionKey = Bytes("compacted")

    private struct State {
        /// The newest block; `nil` until a revision has a stamp.
        var open: StampBlock?
        var isSaved = true
        /// The block at which the search for obsolete stamps continues; `nil` if there are none.
        var sweep: Int64?
    }

    private let views: BackendViews
    private let state = Locked(State())

    package init(views: BackendViews) { self.views = views }

    // MARK: Reading

    /// Finds stamps, and is fastest for revisions that are close to each other.
    package struct Reader {
        fileprivate let authors: RevisionAuthors
        fileprivate var block: StampBlock?

        package mutating func stamp(of revision: Int64) -> Stamp? {
            let number = revision / blockRevisions
            if block?.number != number { block = authors.block(number) }
            return block?.stamp(of: revision)
        }

        /// Returns a revision in `range` that is not stamped later than `time`, and is the last one
        /// or is followed by one that is. Takes the first revision to be early enough.
        package mutating func lastRevision(at time: Int64, in range: ClosedRange<Int64>) -> Int64 {
            var low = range.lowerBound
            var high = range.upperBound
            while low < high {
                let middle = high - (high - low) / 2
                if stamp(of: middle)?.time ?? 0 > time { high = middle - 1 } else { low = middle }
            }
            return low
        }

        /// Returns the revision before the first one that is stamped later than `time`. Reads all
        /// later stamps and some earlier ones. Returns `nil` if they show that clocks differed or
        /// were set back, or if a stamp beside that moment is missing.
        package mutating func verifiedRevision(at time: Int64, in range: ClosedRange<Int64>)
            -> Int64?
        {
            var found = range.upperBound
            var earliest = Int64.max - disorderMilliseconds
            var earlierCount: Int64 = 0
            for revision in range.reversed() {
                guard let stamped = stamp(of: revision)?.time else { continue }
                if stamped > earliest + disorderMilliseconds { return nil }
                earliest = min(earliest, stamped)
                if stamped > time { found = revision - 1 } else { earlierCount += 1 }
                if earlierCount == blockRevisions { break }
            }
            return range.contains(found) && stamp(of: found) != nil ? found : nil
        }
    }

    package var reader: Reader { Reader(authors: self) }

    private func block(_ number: Int64) -> StampBlock {
        // A block is in the database before it stops being the open one.
        if let open = state.withLock({ $0.open?.number == number ? $0.open : nil }) { return open }
        let record = views.view().get(Self.bucket, key: Self.key(of: number))
        var block = record.flatMap { try? StampBlock(decodingStored: $0) } ?? StampBlock()
        block.number = number
        return block
    }

    private static func key(of number: Int64) -> Bytes {
        Bytes(withUnsafeBytes(of: number.bigEndian) { Array($0) })
    }

    // MARK: Writing

    /// Forgets what is in memory. Call it after the database was opened or replaced.
    func recover(from backend: Backend) {
        let finished = backend.get(StoreBuckets.meta, key: StoreBuckets.finishedCompactRevision)
        // A compaction by etcd leaves the stamps behind.
        let hasObsolete = finished != backend.get(Self.bucket, key: Self.compactionKey)
        state.withLock { $0 = State(sweep: hasObsolete ? 0 : nil) }
    }

    /// Adds the stamp of the newest revision.
    package func record(_ stamp: Stamp, of revision: Int64, in backend: Backend) {
        let number = revision / Self.blockRevisions
        let isAdded = state.withLock { state in
            guard state.open?.number == number else { return false }
            state.open?.append(stamp, of: revision)
            state.isSaved = false
            return true
        }
        if isAdded { return }
        save(to: backend)
        let next = block(number)
        state.withLock { $0.open = next }
        record(stamp, of: revision, in: backend)
    }

    /// Adds the newest stamps to the next commit.
    package func save(to backend: Backend) {
        if let open = state.withLock({ $0.isSaved ? nil : $0.open }) { write(open, to: backend) }
    }

    private func write(_ block: StampBlock, to backend: Backend) {
        let key = Self.key(of: block.number)
        if block.changes.isEmpty {
            backend.delete(Self.bucket, key: key)
        } else {
            var record: [UInt8] = []
            block.encode(into: &record)
            backend.put(Self.bucket, key: key, value: Bytes(record))
        }
        state.withLock { state in
            guard state.open?.number == block.number else { return }
            state.open = block
            state.isSaved = true
        }
    }

    // MARK: Compaction

    /// Removes the stamps of those of the ascending `revisions` that have no record any more. So a
    /// key's current value keeps its author, however old it is.
    func removeObsolete(_ revisions: [Int64], in backend: Backend) {
        var rest = revisions[...]
        while let first = rest.first {
            let number = first / Self.blockRevisions
            let part = rest.prefix { $0 / Self.blockRevisions == number }
            rest = rest.dropFirst(part.count)
            let old = block(number)
            if old.changes.isEmpty { continue }
            let end = (part.last ?? first) + 1
            var isObsolete = [Bool](repeating: false, count: Int(Self.blockRevisions))
            var stored: Int64 = 0
            for revision in part {
                if stored < revision { stored = Self.firstStored(in: revision..<end, backend) }
                isObsolete[Int(revision % Self.blockRevisions)] = revision < stored
            }
            let new = old.filtered { !isObsolete[Int($0 % Self.blockRevisions)] }
            if new.changes.count < old.changes.count { write(new, to: backend) }
        }
    }

    /// Returns the first revision in `range` that has a record, or the end of the range.
    private static func firstStored(in range: Range<Int64>, _ backend: Backend) -> Int64 {
        var first = range.upperBound
        backend.scan(
            StoreBuckets.key, from: RevisionKey(Revision(main: range.lowerBound, sub: 0)).bytes,
            to: RevisionKey(Revision(main: range.upperBound, sub: 0)).bytes
        ) { key, _ in
            first = RevisionKey(key)?.revision.main ?? range.lowerBound
            return false
        }
        return first
    }

    /// Ends the compaction at `revision`. If another program has compacted before, it first checks
    /// all older stamps, about `limit` in each call. Returns false while some remain.
    func finishCompaction(at revision: Int64, limit: Int, in backend: Backend) -> Bool {
        if let start = state.withLock({ $0.sweep }) {
            save(to: backend)
            var numbers: [Int64] = []
            backend.scan(
                Self.bucket, from: Self.key(of: start),
                to: Self.key(of: revision / Self.blockRevisions + 1)
            ) { key, _ in
                if key.count == 8 { numbers.append(key.loadUnaligned(as: Int64.self).bigEndian) }
                return numbers.count * Int(Self.blockRevisions) < limit
            }
            for number in numbers { removeObsolete(block(number).revisions, in: backend) }
            state.withLock { [numbers] in $0.sweep = numbers.last.map { $0 + 1 } }
            if !numbers.isEmpty { return false }
        }
        let value = RevisionKey(Revision(main: revision, sub: 0)).bytes
        backend.put(Self.bucket, key: Self.compactionKey, value: value)
        return true
    }
}

extension StampBlock {
    /// How many of the latest authors are searched before an author is stored again.
    private static let searchedAuthors = 8

    fileprivate var revisions: [Int64] { changes.map(revision) }

    private func revision(of change: Change) -> Int64 {
        number * RevisionAuthors.blockRevisions + Int64(change.position)
    }

    private func stamp(of change: Change) -> Stamp {
        Stamp(
            time: time &+ change.delay,
            author: Int(change.author) < authors.count ? authors[Int(change.author)] : Author())
    }

    fileprivate func stamp(of revision: Int64) -> Stamp? {
        changes.last { self.revision(of: $0) == revision }.map(stamp)
    }

    fileprivate mutating func append(_ stamp: Stamp, of revision: Int64) {
        if changes.isEmpty { time = stamp.time }
        var change = Change()
        change.position = UInt32(revision % RevisionAuthors.blockRevisions)
        change.delay = stamp.time &- time
        let candidates = authors.indices.suffix(Self.searchedAuthors)
        let known = candidates.last { authors[$0] == stamp.author }
        change.author = UInt32(known ?? authors.count)
        if known == nil { authors.append(stamp.author) }
        changes.append(change)
    }

    /// Returns the block with only some revisions, and only their authors.
    fileprivate func filtered(_ isKept: (Int64) -> Bool) -> StampBlock {
        var block = StampBlock()
        block.number = number
        for change in changes where isKept(revision(of: change)) {
            block.append(stamp(of: change), of: revision(of: change))
        }
        return block
    }
}

extension StoreReader {
    /// Returns whether a revision has changed a key that meets the condition.
    package func hasKey(at revision: Int64, where condition: (Bytes) -> Bool) -> Bool {
        var found = false
        let bounds = [revision, revision + 1].map { RevisionKey(Revision(main: $0, sub: 0)).bytes }
        views.view().scan(StoreBuckets.key, from: bounds[0], to: bounds[1]) { _, record in
            found = KeyValueFields(record).map { condition(Bytes(Array(record[$0.key]))) } ?? false
            return !found
        }
        return found
    }
}
