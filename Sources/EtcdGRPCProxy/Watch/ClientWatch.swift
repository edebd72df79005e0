//  One watch of a client.

import EtcdGRPC
import EtcdProto
import NIOCore
import RuntimeCore

/// Receives the events of a shared watch, and selects those that the client has requested. Confined
/// to the event loop of its stream.
final class ClientWatch {
    let id: Int64
    private let request: WatchCreateRequest
    /// `nil` once the watch has ended.
    private weak var stream: ClientWatchStream?
    /// `nil` while no shared watch supplies events.
    private var subscription: WatchSubscription?
    /// The revision of the next event; 0 until the watch for the next change has been created.
    private(set) var next: Int64
    /// The revision from which the client would resume after the responses so far. At most `next`.
    /// No progress notification may lower it, or the client would receive events twice, or from
    /// before its start revision.
    private(set) var resumeRevision: Int64
    private(set) var header: ResponseHeader?
    /// The client waits until all events have been delivered.
    private(set) var awaitsProgress = false

    init(_ request: WatchCreateRequest, id: Int64, stream: ClientWatchStream) {
        self.id = id
        self.request = request
        self.stream = stream
        next = request.startRevision
        resumeRevision = request.startRevision
    }

    /// Whether the client has been notified of the creation.
    var isCreated: Bool { header != nil }

    // MARK: Subscription

    func subscribe() {
        guard let stream, subscription == nil else { return }
        let namespace = stream.service.namespace
        let made = WatchSubscription(
            self,
            keys: WatchedKeys(
                key: namespace.key(request.key), end: namespace.end(request.rangeEnd),
                requiresLeader: stream.call.metadata.requiresLeader,
                token: stream.call.metadata.token),
            from: next, loop: stream.call.eventLoop)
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
        // Otherwise the request follows the creation.
        guard isCreated, let subscription else { return }
        stream?.service.onHub { $0.requestProgress(of: subscription) }
    }

    /// Records that the stream has sent a progress notification to all its watches.
    func progressReported(revision: Int64) { resumeRevision = revision + 1 }

    // MARK: Deliveries

    func receive(_ delivery: WatchDelivery, from source: WatchSubscription) {
        guard source === subscription, let stream else { return }
        switch delivery {
        case .created(let header):
            if next == 0 { (next, resumeRevision) = (header.revision + 1, header.revision + 1) }
            let isFirst = !isCreated
            self.header = header
            if isFirst { stream.created(self, header) }
            if awaitsProgress { requestProgress() }
        case .events(let events):
            let encoded = events.encoded(
                from: next, without: request.filters.map(\.hiddenType),
                hasPrevious: request.prevKV)
            next = max(next, events.next)
            header = events.header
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
            self.header = header
            if isRequested {
                awaitsProgress = false
                stream.reportProgress()
            } else if request.progressNotify {
                resumeRevision = next
                stream.post(WatchResponse(header: header, watchID: id))
            }
        case .canceled(let response)
        where response.compactRevision > 0 && response.compactRevision <= next:
            // Only the shared watch needed the compacted revisions.
            subscription = nil
            subscribe()
        case .canceled(var response):
            subscription = nil
            // A watch that continues has already been created for the client.
            if isCreated { response.created = false }
            // Members use -1 for a watch that they have not created.
            if !response.created { response.watchID = id }
            stream.ended(self, response)
        case .lost:
            subscription = nil
            subscribe()
        case .failed(let status):
            subscription = nil
            stream.fail(status)
        }
    }
}

extension WatchCreateRequest.FilterType {
    fileprivate var hiddenType: Event.EventType { self == .noput ? .put : .delete }
}
