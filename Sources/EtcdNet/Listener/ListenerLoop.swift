//  The state that the connections of one listener share on one event loop: those to flush at the
//  end of the iteration, spare output buffers, the Date header, and the list of connections.

import NIOCore

/// The handler of a served connection. Use on its event loop only.
protocol ServerConnection: ChannelInboundHandler {
    /// The first two steps of `flush`, for connections that defer their input until then.
    func processInput()
    func prepareOutput()
    /// Sends all output queued during this event loop iteration.
    func flush()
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

    func handlerRemoved(context: ChannelHandlerContext) { connectionLost() }

    func channelInactive(context: ChannelHandlerContext) {
        connectionLost()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if !error.isSocketError { closeNow() }
    }
}

/// Use on `eventLoop` only.
final class ListenerLoop {
    let eventLoop: any EventLoop
    let settings: ListenerSettings
    /// Used by HTTP/2 sessions, which must not outlive this object.
    let callFields = CallFieldBlocks()
    let handshakes: TLSHandshakeQueue
    let unfinished: UnfinishedRequests
    var certificates = PeerCertificateMemo()
    private(set) var isDraining = false
    private var dates = DateCache()
    private var waitingForFlush: [any ServerConnection] = []
    private var pausing: [any ServerConnection] = []
    /// The connection of the last flush, and how many in a row were only for it.
    private var streak: (connection: ObjectIdentifier?, count: Int) = (nil, 0)
    /// What output counts towards the turn of a connection (`HTTP2Limits.turnWork`).
    var outputWork: Int {
        streak.count < Self.loneFlushes ? HTTP2Limits.outputWork : HTTP2Limits.loneOutputWork
    }
    private var spareBuffers: [ByteBuffer] = []
    private var connections: [ObjectIdentifier: any ServerConnection] = [:]

    /// The number of failed connections that wait to be closed.
    private var lingering = 0

    /// More would occupy too many file descriptors.
    private static let lingeringMax = 1_024
    private static let lingerTime = TimeAmount.milliseconds(250)
    /// Connections that are flushed together; each needs a buffer meanwhile.
    private static let groupSize = 16
    /// After so many flushes in a row, a connection has the event loop to itself.
    private static let loneFlushes = 32
    private static let bufferBytes = 4_096
    private static let spareBufferBytesMax = 128 << 10

    init(eventLoop: any EventLoop, settings: ListenerSettings) {
        self.eventLoop = eventLoop
        self.settings = settings
        handshakes = TLSHandshakeQueue(eventLoop: eventLoop)
        unfinished = UnfinishedRequests(eventLoop: eventLoop, budget: settings.budget)
    }

    /// `HTTPDate.length` bytes.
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

    /// Schedules `connection.flush()` for a time when the event loop has read from other
    /// connections. It reads only when no task is due, so all connections share one pause, which
    /// begins when they have had their turns.
    func flushAfterPause(_ connection: any ServerConnection) {
        pausing.append(connection)
        guard pausing.count == 1 else { return }
        let loop = eventLoop.assumeIsolated()
        loop.execute {
            loop.scheduleTask(in: HTTP2Limits.turnPause) {
                for connection in exchange(&self.pausing, with: []) { self.flushLater(connection) }
            }
        }
    }

    /// Whether the last eight flushes were for more than one connection.
    var isShared: Bool { streak.count < 8 && connections.count > 1 }

    /// Takes each step for a group of connections before the next step. A system call evicts the
    /// code from the processor's caches; between two of them, a request would take a fifth longer.
    private func flushAll() {
        var batch = exchange(&waitingForFlush, with: [])
        let only = batch.count == 1 ? ObjectIdentifier(batch[0]) : nil
        streak = (only, only != nil && only == streak.connection ? streak.count + 1 : 0)
        for start in stride(from: 0, to: batch.count, by: Self.groupSize) {
            let group = batch[start...].prefix(Self.groupSize)
            for connection in group { connection.processInput() }
            for connection in group { connection.prepareOutput() }
            for connection in group { connection.flush() }
        }
        // Keeps the array's storage for the next iteration.
        if waitingForFlush.isEmpty {
            batch.removeAll(keepingCapacity: batch.count <= 1_024)
            swap(&batch, &waitingForFlush)
        }
    }

    func takeBuffer() -> ByteBuffer {
        guard var buffer = spareBuffers.popLast() else {
            return ByteBufferAllocator().buffer(capacity: Self.bufferBytes)
        }
        buffer.clear()
        return buffer
    }

    /// Keeps `buffer` for reuse. If the channel has not sent it yet, `takeBuffer` allocates new
    /// storage.
    func recycle(_ buffer: ByteBuffer) {
        if buffer.capacity <= Self.spareBufferBytesMax, spareBuffers.count < Self.groupSize {
            spareBuffers.append(buffer)
        }
    }

    // MARK: Connections

    func add(_ connection: any ServerConnection) {
        connections[ObjectIdentifier(connection)] = connection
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

    func drain() {
        isDraining = true
        for connection in Array(connections.values) { connection.drain() }
    }

    func cutAll() {
        for connection in Array(connections.values) { connection.closeNow() }
    }
}

extension Error {
    /// Whether the socket has failed. NIO closes the channel by itself after it has reported the
    /// error. Closing it earlier would send a close_notify that cannot arrive.
    var isSocketError: Bool { self is IOError }
}
