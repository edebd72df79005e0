//  A non-blocking TCP connection to the loopback interface, with or without TLS.

import COpenSSL
import Glibc

/// The settings that all sockets of the process share.
final class SocketSettings {
    let bufferSize: Int
    /// The context of OpenSSL; `nil` unless the options name a certificate.
    fileprivate let tls: OpaquePointer?

    init(_ options: Options, bufferSize: Int) throws {
        self.bufferSize = bufferSize
        tls = options["cert"] == nil ? nil : SSL_CTX_new(TLS_client_method())
        guard let cert = options["cert"] else { return }
        let key = try options.text("key")
        guard SSL_CTX_use_certificate_chain_file(tls, cert) == 1,
            SSL_CTX_use_PrivateKey_file(tls, key, SSL_FILETYPE_PEM) == 1
        else { throw Failure(text: "cannot load \(cert) with \(key)") }
        // The cipher that Go's clients offer first.
        SSL_CTX_set_ciphersuites(tls, "TLS_AES_128_GCM_SHA256")
        // The system's configuration may prefer a key exchange that takes many times as long.
        // TLS 1.2, the newest of etcd 3.5.1, also needs the curve of the certificates in the list.
        var groups = [NID_X25519, NID_X9_62_prime256v1]
        SSL_CTX_ctrl(tls, SSL_CTRL_SET_GROUPS, groups.count, &groups)
        SSL_CTX_set_alpn_protos(tls, [2] + Array("h2".utf8), 3)
        SSL_CTX_set_default_read_buffer_len(tls, bufferSize)
        let mode =
            SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER
            | SSL_MODE_NO_AUTO_CHAIN
        SSL_CTX_ctrl(tls, SSL_CTRL_MODE, Int(mode), nil)
    }

    deinit { SSL_CTX_free(tls) }
}

/// The server has refused or ended a connection.
struct Disconnected: Error, CustomStringConvertible {
    var description: String
}

final class Socket {
    private static let loopback: UInt32 = 0x7f00_0001

    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    let port: UInt16
    let settings: SocketSettings
    private var tls: OpaquePointer?

    /// Connects, and completes the handshake of TLS.
    init(port: UInt16, _ settings: SocketSettings) throws {
        self.port = port
        self.settings = settings
        try call(connect, Socket.loopback, port)
        try connected()
        guard tls == nil || SSL_connect(tls) == 1 else {
            throw Failure(text: "the TLS handshake failed")
        }
        _ = fcntl(descriptor, F_SETFL, O_NONBLOCK)
    }

    /// Begins to connect from the address 127.0.0.1 plus `source`. Call `connected` when the socket
    /// is writable. Then `send` and `receive` make the handshake of TLS.
    init(port: UInt16, _ settings: SocketSettings, source: UInt32) throws {
        self.port = port
        self.settings = settings
        _ = fcntl(descriptor, F_SETFL, O_NONBLOCK)
        enable(IP_BIND_ADDRESS_NO_PORT, level: IPPROTO_IP)
        try call(bind, Socket.loopback + source, 0)
        try call(connect, Socket.loopback, port)
    }

    deinit {
        SSL_free(tls)
        close(descriptor)
    }

    func connected() throws {
        enable(TCP_NODELAY, level: IPPROTO_TCP)
        guard let context = settings.tls else { return }
        tls = SSL_new(context)
        guard tls != nil, SSL_set_fd(tls, descriptor) == 1 else {
            throw Failure(text: "OpenSSL cannot create a connection")
        }
        SSL_set_connect_state(tls)
        SSL_set_read_ahead(tls, 1)
    }

    private func enable(_ option: Int32, level: Int) {
        var on: Int32 = 1
        setsockopt(descriptor, Int32(level), option, &on, socklen_t(MemoryLayout<Int32>.size))
    }

    private func call(
        _ function: (Int32, UnsafePointer<sockaddr>?, socklen_t) -> Int32, _ host: UInt32,
        _ port: UInt16
    ) throws {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = host.bigEndian
        let result = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                function(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard result == 0 || errno == EINPROGRESS else {
            throw Failure(
                text: "cannot connect to port \(self.port): \(String(cString: strerror(errno)))")
        }
    }

    var isSecure: Bool { tls != nil }

    /// Whether received bytes are buffered, of which `poll` knows nothing.
    var hasBufferedInput: Bool { tls != nil && SSL_has_pending(tls) == 1 }

    /// Returns the number of bytes sent, or 0 if the socket is full.
    func send(_ bytes: UnsafeRawBufferPointer) throws -> Int {
        try transferred(
            tls == nil
                ? write(descriptor, bytes.baseAddress, bytes.count)
                : Int(SSL_write(tls, bytes.baseAddress, Int32(bytes.count))))
    }

    /// Returns the number of bytes received, or 0 if none are available.
    func receive(into bytes: UnsafeMutableRawBufferPointer) throws -> Int {
        try transferred(
            tls == nil
                ? read(descriptor, bytes.baseAddress, bytes.count)
                : Int(SSL_read(tls, bytes.baseAddress, Int32(bytes.count))))
    }

    private func transferred(_ result: Int) throws -> Int {
        if result > 0 { return result }
        let wouldBlock =
            tls == nil
            ? result < 0 && errno == EAGAIN
            : [SSL_ERROR_WANT_READ, SSL_ERROR_WANT_WRITE].contains(
                SSL_get_error(tls, Int32(result)))
        if wouldBlock { return 0 }
        // Otherwise OpenSSL would report this error for the next socket, too.
        ERR_clear_error()
        throw Disconnected(description: "the server closed the connection")
    }
}
