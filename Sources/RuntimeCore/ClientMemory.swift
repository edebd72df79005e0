//  Counts the memory that a member holds for single clients, and reports the clients that exceed a
//  limit.

import Synchronization

/// The memory held for one connection of a client. Thread-safe.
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
    /// A client at the limit exceeds it with every request.
    private let isReported = Atomic<Bool>(false)

    /// - Parameter client: the address to report.
    package init(client: String, monitor: ClientMemoryMonitor? = nil) {
        self.client = client
        self.monitor = monitor
    }

    /// Adds `bytes`, or removes them if negative.
    package func add(_ bytes: Int, _ kind: Kind) {
        let (before, after) =
            switch kind {
            case .requests: requests.add(bytes, ordering: .relaxed)
            case .events: events.add(bytes, ordering: .relaxed)
            }
        guard bytes > 0, after >= ClientMemoryMonitor.recordedBytes, let monitor else { return }
        let hasExceeded = monitor.note(kind, before: before, after: after)
        if hasExceeded, !isReported.exchange(true, ordering: .relaxed) {
            monitor.report(client, kind)
        }
    }

    package func isExceeded(_ kind: Kind) -> Bool {
        let bytes =
            switch kind {
            case .requests: requests.load(ordering: .relaxed)
            case .events: events.load(ordering: .relaxed)
            }
        return bytes > kind.bytesMax
    }
}

/// The figures of all clients of a member. Thread-safe.
package final class ClientMemoryMonitor: Sendable {
    package struct Figures: Sendable {
        /// The most that any connection has held since the start.
        package var largest = 0
        /// How often a connection has exceeded the limit.
        package var exceeded: UInt64 = 0
    }

    private let figures = Mutex<[ClientMemory.Kind: Figures]>([:])
    fileprivate let report: @Sendable (_ client: String, ClientMemory.Kind) -> Void

    /// Amounts below it are usual, and are not recorded.
    fileprivate static let recordedBytes = 64 << 10

    /// - Parameter report: called on any thread when a connection first exceeds a limit; must not
    ///   block.
    package init(report: @escaping @Sendable (_ client: String, ClientMemory.Kind) -> Void) {
        self.report = report
    }

    package func figures(of kind: ClientMemory.Kind) -> Figures {
        figures.withLock { $0[kind] ?? Figures() }
    }

    /// Returns whether the client has just exceeded the limit.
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
