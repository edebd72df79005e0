//  The Watch service of the proxy.

import DequeModule
import EtcdClient
import EtcdGRPC
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore

struct ForwardedWatch: Sendable {
    let namespace: KeyNamespace
    private let connections: MemberConnections
    private let hub: NIOLoopBoundBox<SharedWatches>

    init(_ connections: MemberConnections, namespace: KeyNamespace, metrics: ProxyCounters) {
        self.namespace = namespace
        self.connections = connections
        let client = connections.clients[0]
        hub = .makeBoxSendingValue(
            SharedWatches(
                client, namespace: namespace, metrics: metrics,
                budget: connections.settings.connection.budget), eventLoop: client.loop)
    }

    var methods: [MethodDescriptor] {
        [
            .stream(RemoteMethod.watch.service, RemoteMethod.watch.name) {
                (call: ServerCall<WatchResponse>) in
                connections.checkLeader(for: call)
                return ClientWatchStream(call: call, service: self)
            }
        ]
    }

    /// Runs `body` on the hub's event loop.
    func onHub(_ body: @escaping @Sendable (SharedWatches) -> Void) {
        hub.eventLoop.execute { [hub] in body(hub.value) }
    }
}

/// One Watch call with all its watches. Confined to the event loop of the call.
final class ClientWatchStream: RequestStreamHandler {
    private struct Response {
        let message: WatchResponse
        /// The encoded events, which are sent instead of those in `message`.
        let events: EncodedEvents?
        let mayFragment: Bool

        var bytes: Int { (events?.byteCount ?? 0) + 128 }
    }

    /// Unsent bytes at which the watches of a slow client pause. They continue where they stopped
    /// when the client has received everything.
    private static let pendingBytesMax = 8 << 20
    /// The memory that is reserved after a pause. Each pause wastes the events that are on their
    /// way from the member, so it has room for several responses.
    private static let resumedBytes = 4 << 20
    /// The size above which a response is sent in fragments, as on a member with default settings.
    private static let fragmentBytes = GRPCServer.Settings(maxRequestBytes: 3 << 19).messageBytesMax

