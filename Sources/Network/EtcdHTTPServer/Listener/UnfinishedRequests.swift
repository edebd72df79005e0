//  Limits the time of requests that clients have begun and not finished. No permission can be
//  checked before a request is complete, so any client can cause this cost.
//
//  The timeout restarts whenever the request makes progress. A stream that is idle between two
//  messages is not affected.

import NIOCore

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

    private struct Entry {
        let holder: any RequestHolder
        /// The bytes that the connection had received at its last progress.
        var receivedBytes: Int
        /// The consecutive ticks since then in which the connection has waited for its client.
        var waitingTicks = 0
    }

    private let eventLoop: any EventLoop
    private let report: (_ count: Int, _ client: String) -> Void
    private var entries: [ObjectIdentifier: Entry] = [:]
    private var isTicking = false

    /// - Parameter report: see `ListenerSettings.onDroppedRequests`.
    init(eventLoop: any EventLoop, report: @escaping (_ count: Int, _ client: String) -> Void) {
        self.eventLoop = eventLoop
        self.report = report
    }

    /// Records whether `holder` has unfinished requests, and retains it until it has none.
    ///
    /// - Parameter receivedBytes: the bytes of requests that the connection has received so far.
    func update(_ holder: some RequestHolder, hasRequests: Bool, receivedBytes: Int) {
        let key = ObjectIdentifier(holder)
        guard hasRequests else {
            if !entries.isEmpty { entries[key] = nil }
            return
        }
        if let entry = entries[key], receivedBytes - entry.receivedBytes < Self.progressBytes {
            return
        }
        entries[key] = Entry(holder: holder, receivedBytes: receivedBytes)
        tickLater()
    }

    private func tickLater() {
        guard !isTicking else { return }
        isTicking = true
        eventLoop.assumeIsolated().scheduleTask(in: Self.tick) { self.ticked() }
    }

    private func ticked() {
        for (key, entry) in entries {
            entries[key]?.waitingTicks = entry.holder.awaitsClient ? entry.waitingTicks + 1 : 0
        }
        let expired = entries.filter { $0.value.waitingTicks > Self.timeoutTicks }
        if let one = expired.values.first { report(expired.count, one.holder.clientAddress) }
        for (key, entry) in expired {
            entries[key] = nil
            entry.holder.dropUnfinished()
        }
        isTicking = false
        if !entries.isEmpty { tickLater() }
    }
}
