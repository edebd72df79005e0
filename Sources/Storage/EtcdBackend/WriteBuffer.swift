//  The writes since the last commit, visible in every view taken since then.

import Bolt
import RuntimeCore
import Synchronization

/// The result of a lookup in `WriteBuffer`.
enum BufferedValue {
    /// Not written since the last commit: read the database.
    case unknown
    case deleted
    case value(Bytes)
}

/// The writes between two commits, by bucket. Only the owner writes; any thread may read.
///
/// The buffer does not change after its commit. Views from before that commit still use it, and so
/// does the journal of a defragmentation in progress.
final class WriteBuffer: Sendable {
    /// The writes of each bucket, indexed by bucket number.
    private let parts: [Part]

    /// The writes to one bucket.
    private final class Part: Sendable {
        /// The lowest numeric prefix (first eight bytes) of any written key. Most lookups are for
        /// smaller keys, and can skip the lock. `set` lowers it before the owner publishes the
        /// revision of the write, so a reader of that revision does not skip the write.
        let lowestPrefix = Atomic<UInt64>(UInt64.max)
        let writes = ReadWriteLocked(OrderedWrites())
    }

    init(_ declared: [Bucket]) {
        parts = (0..<declared.numberBound).map { _ in Part() }
    }

    /// Records a write, or a deletion if `value` is `nil`. Only the owner calls it.
    func set(_ bucket: Int, key: Bytes, value: Bytes?) {
        let part = parts[bucket]
        let prefix = key.withUnsafeBytes { KeyOrder.prefix($0) }
        part.writes.write { $0.set(Write(prefix: prefix, key: key, value: value)) }
        // Only the owner stores, so load and store need not be atomic together.
        if prefix < part.lowestPrefix.load(ordering: .sequentiallyConsistent) {
            part.lowestPrefix.store(prefix, ordering: .sequentiallyConsistent)
        }
    }

    func find(_ bucket: Int, _ key: UnsafeRawBufferPointer) -> BufferedValue {
        let part = parts[bucket]
        let prefix = KeyOrder.prefix(key)
        if prefix < part.lowestPrefix.load(ordering: .sequentiallyConsistent) { return .unknown }
        return part.writes.read { writes in
            guard let write = writes.find(key, prefix: prefix) else { return .unknown }
            return write.value.map { .value($0) } ?? .deleted
        }
    }

    /// Returns the current writes, without copying them.
    func writes(_ bucket: Int) -> OrderedWrites {
        parts[bucket].writes.read { $0 }
    }

    /// Applies all writes to `transaction`, bucket by bucket in key order.
    func apply(to transaction: WriteTransaction, _ declared: [Bucket]) {
        for bucket in declared {
            let writes = writes(bucket.number)
            if writes.blocks.isEmpty, !bucket.isSequential { continue }
            let writer = transaction.writer(of: bucket.name)
            if bucket.isSequential { writer.setSequentialFill() }
            for block in writes.blocks {
                for write in block {
                    if let value = write.value {
                        writer.put(key: write.key, value: value)
                    } else {
                        _ = writer.delete(key: write.key)
                    }
                }
            }
        }
    }
}