    let call: ServerCall<WatchResponse>
    let service: ForwardedWatch
    private var watches: [Int64: ClientWatch] = [:]
    /// The watch that the member is creating. Further requests wait for it, because clients expect
    /// the responses in the order of their requests.
    private var creating: ClientWatch?
    private var nextID: Int64 = 0
    /// The header with the highest revision so far.
    private var header = ResponseHeader()
    private var pending: Deque<Response> = []
    private var pendingBytes = 0 {
        didSet { call.memory.add(pendingBytes - oldValue, .events, isShared: true) }
    }
    /// The memory with which the watches continue after a pause, and what is left of it.
    private var reservation: MemoryReservation?
    private var reservedBytes = 0
    private var isPaused = false
    /// Whether the client's request for progress is still without a response.
    private var isProgressRequested = false
    /// The IDs of the watches for which a member has not yet responded to that request.
    private var awaitingProgress: Set<Int64> = []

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
                watch, WatchResponse(header: header, watchID: watch.id, canceled: true))
        case .progress?:
            isProgressRequested = !watches.isEmpty
            for watch in watches.values { requestProgress(of: watch) }
        case nil: break
        }
    }

    /// Does nothing, because a client that sends no more requests may still receive events.
    func requestsEnded() {}

    func closed() {
        for watch in allWatches { watch.unsubscribe() }
        watches = [:]
        creating = nil
        pending = []
        pendingBytes = 0
        reservation = nil
    }

    // MARK: Watches

    private var allWatches: [ClientWatch] { Array(watches.values) + [creating].compactMap { $0 } }

    private func create(_ request: WatchCreateRequest) {
        creating = ClientWatch(request, stream: self)
        call.holdRequests()
        creating?.subscribe()
    }

    /// Registers a watch that the member has created. Assigns its ID as a member does: after all
    /// other checks, and without using an automatic ID twice.
    func created(_ watch: ClientWatch, _ header: ResponseHeader) {
        var id = watch.request.watchID
        if id == 0 {
            while watches[nextID] != nil { nextID += 1 }
            id = nextID
            nextID += 1
        }
        guard watches[id] == nil else {
            return ended(
                watch,
                WatchResponse(
                    header: header, watchID: -1, created: true, canceled: true,
                    cancelReason: WatchCancelReason.duplicateID))
        }
        watch.id = id
        watches[id] = watch
        creating = nil
        if isProgressRequested { requestProgress(of: watch) }
        post(WatchResponse(header: header, watchID: id, created: true))
        resumeRequests()
    }

    /// Ends one watch, with its final response.
    func ended(_ watch: ClientWatch, _ response: WatchResponse) {
        watch.unsubscribe()
        if watch === creating {
            creating = nil
            post(response)
            return resumeRequests()
        }
        watches[watch.id] = nil
        post(response)
        reportProgress(of: watch)
    }

    func note(_ header: ResponseHeader) {
        if header.revision >= self.header.revision { self.header = header }
    }

    private func requestProgress(of watch: ClientWatch) {
        awaitingProgress.insert(watch.id)
        watch.requestProgress()
    }

    /// Responds to a request for progress once the members have responded for all watches.
    ///
    /// The client resumes all its watches after the revision of the response. So each must have
    /// delivered its events up to that revision, and none beyond it.
    func reportProgress(of watch: ClientWatch) {
        awaitingProgress.remove(watch.id)
        guard isProgressRequested, awaitingProgress.isEmpty else { return }
        let resume = watches.values.map(\.resumeRevision).max() ?? 0
        let behind = watches.values.filter { $0.next < resume }
        guard behind.isEmpty else {
            for watch in behind { requestProgress(of: watch) }
            return
        }
        isProgressRequested = false
        guard let next = watches.values.map(\.next).min() else { return }
        var header = header
        header.revision = next - 1
        for watch in watches.values { watch.progressReported(revision: header.revision) }
        post(WatchResponse(header: header, watchID: -1))
    }

    /// Ends the call with an error.
    func fail(_ status: GRPCStatus) {
        closed()
        call.fail(status)
    }

    // MARK: Responses

    /// Returns whether there is memory to keep `events` for this client. If not, its watches pause,
    /// and later receive these events from a member again.
    func accepts(_ events: EncodedEvents) -> Bool {
        if reservedBytes > 0 {
            reservedBytes -= events.memoryBytes
            if reservedBytes <= 0 { reservation = nil }
            return true
        }
        // The budget counts these events already.
        let budget = call.memory.budget
        if budget.usedBytes - events.memoryBytes < budget.limit { return true }
        // A huge response has waited for its memory before it arrived.
        if pending.isEmpty,
            budget.isHuge(events.byteCount) || call.memory.admits(events.memoryBytes, .events)
        {
            return true
        }
        pause()
        drain()
        return false
    }

    /// Sends a response as soon as the client accepts it.
    func post(_ message: WatchResponse, _ events: EncodedEvents? = nil, mayFragment: Bool = false) {
        let response = Response(message: message, events: events, mayFragment: mayFragment)
        if pending.isEmpty, call.isWritable { return send(response) }
        pending.append(response)
        pendingBytes += response.bytes
        if pendingBytes > ClientWatchStream.pendingBytesMax { pause() }
    }

    private func pause() {
        guard !isPaused else { return }
        isPaused = true
        reservation = nil
        call.holdRequests()
        for watch in allWatches { watch.unsubscribe() }
    }

    private func drain() {
        while call.isWritable, let response = pending.popFirst() {
            pendingBytes -= response.bytes
            send(response)
        }
        guard isPaused, pending.isEmpty, reservation == nil, call.isWritable else { return }
        reservation = MemoryReservation(
            Self.resumedBytes, .events, for: call.memory, on: call.eventLoop
        ) { [weak self] in self?.resume() }
        if reservation?.isWaiting == false { resume() }
    }

    private func resume() {
        isPaused = false
        reservedBytes = Self.resumedBytes
        // The member may have no further events.
        call.eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) {
            [weak self, weak reservation] in
            guard let self, reservation != nil else { return }
            self.reservation = nil
            // The first response is accepted in any case, so that a large one cannot starve.
            reservedBytes = reservedBytes == Self.resumedBytes ? 1 : 0
        }
        for watch in allWatches { watch.subscribe() }
        resumeRequests()
    }

    private func resumeRequests() {
        if !isPaused, creating == nil { call.resumeRequests() }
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
