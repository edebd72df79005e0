//  A consistent view of the store: a revision, and a database view with all records up to it.

import EtcdBackend
import EtcdProto
import RuntimeCore

/// The store as of one revision. Every read request creates one; a write creates one that includes
/// the request's changes so far.
struct RevisionView {
    let reader: StoreReader
    /// The revision of this view. Newer changes are not visible.
    let revision: Int64
    let view: ReadView

    /// The index's information about a key as of a revision.
    struct Candidate {
        var revision: Revision
        /// Whether `createRevision`, `version` and `lease` are set. The index has them only for the
        /// newest revision of a key. For an older revision they are 0, and must be read from the
        /// record.
        var isKnown: Bool
        var createRevision: Int64 = 0
        var version: Int64 = 0
        var lease: Int64 = 0

        init(_ found: TreeIndex.Found) {
            revision = found.revision
            isKnown = found.isNewest
            guard found.isNewest else { return }
            let state = found.state
            createRevision = state.createRevision
            version = state.version
            lease = state.lease
        }
    }

    /// A query for the first or the last keys of a range, as of a revision.
    struct KeyQuery {
        var range: KeyRange
        let main: Int64
        /// The most keys to visit.
        var limit: Int
        let isDescending: Bool
    }

    /// The maximum number of keys that are collected, counted one by one, or deleted while the
    /// index is locked. The lock is then released, so that waiting threads get it.
    static let chunk = 1_024
    /// The number of records that are requested from the disk together. It is small because an
    /// fsync of the WAL may have to wait for these reads.
    static let prefetchedRecords = 16

    /// Returns the revision to read for the revision in a request; 0 means the current one.
    func resolve(_ requested: Int64) throws(MVCCError) -> Int64 {
        if requested > revision { throw .futureRevision }
        let main = requested <= 0 ? revision : requested
        if main < reader.compactRevision { throw .compacted }
        return main
    }

    // MARK: the index

    /// Returns what the index knows about `key` as of revision `main`, or `nil` if the key did not
    /// exist then.
    func candidate(of key: Bytes, at main: Int64) throws(MVCCError) -> Candidate? {
        try reader.state.read { state throws(MVCCError) in
            try state.checkRead(at: main)
            return key.withUnsafeBytes { state.index.find($0, at: main) }.map { Candidate($0) }
        }
    }

    /// The number of keys in `range` as of `main`. Releases the lock in between, like `visit`.
    func count(_ range: KeyRange, at main: Int64) throws(MVCCError) -> Int {
        var keys = 0
        var rest = range
        while true {
            let part = try reader.state.read { state throws(MVCCError) in
                try state.checkRead(at: main)
                return Self.countedPart(of: rest, at: main, state.index)
            }
            keys += part.keys
            guard let resume = part.resume else { return keys }
            rest = KeyRange(start: Bytes(resume), end: range.end)
        }
    }

    /// Counts the keys of `range`, but stops after a bounded amount of work, so that the caller can
    /// release the lock. The result says where to resume.
    static func countedPart(
        of range: KeyRange, at main: Int64, _ index: borrowing TreeIndex
    ) -> TreeIndex.Count {
        if range.isSingle {
            let found = range.start.withUnsafeBytes { index.find($0, at: main) }
            return TreeIndex.Count(keys: found == nil ? 0 : 1)
        }
        return range.withBounds { index.count($0, at: main, most: chunk) }
    }

    /// Appends the keys that the query selects to `elements`, in pieces. `body` is called after
    /// each piece, and may remove elements.
    ///
    /// The lock of the index is released between pieces. Only a compaction can change the content
    /// as of `keys.main` in that time, so every piece checks for one.
    func visit<Element: Sendable>(
        _ keys: KeyQuery, into elements: inout [Element],
        _ transform: (TreeIndex.Found) -> Element,
        _ body: (inout [Element]) throws(MVCCError) -> Void
    ) throws(MVCCError) {
        var rest = keys
        while rest.limit > 0, !rest.range.isEmpty {
            let before = elements.count
            let next = try reader.state.read { state throws(MVCCError) in
                try state.checkRead(at: keys.main)
                return Self.piece(of: rest, state.index, into: &elements, transform)
            }
            rest.limit -= elements.count - before
            try body(&elements)
            guard let key = next.last else { return }
            // Continue before this key, or at the smallest key above it.
            rest.range =
                keys.isDescending
                ? KeyRange(start: keys.range.start, end: .before(Bytes(key)))
                : KeyRange(start: Bytes(key + [0]), end: keys.range.end)
        }
    }

