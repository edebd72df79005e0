//  The state that the connections of one listener share on one event loop: those to flush at the
//  end of the iteration, spare output buffers, the Date header, and the list of connections.

import EtcdNet
import EtcdTLS
import NIOCore
import RuntimeCore
import Synchronization

/// The handler of a served connection. Use on its event loop only.
protocol ServerConnection: ChannelInboundHandler {
    /// The first two steps of `flush`, for connections that defer their input until then.
    func processInput()
    func prepareOutput()
    /// Sends all output queued during this event loop iteration.
    func flush()
    /// Calls `ConnectionMemory.checkProgress`, and returns whether the client has stalled.
    func checkProgress() -> Bool
    /// The channel, if the connection only waits for a client that has not shown a trusted
    /// certificate. A full listener may close it.
    var idleChannel: (any Channel)? { get }
    /// Finishes requests in flight and closes; closes immediately if idle.
    func drain()
    /// Closes now.
    func closeNow()
    /// Releases everything. Called when the channel is closed or the handler removed, maybe twice.
    func connectionLost()
}

extension ServerConnection {
    func processInput() {}
    func prepareOutput() {}
    func checkProgress() -> Bool { false }
    var idleChannel: (any Channel)? { nil }

    func handlerRemoved(context: ChannelHandlerContext) { connectionLost() }

    func channelInactive(context: ChannelHandlerContext) {
        connectionLost()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if !error.isSocketError { closeNow() }
    }
}

/// The limits of one listener that must not grow with the number of its event loops. Thread-safe.
final class SharedListenerLimits: Sendable {
    /// The maximum size of the spare output buffers of all event loops together. Each loop may keep
    /// at least one large buffer, even if that exceeds its share.
    let spareBytesMax: Int
    let loopCount: Int
    /// The most TLS handshakes in progress. Each event loop closes its old handshakes only when it
    /// gets a new connection, so the actual number can reach about twice this limit.
    let handshakesMax: Int
    /// The number of TLS handshakes that have begun since the listener opened. `openHandshakes` is
    /// the number of those still in progress.
    let begunHandshakes = Atomic(0)
    let openHandshakes = Atomic(0)
    /// The number of handshakes that wait for their first turn.
    let waitingHandshakes = Atomic(0)

    /// Whether new connections had better wait in the kernel, where they take no memory and do not
    /// push out the handshakes that have begun.
    var hasHandshakeBacklog: Bool {
        waitingHandshakes.load(ordering: .sequentiallyConsistent) > 256
    }

    init(
        loopCount: Int = 1, handshakesMax: Int = TLSHandshakeQueue.guaranteedCount,
        spareBytesMax: Int = Limits.spareBufferBytesMax
    ) {
        self.spareBytesMax = spareBytesMax
        self.loopCount = loopCount
        self.handshakesMax = handshakesMax
    }
}

/// The state that the connections of one listener share on one event loop. Use on `eventLoop` only.
final class ListenerLoop {
    let eventLoop: any EventLoop
    let settings: ListenerSettings
    /// Used by HTTP/2 sessions, which must not outlive this object.
    let callFields = CallFieldBlocks()
    let handshakes: TLSHandshakeQueue
    let timers: TimerQueue
    let turns: TurnQueue
    let shared: SharedListenerLimits
    let unfinished: UnfinishedRequests
    var certificates = PeerCertificateCache()
    private(set) var isDraining = false
    private var hasReviewTimer = false
    /// Whether a connection was stalled at the last review, so that its recovery must be noticed.
    private var mayHaveStalls = false
    private var dates = DateCache()
    private var waitingForFlush: [any ServerConnection] = []
    private var spareBuffers: [ByteBuffer] = []
    /// How many more bytes `spareBuffers` may hold before this loop's share is used up.
    private var spareRoom: Int
    private var connections:
        [ObjectIdentifier: (handler: any ServerConnection, since: NIODeadline)] = [:]

    /// The number of failed connections that wait to be closed.
    private var lingering = 0

    /// The limit of `lingering`, because each such connection occupies a file descriptor.
    private static let lingeringMax = 1_024
    private static let lingerTime = TimeAmount.milliseconds(250)
    /// The number of connections that are flushed together. Each needs a buffer meanwhile.
    private static let groupSize = 16
    private static let bufferBytes = 4_096
    private static let spareBufferBytesMax = 128 << 10

    init(
        eventLoop: any EventLoop, settings: ListenerSettings,
        shared: SharedListenerLimits = SharedListenerLimits()
    ) {
        self.eventLoop = eventLoop
        self.settings = settings
        handshakes = TLSHandshakeQueue(eventLoop: eventLoop, shared: shared)
        timers = TimerQueue(eventLoop: eventLoop)
        turns = TurnQueue.of(eventLoop)
        self.shared = shared
        spareRoom = max(
            Self.spareBufferBytesMax, shared.spareBytesMax / shared.loopCount)
        unfinished = UnfinishedRequests(eventLoop: eventLoop, report: settings.onDroppedRequests)
    }

