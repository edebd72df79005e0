//  Ends a watch stream whose client may no longer read its keys.

import EtcdMVCC
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import NIOCore
import RuntimeCore

/// The keys of one watcher. A stream may have a million, so each takes one pointer and one
/// allocation, which does not retain the request.
struct WatchedKeys {
    /// The length of the key in four bytes, the key, and the end of the range.
    private let storage: [UInt8]

    init(_ keys: NamedKeys) {
        var storage: [UInt8] = []
        storage.reserveCapacity(4 + keys.key.count + keys.rangeEnd.count)
        withUnsafeBytes(of: UInt32(keys.key.count)) { storage += $0 }
        storage.append(contentsOf: keys.key)
        storage.append(contentsOf: keys.rangeEnd)
        self.storage = storage
    }

    var range: (key: Bytes, end: Bytes) {
        let count = Int(storage.withUnsafeBytes { $0.loadUnaligned(as: UInt32.self) })
        let keys = Bytes(storage).dropFirst(4)
        return (keys.prefix(count), keys.dropFirst(count))
    }
}

/// Tracks the keys that one Watch call watches, and checks that its client may still read them.
struct WatchPermissions {
    /// The client's right to use this stream; `nil` until its first watcher is permitted.
    private var permit: StreamPermit?
    /// The requests to create a watcher that have no response yet, in order; `nil` for one that
    /// is rejected.
    private(set) var requested = CircularBuffer<WatchedKeys?>(initialCapacity: 1)
    private(set) var watched: [Int64: WatchedKeys] = [:]

    /// Notes a request to create a watcher.
    ///
    /// - Parameter keys: `nil` if the request is rejected.
    mutating func requested(
        _ keys: NamedKeys?, _ handler: RequestHandler, _ context: @autoclosure () -> CallContext
    ) {
        if keys != nil, permit == nil { permit = handler.access.permit(context()) }
        requested.append(keys.map(WatchedKeys.init))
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
                keys: (Array(watched.values) + requested.compactMap { $0 }).map(\.range))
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
