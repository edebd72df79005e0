//  The WAL segments that stay beyond `--max-wals` (Ordering.md, *entries kept for followers*).

package import Raft
import RuntimeCore

/// What the consensus role, the WAL role and the backups tell each other about the segments that
/// stay for followers. Thread-safe.
package final class WALRetention: Sendable {
    private let values = Locked<(needed: [LogIndex], keptBytes: Int, sharesDisk: Bool)>(
        ([], 0, true))
    /// How often the WAL role has deleted such a segment, because the member needed the space.
    let shortages = Counter()

    /// The oldest entry that each follower needs. The consensus role sets it.
    package internal(set) var neededIndexes: [LogIndex] {
        get { values.withLock { $0.needed } }
        set { values.withLock { $0.needed = newValue } }
    }

    /// The size of the segments that stay only for followers. The WAL role sets it.
    package internal(set) var keptBytes: Int {
        get { values.withLock { $0.keptBytes } }
        set { values.withLock { $0.keptBytes = newValue } }
    }

    /// Whether the database or the backups are on the file system of the WAL.
    package var sharesDisk: Bool {
        get { values.withLock { $0.sharesDisk } }
        set { values.withLock { $0.sharesDisk = newValue } }
    }
}