    /// Returns the value of the Date header for the current second, in `HTTPDate.length` bytes.
    func date() -> [UInt8] { dates.current() }

    // MARK: Flushing

    /// Schedules `connection.flush()` for the end of the current event loop iteration. Tasks run in
    /// the same iteration as the task that adds them, so that a batch of replies needs one write
    /// per connection.
    func flushLater(_ connection: any ServerConnection) {
        waitingForFlush.append(connection)
        guard waitingForFlush.count == 1 else { return }
        eventLoop.assumeIsolated().execute { self.flushAll() }
    }

    /// Flushes the waiting connections in groups: first the input of all, then their output, then
    /// the writes. A system call evicts our code from the processor's caches, so a write after each
    /// connection would make a request take a fifth longer.
    private func flushAll() {
        var batch = exchange(&waitingForFlush, with: [])
        for start in stride(from: 0, to: batch.count, by: Self.groupSize) {
            let group = batch[start...].prefix(Self.groupSize)
            for connection in group { connection.processInput() }
            for connection in group { connection.prepareOutput() }
            for connection in group { connection.flush() }
        }
        if waitingForFlush.isEmpty {
            // Keeps the array's storage for the next iteration.
            batch.removeAll(keepingCapacity: true)
            swap(&batch, &waitingForFlush)
        }
    }

    func takeBuffer() -> ByteBuffer {
        guard var buffer = spareBuffers.popLast() else {
            return ByteBufferAllocator().buffer(capacity: Self.bufferBytes)
        }
        spareRoom += buffer.capacity
        buffer.clear()
        return buffer
    }

    /// Keeps `buffer` for reuse. If the channel has not sent it yet, `takeBuffer` allocates new
    /// storage.
    func recycle(_ buffer: ByteBuffer) {
        guard buffer.capacity <= min(spareRoom, Self.spareBufferBytesMax),
            spareBuffers.count < Self.groupSize
        else { return }
        spareRoom -= buffer.capacity
        spareBuffers.append(buffer)
    }

    // MARK: Connections

    func add(_ connection: any ServerConnection) {
        connections[ObjectIdentifier(connection)] = (connection, eventLoop.now)
        reviewLater()
    }

    /// Lets the memory budget review its connections in a second.
    private func reviewLater() {
        guard !hasReviewTimer, settings.budget.isLimited else { return }
        hasReviewTimer = true
        timers.schedule(at: eventLoop.now + .seconds(1)) { [weak self] in self?.review() }
    }

    private func review() {
        let budget = settings.budget
        // Only a budget that fills up is worth a visit to every connection.
        if budget.isFilling || mayHaveStalls {
            mayHaveStalls = false
            for connection in connections.values where connection.handler.checkProgress() {
                mayHaveStalls = true
            }
        }
        let reports = budget.review(
            now: Instant(nanoseconds: eventLoop.now.uptimeNanoseconds),
            keepsTooManyPages: settings.keepsTooManyPages())
        for report in reports { settings.onMemoryReport(report) }
        hasReviewTimer = false
        if !connections.isEmpty { reviewLater() }
    }

    func remove(_ connection: any ServerConnection) {
        connections[ObjectIdentifier(connection)] = nil
    }

    /// Closes a failed connection after a delay. Returns false if too many are pending.
    func linger(_ channel: any Channel) -> Bool {
        guard lingering < ListenerLoop.lingeringMax, !isDraining else { return false }
        lingering += 1
        eventLoop.assumeIsolated().scheduleTask(in: ListenerLoop.lingerTime) {
            self.lingering -= 1
            channel.close(promise: nil)
        }
        return true
    }

    /// Frees descriptors, because the listener is full. Closes old TLS handshakes. If the settings
    /// allow it, also closes the oldest idle connections, up to half of all connections.
    func makeRoom() {
        handshakes.evict(beyond: TLSHandshakeQueue.guaranteedCount)
        guard settings.closesIdleWhenFull else { return }
        let now = eventLoop.now
        let idle = connections.values.filter {
            now - $0.since >= ConnectionLimiter.roomInterval && $0.handler.idleChannel != nil
        }
        for connection in idle.sorted(by: { $0.since < $1.since }).prefix(
            (connections.count + 1) / 2)
        {
            connection.handler.idleChannel?.closeAbruptly()
        }
    }

    func drain() {
        isDraining = true
        for connection in Array(connections.values) { connection.handler.drain() }
    }

    func closeAll() {
        for connection in Array(connections.values) { connection.handler.closeNow() }
    }
}

extension Error {
    /// Whether the socket has failed. NIO closes the channel by itself after it has reported the
    /// error. Closing it earlier would send a close_notify that cannot arrive.
    var isSocketError: Bool { self is IOError }
}
