//  The CA certificates of the system.

import Glibc
import NIOSSL
import PEM
import SwiftASN1

/// The CAs of the operating system, which are trusted if no CA is configured.
enum SystemAuthorities {
    /// The paths of the CA bundle on Debian, Fedora, openSUSE and Alpine.
    private static let files = [
        "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/ca-bundle.pem", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
        "/etc/ssl/cert.pem",
    ]

    /// Returns the CAs in the file `path`, or those of the system if that is empty.
    static func read(unless path: String) throws(TLSError) -> [X509Certificate] {
        path.isEmpty ? try read() : try TLSFile.authorities(path)
    }

    /// Reads the first existing file. As in Go, `SSL_CERT_FILE` replaces the list of paths. Empty
    /// if there is no file. Skips the certificates that Go cannot parse.
    private static func read() throws(TLSError) -> [X509Certificate] {
        let chosen = getenv("SSL_CERT_FILE").map { [String(cString: $0)] } ?? files
        guard let file = chosen.first(where: { access($0, R_OK) == 0 }) else { return [] }
        return try TLSFile.read(file, or: "invalid CAs of the system") { $0.documents }
            .compactMap { try? X509Certificate(der: $0.derBytes) }
    }
}

extension X509Certificate {
    init(_ certificate: NIOSSLCertificate) throws(TLSError) {
        try self.init(der: Self.bytes(of: certificate))
    }

    static func bytes(of certificate: NIOSSLCertificate) throws(TLSError) -> [UInt8] {
        do {
            return try certificate.toDERBytes()
        } catch {
            throw TLSError("x509: malformed certificate: \(error)")
        }
    }
}
