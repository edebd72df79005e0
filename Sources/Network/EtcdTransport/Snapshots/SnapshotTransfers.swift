//  Shared resources of snapshot transfers: threads that may block, storage for received databases,
//  and limits (Protocol/peer-and-disk.md 2.5).

package import NIOCore
package import NIOPosix
package import RuntimeCore
import Synchronization

enum SnapshotLimits {
    /// The bytes per read or write. A transfer has two such buffers, one for the disk and one for
    /// the network.
    static let chunkBytes = 256 << 10
    /// The maximum number of concurrent transfers per direction (etcd's value for sending).
    static let transfersMax = 16
    /// The receiver of a database calls fsync each time it has written this many bytes, so that a
    /// final fsync of a gigabyte does not block other users of the disk.
    static let unsyncedBytesMax = 32 << 20
    /// The lowest speed at which a receiver is expected to check a database. The sender's timeout
    /// allows for a check at this speed.
    static let checkedBytesPerSecondMin = 10 << 20
    /// The maximum length of the message before the database. It may contain a v2 store, and goes
    /// to a file if it is longer than `chunkBytes`.
    static let messageBytesMax = 16 << 30
}

/// The storage, threads, timeouts and counters that all snapshot transfers of a member share.
/// Callable from any thread.
package final class SnapshotTransfers: Sendable {
    let files: any SnapshotFiles
    let background: NIOThreadPool
    let stallTimeout: TimeAmount
    private let responseTimeout: TimeAmount
    let reminderInterval: TimeAmount
    /// Durations for received databases, in seconds: `saving` from the first byte until the
    /// database is durable, `syncing` for the final fsync only.
    package let saving = Histogram(first: 0.1, count: 10)
    package let syncing = Histogram(first: 0.001, count: 14)
    /// The bytes of databases received so far, those of unfinished transfers included.
    package let receivedBytes = Counter()
    /// The number of snapshots that have begun to arrive.
    package let receptions = Counter()
    private let sending = Atomic<Int>(0)
    private let receiving = Atomic<Int>(0)

    /// - Parameters:
    ///   - background: a running pool whose threads read and write files and images.
    ///   - stallTimeout: a transfer without progress for this long fails. There is no limit for the
    ///     whole transfer, because a large database may take long.
    ///   - responseTimeout: the time after the last byte for the receiver to store a small database
    ///     and respond.
    ///   - reminderInterval: the interval of log messages about a slow transfer (etcd's value).
    package init(
        files: any SnapshotFiles, background: NIOThreadPool = .singleton,
        stallTimeout: TimeAmount = .seconds(30), responseTimeout: TimeAmount = .minutes(5),
        reminderInterval: TimeAmount = .seconds(30)
    ) {
        self.files = files
        self.background = background
        self.stallTimeout = stallTimeout
        self.responseTimeout = responseTimeout
        self.reminderInterval = reminderInterval
    }

    /// Returns how long the receiver of a database of `bytes` bytes may take to respond. The time
    /// grows with the size, because the receiver first checks all pages.
    func responseTimeout(bytes: Int) -> TimeAmount {
        responseTimeout + .seconds(Int64(bytes / SnapshotLimits.checkedBytesPerSecondMin))
    }

    /// Reserves a slot for sending a snapshot. Returns false if none is free; otherwise call
    /// `endSending` afterwards.
    func beginSending() -> Bool { Self.begin(sending) }
    func endSending() { sending.wrappingSubtract(1, ordering: .sequentiallyConsistent) }

    /// Reserves a slot for receiving a snapshot. Returns false if none is free; otherwise call
    /// `endReceiving` afterwards.
    func beginReceiving() -> Bool { Self.begin(receiving) }
    func endReceiving() { receiving.wrappingSubtract(1, ordering: .sequentiallyConsistent) }

    private static func begin(_ count: borrowing Atomic<Int>) -> Bool {
        if count.wrappingAdd(1, ordering: .sequentiallyConsistent).newValue
            <= SnapshotLimits.transfersMax
        {
            return true
        }
        count.wrappingSubtract(1, ordering: .sequentiallyConsistent)
        return false
    }
}
