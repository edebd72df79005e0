//  Puts and deletions. All changes of a request share one main revision, and become visible to
//  readers together when the request is complete.

import EtcdBackend
package import EtcdProto
package import RuntimeCore

extension MVCCStore {
    /// Puts one key.
    ///
    /// - Parameter maxResponseBytes: the size limit of the response; 0 if no client waits for it.
    /// - Throws: `leaseNotFound` or `keyNotFound`, before anything is written; `responseTooLarge`,
    ///   after the write.
    package func put(
        _ request: PutRequest, leases: any LeaseAttachments, maxResponseBytes: Int = .max
    ) throws(MVCCError) -> PutResponse {
        if request.lease != 0, !leases.contains(request.lease) { throw .leaseNotFound }
        var write = startWrite(leases, maxResponseBytes)
        if request.ignoreValue || request.ignoreLease,
            try write.viewBefore.count(.single(request.key), at: write.before) == 0
        {
            throw .keyNotFound
        }
        let response = try write.put(request)
        try finish(&write)
        return response
    }

    /// Deletes one key or a range. Creates no revision if there is nothing to delete.
    ///
    /// - Parameter maxResponseBytes: the size limit of the response; 0 if no client waits for it.
    /// - Throws: `responseTooLarge`, after the deletion.
    package func deleteRange(
        _ request: DeleteRangeRequest, leases: any LeaseAttachments, maxResponseBytes: Int = .max
    ) throws(MVCCError) -> DeleteRangeResponse {
        var write = startWrite(leases, maxResponseBytes)
        let response = try write.deleteRange(request)
        try finish(&write)
        return response
    }

    /// Deletes `keys` in ascending order within one revision, for the revocation of a lease.
    /// Ignores keys that do not exist. Returns the number of deleted keys.
    @discardableResult
    package func deleteKeys(_ keys: consuming [Bytes], leases: any LeaseAttachments)
        throws(MVCCError) -> Int
    {
        var write = startWrite(leases, 0)
        // The keys are taken from the end, so that each is freed as soon as it is deleted.
        keys.sort(by: >)
        while let key = keys.popLast() { _ = write.delete(.single(key)) }
        try finish(&write)
        return write.changes
    }

    func startWrite(_ leases: any LeaseAttachments, _ maxResponseBytes: Int) -> StoreWrite {
        events = []
        return StoreWrite(
            reader: reader, backend: backend, leases: leases, before: reader.currentRevision,
            budget: ResponseBudget(ofWrite: maxResponseBytes, reader.budget))
    }

    /// Returns how many pages of 4 KiB the bytes fill, which is 0 for a small record. This is a
    /// measure of work, so it does not depend on the page size of the database.
    static func wholePages(in bytes: Int) -> Int { bytes / 4_096 }

    /// Makes the changes of a request visible to readers.
    ///
    /// - Throws: `responseTooLarge` if the response exceeds its limit. The changes are visible even
    ///   then.
    func finish(_ write: inout StoreWrite) throws(MVCCError) {
        if write.changes > 0 {
            saving?.changes += write.changes + write.pages
            compaction?.writtenPages += write.pages
            events = write.events
            reader.publish(write.main)
        }
        if let failure = write.budget.failure { throw failure }
    }
}

/// The changes of one request while it is executed.
///
/// Its records and index entries have a revision that is not visible to readers yet. There is no
/// rollback: everything that may be rejected has been checked before the first change.
struct StoreWrite {
    let reader: StoreReader
    let backend: Backend
    let leases: any LeaseAttachments
    /// The revision before the request.
    let before: Int64
    var budget: ResponseBudget
    /// The number of changes so far, and the whole pages that their records fill.
    private(set) var changes = 0
    private(set) var pages = 0
    /// The events of all changes; empty once `eventBytes` has exceeded its limit.
    private(set) var events: [StoreEvent] = []
    private(set) var eventBytes = 0

    /// The memory of an event besides its key and its record.
    private static let eventOverheadBytes = 200
    /// The size of the keys after which a deletion takes no further key from the index at once.
    private static let deletedKeyBytesMax = 256 << 10

    /// The revision of the changes.
    var main: Int64 { before + 1 }
    /// The revision in the response header: the new one as soon as something has changed.
    var revision: Int64 { changes == 0 ? before : main }

    /// The store without the changes of this request.
    var viewBefore: RevisionView {
        RevisionView(reader: reader, revision: before, view: backend.views.view())
    }

    /// The store with the changes made so far.
    var viewWithChanges: RevisionView {
        RevisionView(reader: reader, revision: revision, view: backend.views.view())
    }

    // MARK: puts

    mutating func put(_ request: PutRequest) throws(MVCCError) -> PutResponse {
        var response = PutResponse()
        var value = request.value
        var lease = request.lease
        let wantsPrevious = request.prevKV && budget.isOpen
        if wantsPrevious || request.ignoreValue || request.ignoreLease,
            let previous = try record(of: request.key)
        {
            guard let fields = previous.withUnsafeBytes({ KeyValueFields($0) }) else {
                throw .corrupt("the record of a key is not a valid KeyValue")
            }
            if request.ignoreValue { value = previous[fields.value].bytes }
            if request.ignoreLease { lease = fields.lease }
            if wantsPrevious {
                let record =
                    previous.count > budget.copiedBytesLeft ? previous : .heap(previous.bytes)
                response.previousRecord = record
                budget.spend(bytes: record.count, memoryBytes: record.memoryBytes)
            }
        }
        put(request.key, value: value, lease: lease)
        response.header = ResponseHeader(revision: main)
        return response
    }

