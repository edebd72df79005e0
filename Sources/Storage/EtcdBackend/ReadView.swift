//  A consistent state of all buckets for readers on any thread: the committed pages with the
//  pending writes.

import Bolt
package import RuntimeCore

/// A read-only view of all buckets: one committed state, plus the writes that are pending on top of
/// it. Can be used on any thread.
///
/// Later commits, defragmentations and replacements of the file do not affect the view. But writes
/// and deletions up to the next commit do appear in it, so a key that is read twice may have
/// changed. Release a view soon: the pages of its state cannot be reused while it exists.
package final class ReadView: Sendable {
    let snapshot: ReadTransaction
    let buffer: WriteBuffer
    /// The committed buckets, indexed by bucket number; `nil` for undeclared numbers.
    private let buckets: [BucketView?]
    private let declared: [Bucket]

    init(_ snapshot: ReadTransaction, _ buffer: WriteBuffer, _ declared: [Bucket]) {
        self.snapshot = snapshot
        self.buffer = buffer
        self.declared = declared
        var buckets = [BucketView?](repeating: nil, count: declared.numberBound)
        for bucket in declared { buckets[bucket.number] = snapshot.bucket(bucket.name) }
        self.buckets = buckets
    }

    /// Where a value is stored.
    package enum Place {
        /// The value is in a committed page, whose memory is valid as long as `pages` exists.
        case committed(UnsafeRawBufferPointer)
        case pending(Bytes)
    }

    /// Finds values in one bucket, and is fastest if the keys are requested in order.
    ///
    /// Use it only for a bucket in which the value of a key never changes. It verifies only the
    /// checksum of the record, so it would not notice an outdated page after a lost disk write.
    package struct Lookup {
        fileprivate let bucket: Int
        fileprivate let buffer: WriteBuffer
        fileprivate let committed: BucketView?
        fileprivate var hint = LookupHint()

        /// Returns the value of `key` without a copy, or `nil` if it does not exist.
        package mutating func find(_ key: UnsafeRawBufferPointer) -> Place? {
            switch buffer.find(bucket, key) {
            case .value(let value): .pending(value)
            case .deleted: nil
            case .unknown: committed?.value(of: key, &hint).map { .committed($0) }
            }
        }
    }

    package func lookup(in bucket: Bucket) -> Lookup {
        Lookup(bucket: bucket.number, buffer: buffer, committed: buckets[bucket.number])
    }

    /// Starts to read the committed values of `keys` from the disk, all at the same time. Returns
    /// the bytes of the pages that hold them, which a commit that deletes them has to read.
    package func prefetch(_ bucket: Bucket, keys: [Bytes]) -> Int {
        buckets[bucket.number]?.prefetchLeaves(of: keys) ?? 0
    }

    /// The object that keeps the committed pages valid. It does not retain the pending writes.
    package var pages: any AnyObject & Sendable { snapshot }

    /// Returns where a value is stored that `scan` has just passed to its caller. Call it only on
    /// the writer's thread, because the pending writes must not have changed since the scan began.
    package func place(
        of value: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer, in bucket: Bucket
    ) -> Place {
        if case .value(let pending) = buffer.find(bucket.number, key) { return .pending(pending) }
        return .committed(value)
    }

    /// Reports a record whose checksum is valid, but whose content is not, as corruption.
    package func reportInvalidRecord(in bucket: Bucket) {
        snapshot.report("the bucket '\(bucket.name.text)' has an invalid record")
    }

    package func get(_ bucket: Bucket, key: Bytes) -> Bytes? {
        key.withUnsafeBytes { key in
            switch buffer.find(bucket.number, key) {
            case .value(let value): value
            case .deleted: nil
            case .unknown: buckets[bucket.number]?.withValue(key) { Bytes(Array($0)) }
            }
        }
    }

    /// Calls `body` with keys and values in order, from `from` until `to` (`nil` for the end of the
    /// bucket) or until it returns false. The bytes are valid only inside `body`.
    package func scan(
        _ bucket: Bucket, from: Bytes, to: Bytes?,
        _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) {
        let writes = buffer.writes(bucket.number)
        from.withUnsafeBytes { from in
            guard let to else {
                merge(buckets[bucket.number], writes, from: from, to: nil, body)
                return
            }
            to.withUnsafeBytes { to in
                merge(buckets[bucket.number], writes, from: from, to: to, body)
            }
        }
    }

    /// Returns the CRC-32C of all buckets, sorted by name: the name, then each key and value.
    ///
    /// - Parameter ignoring: returns true for a bucket name and key to skip.
    package func hash(ignoring: (Bytes, UnsafeRawBufferPointer) -> Bool) -> UInt32 {
        var crc = CRC32C.Running()
        var uncounted = 0
        defer { ProcessedBytes.add(uncounted) }
        for name in snapshot.bucketNames.sorted() {
            name.withUnsafeBytes { crc.add($0) }
            let bucket = declared.first { $0.name == name }
            let writes = bucket.map { buffer.writes($0.number) } ?? OrderedWrites()
            let start = UnsafeRawBufferPointer(start: nil, count: 0)
            merge(snapshot.bucket(name), writes, from: start, to: nil) { key, value in
                uncounted += key.count + value.count
                if uncounted > 1 << 20 { ProcessedBytes.add(exchange(&uncounted, with: 0)) }
                if !ignoring(name, key) {
                    crc.add(key)
                    crc.add(value)
                }
                return true
            }
        }
        return crc.value
    }

    /// Releases resident memory after reading much of the database. The system's page cache keeps
    /// the content. Slows down other readers of the file a little.
    package func releaseResidentPages() { snapshot.releaseResidentPages() }

    /// Calls `body` for the committed keys and the pending writes together, in key order. A pending
    /// write hides the committed value of its key.
    private func merge(
        _ committed: BucketView?, _ writes: OrderedWrites, from: UnsafeRawBufferPointer,
        to: UnsafeRawBufferPointer?,
        _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) {
        var upper = BufferedRange(writes, from: from, to: to)
        if var cursor = committed?.makeCursor() {
            var hasLower = from.isEmpty ? cursor.first() : cursor.seek(from)
            while hasLower {
                let key = cursor.key
                if let to, KeyOrder.compare(key, to) >= 0 { break }
                switch upper.visit(through: key, body) {
                case .stopped: return
                case .hidden: break
                // Nested buckets have no value; etcd creates none.
                case .passed: if !cursor.isBucket, !body(key, cursor.value) { return }
                }
                hasLower = cursor.next()
            }
        }
        upper.visitRest(body)
    }
}

