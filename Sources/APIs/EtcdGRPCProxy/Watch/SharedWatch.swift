//  A watch on a member that supplies the watches of many clients.

import EtcdClient
import EtcdNet
import EtcdProto
import RuntimeCore

/// One watch on a member, whose events go to any number of client watches. Use on the event loop of
/// its hub (`SharedWatches`) only. The hub retains it until `end` is called.
final class SharedWatch: WatchReceiver {
    /// The number of revisions that a member sends in one step. A watch that starts no further back
    /// does not delay the other watches of its stream.
    private static let shortHistory: Int64 = 1_000
    /// The maximum length of the keys of a watch that shares a stream. A watch with longer keys
    /// gets its own stream, because a member may reject its request and end the stream. Every
    /// member accepts requests of twice this length.
    private static let sharedKeyBytesMax = 256 << 10

    let keys: WatchedKeys
    private let hub: SharedWatches
    var subscriptions = WatchSubscriptions()
    /// The revision of the first event that has not been delivered. For a watch without a start
    /// revision, it is 0 until the member has created the watch.
    private(set) var next: Int64
    /// The revision in the latest response to a progress request. If the stream has to resume the
    /// watch, it continues after this revision.
    private var reported: Int64 = 0
    /// The member's revision when it created the watch.
    private var createdAt = Int64.max
    /// The watch on the member, and the stream that carries it; `nil` after the end.
    private var upstream: (stream: SharedStream, watch: StreamedWatch)?

    /// Creates a watch on a member for one client. Every client begins with its own watch, so that
    /// the member checks the permissions of each.
    init(_ first: WatchSubscription, hub: SharedWatches) {
        keys = first.keys
        next = first.revision
        self.hub = hub
        subscriptions.insert(first)
        let isLong = keys.key.count + keys.end.count > Self.sharedKeyBytesMax
        begin(on: isLong ? .exclusive(ObjectIdentifier(self)) : .current)
    }

    /// Whether the watch has delivered all earlier events, so that others may join it without a
    /// delay.
    var isCurrent: Bool { next > createdAt }
    /// Decides which of two watches of the same keys remains when they merge. A watch on a stream
    /// of current watches ranks higher, and then the one with more subscriptions. A watch joins
    /// only a watch of at least its own rank.
    var rank: (Int, Int) { (upstream?.stream.kind == .current ? 1 : 0, subscriptions.count) }

    func requestProgress(for subscription: WatchSubscription) {
        upstream?.stream.requestProgress(of: self, for: subscription)
    }

    /// Ends the watch on the member, and returns the clients that wait for progress.
    func end() -> [WatchSubscription] {
        guard let (stream, watch) = upstream else { return [] }
        upstream = nil
        stream.watches.remove(watch)
        hub.release(stream, of: keys.caller)
        return stream.takeWaiters(of: self, includesDeferred: true)
    }

    /// Asks a member for a watch that starts at revision `next`, and ends the previous watch.
    private func begin(on kind: SharedStream.Kind) {
        let request = WatchCreateRequest(
            key: keys.key, rangeEnd: keys.end, startRevision: next, progressNotify: true,
            filters: keys.filters, prevKV: true)
        let watch = StreamedWatch(request, receiver: self)
        let stream = hub.stream(kind, of: keys.caller)
        stream.watches.add(watch)
        let waiters = end()
        upstream = (stream, watch)
        createdAt = .max
        for waiter in waiters { requestProgress(for: waiter) }
    }

    // MARK: WatchReceiver

    func received(_ response: WatchResponse) {
        let header = response.header ?? ResponseHeader()
        if response.canceled { return finish(.canceled(response)) }
        if response.created { return created(header) }
        if !response.events.isEmpty {
            if let budget = hub.budget,
                SharedEvents.peakBytes(of: response) > 2 * budget.allocationMax
            {
                let text =
                    "a revision with \(response.events.count) events exceeds the proxy's memory"
                return finish(.failed(GRPCStatus(.resourceExhausted, text)))
            }
            let events = SharedEvents(
                response.events.lazy.map(hub.namespace.fromCluster), header: header,
                budget: hub.budget)
            next = events.next
            hub.noteDelivery(response.events.count, to: subscriptions.count)
            subscriptions.deliver(.events(events))
        } else if response.watchID >= 0 {
            next = max(next, header.revision + 1)
            subscriptions.deliver(.progress(header, isRequested: false))
        } else {
            // Old releases of etcd send this one too early, so it must not affect other clients.
            reported = header.revision
            var waiters = WatchSubscriptions()
            for waiter in upstream?.stream.takeWaiters(of: self, includesDeferred: false) ?? [] {
                waiters.insert(waiter)
            }
            return waiters.deliver(.progress(header, isRequested: true))
        }
        hub.join(self)
    }

    private func created(_ header: ResponseHeader) {
        createdAt = header.revision
        if next == 0 { next = header.revision + 1 }
        subscriptions.deliver(.created(header))
        hub.join(self)
        if upstream?.stream.kind == .current, next < header.revision - Self.shortHistory {
            begin(on: .history)
        } else {
            resumed(at: header.revision)
        }
    }

    /// Restarts the watch at the member's current revision if the watch is ahead of the member. A
    /// watch that starts at a future revision would block all progress requests on its stream. The
    /// clients of the watch ignore the extra events.
    func resumed(at revision: Int64) {
        guard let kind = upstream?.stream.kind, max(next, reported + 1) > revision + 1 else {
            return
        }
        next = revision + 1
        reported = 0
        begin(on: kind)
    }

    func failed(_ status: GRPCStatus) {
        // A response that is too long may belong to any watch of the stream.
        let own = SharedStream.Kind.exclusive(ObjectIdentifier(self))
        if status.code == .resourceExhausted, upstream?.stream.kind != own { return begin(on: own) }
        finish(.failed(status))
    }

    /// Passes a final delivery to all clients.
    private func finish(_ delivery: SharedWatchUpdate) {
        subscriptions.deliver(delivery)
        hub.remove(self)
    }
}
