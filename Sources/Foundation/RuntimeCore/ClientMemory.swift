//  Counts the memory that a member holds for single clients, and reports the clients that exceed a
//  limit.

import Synchronization

/// Counts the memory that a member holds for one client connection. Thread-safe.
package final class ClientMemory: Sendable {
    package enum Kind: String, CaseIterable, Sendable {
        /// Requests that are being executed. Incomplete ones count against the limits of their
        /// connection instead.
        case requests
        /// Watch events that the client has not received.
        case events

        package var bytesMax: Int {
            switch self {
            case .requests: Limits.clientRequestBytesMax
            case .events: Limits.clientEventBytesMax
            }
        }
    }

    private let client: String
    private let monitor: ClientMemoryMonitor?
    private let requests = Atomic<Int>(0)
    private let events = Atomic<Int>(0)
    private let waitingRequests = Atomic<Int>(0)
    /// Whether the client has been reported for exceeding a limit. It is reported only once,
    /// because a client at the limit exceeds it with every request.
    private let isReported = Atomic<Bool>(false)
    private let onRoomForRequests = Locked<(@Sendable () -> Void)?>(nil)

    /// Creates the counters for one connection.
    ///
    /// - Parameter client: the client's address, for reports.
    package init(client: String, monitor: ClientMemoryMonitor? = nil) {
        self.client = client
        self.monitor = monitor
    }

    /// Adds `bytes` to the count of `kind`. A negative number releases memory.
    package func add(_ bytes: Int, _ kind: Kind) {
        let (before, after) =
            switch kind {
            case .requests: requests.add(bytes, ordering: .sequentiallyConsistent)
            case .events: events.add(bytes, ordering: .sequentiallyConsistent)
            }
        if kind == .requests, before > kind.bytesMax, after <= kind.bytesMax {
            onRoomForRequests.withLock { $0.take() }?()
        }
        guard bytes > 0, after >= ClientMemoryMonitor.recordedBytes, let monitor else { return }
        let hasExceeded = monitor.note(kind, before: before, after: after)
        if hasExceeded, !isReported.exchange(true, ordering: .sequentiallyConsistent) {
            monitor.report(client, kind)
        }
    }

    /// Counts the memory of a request that may wait indefinitely. A negative `bytes` releases that
    /// memory. Such requests have a limit of their own, as large as that of `Kind.requests`.
    ///
    /// - Returns: false, without counting it, if the request does not fit.
    @discardableResult
    package func addWaiting(_ bytes: Int) -> Bool {
        let total = waitingRequests.add(bytes, ordering: .sequentiallyConsistent).newValue
        if bytes <= 0 || total <= Kind.requests.bytesMax { return true }
        waitingRequests.subtract(bytes, ordering: .sequentiallyConsistent)
        return false
    }

    /// Calls `body` once, as soon as the requests are within their limit: at once, or on the thread
    /// that releases them. Replaces an earlier `body` that has not been called.
    package func whenRequestsFit(_ body: @escaping @Sendable () -> Void) {
        let mustWait = onRoomForRequests.withLock { waiter in
            waiter = isExceeded(.requests) ? body : nil
            return waiter != nil
        }
        if !mustWait { body() }
    }

    /// Whether the connection now holds more than the limit for `kind`.
    package func isExceeded(_ kind: Kind) -> Bool {
        let bytes =
            switch kind {
            case .requests: requests.load(ordering: .sequentiallyConsistent)
            case .events: events.load(ordering: .sequentiallyConsistent)
            }
        return bytes > kind.bytesMax
    }
}

/// Statistics of the memory that all client connections of a member use. Thread-safe.
package final class ClientMemoryMonitor: Sendable {
    package struct Figures: Sendable {
        /// The most bytes that any connection has held since startup.
        package var largest = 0
        /// How often a connection has exceeded the limit.
        package var exceeded: UInt64 = 0
    }

    private let figures = Locked<[ClientMemory.Kind: Figures]>([:])
    fileprivate let report: @Sendable (_ client: String, ClientMemory.Kind) -> Void

    /// Amounts below this are normal. They are not recorded, so that most requests take no lock.
    fileprivate static let recordedBytes = 64 << 10

    /// Creates a monitor.
    ///
    /// - Parameter report: called on any thread when a connection first exceeds a limit; must not
    ///   block.
    package init(report: @escaping @Sendable (_ client: String, ClientMemory.Kind) -> Void) {
        self.report = report
    }

    package func figures(of kind: ClientMemory.Kind) -> Figures {
        figures.withLock { $0[kind] ?? Figures() }
    }

    /// Records a change of one connection's memory. Returns whether it has just exceeded the limit.
    fileprivate func note(_ kind: ClientMemory.Kind, before: Int, after: Int) -> Bool {
        let hasExceeded = before <= kind.bytesMax && after > kind.bytesMax
        figures.withLock { figures in
            figures[kind, default: Figures()].largest = max(
                figures[kind]?.largest ?? 0, after)
            if hasExceeded { figures[kind, default: Figures()].exceeded += 1 }
        }
        return hasExceeded
    }
}
