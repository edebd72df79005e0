//  The current state for readers on any thread.

package import Bolt
import RuntimeCore
import Synchronization

/// The source of read views of the database's current state, for any thread.
///
/// All views between two commits are the same object, so that taking one costs only a shared lock
/// and a reference.
package final class BackendViews: Sendable {
    private struct State {
        var view: ReadView
        /// The read transactions of the current file.
        var registry: ReadTransactions
        var sizeBytes: Int
        var inUseBytes: Int
        /// The largest `inUseBytes` of all earlier states.
        var peakBytes = 0
        /// The replaced files that readers may still have open, and their last `inUseBytes`.
        var replaced: [(readers: OpenReadTransactions, bytes: Int)] = []
    }

    /// The number of bytes that one step of `preload` reads. It is small because an fsync of the
    /// WAL may have to wait for the read.
    private static let preloadBytes = 2 << 20

    private let state: ReadWriteLocked<State>
    private let cachedBytesMax: Int
    private let isLarge: Atomic<Bool>
    private let isPreloading = Atomic(false)

    /// - Parameter cachedBytesMax: the size up to which the database stays in the page cache.
    init(_ view: ReadView, of database: Database, cachedBytesMax: Int) {
        let state = BackendViews.state(view, database)
        self.cachedBytesMax = cachedBytesMax
        isLarge = Atomic(state.inUseBytes > cachedBytesMax)
        self.state = ReadWriteLocked(state)
    }

    /// Whether any read may have to wait for the disk: the database is too large for the page
    /// cache, or `preload` has not reached its end.
    package var mayBeCold: Bool {
        isLarge.load(ordering: .sequentiallyConsistent)
            || isPreloading.load(ordering: .sequentiallyConsistent)
    }

    /// Reads a part of the database into the system's page cache, unless it is too large for that.
    /// Waits for the disk, so call it on a background thread.
    ///
    /// - Parameter offset: 0, then the result of the previous call.
    /// - Returns: `nil` after the last part.
    package func preload(from offset: Int) -> Int? {
        let snapshot = view().snapshot
        let end = isLarge.load(ordering: .sequentiallyConsistent) ? 0 : snapshot.imageBytes
        let next = offset + BackendViews.preloadBytes
        isPreloading.store(next < end, ordering: .sequentiallyConsistent)
        if offset < end { snapshot.preload(offset..<min(next, end)) }
        return next < end ? next : nil
    }

    /// Verifies the checksums of about `bytes` more of the current state, as one step of the
    /// background check `scrub`. Call it on a background thread.
    package func advance(_ scrub: inout PageScrub, by bytes: Int) throws(BackendError) {
        try withDatabaseErrors { () throws(BoltError) in
            try scrub.advance(by: bytes, in: view().snapshot)
        }
    }

    /// Returns the current state. Release it soon: its pages cannot be reused while it exists.
    package func view() -> ReadView { state.read { $0.view } }

    /// The size of the database as etcd defines it: all pages that are or were in use.
    package var sizeBytes: Int { state.read { $0.sizeBytes } }
    package var inUseBytes: Int { state.read { $0.inUseBytes } }

    /// The number of older states in use by readers, snapshots or a defragmentation.
    package var openViews: Int { state.read { $0.registry }.openCount }

    /// Returns whether readers of old states keep more disk space than both `bytesMin` and twice
    /// the content of the database. One or two readers never do.
    package func keepsTooManyPages(bytesMin: Int = 1 << 30) -> Bool {
        state.read { state in
            let kept = state.replaced.reduce(state.registry.live.keptBytes) { sum, file in
                sum + (file.readers.count > 0 ? file.bytes + file.readers.keptBytes : 0)
            }
            return kept > max(bytesMin, 2 * state.peakBytes)
        }
    }

    /// The error for the first corrupted page that a reader has met; `nil` if there was none. That
    /// reader got no data, and all later commits fail.
    package var corruption: BackendError? {
        state.read { $0.registry }.corruption.map { BackendError($0) }
    }

    /// Makes `view` the state that readers get from now on. Only the writer calls it.
    func publish(_ view: ReadView, of database: Database) {
        let next = BackendViews.state(view, database)
        isLarge.store(next.inUseBytes > cachedBytesMax, ordering: .sequentiallyConsistent)
        // The old view may hold the last reference to its snapshot, so release it outside the lock.
        let old = state.write { state in
            let old = state
            state = next
            state.peakBytes = max(old.peakBytes, old.inUseBytes)
            state.replaced = old.replaced.filter { $0.readers.count > 0 }
            if old.registry !== next.registry {
                state.replaced.append((old.registry.live, old.inUseBytes))
            }
            return old
        }
        withExtendedLifetime(old) {}
    }

    private static func state(_ view: ReadView, _ database: Database) -> State {
        let size = database.highWaterBytes
        return State(
            view: view, registry: database.readTransactions, sizeBytes: size,
            inUseBytes: size - database.freeBytes)
    }
}
