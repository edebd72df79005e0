//  Limits the time and the total memory of requests that clients have begun and not finished. No
//  permission can be checked before a request is complete, so any client can cause this cost.
//
//  There is one timeout, which restarts whenever the request makes progress, and one memory limit.
//  When that limit is exceeded, the requests that have made no progress for the longest time are
//  dropped early. A stream that is idle between two messages holds no memory, and is not affected.

import NIOCore
import Synchronization

/// The memory for the unfinished requests of all connections to one kind of listener. Thread-safe.
package final class RequestBudget: Sendable {
    private let bytesMax: Int
    fileprivate let report: @Sendable (_ count: Int, _ client: String) -> Void
    fileprivate let heldBytes = Atomic<Int>(0)
    /// The number of `UnfinishedRequests` objects that hold any of this memory.
    fileprivate let users = Atomic<Int>(0)

    /// - Parameter report: receives the number of connections whose requests were dropped, and the
    ///   address of the last such connection. Each event loop calls it at most twice a second. It
    ///   must not block.
    package init(
        bytesMax: Int, report: @escaping @Sendable (_ count: Int, _ client: String) -> Void
    ) {
        self.bytesMax = bytesMax
        self.report = report
    }

    /// Returns whether an event loop that holds `bytes` must drop requests. That is so if the total
    /// exceeds the budget, and the loop holds more than an equal share of the budget. Shares are
    /// needed because an event loop can drop only its own connections.
    fileprivate func isExceeded(byUserWith bytes: Int) -> Bool {
        heldBytes.load(ordering: .sequentiallyConsistent) > bytesMax
            && bytes > bytesMax / max(1, users.load(ordering: .sequentiallyConsistent))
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
    /// The interval of the timer. Timeouts count its ticks instead of elapsed time, so that clients
    /// do not time out because this process was paused.
    static let tick = TimeAmount.milliseconds(500)
    /// A connection has made progress when it has received this many more bytes.
    static let progressBytes = 1_024
    /// A request is dropped when it has waited thirty seconds for progress.
    static let timeoutTicks = 60
    /// The bytes of each connection that do not count towards the budget. The connection itself
    /// costs more memory than this. So requests of usual size are served, however much memory other
    /// connections hold.
    static let freeBytes = 16 << 10

    private struct Entry {
        let holder: any RequestHolder
        /// The bytes that count towards the budget.
        var bytes = 0
        /// The time of the last progress, and the bytes that the connection had received by then.
        var progress: (time: NIODeadline, receivedBytes: Int)
        /// The consecutive ticks since then in which the connection has waited for its client.
        var waitingTicks = 0
    }

    private let eventLoop: any EventLoop
    private let budget: RequestBudget?
    private var entries: [ObjectIdentifier: Entry] = [:]
    private var heldBytes = 0
    private var isTicking = false
    private var isDropScheduled = false
    /// The dropped connections that have not been reported yet.
    private var dropped = (count: 0, client: "")

    init(eventLoop: any EventLoop, budget: RequestBudget?) {
        self.eventLoop = eventLoop
        self.budget = budget
    }

    /// Records how many bytes of unfinished requests `holder` holds, and retains `holder` until
    /// that number is 0. If requests must be dropped, that happens after this method has returned.
    ///
    /// - Parameter receivedBytes: the bytes of requests that the connection has received so far.
    func update(_ holder: some RequestHolder, bytes: Int, receivedBytes: Int) {
        let key = ObjectIdentifier(holder)
        if bytes == 0 {
            if !entries.isEmpty { remove(key) }
            return
        }
        var entry = entries[key] ?? Entry(holder: holder, progress: (eventLoop.now, receivedBytes))
        if receivedBytes - entry.progress.receivedBytes >= Self.progressBytes {
            entry.progress = (eventLoop.now, receivedBytes)
            entry.waitingTicks = 0
        }
        let counted = max(0, bytes - Self.freeBytes)
        account(counted - entry.bytes)
        entry.bytes = counted
        entries[key] = entry
        tickLater()
        guard !isDropScheduled, holdsTooMuch else { return }
        isDropScheduled = true
        eventLoop.assumeIsolated().execute {
            self.isDropScheduled = false
            self.dropExcess()
        }
    }

    private func remove(_ key: ObjectIdentifier) {
        if let entry = entries.removeValue(forKey: key) { account(-entry.bytes) }
    }

    private func account(_ bytes: Int) {
        guard bytes != 0 else { return }
        if heldBytes == 0 { budget?.users.add(1, ordering: .sequentiallyConsistent) }
        heldBytes += bytes
        budget?.heldBytes.add(bytes, ordering: .sequentiallyConsistent)
        if heldBytes == 0 { budget?.users.subtract(1, ordering: .sequentiallyConsistent) }
    }

    private var holdsTooMuch: Bool { budget?.isExceeded(byUserWith: heldBytes) ?? false }

    // MARK: Dropping

    private func tickLater() {
        guard !isTicking else { return }
        isTicking = true
        eventLoop.assumeIsolated().scheduleTask(in: Self.tick) { self.ticked() }
    }

    private func ticked() {
        for (key, entry) in entries {
            entries[key]?.waitingTicks = entry.holder.awaitsClient ? entry.waitingTicks + 1 : 0
        }
        for entry in entries.values where entry.waitingTicks > Self.timeoutTicks { drop(entry) }
        // The requests of another event loop may have exceeded the budget.
        if holdsTooMuch { dropExcess() }
        if dropped.count > 0 { budget?.report(dropped.count, dropped.client) }
        dropped.count = 0
        isTicking = false
        if !entries.isEmpty { tickLater() }
    }

    private func dropExcess() {
        let counted = entries.values.filter { $0.bytes > 0 }
        let oldestFirst = counted.sorted { $0.progress.time < $1.progress.time }
        for entry in oldestFirst where holdsTooMuch { drop(entry) }
    }

    private func drop(_ entry: Entry) {
        dropped = (dropped.count + 1, entry.holder.clientAddress)
        remove(ObjectIdentifier(entry.holder))
        entry.holder.dropUnfinished()
    }
}
