//  Ends a watch stream whose client may no longer read its keys.

import EtcdMVCC
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import NIOCore
import RuntimeCore

/// Tracks the keys that one Watch call watches, and checks that its client may still read them.
struct WatchPermissions {
    /// The client's right to use this stream; `nil` until its first watcher is permitted.
    private var permit: StreamPermit?
    /// The requests to create a watcher that have no response yet, in order; `nil` for one that
    /// is rejected.
    private(set) var requested = CircularBuffer<NamedKeys?>(initialCapacity: 1)
    private(set) var watched: [Int64: NamedKeys] = [:]

    /// Notes a request to create a watcher.
    ///
    /// - Parameter keys: `nil` if the request is rejected.
    mutating func requested(
        _ keys: NamedKeys?, _ handler: RequestHandler, _ context: @autoclosure () -> CallContext
    ) {
        if keys != nil, permit == nil { permit = handler.access.permit(context()) }
        requested.append(keys)
    }

    /// Returns an error if the stream must end instead of sending `batch`. Must be called with all
    /// deliveries, in order.
    mutating func revocation(before batch: [WatchDelivery], _ handler: RequestHandler)
        -> ServerError?
    {
        var error: ServerError?
        if var permit {
            error = handler.access.revocation(
                of: &permit,
                keys: (Array(watched.values) + requested.compactMap { $0 }).map {
                    (key: $0.key, end: $0.rangeEnd)
                })
            self.permit = permit
        }
        for delivery in batch {
            switch delivery {
            case .created(let id, _):
                if case let keys?? = requested.popFirst() { watched[id] = keys }
            case .cancelled(_, _, _, _, alsoCreated: true): _ = requested.popFirst()
            case .cancelled(let id, _, _, _, _): watched[id] = nil
            default: break
            }
        }
        // After a burst of requests, an idle stream does not retain the memory for it.
        if requested.isEmpty, requested.capacity > 1 { requested.removeAll(keepingCapacity: false) }
        return error
    }
}