/// The pending writes in the range of a scan, consumed in parallel with the committed keys.
private struct BufferedRange {
    enum Step {
        /// `body` returned false.
        case stopped
        /// There is a pending write of the same key, which hides the committed value.
        case hidden
        /// The committed value is current.
        case passed
    }

    private let writes: OrderedWrites
    private var position: OrderedWrites.Position
    private let to: UnsafeRawBufferPointer?

    init(
        _ writes: OrderedWrites, from: UnsafeRawBufferPointer, to: UnsafeRawBufferPointer?
    ) {
        self.writes = writes
        self.to = to
        position = writes.lowerBound(from)
    }

    /// Passes all writes up to `key` to `body`, and returns how to handle the committed value of
    /// `key`.
    mutating func visit(
        through key: UnsafeRawBufferPointer,
        _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) -> Step {
        while let write = writes.write(at: position) {
            let order = KeyOrder.compare(write, key, prefix: KeyOrder.prefix(key))
            if order > 0 { return .passed }
            position = writes.position(after: position)
            if !hand(write, body) { return .stopped }
            if order == 0 { return .hidden }
        }
        return .passed
    }

    mutating func visitRest(
        _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) {
        while let write = writes.write(at: position) {
            if let to, KeyOrder.compare(write, to, prefix: KeyOrder.prefix(to)) >= 0 { return }
            if !hand(write, body) { return }
            position = writes.position(after: position)
        }
    }

    private func hand(
        _ write: Write, _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) -> Bool {
        guard let value = write.value else { return true }
        return write.key.withUnsafeBytes { key in value.withUnsafeBytes { body(key, $0) } }
    }
}
