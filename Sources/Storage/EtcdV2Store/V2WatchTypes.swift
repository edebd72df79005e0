//  The types that users of v2 watches need: the ID, the result of starting one, and notifications.

/// The ID of a watch. It is unique during the life of the store, and later watches have higher IDs.
package struct V2WatchID: Hashable, Comparable, Sendable {
    package let rawValue: UInt64

    package static func < (left: V2WatchID, right: V2WatchID) -> Bool {
        left.rawValue < right.rawValue
    }
}

/// The result of starting a watch.
package enum V2WatchStart: Sendable {
    /// The event was in the history, and no watch was registered. The event has the current store
    /// index.
    case fired(V2Event)
    /// The watch was registered. `backlog` contains the events that a stream has missed since its
    /// start index, oldest first; `V2Store.takeDeliveries` returns later ones.
    case waiting(V2WatchID, backlog: [V2Event])
}

/// A notification of a watch.
package struct V2Delivery: Sendable {
    package let watch: V2WatchID
    /// The event for the watch; `nil` if the store has ended the watch without one.
    package let event: V2Event?
    /// Whether this is the last notification, after which the watch is no longer registered.
    package let isLast: Bool
}
