//  The Watch service of the proxy.

import DequeModule
import EtcdGRPC
import EtcdMVCC
import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore

struct ForwardedWatch: Sendable {
    let namespace: KeyNamespace
    private let hub: NIOLoopBoundBox<WatchHub>

    init(_ connections: MemberConnections, namespace: KeyNamespace, metrics: ProxyCounters) {
        self.namespace = namespace
        let loop = connections.loops[0]
        hub = .makeBoxSendingValue(
            WatchHub(connections, loop: loop, namespace: namespace, metrics: metrics),
            eventLoop: loop)
    }

    var methods: [MethodDescriptor] {
        [
            .stream("etcdserverpb.Watch", "Watch") { call in
                ClientWatchStream(call: call, service: self)
            }
        ]
    }

    /// Runs `body` on the hub's event loop.
    func onHub(_ body: @escaping @Sendable (WatchHub) -> Void) {
        hub.eventLoop.execute { [hub] in body(hub.value) }
    }
}

/// One Watch call with all its watches. Confined to the event loop of the call.
final class ClientWatchStream: RequestStreamHandler {
    private struct Response {
        let message: WatchResponse
        /// Instead of the events of `message`.
        let events: EncodedEvents?
        let mayFragment: Bool

        var bytes: Int { (events?.byteCount ?? 0) + 128 }
    }

    /// Unsent bytes at which the watches of a slow client pause. They continue where they stopped
    /// when the client has received everything.
    private static let pendingBytesMax = 8 << 20
    /// As on a member with default settings.
    private static let fragmentBytes = GRPCServer.Settings(maxRequestBytes: 3 << 19).messageBytesMax

    let call: ServerCall<WatchResponse>
    let service: ForwardedWatch
    private var watches: [Int64: ClientWatch] = [:]
    private var nextID: Int64 = 0
    private var pending: Deque<Response> = []
    private var pendingBytes = 0
    private var isPaused = false
    /// Whether the client's request for progress is still without a response.
    private var owesProgress = false

    init(call: ServerCall<WatchResponse>, service: ForwardedWatch) {
        self.call = call
        self.service = service
        call.onWritable = { self.drain() }
    }

    // MARK: RequestStreamHandler

    func receive(_ request: WatchRequest) {
        switch request.request {
        case .create(let create)?: self.create(create)
        case .cancel(let cancel)?:
            guard let watch = watches[cancel.watchID] else { return }
            ended(
                watch, WatchResponse(header: watch.header, watchID: watch.id, canceled: true))
        case .progress?:
            owesProgress = !watches.isEmpty
            for watch in watches.values { watch.requestProgress() }
        case nil: break
        }
    }

    /// The client may still receive events.
    func requestsEnded() {}

    func closed() {
        for watch in watches.values { watch.unsubscribe() }
        watches = [:]
        pending = []
    }

    // MARK: Watches

    private func create(_ request: WatchCreateRequest) {
        while watches[nextID] != nil { nextID += 1 }
        let id = request.watchID == 0 ? nextID : request.watchID
        if let present = watches[id] {
            return post(
                WatchResponse(
                    header: present.header, watchID: -1, created: true, canceled: true,
                    cancelReason: WatchCancelReason.duplicateID))
        }
        let watch = ClientWatch(request, id: id, stream: self)
        watches[id] = watch
        if owesProgress { watch.requestProgress() }
        // Clients expect the responses in the order of their requests.
        call.holdRequests()
        watch.subscribe()
    }

    func created(_ watch: ClientWatch, _ header: ResponseHeader) {
        post(WatchResponse(header: header, watchID: watch.id, created: true))
        resumeRequests()
    }

    /// Ends one watch, with its final response.
    func ended(_ watch: ClientWatch, _ response: WatchResponse) {
        watch.unsubscribe()
        watches[watch.id] = nil
        post(response)
        if !watch.isCreated { resumeRequests() }
        reportProgress()
    }

    /// Responds to a request for progress once the members have responded for all watches.
    ///
    /// The client resumes all its watches after the revision of the response. So each must have
    /// delivered its events up to that revision, and none beyond it.
    func reportProgress() {
        guard owesProgress, !watches.values.contains(where: \.awaitsProgress) else { return }
        let resume = watches.values.map(\.resumeRevision).max() ?? 0
        let behind = watches.values.filter { $0.next < resume }
        guard behind.isEmpty else {
            for watch in behind { watch.requestProgress() }
            return
        }
        owesProgress = false
        guard let slowest = watches.values.min(by: { $0.next < $1.next }),
            var header = slowest.header
        else { return }
        header.revision = slowest.next - 1
        for watch in watches.values { watch.progressReported(revision: header.revision) }
        post(WatchResponse(header: header, watchID: -1))
    }

    /// Ends the call with an error.
    func fail(_ status: GRPCStatus) {
        closed()
        call.fail(status)
    }

    // MARK: Responses

    /// Sends a response as soon as the client accepts it.
    func post(_ message: WatchResponse, _ events: EncodedEvents? = nil, mayFragment: Bool = false) {
        let response = Response(message: message, events: events, mayFragment: mayFragment)
        if pending.isEmpty, call.isWritable { return send(response) }
        pending.append(response)
        pendingBytes += response.bytes
        guard pendingBytes > ClientWatchStream.pendingBytesMax, !isPaused else { return }
        isPaused = true
        call.holdRequests()
        for watch in watches.values { watch.unsubscribe() }
    }

    private func drain() {
        while call.isWritable, let response = pending.popFirst() {
            pendingBytes -= response.bytes
            send(response)
        }
        guard isPaused, pending.isEmpty else { return }
        isPaused = false
        for watch in watches.values { watch.subscribe() }
        resumeRequests()
    }

    private func resumeRequests() {
        if !isPaused, watches.values.allSatisfy(\.isCreated) { call.resumeRequests() }
    }

    private func send(_ response: Response) {
        guard let events = response.events else { return call.send(response.message) }
        let header = EncodedHeader()
        header.set(response.message.header ?? ResponseHeader())
        call.send(
            events, watchID: response.message.watchID, header: header,
            fragmentBytes: response.mayFragment ? ClientWatchStream.fragmentBytes : nil)
    }
}
