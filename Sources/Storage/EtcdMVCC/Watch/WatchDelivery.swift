//  The responses of the hub to a stream, in the order in which the client must receive them.

package import EtcdProto

/// One response for a client's watch stream.
///
/// `id` is a watch ID of that stream. `revision` is the revision in the response header; 0 for
/// none.
package enum WatchDelivery: Sendable {
    /// Confirms a new watcher. It precedes all other responses for that watcher.
    case created(id: Int64, revision: Int64)
    /// The final response for a watcher. With `alsoCreated` and the ID -1, the watcher was rejected
    /// and this is its only response. `compactRevision` is 0 unless the watcher was cancelled
    /// because it needs compacted revisions.
    case cancelled(
        id: Int64, revision: Int64, compactRevision: Int64, reason: String, alsoCreated: Bool)
    /// Events for a watcher. `mayFragment` says whether the client accepts a response that is split
    /// into fragments (`EncodedEvents.fragments`).
    case events(id: Int64, revision: Int64, mayFragment: Bool, EncodedEvents)
    /// All events up to `revision` have been delivered to one watcher or, with the ID -1, to all.
    case progress(id: Int64, revision: Int64)

    /// The watch ID in responses that are for no watcher, or for all watchers of the stream.
    package static let noWatcher: Int64 = -1

    var encodedEvents: EncodedEvents? {
        if case .events(_, _, _, let events) = self { events } else { nil }
    }

    package var eventCount: Int { encodedEvents?.count ?? 0 }
    package var byteCount: Int { encodedEvents?.byteCount ?? 0 }
}
