//  Distinguishes a slow TCP connection from a stalled one.

import Glibc
package import NIOCore

extension Channel {
    /// The number of bytes that the other end has acknowledged since the connection was opened. It
    /// is 0 unless the channel is an open TCP connection. Call it on the event loop.
    ///
    /// Completed writes would show progress much later: the kernel accepts more data only when a
    /// third of its buffer is free, which takes ten seconds at 1 Mbit/s.
    package var acknowledgedBytes: UInt64 {
        tcpInfo(at: 120, as: UInt64.self) ?? 0
    }

    /// The kernel's estimate of the round-trip time; `nil` unless the channel is an open TCP
    /// connection. Call it on the event loop.
    package var roundTrip: TimeAmount? {
        tcpInfo(at: 68, as: UInt32.self).map { .microseconds(Int64($0)) }
    }

    /// Reads a field of Linux's `struct tcp_info`, which is longer than that of glibc.
    private func tcpInfo<Field>(at offset: Int, as type: Field.Type) -> Field? {
        var info = [UInt64](repeating: 0, count: 16)
        var size = socklen_t(info.count * MemoryLayout<UInt64>.size)
        let socket = self as? any NIOTransportAccessibleChannelCore<CInt>
        let result = try? socket?.withUnsafeTransport {
            getsockopt($0, CInt(IPPROTO_TCP), TCP_INFO, &info, &size)
        }
        return result == 0
            ? info.withUnsafeBytes { $0.load(fromByteOffset: offset, as: type) } : nil
    }
}
