//  The current state for readers on any thread.

package import Bolt
import RuntimeCore
import Synchronization

/// Returns views of the current state.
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
    }

    /// The part of the file that one step of `preload` reads. Syncs of the log may wait for it.
    private static let preloadBytes = 2 << 20

    private let state: ReadWriteLocked<State>
    private let memoryBytes: Int
    private let isLarge: Atomic<Bool>
    private let isPreloading = Atomic(false)

    /// - Parameter memoryBytes: the memory for all pages and the rest of the process.
    init(_ view: ReadView, of database: Database, memoryBytes: Int) {
        let state = BackendViews.state(view, database)
        self.memoryBytes = memoryBytes
        isLarge = Atomic(state.inUseBytes > memoryBytes / 4 * 3)
        self.state = ReadWriteLocked(state)
    }

    /// Whether any read may have to wait for the disk: the database takes more than three quarters
    /// of the memory, or `preload` has not reached its end.
    package var mayBeCold: Bool {
        isLarge.load(ordering: .relaxed) || isPreloading.load(ordering: .relaxed)
    }

    /// Reads a part of the database into the system's page cache, unless it is too large for that.
    /// Waits for the disk, so call it on a background thread.
    ///
    /// - Parameter offset: 0, then the result of the previous call.
    /// - Returns: `nil` after the last part.
    package func preload(from offset: Int) -> Int? {
        let snapshot = view().snapshot
        let end = isLarge.load(ordering: .relaxed) ? 0 : snapshot.imageBytes
        let next = offset + BackendViews.preloadBytes
        isPreloading.store(next < end, ordering: .relaxed)
        if offset < end { snapshot.preload(offset..<min(next, end)) }
        return next < end ? next : nil
    }

    /// Continues a scrub by about `bytes` in the current state. Call it on a background thread.
    package func advance(_ scrub: inout PageScrub, by bytes: Int) throws(BackendError) {
        try withDatabaseErrors { () throws(BoltError) in
            try scrub.advance(by: bytes, in: view().snapshot)
        }
    }

    /// Returns the current state. Release it soon: its pages cannot be reused while it exists.
    package func view() -> ReadView { state.read { $0.view } }

    /// The size as etcd defines it: all pages that are or were in use.
    package var sizeBytes: Int { state.read { $0.sizeBytes } }
    package var inUseBytes: Int { state.read { $0.inUseBytes } }

    /// The number of older states in use by readers, snapshots or a defragmentation.
    package var openViews: Int { state.read { $0.registry }.openCount }

    /// The first damaged page that a reader found and got no data for. All commits fail from then
    /// on.
    package var corruption: BackendError? {
        state.read { $0.registry }.corruption.map { BackendError($0) }
    }

    /// Called by the writer: sets the result of `view`.
    func publish(_ view: ReadView, of database: Database) {
        let next = BackendViews.state(view, database)
        isLarge.store(next.inUseBytes > memoryBytes / 4 * 3, ordering: .relaxed)
        // The old view may hold the last reference to its snapshot, so release it outside the lock.
        let old = state.write { state in
            let old = state
            state = next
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
