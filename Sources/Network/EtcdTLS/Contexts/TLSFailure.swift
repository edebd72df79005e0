//  Converts TLS errors to the texts of Go's crypto/tls, which etcd logs.

import Glibc
import NIOCore
import NIOSSL

package enum TLSFailure {
    /// Why an outgoing TLS connection has failed.
    package enum Cause: Sendable {
        case unknownAuthority
        /// The server's certificate has another fault, such as its names or its dates.
        case serverCertificate
        /// The server says that the client's certificate is missing or bad.
        case clientCertificate
        /// The server has sent another alert.
        case alert
        case other

        /// Classifies an error that may have come from another process, by the prefixes that Go
        /// and this module give to TLS errors. Returns `nil` for all other errors.
        package init?(of error: String) {
            let marks: [(text: String, cause: Cause)] = [
                (TLSFailure.unknownAuthority, .unknownAuthority), ("x509: ", .serverCertificate),
                ("tls: certificate required", .clientCertificate),
                ("tls: bad certificate", .clientCertificate),
                ("remote error: tls: ", .alert), ("tls: ", .other),
            ]
            guard let mark = marks.first(where: { error.contains($0.text) }) else { return nil }
            self = mark.cause
        }
    }

    static let unknownAuthority = "x509: certificate signed by unknown authority"
    /// The other side has closed the connection.
    package static let end = "EOF"

    /// Returns Go's text for the error of a TLS connection.
    ///
    /// - Parameter addresses: the addresses of the other side and of this process.
    package static func text(_ error: any Error, addresses: (remote: String, local: String))
        -> String
    {
        switch error {
        case let error as TLSError: return error.description
        case let error as IOError:
            let reason = String(cString: strerror(error.errnoCode)).lowercased()
            return "read tcp \(addresses.local)->\(addresses.remote): read: \(reason)"
        case NIOSSLError.handshakeFailed(.sslError(let stack)):
            return stack == [.eofDuringHandshake] ? end : text(of: stack)
        case NIOSSLError.uncleanShutdown: return end
        // After the handshake: an alert because the other side rejects our certificate.
        case BoringSSLError.sslError(let stack): return text(of: stack)
        default: return "tls: \(error)"
        }
    }

    /// Why an outgoing connection ended, TLS or not.
    package static func clientText(_ error: any Error) -> String {
        let isTLS =
            error is NIOSSLError || error is BoringSSLError || error is NIOSSLExtraError
            || error is TLSError
        return isTLS ? text(error, addresses: ("", "")) : "\(error)"
    }

    /// Whether `error` has prevented a connection, instead of ending an established one.
    package static func isHandshakeFailure(_ error: any Error) -> Bool {
        if case .handshakeFailed? = error as? NIOSSLError { true } else { error is TLSError }
    }

    private static func text(of stack: NIOBoringSSLErrorStack) -> String {
        let whole = stack.map(\.description).joined(separator: "; ")
        return known.first { whole.contains($0.0) }?.1 ?? "tls: \(whole)"
    }

    /// Go's texts by BoringSSL's error names.
    private static let known: [(String, String)] = [
        ("PEER_DID_NOT_RETURN_A_CERTIFICATE", "tls: client didn't provide a certificate"),
        ("HTTP_REQUEST", notTLS), ("WRONG_VERSION_NUMBER", notTLS),
        ("HTTPS_PROXY_REQUEST", notTLS),
        ("UNSUPPORTED_PROTOCOL", "tls: client offered only unsupported versions"),
        ("NO_SHARED_CIPHER", "tls: no cipher suite supported by both client and server"),
        ("NO_SHARED_GROUP", "tls: no ECDHE curve supported by both client and server"),
        ("ALERT_UNKNOWN_CA", "remote error: tls: unknown certificate authority"),
        ("ALERT_BAD_CERTIFICATE", "remote error: tls: bad certificate"),
        ("ALERT_CERTIFICATE_EXPIRED", "remote error: tls: expired certificate"),
        ("ALERT_CERTIFICATE_REQUIRED", "remote error: tls: certificate required"),
        ("ALERT_UNSUPPORTED_CERTIFICATE", "remote error: tls: unsupported certificate"),
        // BoringSSL's clients send this alert where Go's send the one for a bad certificate.
        ("ALERT_CERTIFICATE_UNKNOWN", "remote error: tls: bad certificate"),
        ("ALERT_PROTOCOL_VERSION", "remote error: tls: protocol version not supported"),
        ("ALERT_HANDSHAKE_FAILURE", "remote error: tls: handshake failure"),
        ("ALERT_INTERNAL_ERROR", "remote error: tls: internal error"),
    ]

    private static let notTLS = "tls: first record does not look like a TLS handshake"
}
