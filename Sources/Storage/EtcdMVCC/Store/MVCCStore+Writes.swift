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
    package func deleteKeys(_ keys: [Bytes], leases: any LeaseAttachments)
        throws(MVCCError) -> Int
    {
        var write = startWrite(leases, 0)
        for key in keys.sorted() { _ = try write.delete(.single(key)) }
        let count = write.events.count
        try finish(&write)
        return count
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
        if !write.events.isEmpty {
            let pages = write.events.reduce(0) { $0 + Self.wholePages(in: $1.record.count) }
            saving?.changes += write.events.count + pages
            compaction?.writtenPages += pages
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
    var events: [StoreEvent] = []

    /// The revision of the changes.
    var main: Int64 { before + 1 }
    /// The revision in the response header: the new one as soon as something has changed.
    var revision: Int64 { events.isEmpty ? before : main }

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
        let revision = Revision(main: main, sub: Int64(events.count))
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
        response.deleted = Int64(try delete(KeyRange(key: request.key, rangeEnd: request.rangeEnd)))
        response.header = ResponseHeader(revision: revision)
        return response
    }

    /// Deletes the keys in `range`, in order. Returns their number.
    mutating func delete(_ range: KeyRange) throws(MVCCError) -> Int {
        let found = try viewWithChanges.collect(range, at: revision, limit: Int.max) {
            DeletionTarget(key: Bytes($0.key), lease: $0.state.lease)
        }
        // Delete in chunks and not key by key: each time that the lock of the index is taken, it
        // may have to wait for a range read.
        for start in stride(from: 0, to: found.count, by: RevisionView.chunk) {
            delete(found[start...].prefix(RevisionView.chunk))
        }
        return found.count
    }

    private struct DeletionTarget {
        let key: Bytes
        let lease: Int64
    }

    private mutating func delete(_ targets: ArraySlice<DeletionTarget>) {
        let revisions = (events.count...).lazy.map { [main] in Revision(main: main, sub: Int64($0))
        }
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

    private mutating func append(
        _ key: Bytes, _ record: Bytes, at revision: Revision, createRevision: Int64, isDelete: Bool
    ) {
        events.append(
            StoreEvent(
                isDelete: isDelete, key: key, record: .heap(record),
                modRevision: revision.main, sub: revision.sub, createRevision: createRevision))
    }
}
