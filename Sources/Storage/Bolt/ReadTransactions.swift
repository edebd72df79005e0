//  Tracks which committed states are in use. The only state shared by the writer and all readers.

import RuntimeCore

/// The committed states that are still in use, by transaction.
///
/// Shared by the writer, the registry and every read transaction. Separate from the registry, which
/// retains the latest read transaction, to prevent a reference cycle.
final class OpenReadTransactions: Sendable {
    private struct State {
        /// Ascending; one entry per read transaction object. Always contains the latest state.
        var transactions: [(id: UInt64, highWater: UInt64)] = []
        var corruption: BoltError?
        var storedMetas: [Meta?] = [nil, nil]
    }

    private let state = Locked(State())

    func add(_ meta: Meta) {
        state.withLock { $0.transactions.append((meta.transactionID, meta.highWater)) }
    }

    func remove(_ transaction: UInt64) {
        state.withLock { state in
            if let index = state.transactions.firstIndex(where: { $0.id == transaction }) {
                state.transactions.remove(at: index)
            }
        }
    }

    var count: Int { state.withLock { $0.transactions.count } }
    /// Pages freed by later transactions may still be read.
    var oldest: UInt64? { state.withLock { $0.transactions.first?.id } }
    /// Readers may access the file up to this page.
    var highWater: UInt64 { state.withLock { $0.transactions.map(\.highWater).max() ?? 0 } }

    /// What a meta page contains on the device; nil while it is being written, and if it was
    /// invalid when the file was opened, as a power failure may leave it.
    subscript(storedMeta slot: Int) -> Meta? {
        get { state.withLock { $0.storedMetas[slot] } }
        set { state.withLock { $0.storedMetas[slot] = newValue } }
    }

    /// Records the first damage; ignores later ones.
    func report(_ error: BoltError) {
        state.withLock { if $0.corruption == nil { $0.corruption = error } }
    }

    var corruption: BoltError? { state.withLock { $0.corruption } }
}

/// Returns the latest committed state to readers on any thread.
package final class ReadTransactions: Sendable {
    let live: OpenReadTransactions
    private let newest: Locked<ReadTransaction>

    init(newest: ReadTransaction, live: OpenReadTransactions) {
        self.live = live
        self.newest = Locked(newest)
    }

    /// Returns the latest committed state. Its pages are not reused while a reference to the read
    /// transaction exists.
    package func pin() -> ReadTransaction { newest.withLock { $0 } }

    /// The number of older states in use.
    package var openCount: Int { max(0, live.count - 1) }

    /// The first damaged page that a reader found; the reader got no data for it.
    package var corruption: BoltError? { live.corruption }

    /// Called by the writer: from now on `pin` returns `transaction`.
    func publish(_ transaction: ReadTransaction) {
        // Release the old one outside the lock, because its deinitializer takes another lock.
        let replaced = newest.withLock { current in
            let old = current
            current = transaction
            return old
        }
        precondition(replaced.transactionID < transaction.transactionID)
    }
}
