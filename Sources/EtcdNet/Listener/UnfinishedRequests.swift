//  Bounds the time and the total memory of requests that clients have begun and not finished. No
//  permission can be checked before a request is complete, so any client can cause this cost.
//
//  Only progress counts, never the duration of a request. A stream between two messages holds
//  nothing, and is not affected.

import NIOCore
import Synchronization

/// The memory for the unfinished requests of all connections to one kind of listener. Thread-safe.
package final class RequestBudget: Sendable {
    fileprivate let bytesMax: Int
    fileprivate let report: @Sendable (_ count: Int, _ client: String) -> Void
    fileprivate let heldBytes = Atomic<Int>(0)
    fileprivate let stalledBytes = Atomic<Int>(0)
    /// The event loops and listeners that hold any of it.
    fileprivate let users = Atomic<Int>(0)

    /// - Parameters:
    ///   - bytesMax: requests that have stalled may hold an eighth of it.
    ///   - report: called on event loops, twice a second at most on each, with the number of
    ///     connections whose requests were dropped and the address of the last; must not block.
    package init(
        bytesMax: Int, report: @escaping @Sendable (_ count: Int, _ client: String) -> Void
    ) {
        self.bytesMax = bytesMax
        self.report = report
    }

    /// Whether a user with `own` bytes must release some: all exceed `limit`, and it exceeds its
    /// share. Otherwise the clients of one event loop would pay for those of another.
    fileprivate func isExceeded(total: Int, own: Int, limit: Int) -> Bool {
        total > limit && own > limit / max(1, users.load(ordering: .relaxed))
    }
}

/// A connection that can hold unfinished requests. Use on its event loop only.
protocol RequestHolder: AnyObject {
    var clientAddress: String { get }
    /// Whether an unfinished request waits for the client, and not for this server.
    var awaitsClient: Bool { get }
    /// Ends the unfinished requests with an error, and releases their memory.
    func dropUnfinished()
}

/// The connections of a listener on one event loop that have unfinished requests. Use on that loop
/// only.
final class UnfinishedRequests {
    /// Times are counted in ticks, so that a pause of this process is not blamed on clients.
    static let tick = TimeAmount.milliseconds(500)
    /// Bytes that count as progress.
    static let progressBytes = 1_024
    /// After two seconds without progress a request has stalled, and after thirty it is dropped.
    static let stallTicks = 4
    static let timeoutTicks = 60

    private struct Entry {
        let holder: any RequestHolder
        var bytes = 0
        /// The holder's `progress` at its last progress.
        var mark: Int
        /// Ticks since then, and those of them in a row that it has waited for its client.
        var idleTicks = 0
        var waitingTicks = 0

        var hasStalled: Bool { waitingTicks > UnfinishedRequests.stallTicks }
        /// The entry with the highest cost is dropped first.
        var cost: Int { bytes * (1 + idleTicks) }
    }

    private let eventLoop: any EventLoop
    private let budget: RequestBudget?
    private var entries: [ObjectIdentifier: Entry] = [:]
    private var heldBytes = 0
    /// As of the last tick.
    private var stalledBytes = 0
    private var isTicking = false
    private var isShedding = false
    /// Not reported yet.
    private var dropped = (count: 0, client: "")

    init(eventLoop: any EventLoop, budget: RequestBudget?) {
        self.eventLoop = eventLoop
        self.budget = budget
    }

    /// Sets the bytes that a connection holds. Retains it until they are 0. Never calls it back
    /// before it returns.
    ///
    /// - Parameter progress: the bytes of requests that the connection has received so far.
    func update(_ holder: some RequestHolder, bytes: Int, progress: Int) {
        if bytes == 0 {
            if !entries.isEmpty { remove(ObjectIdentifier(holder)) }
            return
        }
        if entries.isEmpty { budget?.users.add(1, ordering: .relaxed) }
        let key = ObjectIdentifier(holder)
        var entry = entries[key] ?? Entry(holder: holder, mark: progress)
        account(bytes - entry.bytes)
        if progress - entry.mark >= Self.progressBytes {
            entry = Entry(holder: holder, mark: progress)
        }
        entry.bytes = bytes
        entries[key] = entry
        tickLater()
        guard !isShedding, holdsTooMuch else { return }
        isShedding = true
        eventLoop.assumeIsolated().execute {
            self.isShedding = false
            self.shed()
        }
    }

    private func remove(_ key: ObjectIdentifier) {
        guard let entry = entries.removeValue(forKey: key) else { return }
        account(-entry.bytes)
        if entries.isEmpty { budget?.users.subtract(1, ordering: .relaxed) }
    }

    private func account(_ bytes: Int) {
        heldBytes += bytes
        budget?.heldBytes.add(bytes, ordering: .relaxed)
    }

    private func setStalled(_ bytes: Int) {
        budget?.stalledBytes.add(bytes - stalledBytes, ordering: .relaxed)
        stalledBytes = bytes
    }

    private var holdsTooMuch: Bool {
        guard let budget else { return false }
        return budget.isExceeded(
            total: budget.heldBytes.load(ordering: .relaxed), own: heldBytes,
            limit: budget.bytesMax)
    }

    private var hasTooMuchStalled: Bool {
        guard let budget else { return false }
        return budget.isExceeded(
            total: budget.stalledBytes.load(ordering: .relaxed), own: stalledBytes,
            limit: budget.bytesMax / 8)
    }

    // MARK: Dropping

    private func tickLater() {
        guard !isTicking else { return }
        isTicking = true
        eventLoop.assumeIsolated().scheduleTask(in: Self.tick) { self.ticked() }
    }

    private func ticked() {
        entries = entries.mapValues { entry in
            var entry = entry
            entry.idleTicks += 1
            entry.waitingTicks = entry.holder.awaitsClient ? entry.waitingTicks + 1 : 0
            return entry
        }
        for entry in entries.values.filter({ $0.waitingTicks > Self.timeoutTicks }) { drop(entry) }
        let stalled = entries.values.filter(\.hasStalled)
        setStalled(stalled.reduce(0) { $0 + $1.bytes })
        for entry in Self.mostCostlyFirst(stalled) where hasTooMuchStalled {
            setStalled(stalledBytes - entry.bytes)
            drop(entry)
        }
        if holdsTooMuch { shed() }
        if dropped.count > 0 { budget?.report(dropped.count, dropped.client) }
        dropped.count = 0
        isTicking = false
        if !entries.isEmpty { tickLater() }
    }

    private func shed() {
        for entry in Self.mostCostlyFirst(Array(entries.values)) where holdsTooMuch { drop(entry) }
    }

    private static func mostCostlyFirst(_ entries: [Entry]) -> [Entry] {
        entries.sorted { $0.cost > $1.cost }
    }

    private func drop(_ entry: Entry) {
        dropped = (dropped.count + 1, entry.holder.clientAddress)
        remove(ObjectIdentifier(entry.holder))
        entry.holder.dropUnfinished()
    }
}
