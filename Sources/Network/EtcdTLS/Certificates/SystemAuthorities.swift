//  Reads PEM certificates, and the CA certificates of the system.

import FoundationEssentials
import Glibc
import NIOSSL

enum PEMText {
    /// The DER encoding of all certificates in `text`. Ignores other content and malformed
    /// certificates, as Go does.
    static func certificates(in text: [UInt8]) -> [[UInt8]] {
        var found: [[UInt8]] = []
        var content: String?
        for line in String(decoding: text, as: UTF8.self).split(whereSeparator: \.isNewline) {
            if line.contains("-----BEGIN CERTIFICATE-----") {
                content = ""
            } else if line.contains("-----END CERTIFICATE-----") {
                let data = Data(base64Encoded: content ?? "", options: .ignoreUnknownCharacters)
                if let data, !data.isEmpty { found.append(Array(data)) }
                content = nil
            } else {
                content? += line
            }
        }
        return found
    }
}

/// The CAs of the operating system, which are trusted if no CA is configured.
enum SystemAuthorities {
    /// The paths of the CA bundle on Debian, Fedora, openSUSE and Alpine.
    private static let files = [
        "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/ca-bundle.pem", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
        "/etc/ssl/cert.pem",
    ]

    /// Reads the first existing file. As in Go, `SSL_CERT_FILE` replaces the list of paths. Empty
    /// if there is no file.
    static func read() -> [X509Certificate] {
        let chosen = getenv("SSL_CERT_FILE").map { [String(cString: $0)] } ?? files
        for file in chosen {
            guard let text = try? FileText.read(file) else { continue }
            return PEMText.certificates(in: text).compactMap { try? X509Certificate(der: $0) }
        }
        return []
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
