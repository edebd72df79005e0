//  Predicts whether the other side of a connection accepts the certificates of this process.

/// The certificates that a set of TLS options presents, with the CAs that it trusts.
package struct OwnCertificates {
    package struct Rejection: Sendable, Hashable {
        /// The file of the certificate.
        package let path: String
        package let reason: String
        /// False if the certificate may be valid with other CAs, or under another host name.
        package let isCertain: Bool
    }

    private let options: TLSOptions
    /// `nil` if the other side verifies nothing.
    private let verifier: CertificateVerifier?

    package init(_ options: TLSOptions) throws(TLSError) {
        self.options = options
        verifier = options.hasCertificate ? try TLSContextMaker(options).verifier() : nil
    }

    /// Returns why a process with the same options would reject this one: as a server under each of
    /// the `hosts`, and as a client if it dials.
    package func rejections(at hosts: [String]) throws(TLSError) -> [Rejection] {
        var uses = hosts.map { host in
            let name = options.dialledServerName.isEmpty ? host : options.dialledServerName
            return (options.certificateFile, CertificateVerifier.Purpose.server(host: name))
        }
        if !hosts.isEmpty, options.dials, options.verifiesClients {
            let own = options.clientCertificateFile
            uses.append((own.isEmpty ? options.certificateFile : own, .client))
        }
        return try uses.map { path, purpose throws(TLSError) in
            try rejection(of: path, as: purpose)
        }.compactMap { $0 }
    }

    private func rejection(of path: String, as purpose: CertificateVerifier.Purpose)
        throws(TLSError) -> Rejection?
    {
        guard let verifier else { return nil }
        let chain = try TLSFile.chain(path).map { each throws(TLSError) in try X509Certificate(each)
        }
        do throws(TLSError) {
            try verifier.verify(chain, as: purpose)
            return nil
        } catch {
            var isCertain = chain.contains(where: verifier.hasIssuer)
            if case .server(let host) = purpose, let leaf = chain.first,
                leaf.rejection(of: host) != nil
            {
                isCertain = leaf.addresses.isEmpty && leaf.dnsNames.isEmpty
            }
            return Rejection(path: path, reason: error.description, isCertain: isCertain)
        }
    }
}
