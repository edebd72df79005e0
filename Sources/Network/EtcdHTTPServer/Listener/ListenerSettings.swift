//  Settings and errors of listeners.

package import EtcdTLS
import Glibc
package import NIOCore
package import RuntimeCore
import RuntimePosix

/// The settings of one `Listener`.
package struct ListenerSettings: Sendable {
    /// Maximum open connections; further ones wait in the kernel's accept queue.
    package var maxConnections: Int
    /// Room for connections beyond `maxConnections`, which other listeners use, too.
    package var sharedConnections: SharedConnections?
    /// The memory with which the limit of unfinished TLS handshakes grows; 0 for the lowest limit.
    package var memoryBytes = 0
    /// Timeout for the rest of a request head after its first bytes.
    package var headerTimeout: TimeAmount
    package var http2 = HTTP2Settings()
    /// The TLS settings; `nil` if the listener serves only plain text.
    package var tls: ListenerTLS?
    /// The time within which a new connection must send its first bytes; `nil` for no limit.
    package var silenceTimeout: TimeAmount?
    /// Whether idle connections are closed while the listener has no room for new ones.
    package var closesIdleWhenFull = false
    /// Whether `HTTPResponder.moveStream` works behind TLS.
    package var movesStreams = false
    /// The web pages that may use the listener. By default, only pages that it serves itself.
    package var origins = CORSPolicy()
    /// The memory of all connections, which other listeners may use, too.
    package var budget = MemoryBudget()
    /// Whether the listener may have thousands of connections. They then get small socket buffers,
    /// and their large requests wait for room in `budget`.
    package var servesClients = false
    /// Returns whether readers keep too many old pages of the database. Called on event loops.
    package var keepsTooManyPages: @Sendable () -> Bool = { false }
    /// Receives the reports of `budget` on event loops, and must not block.
    package var onMemoryReport: @Sendable (MemoryBudget.Report) -> Void = { _ in }
    /// Receives the number of connections whose unfinished requests have timed out, and the address
    /// of one. Each event loop calls it at most twice a second. It must not block.
    package var onDroppedRequests: @Sendable (_ count: Int, _ client: String) -> Void = { _, _ in }
    /// The most bytes that one event loop iteration reads from a connection before it serves the
    /// other connections.
    package var readBytesMax = 64 << 10

    /// Whether clients without a trusted certificate can send requests.
    package var admitsStrangers: Bool { tls?.authenticatesAll != true }

    package init(
        maxConnections: Int = .max,
        headerTimeoutMilliseconds: UInt64 = Limits.httpHeaderTimeoutMilliseconds
    ) {
        self.maxConnections = max(1, maxConnections)
        headerTimeout = .milliseconds(Int64(clamping: headerTimeoutMilliseconds))
    }
}

/// TLS settings of a listener.
package struct ListenerTLS: Sendable {
    package var context: TLSContext
    /// Whether the port also serves plain text, which is detected by the first byte.
    package var acceptsPlainText = false
    /// Whether a client's certificate must be valid for the client's address.
    package var checksSourceAddress = false
    /// Whether handlers receive the common name of the client's certificate, as a user name.
    package var identifiesUsers = false
    /// Called on event loops for each connection that fails during the TLS handshake.
    package var rejected: @Sendable (TLSRejection) -> Void
    /// Called on event loops for each accepted certificate. Returns what to call when its
    /// connection has closed.
    package var accepted: (@Sendable (CertificateSummary) -> @Sendable () -> Void)?

    /// Whether only clients with a trusted certificate can send requests.
    package var authenticatesAll: Bool { context.options.verifiesClients && !acceptsPlainText }

    package init(context: TLSContext, rejected: @escaping @Sendable (TLSRejection) -> Void) {
        self.context = context
        self.rejected = rejected
    }
}

/// A connection that failed during the TLS handshake.
package struct TLSRejection: Sendable {
    package var remoteAddress: String
    /// Why the handshake failed, with Go's error text if there is one.
    package var reason: String
    /// The names in the client's certificate; `nil` if the client sent none or an invalid one.
    package var names: (addresses: [String], dnsNames: [String])?

    /// Whether the client closed the connection before the end of the handshake.
    package var isEndOfInput: Bool { reason == TLSFailure.end }
}

/// Why listening on an address failed.
package struct ListenError: AdvisableError, Sendable, CustomStringConvertible {
    /// The error as Go writes it: `listen tcp 127.0.0.1:2379: bind: address already in use`.
    package let description: String
    /// Set if the path of a Unix socket is on a read-only file system.
    package let adviceTopic: AdviceTopic?

    init(_ error: any Error, of address: ListenAddress) {
        let isReadOnly = (error as? IOError)?.errnoCode == EROFS
        adviceTopic = isReadOnly ? AdviceTopic(errno: EROFS, path: address.path ?? "") : nil
        var reason = "\(error)"
        if let error = error as? IOError {
            reason = "bind: " + String(cString: strerror(error.errnoCode)).lowercased()
        }
        let network = address.path == nil ? "tcp" : "unix"
        description = "listen \(network) \(address): \(reason)"
    }
}
