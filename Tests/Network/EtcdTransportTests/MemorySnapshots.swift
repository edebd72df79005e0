//  Received databases in memory.

import EtcdTransport
import NIOCore
import RuntimeCore

/// Stores received databases by index. Can stall and fail like a disk.
final class MemorySnapshots: SnapshotFiles {
    enum Failure: Error { case full }

    struct Content {
        var databases: [UInt64: [UInt8]] = [:]
        /// Files that are neither committed nor discarded.
        var openFiles = 0
        var discarded = 0
        var largestPart = 0
    }

    /// The size of a file at which writes fail.
    let capacity: Int
    /// Called on a background thread for every part; may block.
    let onAppend: @Sendable () -> Void
    private let content = Locked(Content())

    init(capacity: Int = .max, onAppend: @escaping @Sendable () -> Void = {}) {
        self.capacity = capacity
        self.onAppend = onAppend
    }

    var record: Content { content.withLock { $0 } }

    func create() -> any SnapshotFile {
        content.withLock { $0.openFiles += 1 }
        return MemorySnapshot(owner: self)
    }

    private final class MemorySnapshot: SnapshotFile {
        let owner: MemorySnapshots
        let bytes = Locked<[UInt8]>([])

        init(owner: MemorySnapshots) { self.owner = owner }

        func append(_ part: ByteBuffer) throws {
            owner.onAppend()
            let count = bytes.withLock { bytes in
                bytes += part.readableBytesView
                return bytes.count
            }
            owner.content.withLock {
                $0.largestPart = max($0.largestPart, part.readableBytes)
            }
            if count > owner.capacity { throw Failure.full }
        }

        func commit(index: UInt64) {
            let bytes = bytes.withLock { $0 }
            owner.content.withLock {
                $0.databases[index] = bytes
                $0.openFiles -= 1
            }
        }

        func take() -> LongBytes {
            owner.content.withLock { $0.openFiles -= 1 }
            return LongBytes(Bytes(bytes.withLock { $0 }))
        }

        func discard() {
            owner.content.withLock {
                $0.openFiles -= 1
                $0.discarded += 1
            }
        }
    }
}
