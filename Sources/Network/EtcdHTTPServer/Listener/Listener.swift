//  A listening socket and its connections, which are distributed over all event loops.

package import EtcdNet
import Glibc
package import NIOCore
import NIOPosix
import RuntimeCore

/// A listening socket that accepts and serves connections. Usable from any thread.
package final class Listener: Sendable {
    /// `ip:port` as the kernel assigned it, or the path of the socket file.
    package let localAddress: String
    /// The TCP port; `nil` for a socket file.
    package let port: Int?

    private let channel: any Channel
    private let limiter: NIOLoopBound<ConnectionLimiter>
    private let connections: ConnectionTable
    /// The socket file to delete when closing.
    private let ownedPath: String?

    private init(
        channel: any Channel, limiter: NIOLoopBound<ConnectionLimiter>,
        connections: ConnectionTable,
        ownedPath: String?
    ) {
        self.channel = channel
        self.limiter = limiter
        self.connections = connections
        self.ownedPath = ownedPath
        localAddress = channel.localAddress?.endpointText ?? ""
        port = channel.localAddress?.port
    }

    /// Binds and starts accepting. Throws `ListenError`.
    package static func bind(
        _ address: ListenAddress, loops: EventLoops,
        settings: ListenerSettings = ListenerSettings(), handler: any HTTPHandler
    ) async throws -> Listener {
        try await open(BoundSocket(address), loops: loops, settings: settings, handler: handler)
    }

    /// Takes ownership of `socket` and starts accepting. Throws `ListenError`.
    package static func open(
        _ socket: BoundSocket, loops: EventLoops,
        settings: ListenerSettings = ListenerSettings(), handler: any HTTPHandler
    ) async throws -> Listener {
        try await open(socket, loops, settings) { channel, loop in
            try addFirstHandler(
                to: channel.pipeline.syncOperations, loop: loop, handler: handler)
        }
    }

    /// Binds and starts accepting for other protocols than HTTP. `serve` adds the handlers of a
    /// connection to its pipeline. It is called on the connection's event loop before the first
    /// read.
    package static func bind(
        _ address: ListenAddress, loops: EventLoops, maxConnections: Int,
        serve: @escaping @Sendable (any Channel) throws -> Void
    ) async throws -> Listener {
        try await open(
            BoundSocket(address), loops, ListenerSettings(maxConnections: maxConnections)
        ) { channel, _ in try serve(channel) }
    }

    private typealias Initializer = @Sendable (any Channel, ListenerLoop) throws -> Void

    private static func open(
        _ socket: BoundSocket, _ loops: EventLoops, _ settings: ListenerSettings,
        serve: @escaping Initializer
    ) async throws -> Listener {
        // A single connection also uses this loop, which avoids a thread switch.
        let acceptLoop = loops.all[0]
        let table = ConnectionTable(loops: loops, settings: settings)
        let limiter = try await acceptLoop.submit {
            NIOLoopBound(
                ConnectionLimiter(
                    maxConnections: settings.maxConnections, shared: settings.sharedConnections,
                    balancer: ConnectionBalancer(loops),
                    makeRoom: { table.forEach { $0.makeRoom() } },
                    isBusy: { table.shared.hasHandshakeBacklog }),
                eventLoop: acceptLoop)
        }.get()
        var bootstrap = ServerBootstrap(
            group: acceptLoop, childGroup: loops.group
        )
        .serverChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandler(limiter.value)
            }
        }
        .childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try setOptions(of: channel, settings)
                try serve(channel, table.loop(of: channel))
            }
        }
        if TCPOptions.areSupported(by: socket.descriptor) {
            bootstrap = bootstrap.withTCPOptions()
            if settings.servesClients { TCPOptions.limitUnsentBytes(of: socket.descriptor) }
        }
        let channel: any Channel
        do {
            channel = try await bootstrap.withBoundSocket(socket.descriptor).get()
        } catch {
            throw ListenError(error, of: socket.address)
        }
        // NIO has set its own backlog, which a burst of connections exceeds.
        try socket.listen()
        return Listener(
            channel: channel, limiter: limiter, connections: table, ownedPath: socket.ownedPath)
    }

    /// Sets the options of an accepted connection, on its event loop. With `childChannelOption` NIO
    /// would create a future for each of them.
    private static func setOptions(of channel: any Channel, _ settings: ListenerSettings) throws {
        guard let options = channel.syncOptions else { return }
        try options.setOption(.allowRemoteHalfClosure, value: true)
        // One read per event loop iteration, for fairness between connections.
        try options.setOption(.maxMessagesPerRead, value: 1)
        try options.setOption(
            .recvAllocator,
            value: AdaptiveRecvByteBufferAllocator(
                minimum: 64, initial: 2_048, maximum: settings.readBytesMax))
        let high =
            settings.servesClients
            ? HTTPServerLimits.clientHighWater : HTTPServerLimits.outputHighWater
        try options.setOption(.writeBufferWaterMark, value: .init(low: high / 4, high: high))
    }

    // MARK: Ending

    /// Closes the listening socket. Open connections continue. Idempotent.
    package func stopAccepting() async {
        try? await channel.close().get()
        if let ownedPath { unlink(ownedPath) }
    }

    /// Closes idle connections immediately and others after their responses. Idempotent.
    package func startDraining() { connections.forEach { $0.drain() } }

    /// Stops accepting, drains the connections, and closes the remaining ones after the grace
    /// period. Returns when all are closed.
    package func drain(graceMilliseconds: UInt64) async {
        await stopAccepting()
        startDraining()
        await waitUntilEmpty(within: .milliseconds(Int64(clamping: graceMilliseconds)))
        connections.forEach { $0.closeAll() }
        await waitUntilEmpty(within: .seconds(1))
    }

    /// Returns when no connection is open, or after `limit`.
    func waitUntilEmpty(within limit: TimeAmount) async {
        let loop = channel.eventLoop
        let done = loop.makePromise(of: Void.self)
        let limiter = limiter
        loop.execute {
            let timer = loop.scheduleTask(in: limit) { done.succeed() }
            limiter.value.notifyWhenEmpty {
                timer.cancel()
                done.succeed()
            }
        }
        try? await done.futureResult.get()
    }
}

