//  The TLS settings for clients or for peers.

package struct TLSSettings: Sendable, Hashable {
    package enum Version: String, Sendable, Hashable, Comparable {
        case tls12 = "TLS1.2"
        case tls13 = "TLS1.3"

        package static func < (left: Version, right: Version) -> Bool {
            left == .tls12 && right == .tls13
        }
    }

    // File paths; empty if not set.
    package var certFile = ""
    package var keyFile = ""
    package var clientCertFile = ""
    package var clientKeyFile = ""
    package var trustedCAFile = ""
    package var crlFile = ""
    package var clientCertAuth = false
    package var allowedCommonNames: [String] = []
    package var allowedHostNames: [String] = []
    package var skipsClientSANVerification = false
    /// Whether to use a self-signed certificate in the data directory, which is created if it is
    /// missing. It is never true if certificate files are set.
    package var isGenerated = false
    /// The supported cipher suites for TLS 1.2 among those given, in their order. If it is empty,
    /// the library's defaults apply.
    package var cipherSuites: [String] = []
    package var minimumVersion = Version.tls12
    package var maximumVersion = Version.tls13

    package init() {}

    /// Whether no certificate is configured. The member then cannot listen with TLS.
    package var isEmpty: Bool { certFile.isEmpty && keyFile.isEmpty && !isGenerated }

    /// The settings in the format of etcd's log messages.
    package var text: String {
        "cert = \(certFile), key = \(keyFile), client-cert=\(clientCertFile), "
            + "client-key=\(clientKeyFile), trusted-ca = \(trustedCAFile), "
            + "client-cert-auth = \(clientCertAuth), crl-file = \(crlFile)"
    }
}

/// The names for --cipher-suites, which are those of Go.
enum CipherSuite {
    /// The suites for TLS 1.2 that this program supports.
    static let available: Set<String> = [
        "TLS_RSA_WITH_AES_128_CBC_SHA", "TLS_RSA_WITH_AES_256_CBC_SHA",
        "TLS_RSA_WITH_AES_128_GCM_SHA256", "TLS_RSA_WITH_AES_256_GCM_SHA384",
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
        "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    ]

    /// Suites of TLS 1.3, which are always enabled.
    static let fixed: Set<String> = [
        "TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256",
    ]

    /// Suites that Go supports, but that are broken or weak: RC4, 3DES, CBC with SHA-256.
    static let withdrawn: Set<String> = [
        "TLS_RSA_WITH_RC4_128_SHA", "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
        "TLS_RSA_WITH_AES_128_CBC_SHA256", "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
        "TLS_ECDHE_RSA_WITH_RC4_128_SHA", "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    ]

    /// Deprecated names of suites, each with its current name.
    static let aliases = [
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    ]
}
