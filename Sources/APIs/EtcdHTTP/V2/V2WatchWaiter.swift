//  A v2 watch: a long poll that ends with its first event, or a stream.

import EtcdHTTPServer
import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
import EtcdStateMachine
import EtcdUsage
import EtcdV2Store
import NIOCore
import RuntimeCore

/// Sends the events of one v2 watch request. Lives until the response ends or the client
/// disconnects.
final class V2WatchWaiter: ReplyReceiver, EndlessResponse, WatchingClient {
    private let v2State: V2State
    private let dispatcher: ReplyDispatcher
    private let responder: any HTTPResponder
    private let isStream: Bool
    private var token: UInt64?
    private var watch: V2WatchID?
    private let memory: ClientMemory
    private let unsent: V2ResponseMemory
    private let account: ClientAccount?
    private var keys = UsedKeys()
    /// The unsent events, oldest first, and their total size.
    private var backlog = CircularBuffer<Pending>(initialCapacity: 0)
    private var backlogBytes = 0
    /// `Limits.v2StreamBacklogMax`, plus the past events with which the watch began.
    private var backlogMax = Limits.v2StreamBacklogMax
    /// The rest of the event that is being sent, and the charge for that event.
    private var parts: V2EventParts?
    private var charge: V2ResponseMemory.Charge?
    private var isEnding = false
    /// Returns whether the client may still watch the key.
    private let isPermitted: () -> Bool
    /// Returns whether the client may see the values of an event. It may not if it has the
    /// permission for a directory, and the event is that of a file at the same path.
    private let maySee: (V2Event) -> Bool

    private struct Pending {
        let event: V2Event
        let bytes: Int
        let charge: V2ResponseMemory.Charge?
    }

    /// The size of the events that etcd leaves in the buffer of a socket before its backlog begins.
    /// Our sockets take far less.
    private static let socketBytes = 4 << 20

    init(
        v2State: V2State, dispatcher: ReplyDispatcher, responder: any HTTPResponder, isStream: Bool,
        memory: ClientMemory, unsent: V2ResponseMemory, account: ClientAccount?,
        isPermitted: @escaping () -> Bool,
        maySee: @escaping (V2Event) -> Bool
    ) {
        self.memory = memory
        self.unsent = unsent
        self.account = account
        self.isPermitted = isPermitted
        self.maySee = maySee
        self.v2State = v2State
        self.dispatcher = dispatcher
        self.responder = responder
        self.isStream = isStream
    }

    /// Registers the watch. Returns the store's index at its start.
    func begin(_ request: V2Request) -> Result<UInt64, V2Error> {
        let token = dispatcher.register(self, timeoutMilliseconds: nil)
        self.token = token
        dispatcher.add(self)
        keys = request.usedKeys
        account?.add(self)
        let outcome = v2State.watch(
            request.path, recursive: request.recursive, stream: isStream, since: request.since,
            address: ReplyAddress(port: dispatcher, token: token))
        switch outcome {
        case .success((let start, let storeIndex)):
            switch start {
            case .fired(let event): enqueue(event)
            case .waiting(let id, let history):
                watch = id
                for event in history { enqueue(event) }
            }
            return .success(storeIndex)
        case .failure(let error):
            release()
            return .failure(error)
        }
    }

    /// Sends the body, after the head has been sent.
    func started() {
        // If the client disconnected while the head was sent, `onClose` will not be called.
        guard responder.isOpen else { return release() }
        backlogMax = Limits.v2StreamBacklogMax + backlog.count
        responder.beginWaiting()
        responder.onClose = { self.release() }
        responder.onWritable = { self.flush() }
        flush()
    }

    func receive(_ reply: Reply, token: UInt64) {
        switch reply {
        case .v2Watch(let event):
            enqueue(event)
            flush()
            // Ends the response to a slow client without an error, as in etcd.
            if isTooSlow { end() }
        default: interrupt()
        }
    }

    private func enqueue(_ event: V2Event) {
        let size = V2ResponseMemory.Size(of: event)
        // Most events are sent at once, and need not be counted.
        let isSmall = backlogBytes + size.bytes <= MemoryBudget.smallBytes
        let charge = isSmall ? nil : V2ResponseMemory.Charge(size, to: memory, in: unsent)
        backlog.append(Pending(event: event, bytes: size.bytes, charge: charge))
        backlogBytes += size.bytes
    }

    /// Whether the backlog exceeds `backlogMax`. While there is memory, it may do so by about
    /// `socketBytes`.
    private var isTooSlow: Bool {
        let excess = backlog.count - backlogMax
        guard excess > 0 else { return false }
        return excess * (backlogBytes / backlog.count) > Self.socketBytes
            || !memory.budget.hasRoom(for: .responses)
    }

    private func takeEvent() -> V2Event {
        let pending = backlog.removeFirst()
        backlogBytes -= pending.bytes
        charge = pending.charge
        if backlog.isEmpty, backlog.capacity > 16 { backlog.removeAll(keepingCapacity: false) }
        var event = pending.event
        if !maySee(event) { event.removeValues() }
        return event
    }

    var watchCount: Int { 1 }
    var slowWatch: UsedKeys? { backlog.isEmpty ? nil : keys }

    func forEachWatch(_ body: (UsedKeys) -> Bool) { _ = body(keys) }

    func timedOut(token: UInt64) {}

    /// Closes the connection without finishing the response, as etcd does.
    func memberStops() {
        if token == nil { return }
        release()
        responder.abort()
    }

    func memberStalls() { memberStops() }
    func memberRefuses(_ duty: Duty) { if duty == .serveV2 { memberStops() } }

    func usersChanged() { if !isPermitted() { interrupt() } }

    /// Ends the watch without a further event. The client retries its request, and receives any
    /// error then.
    private func interrupt() {
        // Clients treat an empty long poll as a malformed response. A broken connection makes them
        // retry.
        if isStream { end() } else { memberStops() }
    }

    private func flush() {
        while token != nil, responder.isWritable, parts != nil || !backlog.isEmpty {
            if parts == nil, !isPermitted() { return interrupt() }
            var rest = parts.take() ?? V2Responses.parts(of: takeEvent())
            let part = rest.next(for: memory)
            if rest.isFinished { charge = nil } else { parts = rest }
            account?.count(Use(bytes: part.count, isRequest: false), at: .now())
            responder.write(ByteBuffer(bytes: part))
            if parts == nil, !isStream || isEnding { end() }
        }
    }

    /// Ends the watch. The response ends, too, but not in the middle of an event.
    private func end() {
        if token == nil { return }
        guard parts == nil else {
            isEnding = true
            backlog.removeAll()
            if let watch = watch.take() { v2State.cancelWatch(watch) }
            return
        }
        release()
        responder.finish()
    }

    /// Cancels the watch, and breaks the reference cycle with the responder.
    private func release() {
        if let watch { v2State.cancelWatch(watch) }
        if let token { dispatcher.cancel(token) }
        dispatcher.remove(self)
        account?.remove(self)
        watch = nil
        token = nil
        parts = nil
        charge = nil
        backlog.removeAll()
        responder.onClose = nil
        responder.onWritable = nil
    }
}
