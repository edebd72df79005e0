//  Tracks which committed states are in use. The only state shared by the writer and all readers.

import RuntimeCore

/// The list of the committed states that read transactions still use.
///
/// The writer, `ReadTransactions` and every read transaction share this object. It is separate from
/// `ReadTransactions`, which retains the latest read transaction, to prevent a reference cycle.
package final class OpenReadTransactions: Sendable {
    private struct State {
        /// One element for each `ReadTransaction` object, by ascending ID. It always includes the
        /// latest state.
        var transactions: [(id: UInt64, highWater: UInt64)] = []
        var keptBytes: [UInt64: Int] = [:]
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

    package var count: Int { state.withLock { $0.transactions.count } }
    /// The IDs of the states in use, in ascending order.
    var ids: [UInt64] { state.withLock { $0.transactions.map(\.id) } }

    /// Records the size of the freed pages that are kept for each state.
    func keep(_ bytes: [UInt64: Int]) { state.withLock { $0.keptBytes = bytes } }

    /// The size of the freed pages that are known to be kept for readers.
    package var keptBytes: Int {
        state.withLock { state in
            state.transactions.reduce(0) { $0 + state.keptBytes[$1.id, default: 0] }
        }
    }

    /// Readers may access the file up to this page.
    var highWater: UInt64 { state.withLock { $0.transactions.map(\.highWater).max() ?? 0 } }

    /// The expected content of meta page 0 or 1 on disk. It is `nil` while the page is being
    /// written, and if the page was invalid when the file was opened, which a power failure can
    /// cause.
    subscript(storedMeta slot: Int) -> Meta? {
        get { state.withLock { $0.storedMetas[slot] } }
        set { state.withLock { $0.storedMetas[slot] = newValue } }
    }

    /// Records the first corruption that is found, and ignores later reports.
    func report(_ error: BoltError) {
        state.withLock { if $0.corruption == nil { $0.corruption = error } }
    }

    var corruption: BoltError? { state.withLock { $0.corruption } }
}

/// The source of read transactions for the latest committed state. Can be used on any thread.
package final class ReadTransactions: Sendable {
    package let live: OpenReadTransactions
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

    /// The error for the first corrupted page that a reader has met; `nil` if there was none. That
    /// reader got no data.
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
