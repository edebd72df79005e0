//  Listeners on the reserved ports.

import EtcdConfig
import EtcdNet
import Logging
import RuntimeCore

/// The listeners of one kind (client, peer or metrics).
struct Listeners: Sendable {
    /// Whether a listener accepts TLS and plain text.
    struct Manners: Sendable {
        let speaksTLS: Bool
        let speaksPlainText: Bool

        init(_ settings: ListenerSettings) {
            speaksTLS = settings.tls != nil
            speaksPlainText = settings.tls?.acceptsPlainText ?? true
        }
    }

    /// The memory for unfinished requests on metrics listeners, which read no bodies.
    static let metricsHeldBytesMax = 32 << 20
    /// The same on peer listeners: the longest message, and the usual ones beside it.
    static let peerHeldBytesMax = Limits.peerMessageBytesMax + 64 << 20

    /// The same on client listeners: with the default size, 170 of the longest requests at once.
    static func clientHeldBytesMax(requestBytes: some BinaryInteger) -> Int {
        max(256 << 20, 64 * min(Int(clamping: requestBytes), 1 << 32))
    }

    let all: [Listener]
    /// In the order of `all`.
    let manners: [Manners]

    /// Starts a listener on each port. If one fails, closes all of them.
    ///
    /// - Parameters:
    ///   - settings: the connection limit applies to all listeners together; each gets an equal
    ///     share.
    ///   - heldBytesMax: the memory for the unfinished requests of all connections. It does not
    ///     limit clients that have shown a trusted certificate.
    ///   - tls: returns the TLS settings for a listener with these schemes.
    static func open(
        _ ports: [ReservedPorts.Port], loops: EventLoops, settings: ListenerSettings,
        heldBytesMax: Int, tls: ([ConfigURL.Scheme]) -> ListenerTLS?, handler: any HTTPHandler,
        what: String,
        logger: Logger
    ) async throws -> Listeners {
        var all: [Listener] = []
        var manners: [Manners] = []
        var settings = settings.shared(by: ports.count)
        let budget = RequestBudget(bytesMax: heldBytesMax) { count, client in
            logger.warning(
                "dropped unfinished requests that stalled or held too much memory",
                metadata: [
                    "listener": "\(what)", "connections": "\(count)", "remote-addr": "\(client)",
                ])
        }
        do {
            for port in ports {
                settings.tls = tls(port.schemes)
                settings.budget = settings.tls?.authenticatesAll == true ? nil : budget
                manners.append(Manners(settings))
                all.append(
                    try await Listener.open(
                        port.socket, loops: loops, settings: settings, handler: handler))
            }
        } catch {
            for listener in all { await listener.drain(graceMilliseconds: 0) }
            throw error
        }
        for listener in all {
            logger.info(
                "listening for \(what) traffic", metadata: ["address": "\(listener.localAddress)"])
        }
        return Listeners(all: all, manners: manners)
    }

    /// For listeners with `startsClosed`.
    func startAccepting() { for listener in all { listener.startAccepting() } }

    func stopAccepting() async { for listener in all { await listener.stopAccepting() } }

    func startDraining() { for listener in all { listener.startDraining() } }

    /// Drains all listeners concurrently, so that the grace period applies once.
    func drain(graceMilliseconds: UInt64) async {
        await withTaskGroup(of: Void.self) { group in
            for listener in all {
                group.addTask { await listener.drain(graceMilliseconds: graceMilliseconds) }
            }
        }
    }
}
