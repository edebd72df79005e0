//  Asks the kernel who is at the other end of a Unix socket.

import Glibc
import NIOCore

extension Channel {
    /// The ID of the user who listens at the other end; `nil` unless the channel is a connected
    /// Unix socket. Call it on the event loop.
    var peerUser: UInt32? {
        // Linux's `struct ucred`: the process, the user and the group.
        var credentials = [UInt32](repeating: .max, count: 3)
        var size = socklen_t(credentials.count * MemoryLayout<UInt32>.size)
        let socket = self as? any NIOTransportAccessibleChannelCore<CInt>
        let result = try? socket?.withUnsafeTransport {
            getsockopt($0, SOL_SOCKET, SO_PEERCRED, &credentials, &size)
        }
        return result == 0 && credentials[1] != .max ? credentials[1] : nil
    }
}
