//  Listeners on the reserved ports.

package import EtcdConfig
package import EtcdHTTPServer
package import EtcdNet
package import Logging
import NIOCore
package import RuntimeCore
import RuntimePosix

/// The listeners of one kind (client, peer or metrics).
package struct Listeners: Sendable {
    /// The memory that the connections of the listeners may hold together.
    package enum Memory {
        /// The budget of the process's clients.
        case clients(MemoryBudget)
        /// Room for one message of the maximum size, if the memory permits. It is apart from the
        /// clients' budget, and does not limit peers that have shown a trusted certificate.
        case peers
        /// A share apart from the clients' budget, so that no load of clients stops health checks.
        case metrics

        /// Connections are closed at twice the limit of a budget.
        fileprivate func makeBudget() -> MemoryBudget {
            switch self {
            case .clients(let budget): budget
            case .peers:
                // Real peers hold only the entries in flight, which have a share.
                MemoryBudget(
                    limit: min(
                        (Limits.peerMessageBytesMax + 64 << 20) / 2,
                        AvailableMemory.shares().memoryBytes / 8))
            case .metrics:
                MemoryBudget(
                    limit: max(Limits.batchBytesMin, AvailableMemory.shares().metricsBytes / 2))
            }
        }
    }

    package let all: [Listener]
    /// The TLS settings of each listener in `all`; `nil` for plain text.
    package let tls: [ListenerTLS?]

    /// Starts a listener on each port. If one fails, closes all of them.
    ///
    /// - Parameters:
    ///   - settings: the connection limit applies to all listeners together.
    ///   - tls: returns the TLS settings for a listener with these schemes.
    ///   - what: the kind of traffic, such as `peer`, for the log.
    package static func open(
        _ ports: [ReservedPorts.Port], loops: EventLoops, settings: ListenerSettings,
        memory: Memory, tls: ([ConfigURL.Scheme]) -> ListenerTLS?, handler: any HTTPHandler,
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
        let budget = memory.makeBudget()
        switch memory {
        case .clients: settings.servesClients = true
        case .metrics: settings.closesIdleWhenFull = true
        case .peers:
            settings.closesIdleWhenFull = true
            settings.movesStreams = true
            settings.silenceTimeout = .milliseconds(Int64(Limits.peerStreamTimeoutMilliseconds))
        }
        settings.onMemoryReport = { log($0, of: budget, what: what, to: logger) }
        settings.onDroppedRequests = { count, client in
            logger.warning(
                "dropped unfinished requests that stalled",
                metadata: [
                    "listener": "\(what)", "connections": "\(count)", "remote-addr": "\(client)",
                ])
        }
        do {
            for port in ports {
                settings.tls = tls(port.schemes)
                settings.budget = budget
                if case .peers = memory, !settings.admitsStrangers {
                    settings.budget = MemoryBudget()
                }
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

    private static func log(
        _ report: MemoryBudget.Report, of budget: MemoryBudget, what: String, to logger: Logger
    ) {
        var metadata: Logger.Metadata = [
            "listener": "\(what)", "used-bytes": "\(budget.usedBytes)",
            "budget-bytes": "\(budget.limit)",
        ]
        switch report {
        case .shortage(let largest):
            let holders = largest.map { "\($0.client) (\($0.bytes) bytes)" }
            metadata["largest-holders"] = "\(holders.joined(separator: ", "))"
            logger.warning(
                "clients have used up the memory budget; large requests wait", metadata: metadata)
        case .evictions(let count, let reason, let first):
            metadata["connections"] = "\(count)"
            metadata["reason"] = "\(reason.rawValue)"
            metadata["remote-addr"] = "\(first.client)"
            metadata["held-bytes"] = "\(first.bytes)"
            logger.warning("evicted client connections", metadata: metadata)
        }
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
