//  The destinations of a request body while it arrives.

import NIOCore

/// Why a streamed request body ended early.
package enum HTTPBodyError: Error, Sendable, Equatable {
    case connectionClosed
    case malformed
}

/// The destination of the body of an HTTP/1.1 request.
enum HTTP1BodyTarget {
    /// Collects the body for `HTTPHandler.handle`.
    case collector(HTTP1BodyCollector)
    case sink(any HTTPBodySink)
    /// Discards the body. `allowance` bytes may follow before the connection has to close.
    case discarding(allowance: Int)

    func fail(_ error: HTTPBodyError) {
        if case .sink(let sink) = self { sink.fail(error) }
    }
}

/// Collects the parts of a body. Use on its event loop only.
final class HTTP1BodyCollector {
    let head: HTTPRequestHead
    let exchange: HTTP1Exchange
    let maximum: Int
    private(set) var body = ByteBuffer()

    init(head: HTTPRequestHead, exchange: HTTP1Exchange, maximum: Int, announced: Int?) {
        self.head = head
        self.exchange = exchange
        self.maximum = maximum
        announcedBytes = announced ?? 0
    }

    private let announcedBytes: Int

    /// Returns false if the body is longer than allowed.
    func append(_ part: ByteBuffer) -> Bool {
        guard body.readableBytes + part.readableBytes <= maximum else { return false }
        if body.readableBytes == 0 {
            body = part
            let missing = announcedBytes - part.readableBytes
            // Reserves memory for the rest, but only a limited amount, since Content-Length may be
            // false.
            if missing > 0 {
                body.reserveCapacity(
                    minimumWritableBytes: min(missing, HTTPServerLimits.bodyReserveMax))
            }
        } else {
            body.writeImmutableBuffer(part)
        }
        return true
    }
}