/// The listener's state on each event loop.
private struct ConnectionTable: Sendable {
    private let entries: [(loop: any EventLoop, state: NIOLoopBoundBox<ListenerLoop?>)]
    private let settings: ListenerSettings
    let shared: SharedListenerLimits

    init(loops: EventLoops, settings: ListenerSettings) {
        self.settings = settings
        let memory = MemoryShares(
            memoryBytes: settings.memoryBytes > 0 ? settings.memoryBytes : .max)
        shared = SharedListenerLimits(
            loopCount: loops.all.count,
            handshakesMax: TLSHandshakeQueue.countMax(memoryBytes: settings.memoryBytes),
            spareBytesMax: memory.spareBufferBytes)
        entries = loops.all.map {
            ($0, NIOLoopBoundBox.makeEmptyBox(valueType: ListenerLoop.self, eventLoop: $0))
        }
    }

    /// Returns the listener's state on the event loop of `channel`. Call it on that loop.
    func loop(of channel: any Channel) -> ListenerLoop {
        guard let entry = entries.first(where: { $0.loop === channel.eventLoop }) else {
            return ListenerLoop(eventLoop: channel.eventLoop, settings: settings)
        }
        return state(of: entry)
    }

    private func state(
        of entry: (loop: any EventLoop, state: NIOLoopBoundBox<ListenerLoop?>)
    ) -> ListenerLoop {
        if let present = entry.state.value { return present }
        let made = ListenerLoop(eventLoop: entry.loop, settings: settings, shared: shared)
        entry.state.value = made
        return made
    }

    /// Schedules `body` on every event loop.
    func forEach(_ body: @escaping @Sendable (ListenerLoop) -> Void) {
        for entry in entries {
            entry.loop.execute { body(state(of: entry)) }
        }
    }
}

/// Adds the HTTP handlers to the pipeline of a channel that no `Listener` has accepted. Call it on
/// the channel's event loop.
package func serve(
    _ channel: any Channel, settings: ListenerSettings = ListenerSettings(),
    handler: any HTTPHandler
) throws {
    let loop = ListenerLoop(eventLoop: channel.eventLoop, settings: settings)
    try addFirstHandler(to: channel.pipeline.syncOperations, loop: loop, handler: handler)
}

private func addFirstHandler(
    to pipeline: ChannelPipeline.SynchronousOperations, loop: ListenerLoop,
    handler: any HTTPHandler
) throws {
    if let tls = loop.settings.tls, !tls.acceptsPlainText {
        let handshake = TLSHandshake(loop: loop, handler: handler, tls: tls)
        try TLSHandshake.install(in: pipeline, position: .last, handshake)
    } else {
        try pipeline.addHandler(ProtocolDetector(loop: loop, handler: handler))
    }
}
