//  One watch of a client.

import EtcdClient
import EtcdGRPC
import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore

/// Receives the events of a shared watch, and selects those that the client has requested. Confined
/// to the event loop of its stream.
final class ClientWatch {
    /// The watch ID. The stream assigns it when the member has created the watch.
    var id: Int64 = -1
    let request: WatchCreateRequest
    /// The filters of the request, without unknown and repeated ones.
    private let filters: [WatchCreateRequest.FilterType]
    /// The client's stream; `nil` once the watch has ended.
    private weak var stream: ClientWatchStream?
    /// The memory of this watch, its subscription, and the shared watch that it may have to itself.
    private let charge: MemoryCharge
    /// The link to the shared watch that supplies the events; `nil` while there is none.
    private var subscription: WatchSubscription?
    /// The revision of the next event. For a watch without a start revision, it is 0 until the
    /// member has created the watch.
    private(set) var next: Int64
    /// The revision from which the client would resume after the responses so far. At most `next`.
    /// No progress notification may lower it, or the client would receive events twice, or from
    /// before its start revision.
    private(set) var resumeRevision: Int64
    /// Like `next`, but progress notifications do not advance it, because old releases of etcd send
    /// them too early.
    private var firstUnseen: Int64
    /// Whether the client has been notified of the creation.
    private var isCreated = false
    /// Whether the client has requested a progress notification, and still waits for it.
    private var awaitsProgress = false

    init(_ request: WatchCreateRequest, stream: ClientWatchStream) {
        self.request = request
        self.stream = stream
        let keyBytes = request.key.count + request.rangeEnd.count
        charge = MemoryCharge(1_024 + 2 * keyBytes, .connections, to: stream.call.memory)
        filters = [.noput, .nodelete].filter { request.filters.contains($0) }
        next = request.startRevision
        firstUnseen = next
        resumeRevision = request.startRevision
    }

    // MARK: Subscription

    func subscribe() {
        guard let stream, subscription == nil else { return }
        let namespace = stream.service.namespace
        // An empty key stands for the smallest one. A member sends progress notifications only for
        // watches without events, so it must apply the filters itself if the client wants them.
        let keys = WatchedKeys(
            key: namespace.key(request.key.isEmpty ? [0] : request.key),
            end: namespace.end(request.rangeEnd), filters: request.progressNotify ? filters : [],
            caller: Caller(stream.call.metadata, stream: stream))
        let made = WatchSubscription(self, keys: keys, from: next, loop: stream.call.eventLoop)
        subscription = made
        stream.service.onHub { $0.add(made) }
    }

    func unsubscribe() {
        guard let subscription else { return }
        self.subscription = nil
        stream?.service.onHub { $0.remove(subscription) }
    }

    func requestProgress() {
        awaitsProgress = true
        // Otherwise the request follows the next subscription.
        guard let subscription else { return }
        stream?.service.onHub { $0.requestProgress(of: subscription) }
    }

    /// Records that the stream has sent a progress notification to all its watches.
    func progressReported(revision: Int64) { resumeRevision = revision + 1 }

    // MARK: Deliveries

    func receive(_ delivery: SharedWatchUpdate, from source: WatchSubscription) {
        guard source === subscription, let stream else { return }
        switch delivery {
        case .created(let header):
            if next == 0 {
                next = header.revision + 1
                resumeRevision = next
                firstUnseen = next
            }
            stream.note(header)
            if awaitsProgress { requestProgress() }
            if isCreated { return }
            isCreated = true
            stream.created(self, header)
        case .events(let events):
            let encoded = events.encoded(
                from: firstUnseen, without: filters.map(\.hiddenType),
                hasPrevious: request.prevKV)
            if let encoded, !stream.accepts(encoded) { return }
            next = max(next, events.next)
            firstUnseen = max(firstUnseen, events.next)
            stream.note(events.header)
            if let encoded {
                resumeRevision = next
                stream.post(
                    WatchResponse(header: events.header, watchID: id), encoded,
                    mayFragment: request.fragment)
            }
        case .progress(let header, let isRequested):
            // The shared watch may be behind this one, which starts in the future.
            guard header.revision + 1 >= next else { return }
            next = header.revision + 1
            stream.note(header)
            if isRequested {
                awaitsProgress = false
                stream.reportProgress(of: self)
            } else if request.progressNotify {
                resumeRevision = next
                stream.post(WatchResponse(header: header, watchID: id))
            }
        case .canceled(let response)
        where isCreated && response.compactRevision > 0 && response.compactRevision <= next:
            // Only the shared watch needed the compacted revisions.
            subscription = nil
            subscribe()
        case .canceled(let response) where isCreated && !response.cancelReason.isEmpty:
            // The watch cannot continue with this token. The client authenticates and resumes it.
            let isDenied = response.cancelReason.hasSuffix(GRPCStatus.permissionRevoked.message)
            stream.fail(isDenied ? .permissionRevoked : .loginRevoked)
        case .canceled(var response):
            response.watchID = id
            response.created = !isCreated
            stream.ended(self, response)
        case .failed(.permissionRevoked) where source.keys.caller.token.isEmpty:
            // The revocation may concern only another client of the shared stream. Subscribing
            // again lets the member decide for this client.
            subscription = nil
            subscribe()
        case .failed(let status):
            stream.fail(status)
        }
    }
}

extension WatchCreateRequest.FilterType {
    fileprivate var hiddenType: Event.EventType { self == .noput ? .put : .delete }
}
