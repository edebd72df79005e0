//  Shares watches on members among clients.

import EtcdClient
import RuntimeCore
import Synchronization

/// The hub of all shared watches. Every watch of a client begins with its own watch on a member.
/// That watch ends as soon as the client can join another watch of the same keys without missing an
/// event. The hub runs on one event loop, so that clients of all event loops can share watches.
final class SharedWatches {
    let namespace: KeyNamespace
    let budget: MemoryBudget?
    private let client: Client
    private let metrics: ProxyCounters
    private var watches: [WatchedKeys: [SharedWatch]] = [:]
    private var streams: [Caller: [SharedStream]] = [:]
    private var watchCount = 0
    /// The shared watch that supplies each subscription with events.
    private var suppliers: [ObjectIdentifier: SharedWatch] = [:]

    init(_ client: Client, namespace: KeyNamespace, metrics: ProxyCounters, budget: MemoryBudget?) {
        self.budget = budget
        self.client = client
        self.namespace = namespace
        self.metrics = metrics
    }

    // MARK: Subscriptions

    func add(_ subscription: WatchSubscription) {
        let watch = SharedWatch(subscription, hub: self)
        watches[watch.keys, default: []].append(watch)
        watchCount += 1
        suppliers[ObjectIdentifier(subscription)] = watch
        noteCount()
    }

    func remove(_ subscription: WatchSubscription) {
        guard let supplier = suppliers.removeValue(forKey: ObjectIdentifier(subscription)) else {
            return
        }
        supplier.subscriptions.remove(subscription)
        if supplier.subscriptions.count == 0 { drop(supplier) }
        noteCount()
    }

    func requestProgress(of subscription: WatchSubscription) {
        suppliers[ObjectIdentifier(subscription)]?.requestProgress(for: subscription)
    }

    // MARK: Shared watches

    /// Moves the subscriptions of `watch` to another watch of the same keys, if that watch is
    /// current and will deliver all events that they still need. Subscribers ignore the events that
    /// they have already received.
    func join(_ watch: SharedWatch) {
        let target = watches[watch.keys]?.first { other in
            other !== watch && other.isCurrent && other.next <= watch.next
                && other.rank >= watch.rank
        }
        guard let target else { return }
        for subscription in watch.subscriptions.all {
            target.subscriptions.insert(subscription)
            suppliers[ObjectIdentifier(subscription)] = target
        }
        drop(watch)
        noteCount()
    }

    /// Ends a watch and its subscriptions.
    func remove(_ watch: SharedWatch) {
        for subscription in watch.subscriptions.all {
            suppliers[ObjectIdentifier(subscription)] = nil
        }
        drop(watch)
        noteCount()
    }

    private func drop(_ watch: SharedWatch) {
        for waiter in watch.end() { requestProgress(of: waiter) }
        guard var others = watches[watch.keys] else { return }
        others.removeAll { $0 === watch }
        watches[watch.keys] = others.isEmpty ? nil : others
        watchCount -= 1
    }

    // MARK: Streams

    /// Returns the stream for a new watch. `release` must follow the removal of that watch.
    func stream(_ kind: SharedStream.Kind, of caller: Caller) -> SharedStream {
        if let open = streams[caller]?.first(where: { $0.kind == kind && $0.takesWatches }) {
            return open
        }
        let stream = SharedStream(kind, of: caller, client: client)
        streams[caller, default: []].append(stream)
        return stream
    }

    func release(_ stream: SharedStream, of caller: Caller) {
        guard stream.watches.isEmpty else { return }
        streams[caller]?.removeAll { $0 === stream }
        if streams[caller]?.isEmpty == true { streams[caller] = nil }
    }

    // MARK: Metrics

    func noteDelivery(_ events: Int, to clients: Int) {
        if clients > 1 { metrics.coalescedEvents.add(UInt64(events * (clients - 1))) }
    }

    private func noteCount() {
        metrics.coalescedWatches.store(
            suppliers.count - watchCount, ordering: .sequentiallyConsistent)
    }
}