    private struct Piece {
        /// The last visited key; `nil` after all keys.
        var last: [UInt8]?
    }

    private static func piece<Element>(
        of keys: KeyQuery, _ index: borrowing TreeIndex, into elements: inout [Element],
        _ transform: (TreeIndex.Found) -> Element
    ) -> Piece {
        if keys.range.isSingle {
            if let found = keys.range.start.withUnsafeBytes({ index.find($0, at: keys.main) }) {
                elements.append(transform(found))
            }
            return Piece()
        }
        var left = min(keys.limit, chunk)
        var last: [UInt8]?
        keys.range.withBounds { bounds in
            index.visit(bounds, at: keys.main, isDescending: keys.isDescending) { found in
                elements.append(transform(found))
                left -= 1
                if left == 0 { last = found.key }
                return left > 0
            }
        }
        return Piece(last: last)
    }

    // MARK: records

    /// Requests records from the disk at the same time, unless the database is in memory.
    func prefetch(_ records: some Sequence<Revision>) {
        guard reader.views.mayBeCold else { return }
        _ = view.prefetch(StoreBuckets.key, keys: records.map { RevisionKey($0).bytes })
    }

    /// Finds the record of a revision that the index has returned for a read at `main`. The record
    /// is valid while `view` exists.
    func find(_ record: Revision, at main: Int64, _ lookup: inout ReadView.Lookup)
        throws(MVCCError) -> ReadView.Place
    {
        guard let place = RevisionKey(record).withUnsafeBytes({ lookup.find($0) }) else {
            throw reader.missing(record, at: main)
        }
        return place
    }

    /// Returns the record of a revision, without a copy.
    func record(of revision: Revision) -> StoredBytes? {
        prefetch(CollectionOfOne(revision))
        var records = view.lookup(in: StoreBuckets.key)
        return RevisionKey(revision).withUnsafeBytes { records.find($0) }.map(view.bytes)
    }

    /// Returns the value in a record, without a copy.
    func value(of revision: Revision, at main: Int64) throws(MVCCError) -> StoredBytes {
        guard let record = record(of: revision) else { throw reader.missing(revision, at: main) }
        guard let fields = record.withUnsafeBytes({ KeyValueFields($0) }) else {
            throw .corrupt("revision \(revision.main), \(revision.sub) is not a valid KeyValue")
        }
        return record[fields.value]
    }

    func withFields<Result>(
        _ record: Revision, at main: Int64,
        _ body: (UnsafeRawBufferPointer, KeyValueFields) -> Result
    ) throws(MVCCError) -> Result {
        defer { withExtendedLifetime(view) {} }
        prefetch(CollectionOfOne(record))
        var lookup = view.lookup(in: StoreBuckets.key)
        let result = try find(record, at: main, &lookup).withUnsafeBytes { bytes in
            KeyValueFields(bytes).map { body(bytes, $0) }
        }
        guard let result else {
            throw .corrupt("revision \(record.main), \(record.sub) is not a valid KeyValue")
        }
        return result
    }

    /// Returns `candidate` with all fields set.
    func complete(_ candidate: Candidate, at main: Int64) throws(MVCCError) -> Candidate {
        if candidate.isKnown { return candidate }
        return try withFields(candidate.revision, at: main) { _, fields in
            var known = candidate
            known.isKnown = true
            known.createRevision = fields.createRevision
            known.version = fields.version
            known.lease = fields.lease
            return known
        }
    }
}

extension ReadView {
    /// Returns a value of this view in a form that outlasts the view.
    func bytes(at place: Place) -> StoredBytes {
        switch place {
        case .committed(let record): StoredBytes(inPlace: record, owner: pages)
        case .pending(let record): .heap(record)
        }
    }
}

extension ReadView.Place {
    /// Calls `body` with the bytes of the record. It is defined in this module, so that the
    /// compiler can specialize it.
    func withUnsafeBytes<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        switch self {
        case .committed(let record): body(record)
        case .pending(let record): record.withUnsafeBytes(body)
        }
    }
}
