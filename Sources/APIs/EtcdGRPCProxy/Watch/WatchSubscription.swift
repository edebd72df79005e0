//  The connection between the watch of a client and the shared watch that supplies its events.

import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore

/// The keys of a shared watch, and what its clients must have in common.
struct WatchedKeys: Sendable, Hashable {
    /// The first key, with the prefix of the namespace.
    let key: Bytes
    let end: Bytes
    /// The events that the member leaves out.
    let filters: [WatchCreateRequest.FilterType]
    let caller: Caller
}

/// The subscription of one client watch to a shared watch. A watch that subscribes again gets a new
/// object, so that it can recognize and ignore deliveries for the previous one.
final class WatchSubscription: Sendable {
    let keys: WatchedKeys
    /// The revision of the first event; 0 for the next change.
    let revision: Int64
    let watch: NIOLoopBound<ClientWatch>

    /// Creates a subscription. Call it on `loop`, the event loop of `watch`.
    init(
        _ watch: ClientWatch, keys: WatchedKeys, from revision: Int64,
        loop: any EventLoop
    ) {
        self.keys = keys
        self.revision = revision
        self.watch = NIOLoopBound(watch, eventLoop: loop)
    }
}

/// What a shared watch passes to the watches of clients.
enum SharedWatchUpdate: Sendable {
    case created(ResponseHeader)
    case events(SharedEvents)
    /// All events up to the header's revision have been delivered.
    case progress(ResponseHeader, isRequested: Bool)
    /// A member has ended the watch, or rejected it.
    case canceled(WatchResponse)
    /// The call to the member has failed, and the client's call must fail as well.
    case failed(GRPCStatus)
}

/// The subscriptions of one shared watch.
struct WatchSubscriptions {
    /// The subscriptions grouped by event loop, so that a delivery wakes each loop only once.
    private var groups:
        [ObjectIdentifier: (
            loop: any EventLoop, members: [ObjectIdentifier: WatchSubscription]
        )] = [:]

    var count: Int { groups.values.reduce(0) { $0 + $1.members.count } }

    mutating func insert(_ subscription: WatchSubscription) {
        let loop = subscription.watch.eventLoop
        groups[ObjectIdentifier(loop), default: (loop, [:])]
            .members[ObjectIdentifier(subscription)] = subscription
    }

    mutating func remove(_ subscription: WatchSubscription) {
        groups[ObjectIdentifier(subscription.watch.eventLoop)]?
            .members[ObjectIdentifier(subscription)] = nil
    }

    var all: [WatchSubscription] { groups.values.flatMap { $0.members.values } }

    func deliver(_ delivery: SharedWatchUpdate) {
        for (loop, members) in groups.values where !members.isEmpty {
            loop.execute {
                for member in members.values { member.watch.value.receive(delivery, from: member) }
            }
        }
    }
}
