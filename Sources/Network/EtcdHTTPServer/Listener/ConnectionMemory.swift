//  Counts the buffers of a connection against the memory budget, and notices a stalled client.

import EtcdNet
import NIOCore
import NIOSSL
import RuntimeCore

/// The memory of one HTTP/1.1, WebSocket or HTTP/2 connection, apart from reservations and long
/// responses. Use on its event loop only.
final class ConnectionMemory {
    // What the libraries and the handlers take for an idle connection.
    static let socketBytes = 4 << 10
    static let tlsBytes = 16 << 10
    static let http2Bytes = 16 << 10
    /// An unfinished handshake takes about 50 KiB, and a hostile one up to three times as much.
    static let handshakeBytes = 96 << 10
    /// The memory of a request without its fields and body.
    static let requestBytes = 2 << 10
    /// The size that is reserved for a large request which does not state its length.
    static let unstatedRequestBytes = 2 << 20
    /// An HTTP body is held twice: as it has arrived, and as its handler has decoded it.
    static let bodyCopies = 2
    /// The budget learns of changes in such steps, so that a small request touches nothing that
    /// event loops share.
    private static let stepBytes = 8 << 10

    let client: ClientMemory
    /// The memory of the streams and requests that no reservation covers.
    var heldBytes = 0 {
        didSet { count(heldBytes, before: oldValue, .connections) }
    }
    /// The memory of the output that the socket has not accepted.
    var outputBytes = 0 {
        didSet { count(outputBytes, before: oldValue, .responses) }
    }
    /// The bytes of requests and responses so far.
    var transferredBytes = 0
    private var progress = StallTimer()

    init(_ client: ClientMemory) { self.client = client }

    deinit {
        count(0, before: heldBytes, .connections)
        count(0, before: outputBytes, .responses)
    }

    /// The unsent bytes at which a response stops being writable.
    var highWater: Int { client.budget.bufferBytes(for: .responses) }

    private func count(_ bytes: Int, before: Int, _ kind: MemoryBudget.Kind) {
        let steps = bytes / Self.stepBytes - before / Self.stepBytes
        if steps != 0 { client.add(steps * Self.stepBytes, kind) }
    }

    /// Updates `ClientMemory.isStalled`. Call it once a second.
    ///
    /// - Parameter awaitsClient: whether only the client can end a request or a response.
    func checkProgress(of channel: any Channel, awaitsClient: Bool) {
        client.isStalled = progress.tick(
            bytes: awaitsClient ? transferredBytes + Int(channel.acknowledgedBytes) : nil,
            reservedBytes: client.bytes(of: .requests))
    }
}

/// Notices a transfer without progress. It counts ticks instead of elapsed time, so that no client
/// stalls because this process was paused.
struct StallTimer {
    private static let stallSeconds = 3

    private var lastBytes = 0
    private var seconds = 0

    /// Returns whether the transfer has stalled. Call it once a second.
    ///
    /// - Parameters:
    ///   - bytes: the bytes so far; `nil` if the transfer does not wait for its client.
    ///   - reservedBytes: the memory for announced requests, which a trickle must not keep.
    mutating func tick(bytes: Int?, reservedBytes: Int) -> Bool {
        let needed = max(UnfinishedRequests.progressBytes, reservedBytes / 64)
        if let bytes, abs(bytes - lastBytes) < needed {
            seconds += 1
        } else {
            lastBytes = bytes ?? lastBytes
            seconds = 0
        }
        return seconds >= Self.stallSeconds
    }
}

extension ListenerLoop {
    /// Opens the account of an accepted connection, which lasts until the channel has closed.
    func openAccount(of channel: any Channel) -> ClientMemory {
        let budget = settings.budget
        let memory = budget.open(client: channel.remoteAddress?.endpointText ?? "") {
            channel.eventLoop.execute { channel.closeAbruptly() }
        }
        charge(ConnectionMemory.socketBytes, to: memory, untilCloseOf: channel)
        channel.closeFuture.whenComplete { _ in budget.closed(memory) }
        return memory
    }

    /// Counts the fixed memory of a client's connection. Other listeners have few connections.
    func charge(_ bytes: Int, to memory: ClientMemory, untilCloseOf channel: any Channel) {
        guard settings.servesClients else { return }
        memory.add(bytes, .connections)
        channel.closeFuture.whenComplete { _ in memory.add(-bytes, .connections) }
    }
}

extension Channel {
    /// Closes the socket at once. The TLS handler would first wait for the client's close_notify,
    /// and go on delivering requests meanwhile. Call it on the event loop.
    func closeAbruptly() {
        let handlers = pipeline.syncOperations
        let tls =
            (try? handlers.context(handlerType: NIOSSLServerHandler.self))
            ?? (try? handlers.context(handlerType: MovableTLSHandler.self))
        if let tls { tls.close(promise: nil) } else { close(promise: nil) }
    }
}
