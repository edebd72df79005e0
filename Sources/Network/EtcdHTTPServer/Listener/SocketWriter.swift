//  Writes directly to the socket of a connection. This bypasses NIO's write queue, which would take
//  7 % of the time of a small gRPC call.

import Glibc
import NIOCore

/// A writer for a channel whose pipeline does not change outgoing bytes, so not for TLS. All output
/// of the channel must pass through this object. Use on the channel's event loop only.
final class SocketWriter {
    private let socket: any NIOTransportAccessibleChannelCore<CInt>
    /// The number of writes in NIO's queue. While there are any, later writes must use that queue,
    /// too, to keep their order.
    private var queuedWrites = 0

    /// `nil` if the channel has no socket.
    init?(_ channel: any Channel) {
        guard let socket = channel as? any NIOTransportAccessibleChannelCore<CInt> else {
            return nil
        }
        self.socket = socket
    }

    /// Writes `buffer` to the socket. The bytes that the socket does not accept immediately go to
    /// NIO's queue, and NIO also handles all errors.
    func write(_ buffer: ByteBuffer, orQueueIn context: ChannelHandlerContext) {
        let sent = queuedWrites == 0 ? send(buffer) : 0
        if sent == buffer.readableBytes { return }
        var rest = buffer
        rest.moveReaderIndex(forwardBy: sent)
        queue(rest, in: context)
        context.flush()
    }

    /// Adds `buffer` to NIO's queue, which sends it with others at the next flush of `context`.
    func queue(_ buffer: ByteBuffer, in context: ChannelHandlerContext) {
        queuedWrites += 1
        context.write(NIOAny(buffer)).assumeIsolated().whenComplete { _ in
            self.queuedWrites -= 1
        }
    }

    /// Returns the number of bytes sent. NIO lends the descriptor only while the channel is open.
    private func send(_ buffer: ByteBuffer) -> Int {
        let result = try? socket.withUnsafeTransport { descriptor in
            buffer.withUnsafeReadableBytes {
                Glibc.send(descriptor, $0.baseAddress, $0.count, CInt(MSG_NOSIGNAL))
            }
        }
        return max(0, result ?? 0)
    }
}
