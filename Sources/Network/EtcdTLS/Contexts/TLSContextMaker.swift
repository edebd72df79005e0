//  Creates the TLS contexts of SwiftNIO SSL from options and files.

import NIOCore
import NIOSSL

struct TLSContextMaker {
    private let options: TLSOptions

    init(_ options: TLSOptions) { self.options = options }

    /// How long to wait for the other side's close_notify after sending ours.
    private static let shutdownTimeout = TimeAmount.milliseconds(500)

    func serverConfiguration() throws(TLSError) -> TLSConfiguration {
        let (chain, key) = try pair(options.certificateFile, options.keyFile)
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: chain, privateKey: key)
        apply(to: &configuration)
        configuration.applicationProtocols = ["h2", "http/1.1"]
        if options.verifiesClients {
            configuration.certificateVerification = .noHostnameVerification
            // Only used for the names of the accepted CAs, which the server sends to clients.
            configuration.trustRoots = .certificates(
                options.trustedCAFile.isEmpty
                    ? []
                    : try TLSFile.authorities(options.trustedCAFile).compactMap {
                        try? NIOSSLCertificate(bytes: $0.der, format: .der)
                    })
            configuration.sendCANameList = true
        }
        return configuration
    }

    /// Creates a server context without reading a file. Each context has its own session ticket
    /// keys, so it does not resume the sessions of another context.
    func server(_ configuration: TLSConfiguration) throws(TLSError) -> NIOSSLContext {
        try context(configuration)
    }

    private var hasOwnClientPair: Bool {
        !options.clientCertificateFile.isEmpty || !options.clientKeyFile.isEmpty
    }

    /// Validates the files of the client certificate without creating a context.
    func checkClient() throws(TLSError) {
        guard hasOwnClientPair else { return }
        _ = try pair(options.clientCertificateFile, options.clientKeyFile)
    }

    func client() throws(TLSError) -> NIOSSLContext {
        var configuration = TLSConfiguration.makeClientConfiguration()
        apply(to: &configuration)
        configuration.applicationProtocols = options.dialledProtocols
        let isOwn = hasOwnClientPair
        let certificate = isOwn ? options.clientCertificateFile : options.certificateFile
        let key = isOwn ? options.clientKeyFile : options.keyFile
        if !certificate.isEmpty || !key.isEmpty {
            let (chain, privateKey) = try pair(certificate, key)
            if options.rejectsOwnCommonName { try checkCommonName(certificate) }
            configuration.certificateChain = chain
            configuration.privateKey = privateKey
        }
        if options.trustsAnyServer {
            configuration.certificateVerification = .none
        } else {
            // `CertificateVerifier` verifies the certificate instead, including the host name.
            configuration.certificateVerification = .noHostnameVerification
            configuration.trustRoots = .certificates([])
        }
        return try context(configuration)
    }

    private func checkCommonName(_ path: String) throws(TLSError) {
        let name = try X509Certificate(TLSFile.chain(path)[0]).commonName
        if !name.isEmpty { throw TLSError("cert has non empty Common Name (\(name)): \(path)") }
    }

    /// Creates the verifier for the trusted CAs. Returns `nil` if no certificate is verified: any
    /// server is trusted, and clients need none.
    func verifier() throws(TLSError) -> CertificateVerifier? {
        if options.trustsAnyServer, !options.verifiesClients { return nil }
        return CertificateVerifier(try SystemAuthorities.read(unless: options.trustedCAFile))
    }

    private func apply(to configuration: inout TLSConfiguration) {
        configuration.minimumTLSVersion = options.minimumVersion == .tls13 ? .tlsv13 : .tlsv12
        configuration.maximumTLSVersion = options.maximumVersion == .tls12 ? .tlsv12 : .tlsv13
        // RSA key exchange has no forward secrecy. As in etcd 3.7, it must be listed to be used.
        configuration.cipherSuites =
            options.cipherSuites.isEmpty
            ? defaultCipherSuites + ":!kRSA" : options.cipherSuites.joined(separator: ":")
        // BoringSSL's defaults and P-521, which self-signed certificates use.
        configuration.curves = [.x25519_MLKEM768, .x25519, .secp256r1, .secp384r1, .secp521r1]
        configuration.verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ecdsaSecp384R1Sha384,
            .rsaPssRsaeSha384, .rsaPkcs1Sha384, .ecdsaSecp521R1Sha512, .rsaPssRsaeSha512,
            .rsaPkcs1Sha512, .ed25519,
        ]
        configuration.shutdownTimeout = Self.shutdownTimeout
        configuration.renegotiationSupport = .none
    }

    private func context(_ configuration: TLSConfiguration) throws(TLSError) -> NIOSSLContext {
        do {
            return try NIOSSLContext(configuration: configuration)
        } catch {
            throw TLSError("tls: \(error)")
        }
    }

    private func pair(_ certificate: String, _ key: String) throws(TLSError)
        -> ([NIOSSLCertificateSource], NIOSSLPrivateKeySource)
    {
        guard !certificate.isEmpty, !key.isEmpty else {
            throw TLSError(
                "KeyFile and CertFile must both be present[key: \(key), cert: \(certificate)]")
        }
        let chain = try TLSFile.chain(certificate)
        let secret = try TLSFile.key(key)
        try KeyMatch.check(chain, key: secret.der, files: "certificate \(certificate), key \(key)")
        return (chain.map { .certificate($0) }, .privateKey(secret.key))
    }
}
