//  A call to a member that carries many shared watches, and their requests for progress.

import EtcdClient
import NIOCore

/// A Watch call to a member that carries shared watches. Use on the event loop of `SharedWatches`
/// only.
///
/// A member drops a progress request while any watch of the call is behind, or starts in the
/// future. So this stream retries the request. Meanwhile it takes no further watches, because a new
/// watch could be behind again.
final class SharedStream {
    /// Which watches may share a stream.
    enum Kind: Hashable {
        case current
        /// Watches that started far back in the history, and would delay the progress notifications
        /// of current watches.
        case history
        /// A single watch whose request or response may be so long that it ends the call.
        case exclusive(ObjectIdentifier)
    }

    private static let retryDelay = TimeAmount.milliseconds(100)
    /// The maximum number of attempts for one progress request. Members before 3.4 never respond to
    /// it.
    private static let attemptsMax = 100

    let kind: Kind
    let watches: WatchStream
    private let loop: any EventLoop
    /// The clients that wait for the response to the present request, by their shared watch.
    private var requested: [ObjectIdentifier: [WatchSubscription]] = [:]
    /// The clients that wait for the next progress request. The current request may have been sent
    /// before their own writes.
    private var deferred: [ObjectIdentifier: WatchSubscriptions] = [:]
    private var attempts = 0
    private var timer: Scheduled<Void>?

    init(_ kind: Kind, of caller: Caller, client: Client) {
        self.kind = kind
        watches = WatchStream(client.channel, options: caller.options)
        loop = client.loop
    }

    var takesWatches: Bool { attempts <= 1 }

    func requestProgress(of watch: SharedWatch, for subscription: WatchSubscription) {
        if requested.isEmpty, deferred.isEmpty { sendRequest(in: .zero) }
        deferred[ObjectIdentifier(watch), default: WatchSubscriptions()].insert(subscription)
    }

    /// Removes and returns the clients of a watch that wait for progress.
    ///
    /// - Parameter includesDeferred: whether to include the clients that wait for the next progress
    ///   request. Pass false when a response has arrived, and true when the watch leaves this
    ///   stream.
    func takeWaiters(of watch: SharedWatch, includesDeferred: Bool) -> [WatchSubscription] {
        let id = ObjectIdentifier(watch)
        let later = includesDeferred ? deferred.removeValue(forKey: id)?.all ?? [] : []
        guard let waiters = requested.removeValue(forKey: id) else { return later }
        if requested.isEmpty { sendRequest(in: .zero) }
        return waiters + later
    }

    private func sendRequest(in delay: TimeAmount) {
        timer?.cancel()
        timer = loop.assumeIsolated().scheduleTask(in: delay) { self.sendRequest() }
    }

    private func sendRequest() {
        timer = nil
        if requested.isEmpty || attempts == Self.attemptsMax {
            requested = deferred.mapValues(\.all)
            deferred = [:]
            attempts = 0
            if requested.isEmpty { return }
        }
        attempts += 1
        watches.requestProgress()
        sendRequest(in: Self.retryDelay)
    }
}