    private mutating func put(_ key: Bytes, value: Bytes, lease: Int64) {
        let revision = Revision(main: main, sub: Int64(changes))
        let written = reader.state.write { state in
            key.withUnsafeBytes { state.index.put($0, at: revision, lease: lease) }
        }
        let record = KeyValueRecord.make(
            key: key, createRevision: written.createRevision, modRevision: main,
            version: written.version, value: value, lease: lease)
        backend.put(StoreBuckets.key, key: RevisionKey(revision).bytes, value: record)
        append(key, record, at: revision, createRevision: written.createRevision, isDelete: false)
        let oldLease = written.previous?.lease ?? 0
        if oldLease == lease { return }
        // Copied, because the lessor keeps the key, and a slice would retain the memory of the
        // request.
        let kept = Bytes(Array(key.array))
        if oldLease != 0 { leases.detach(kept, from: oldLease) }
        if lease != 0 { leases.attach(kept, to: lease) }
    }

    /// The newest record of `key`, including changes of this request; `nil` if it does not exist.
    private func record(of key: Bytes) throws(MVCCError) -> StoredBytes? {
        guard let newest = try viewWithChanges.candidate(of: key, at: revision) else { return nil }
        guard let record = viewWithChanges.record(of: newest.revision) else {
            throw reader.missing(newest.revision, at: revision)
        }
        return record
    }

    // MARK: deletions

    mutating func deleteRange(_ request: DeleteRangeRequest)
        throws(MVCCError) -> DeleteRangeResponse
    {
        var response = DeleteRangeResponse()
        if request.prevKV {
            // Reads all records before the first deletion, because an unreadable one must not leave
            // the request half executed.
            response.prevKVs = try range(RangeRequest(key: request.key, rangeEnd: request.rangeEnd))
                .kvs
        }
        response.deleted = Int64(delete(KeyRange(key: request.key, rangeEnd: request.rangeEnd)))
        response.header = ResponseHeader(revision: revision)
        return response
    }

    /// Deletes the keys in `range`, in order. Returns their number.
    mutating func delete(_ range: KeyRange) -> Int {
        let first = changes
        var rest = range
        // Delete in chunks and not key by key: each time that the lock of the index is taken, it
        // may have to wait for a range read.
        while !rest.isEmpty, case let targets = nextTargets(in: rest), let last = targets.last {
            delete(targets)
            if range.isSingle { break }
            rest = KeyRange(start: Bytes(last.key.array + [0]), end: range.end)
        }
        return changes - first
    }

    private struct DeletionTarget {
        let key: Bytes
        let lease: Int64

        init(_ found: TreeIndex.Found) {
            key = Bytes(found.key)
            lease = found.state.lease
        }
    }

    /// Returns the first keys of a range that is not empty, at most a chunk.
    private func nextTargets(in range: KeyRange) -> [DeletionTarget] {
        reader.state.read { state in
            if range.isSingle {
                let found = range.start.withUnsafeBytes { state.index.find($0, at: main) }
                return found.map { [DeletionTarget($0)] } ?? []
            }
            var targets: [DeletionTarget] = []
            var bytes = 0
            range.withBounds { bounds in
                state.index.visit(bounds, at: main) { found in
                    targets.append(DeletionTarget(found))
                    bytes += targets[targets.count - 1].key.count
                    return targets.count < RevisionView.chunk && bytes < Self.deletedKeyBytesMax
                }
            }
            return targets
        }
    }

    private mutating func delete(_ targets: [DeletionTarget]) {
        let revisions = (changes...).lazy.map { [main] in Revision(main: main, sub: Int64($0)) }
        reader.state.write { state in
            for (target, revision) in zip(targets, revisions) {
                target.key.withUnsafeBytes { state.index.delete($0, at: revision) }
            }
        }
        for (target, revision) in zip(targets, revisions) {
            let record = KeyValueRecord.tombstone(key: target.key)
            let recordKey = RevisionKey(revision, isTombstone: true).bytes
            backend.put(StoreBuckets.key, key: recordKey, value: record)
            append(target.key, record, at: revision, createRevision: 0, isDelete: true)
            if target.lease != 0 { leases.detach(target.key, from: target.lease) }
        }
    }

    /// Notes a change whose record has been written, and keeps the memory of the request bounded.
    private mutating func append(
        _ key: Bytes, _ record: Bytes, at revision: Revision, createRevision: Int64, isDelete: Bool
    ) {
        changes += 1
        pages += MVCCStore.wholePages(in: record.count)
        eventBytes += key.count + record.count + Self.eventOverheadBytes
        backend.flushIfFull()
        guard eventBytes <= reader.settings.eventBytesMax else { return events = [] }
        events.append(
            StoreEvent(
                isDelete: isDelete, key: key, record: .heap(record),
                modRevision: revision.main, sub: revision.sub, createRevision: createRevision))
    }
}
