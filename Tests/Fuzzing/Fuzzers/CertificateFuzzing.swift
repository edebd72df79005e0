//  Certificates, which are read before any authentication, and revocation lists.

import PEM
import SwiftASN1

@testable import EtcdTLS

enum CertificateFuzzing {
    /// Verifies a chain for a client and for a server.
    ///
    /// The input is a part with a host, followed by certificates with lengths of two bytes. The
    /// last one is the trusted CA. Its own signature is never checked, so that changes of its
    /// constraints still leave a valid chain.
    static func chain(_ input: [UInt8]) -> Bool {
        var input = FuzzInput(input)
        let host = String(decoding: input.part(), as: UTF8.self)
        var certificates: [X509Certificate] = []
        while !input.isEmpty {
            guard let certificate = try? X509Certificate(der: input.part(lengthBytes: 2)) else {
                return false
            }
            certificates.append(certificate)
        }
        guard let leaf = certificates.first, let ca = certificates.last else { return false }
        // A changed name breaks its signature, so that the verifier would not come this far.
        for certificate in certificates {
            _ = certificate.expiry(now: certificate.notBefore - 1)
            _ = certificate.expiry(now: certificate.notAfter + 1)
            _ = SourceAddressCheck(certificate: certificate, source: host).decision()
            try? ca.extensions.nameConstraints?.check(certificate.extensions.names ?? [])
        }
        let shown = certificates.count == 1 ? certificates : Array(certificates.dropLast())
        let now = leaf.notBefore
        promise(
            (try? CertificateVerifier([]).verify(certificates, as: .client, now: now)) == nil,
            "a certificate is trusted without a CA")
        let verifier = CertificateVerifier([ca])
        let asClient = try? verifier.verify(shown, as: .client, now: now)
        let asServer = try? verifier.verify(shown, as: .server(host: host), now: now)
        promise(
            asServer == nil || leaf.rejection(of: host) == nil,
            "a server is trusted with the certificate of another host")
        return asClient != nil || asServer != nil
    }

    /// Reads the input as a file of revocation lists, and as one of certificates.
    static func revocationList(_ input: [UInt8]) -> Bool {
        for each in (try? PEMFile(input).authorities()) ?? [] {
            _ = try? X509Certificate(der: each.derBytes)
        }
        return (try? RevocationList(input)) != nil
    }
}
