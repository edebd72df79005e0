//  Listeners on the reserved ports.

package import EtcdConfig
package import EtcdHTTPServer
package import EtcdNet
package import Logging
import RuntimeCore

/// The listeners of one kind (client, peer or metrics).
package struct Listeners: Sendable {
    /// The limit of memory for unfinished requests on metrics listeners, which read no bodies.
    package static let metricsHeldBytesMax = 32 << 20
    /// The limit of memory for unfinished requests on peer listeners: enough for one message of the
    /// maximum size, plus ordinary traffic.
    package static let peerHeldBytesMax = Limits.peerMessageBytesMax + 64 << 20

    /// Returns the limit of memory for unfinished requests on client listeners. With the default
    /// `--max-request-bytes`, it holds 170 requests of the maximum size.
    package static func clientHeldBytesMax(requestBytes: some BinaryInteger) -> Int {
        max(256 << 20, 64 * min(Int(clamping: requestBytes), 1 << 32))
    }

    package let all: [Listener]
    /// The TLS settings of each listener in `all`; `nil` for plain text.
    package let tls: [ListenerTLS?]

    /// Starts a listener on each port. If one fails, closes all of them.
    ///
    /// - Parameters:
    ///   - settings: the connection limit applies to all listeners together.
    ///   - heldBytesMax: the memory for the unfinished requests of all connections. It does not
    ///     limit clients that have shown a trusted certificate.
    ///   - tls: returns the TLS settings for a listener with these schemes.
    ///   - what: the kind of traffic, such as `peer`, for the log.
    package static func open(
        _ ports: [ReservedPorts.Port], loops: EventLoops, settings: ListenerSettings,
        heldBytesMax: Int, tls: ([ConfigURL.Scheme]) -> ListenerTLS?, handler: any HTTPHandler,
        what: String, logger: Logger
    ) async throws -> Listeners {
        var all: [Listener] = []
        var allTLS: [ListenerTLS?] = []
        var settings = settings.shared(by: ports.count, loops: loops)
        settings.origins.onRejection = { reason, client in
            logger.warning(
                "rejected the request of a web page",
                metadata: ["listener": "\(what)", "remote-addr": "\(client)", "error": "\(reason)"])
        }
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
                allTLS.append(settings.tls)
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
        return Listeners(all: all, tls: allTLS)
    }

    package func stopAccepting() async { for listener in all { await listener.stopAccepting() } }

    /// Tells the clients of open connections to connect elsewhere.
    package func startDraining() { for listener in all { listener.startDraining() } }

    /// Drains all listeners concurrently, so that the grace period applies once.
    package func drain(graceMilliseconds: UInt64) async {
        await withTaskGroup(of: Void.self) { group in
            for listener in all {
                group.addTask { await listener.drain(graceMilliseconds: graceMilliseconds) }
            }
        }
    }
}
