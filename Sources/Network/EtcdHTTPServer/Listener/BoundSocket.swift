//  A bound socket that does not listen yet. With it, a member detects at startup that an address is
//  in use, before the member changes anything.

import Glibc
import NIOCore

/// A socket that is bound to an address. The caller must close it or pass it to a `Listener`.
package struct BoundSocket: Sendable {
    package let address: ListenAddress
    let descriptor: CInt
    /// The socket file to delete when closing.
    let ownedPath: String?

    /// Wraps a socket that systemd has bound. Closing it does not delete its socket file.
    package init(inherited descriptor: CInt) {
        address = .unix(path: "")
        self.descriptor = descriptor
        ownedPath = nil
    }

    /// Binds to `address`; connections are refused until `listen`. Blocks while resolving a host
    /// name.
    package init(_ address: ListenAddress) throws(ListenError) {
        self.address = address
        ownedPath = address.path
        do {
            descriptor = try Self.bind(address.resolved(), ownedPath)
        } catch {
            throw ListenError(error, of: address)
        }
    }

    private static func bind(_ place: SocketAddress, _ path: String?) throws -> CInt {
        let kind = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
        let descriptor = socket(place.protocol.rawValue, kind, 0)
        guard descriptor >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
        if let path {
            removeSocketFile(path)
        } else {
            // Permits an address that old connections still use.
            var isReused: CInt = 1
            let size = socklen_t(MemoryLayout<CInt>.size)
            setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &isReused, size)
            // As in Go, `::` includes IPv4, even if the host has set `net.ipv6.bindv6only`.
            var isOnlyIPv6: CInt = 0
            if place.protocol == .inet6 {
                setsockopt(descriptor, CInt(IPPROTO_IPV6), IPV6_V6ONLY, &isOnlyIPv6, size)
            }
        }
        let result = place.withSockAddr { Glibc.bind(descriptor, $0, socklen_t($1)) }
        guard result == 0 else {
            let reason = errno
            Glibc.close(descriptor)
            throw IOError(errnoCode: reason, reason: "bind")
        }
        return descriptor
    }

    /// Deletes the socket file that an earlier process has left at `path`, but no other kind of
    /// file. A socket file is recognized by the error ENXIO from `open`.
    private static func removeSocketFile(_ path: String) {
        let descriptor = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
        if descriptor >= 0 {
            Glibc.close(descriptor)
        } else if errno == ENXIO {
            unlink(path)
        }
    }

    /// Returns whether this socket is bound to the path or the port of `address`.
    ///
    /// - Parameter comparesHost: whether it must be bound to that very IP address.
    package func isBound(to address: ListenAddress, comparesHost: Bool) -> Bool {
        var storage = sockaddr_storage()
        var size = socklen_t(MemoryLayout<sockaddr_storage>.size)
        let own: SocketAddress? = withUnsafeMutableBytes(of: &storage) { bytes in
            let place = bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self)
            guard getsockname(descriptor, place, &size) == 0 else { return nil }
            return switch CInt(bytes.load(as: sa_family_t.self)) {
            case AF_INET: SocketAddress(bytes.load(as: sockaddr_in.self))
            case AF_INET6: SocketAddress(bytes.load(as: sockaddr_in6.self))
            case AF_UNIX: SocketAddress(bytes.load(as: sockaddr_un.self))
            default: nil
            }
        }
        guard let own, let wanted = try? address.resolved() else { return false }
        return own.port == wanted.port && own.pathname == wanted.pathname
            && (!comparesHost || own.ipAddress == wanted.ipAddress)
    }

    /// Starts to queue connections in the kernel, or changes the length of the queue. Two processes
    /// can bind to one address, but `listen` fails for the second.
    package func listen() throws(ListenError) {
        guard Glibc.listen(descriptor, HTTPServerLimits.backlog) == 0 else {
            throw ListenError(IOError(errnoCode: errno, reason: "listen"), of: address)
        }
    }

    /// Resets the queued connections, and refuses new ones until the next `listen`. Has no effect
    /// on unix sockets, which cannot listen again, or on sockets inherited from systemd.
    /// Idempotent.
    package func stopListening() {
        // Linux remembers the shutdown of a socket that is not listening. All connections that the
        // socket accepts later would inherit it, and read the end of their input at once.
        if case .tcp = address, isListening { shutdown(descriptor, CInt(SHUT_RD)) }
    }

    private var isListening: Bool {
        var value: CInt = 0
        var size = socklen_t(MemoryLayout<CInt>.size)
        return getsockopt(descriptor, SOL_SOCKET, SO_ACCEPTCONN, &value, &size) == 0 && value != 0
    }

    /// Returns the same socket with another descriptor, for a temporary listener. When that closes,
    /// this socket stays bound and queues connections.
    package func duplicate() throws(ListenError) -> BoundSocket {
        let copy = fcntl(descriptor, F_DUPFD_CLOEXEC, 0)
        guard copy >= 0 else {
            throw ListenError(IOError(errnoCode: errno, reason: "fcntl"), of: address)
        }
        return BoundSocket(address, duplicate: copy)
    }

    private init(_ address: ListenAddress, duplicate: CInt) {
        self.address = address
        descriptor = duplicate
        ownedPath = nil
    }

    package func close() {
        Glibc.close(descriptor)
        if let ownedPath { unlink(ownedPath) }
    }
}
