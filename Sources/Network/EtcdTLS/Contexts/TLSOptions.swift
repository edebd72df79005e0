//  The TLS options for connections of clients or of members.

/// The files and rules of a TLS configuration. An empty path or list means that the option is not
/// set.
package struct TLSOptions: Sendable, Hashable {
    package enum Version: Sendable, Hashable { case tls12, tls13 }

    /// The path of the PEM file with this process's server certificate and its intermediates.
    package var certificateFile = ""
    package var keyFile = ""
    /// The path of this process's client certificate. If it is empty, `certificateFile` is used.
    package var clientCertificateFile = ""
    package var clientKeyFile = ""
    /// Whether this process's client certificate must have no common name. Servers would treat that
    /// name as the user of every request that this process sends.
    package var rejectsOwnCommonName = false
    /// The path of the PEM file with the trusted CAs. If it is empty, the system's CAs are trusted.
    package var trustedCAFile = ""
    /// Whether clients must present a certificate (mTLS). They also must if `trustedCAFile` is set.
    package var requiresClientCertificate = false
    /// The path of a certificate revocation list, in DER or PEM.
    package var revocationFile = ""
    /// Permitted common names of the other side's certificate.
    package var allowedCommonNames: [String] = []
    /// The other side's certificate must be valid for one of these host names.
    package var allowedHostNames: [String] = []
    /// The IANA names of the permitted TLS 1.2 cipher suites, each of which BoringSSL must support.
    /// If the list is empty, the suites with ECDHE are permitted.
    package var cipherSuites: [String] = []
    package var minimumVersion = Version.tls12
    package var maximumVersion = Version.tls13
    /// Whether this process also opens connections with these options.
    package var dials = false
    /// Whether to skip the verification of dialled servers, because their certificates are
    /// self-signed.
    package var trustsAnyServer = false
    /// The name that a dialled server's certificate must have; the dialled host if empty.
    package var dialledServerName = ""
    /// ALPN protocols for dialled servers in order of preference, such as `h2`; empty for HTTP/1.1
    /// without ALPN.
    package var dialledProtocols: [String] = []
    /// Whether the context notes its certificates for `TLSContext.certificates`.
    package var listsCertificates: Bool = false

    package init() {}

    /// Whether a certificate for a server is configured.
    package var hasCertificate: Bool { !certificateFile.isEmpty || !keyFile.isEmpty }

    /// Whether clients must present a trusted certificate.
    package var verifiesClients: Bool { requiresClientCertificate || !trustedCAFile.isEmpty }

    /// All files that the TLS contexts depend on.
    package var files: [String] {
        [certificateFile, keyFile, clientCertificateFile, clientKeyFile, trustedCAFile].filter {
            !$0.isEmpty
        }
    }
}

/// A TLS error, with etcd's text if it has one.
package struct TLSError: Error, Sendable, Hashable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
