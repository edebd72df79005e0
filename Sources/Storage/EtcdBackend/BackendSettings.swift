//  Settings and statistics of the backend.

import Bolt
package import RuntimeCore

extension Backend {
    package struct Settings: Sendable {
        /// The maximum time before a write is committed (etcd's `backend-batch-interval`).
        package var batchMilliseconds: UInt64
        /// The number of operations that triggers a commit (etcd's `backend-batch-limit`).
        package var batchLimit: Int
        /// The size of pending keys and values that triggers a commit. It is small because WAL
        /// writes wait while a commit writes its pages, and share the disk with its fsync.
        package var batchBytes = 512 << 10
        /// The memory of the pending writes at which the writer waits for the commit in progress.
        package var batchBytesMax: Int
        /// The file is not shrunk while it has at most this much free space, even if that is most
        /// of the file.
        package var freeBytesMax: Int
        package let memory: MemoryShares

        /// - Parameter batchBytesMax: `nil` for the share of `memory`.
        package init(
            batchMilliseconds: UInt64 = 100, batchLimit: Int = 10_000, batchBytesMax: Int? = nil,
            freeBytesMax: Int = Limits.databaseFreeBytesMax, memory: MemoryShares = .unlimited
        ) {
            self.batchMilliseconds = batchMilliseconds
            self.batchLimit = batchLimit
            self.batchBytesMax = batchBytesMax ?? memory.writeBufferBytes
            self.freeBytesMax = freeBytesMax
            self.memory = memory
        }
    }

    /// Counters since the backend was opened.
    package struct Statistics: Sendable, Equatable {
        package var commits = 0
        package var failedCommits = 0
        package var flushes = 0
        /// The number of operations in those commits and flushes.
        package var operations = 0
        package var defragmentations = 0
    }

    /// The duration of the phases of a commit, in nanoseconds.
    package struct CommitTimes: Sendable, Equatable {
        package fileprivate(set) var merging: UInt64 = 0
        package fileprivate(set) var placing: UInt64 = 0
        package fileprivate(set) var writing: UInt64 = 0

        package var total: UInt64 { merging + placing + writing }

        mutating func set(_ part: CommitPart, to nanoseconds: UInt64) {
            switch part {
            case .merging: merging = nanoseconds
            case .placing: placing = nanoseconds
            case .writing: writing = nanoseconds
            }
        }
    }
}
