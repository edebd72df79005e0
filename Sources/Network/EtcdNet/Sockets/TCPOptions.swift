//  The options of all TCP sockets, both accepted and outgoing ones.

import Glibc
import NIOCore
package import NIOPosix

package enum TCPOptions {
    /// Idle time before the first TCP keep-alive probe, and interval between probes, in seconds
    /// (etcd's value). Probes detect a peer whose machine has failed.
    private static let probeSeconds: SocketOptionValue = 30

    static let all: [(option: ChannelOptions.Types.SocketOption, value: SocketOptionValue)] = [
        (.socketOption(.so_keepalive), 1),
        (.tcpOption(.tcp_nodelay), 1),
        (.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPIDLE)), probeSeconds),
        (.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPINTVL)), probeSeconds),
    ]

    package static let unsentBytesMax = 64 << 10

    /// Lets the kernel hold only `unsentBytesMax` that it cannot send yet, for each connection that
    /// a listening socket accepts. It would otherwise hold up to 4 MiB for a slow client, which
    /// count against the memory of the control group. The bytes in flight are not limited, so this
    /// does not slow down a distant client. A kernel without this option ignores it.
    package static func limitUnsentBytes(of descriptor: CInt) {
        var bytes = CInt(unsentBytesMax)
        setsockopt(
            descriptor, CInt(IPPROTO_TCP), TCP_NOTSENT_LOWAT, &bytes,
            socklen_t(MemoryLayout<CInt>.size))
    }

    /// Whether a bound socket supports these options: unix sockets do not.
    package static func areSupported(by descriptor: CInt) -> Bool {
        var address = sockaddr_storage()
        var size = socklen_t(MemoryLayout<sockaddr_storage>.size)
        let result = withUnsafeMutablePointer(to: &address) { storage in
            storage.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                getsockname(descriptor, $0, &size)
            }
        }
        let family = Int32(address.ss_family)
        return result == 0 && (family == AF_INET || family == AF_INET6)
    }
}

extension ClientBootstrap {
    /// Adds the options of `TCPOptions.all`. Do not use it for unix sockets.
    package func withTCPOptions() -> ClientBootstrap {
        TCPOptions.all.reduce(self) { $0.channelOption($1.option, value: $1.value) }
    }
}

extension ServerBootstrap {
    /// Adds the options of `TCPOptions.all` to the listening socket. On Linux, accepted sockets
    /// inherit them, which saves system calls for each connection.
    package func withTCPOptions() -> ServerBootstrap {
        TCPOptions.all.reduce(serverChannelOption(.socketOption(.so_reuseaddr), value: 1)) {
            $0.serverChannelOption($1.option, value: $1.value)
        }
    }
}
