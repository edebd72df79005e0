//  The Watch service's messages (Protocol/grpc-v3.md 2 and 7).

package import RuntimeCore

/// A request on a watch stream.
package struct WatchRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.WatchRequest"

    /// The proto's `request_union`.
    package enum Request: Sendable, Hashable {
        case create(WatchCreateRequest)
        case cancel(WatchCancelRequest)
        case progress(WatchProgressRequest)
    }

    package var request: Request?

    package init() {}

    package init(request: Request? = nil) {
        self.request = request
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.choice(1, "create_request", request?.create) { request = .create($0) }
        visitor.choice(2, "cancel_request", request?.cancel) { request = .cancel($0) }
        visitor.choice(3, "progress_request", request?.progress) { request = .progress($0) }
    }
}

extension WatchRequest.Request {
    package var create: WatchCreateRequest? {
        if case .create(let value) = self { value } else { nil }
    }
    package var cancel: WatchCancelRequest? {
        if case .cancel(let value) = self { value } else { nil }
    }
    package var progress: WatchProgressRequest? {
        if case .progress(let value) = self { value } else { nil }
    }
}

/// Creates a watcher. Revision 0 starts with the next change. If the ID is 0, the server chooses
/// one.
package struct WatchCreateRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.WatchCreateRequest"

    /// Kinds of events that are not reported.
    package struct FilterType: OpenEnum {
        package static let enumName = "etcdserverpb.WatchCreateRequest.FilterType"
        package static let noput = Self(rawValue: 0)
        package static let nodelete = Self(rawValue: 1)
        package static let names = ["NOPUT", "NODELETE"]

        package let rawValue: Int32
        package init(rawValue: Int32) { self.rawValue = rawValue }
    }

    package var key = Bytes.empty
    package var rangeEnd = Bytes.empty
    package var startRevision: Int64 = 0
    package var progressNotify = false
    package var filters: [FilterType] = []
    package var prevKV = false
    package var watchID: Int64 = 0
    package var fragment = false

    package init() {}

    package init(
        key: Bytes = .empty, rangeEnd: Bytes = .empty, startRevision: Int64 = 0,
        progressNotify: Bool = false, filters: [FilterType] = [], prevKV: Bool = false,
        watchID: Int64 = 0, fragment: Bool = false
    ) {
        self.key = key
        self.rangeEnd = rangeEnd
        self.startRevision = startRevision
        self.progressNotify = progressNotify
        self.filters = filters
        self.prevKV = prevKV
        self.watchID = watchID
        self.fragment = fragment
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "key", &key)
        visitor.field(2, "range_end", &rangeEnd)
        visitor.field(3, "start_revision", &startRevision)
        visitor.field(4, "progress_notify", &progressNotify)
        visitor.field(5, "filters", &filters)
        visitor.field(6, "prev_kv", &prevKV)
        visitor.field(7, "watch_id", &watchID)
        visitor.field(8, "fragment", &fragment)
    }
}

/// Cancels a watcher.
package struct WatchCancelRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.WatchCancelRequest"

    package var watchID: Int64 = 0

    package init() {}

    package init(watchID: Int64 = 0) {
        self.watchID = watchID
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "watch_id", &watchID)
    }
}

/// Requests the progress of all watchers of the stream.
package struct WatchProgressRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.WatchProgressRequest"

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}
}

/// Events of a watcher, or a change of its state.
package struct WatchResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.WatchResponse"

    package var header: ResponseHeader?
    package var watchID: Int64 = 0
    package var created = false
    package var canceled = false
    package var compactRevision: Int64 = 0
    package var cancelReason = ""
    package var fragment = false
    package var events: [Event] = []

    package init() {}

    package init(
        header: ResponseHeader? = nil, watchID: Int64 = 0, created: Bool = false,
        canceled: Bool = false, compactRevision: Int64 = 0, cancelReason: String = "",
        fragment: Bool = false, events: [Event] = []
    ) {
        self.header = header
        self.watchID = watchID
        self.created = created
        self.canceled = canceled
        self.compactRevision = compactRevision
        self.cancelReason = cancelReason
        self.fragment = fragment
        self.events = events
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "watch_id", &watchID)
        visitor.field(3, "created", &created)
        visitor.field(4, "canceled", &canceled)
        visitor.field(5, "compact_revision", &compactRevision)
        visitor.field(6, "cancel_reason", &cancelReason)
        visitor.field(7, "fragment", &fragment)
        visitor.field(11, "events", &events)
    }
}
