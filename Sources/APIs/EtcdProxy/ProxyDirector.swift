//  The client URLs of members to which a proxy forwards requests.

package import Logging
package import NIOCore
import RuntimeCore

/// The endpoints of a proxy, in random order. Failed ones are tried last for some time. Safe to use
/// from any thread.
package final class ProxyDirector: Sendable {
    package struct Endpoint: Sendable, Hashable {
        /// The client URL of a member, such as `http://127.0.0.1:2379`.
        package let origin: String
        /// Distinguishes this endpoint from one with the same origin in an earlier list, so that a
        /// failure of the old endpoint does not count for the new one.
        fileprivate let id: Int
    }

    private struct State {
        var endpoints: [Endpoint] = []
        var unavailable: Set<Int> = []
        var nextID = 0
    }

    private let state = Locked(State())
    private let failureWait: TimeAmount
    private let timers: any EventLoop
    private let logger: Logger

    /// - Parameters:
    ///   - failureWait: how long a failed endpoint is tried last.
    ///   - timers: the event loop that schedules the end of that time.
    package init(failureWait: TimeAmount, timers: any EventLoop, logger: Logger) {
        self.failureWait = failureWait
        self.timers = timers
        self.logger = logger
    }

    /// The endpoints that have not failed recently.
    package var available: [Endpoint] {
        state.withLock { state in
            state.endpoints.filter { !state.unavailable.contains($0.id) }
        }
    }

    /// All endpoints, in the order in which they are to be tried. The failed ones come last. They
    /// may work again, as after a rolling restart.
    var candidates: [Endpoint] {
        state.withLock { state in
            let failed = state.unavailable
            return state.endpoints.filter { !failed.contains($0.id) }
                + state.endpoints.filter { failed.contains($0.id) }
        }
    }

    /// Replaces the endpoints. Shuffles them, so that proxies do not all use the same one.
    package func replace(_ origins: [String]) {
        let shuffled = origins.shuffled()
        state.withLock { state in
            state.endpoints = shuffled.map { origin in
                defer { state.nextID += 1 }
                return Endpoint(origin: origin, id: state.nextID)
            }
            state.unavailable = []
        }
    }

    /// Marks an endpoint as failed, so that it is tried last for `failureWait`.
    package func failed(_ endpoint: Endpoint) {
        let isNew = state.withLock { state in
            state.endpoints.contains(endpoint) && state.unavailable.insert(endpoint.id).inserted
        }
        guard isNew else { return }
        logger.info(
            "marked endpoint unavailable", metadata: ["endpoint": "\(endpoint.origin)"])
        timers.scheduleTask(in: failureWait) { self.retry(endpoint) }
    }

    private func retry(_ endpoint: Endpoint) {
        guard state.withLock({ $0.unavailable.remove(endpoint.id) }) != nil else { return }
        logger.info(
            "marked endpoint available, to retest connectivity",
            metadata: ["endpoint": "\(endpoint.origin)"])
    }
}
