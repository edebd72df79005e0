//  Logs failed TLS handshakes in etcd's format, at a limited rate.

package import EtcdHTTPServer
import EtcdNet
package import Logging
import RuntimeCore

/// Counts failed TLS handshakes, and logs at most 100 in ten seconds. Callable from any thread.
package final class TLSRejectionLog: Sendable {
    /// The maximum number of lines per period; further ones are counted.
    private static let linesMax = 100
    private static let period = Duration.seconds(10)

    private struct State {
        var begin: ContinuousClock.Instant
        var lines = 0
        var dropped = 0
        var failures: [String: Int] = [:]
    }

    private let logger: Logger
    private let state = Locked(State(begin: .now))

    package init(logger: Logger) { self.logger = logger }

    /// Returns how many handshakes have failed on one side, logged or not.
    package func count(side: String) -> Int { state.withLock { $0.failures[side] ?? 0 } }

    /// Logs one failed handshake, unless the limit is reached.
    ///
    /// - Parameter side: `client` or `peer`.
    package func note(_ rejection: TLSRejection, side: String) {
        // TCP health checks regularly disconnect without a handshake, which is no reason to warn.
        let level: Logger.Level = rejection.isEndOfInput ? .debug : .warning
        if !rejection.isEndOfInput { state.withLock { $0.failures[side, default: 0] += 1 } }
        guard level >= logger.logLevel, let dropped = admit() else { return }
        var metadata: Logger.Metadata = [
            "remote-addr": "\(rejection.remoteAddress)", "server-name": "",
            "error": "\(rejection.reason)",
        ]
        if let names = rejection.names {
            metadata["ip-addresses"] = .array(names.addresses.map { .string($0) })
            metadata["dns-names"] = .array(names.dnsNames.map { .string($0) })
        }
        if dropped > 0 { metadata["not-logged-before"] = "\(dropped)" }
        logger.log(level: level, "rejected connection on \(side) endpoint", metadata: metadata)
    }

    /// Returns the number of rejections dropped since the last line, or `nil` if this one must be
    /// dropped, too.
    private func admit() -> Int? {
        state.withLock { state in
            let now = ContinuousClock.now
            if now - state.begin >= Self.period {
                state.begin = now
                state.lines = 0
            }
            guard state.lines < Self.linesMax else {
                state.dropped += 1
                return nil
            }
            state.lines += 1
            defer { state.dropped = 0 }
            return state.dropped
        }
    }
}
