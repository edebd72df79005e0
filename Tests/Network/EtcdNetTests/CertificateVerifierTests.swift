//  Certificates of every kind, compared with the recorded results of etcd (testdata/record.py).
//  IntegrationTests/security/test_certificates.py tests complete handshakes.

import Crypto
import Foundation
import RuntimeCore
import SwiftASN1
import TestSupport
import Testing
import X509

@testable import EtcdTLS

private struct RecordedCertificates: Decodable {
    struct Case: Decodable {
        let chain: [String]
        let host: String
        let client: Bool
        let peer: Bool
        /// `nil` if the server could not use the certificate.
        let dialled: Bool?
        let reason: String?
    }
    struct CA: Decodable {
        let certificate: String
        let accepted: Bool
    }

    let bundle: [String]
    let cases: [String: Case]
    let authorities: [String: CA]

    static func read() throws -> RecordedCertificates {
        let file = URL(filePath: #filePath).deletingLastPathComponent()
            .appending(path: "testdata/certificates.json")
        return try JSONDecoder().decode(RecordedCertificates.self, from: Data(contentsOf: file))
    }

    static func certificate(_ text: String) throws -> X509Certificate {
        try X509Certificate(der: Array(try #require(Data(base64Encoded: text))))
    }
}

@Suite("Certificate verification", .oneAtATime)
struct CertificateVerifierTests {
    private let recorded: RecordedCertificates
    private let verifier: CertificateVerifier

    init() throws {
        recorded = try RecordedCertificates.read()
        verifier = CertificateVerifier(
            try recorded.bundle.map { try RecordedCertificates.certificate($0) })
    }

    /// The reason of a rejection.
    private func rejection(
        _ entry: RecordedCertificates.Case, _ purpose: CertificateVerifier.Purpose
    ) -> String? {
        do {
            try verifier.verify(
                try entry.chain.map { try RecordedCertificates.certificate($0) }, as: purpose)
            return nil
        } catch {
            return "\(error)"
        }
    }

    @Test("accepts the same certificates as etcd, for clients and servers, and gives its reasons")
    func results() throws {
        #expect(recorded.cases.count > 200)
        for (title, entry) in recorded.cases {
            let rejection = self.rejection(entry, .client)
            // The peer port checks addresses as well.
            #expect(
                (rejection == nil) == (entry.client || entry.peer), "\(title): \(rejection ?? "")")
            if let rejection, let reason = entry.reason, reason != Self.withoutCertificate {
                let common = rejection.prefix { $0 != "2" || !rejection.contains("current time") }
                #expect(reason.contains(common), "\(title)")
            }
            guard let dialled = entry.dialled else { continue }
            let asServer = self.rejection(entry, .server(host: entry.host))
            #expect((asServer == nil) == dialled, "\(title), dialled: \(asServer ?? "")")
        }
    }

    /// The client could not sign with its key.
    private static let withoutCertificate = "tls: client didn't provide a certificate"

    @Test("reads the same CA certificates as etcd")
    func caCertificates() throws {
        for (title, entry) in recorded.authorities {
            let isRead = (try? RecordedCertificates.certificate(entry.certificate)) != nil
            #expect(isRead == entry.accepted, "\(title)")
        }
    }

    @Test(
        "reads common names, which identify users, in every string type",
        arguments: [
            ("common name: UTF8String", "jörg"), ("common name: T61String", "jörg"),
            ("common name: BMPString", "jörg"), ("common name: IA5String", "joerg"),
            ("common name: BMPString with a zero at its end", "joerg"),
            ("common name: NumericString", "12 3"), ("two common names", "second"),
            ("no common name", ""), ("no subject", ""),
        ])
    func commonNames(title: String, name: String) throws {
        let leaf = try #require(recorded.cases[title]?.chain.first)
        #expect(try RecordedCertificates.certificate(leaf).commonName == name)
    }

    @Test("rejects wildcard names that include an excluded domain")
    func wildcards() throws {
        let domain = Array("a.b.test".utf8)
        let constraints = try NameConstraints([0x30, 14, 0xA1, 12, 0x30, 10, 0x82, 8] + domain)
        for name in ["a.b.test", "x.a.b.test", "*.b.test", "*.B.TEST"] {
            #expect(throws: TLSError.self, "\(name)") { try constraints.check([.dns(name)]) }
        }
        for name in ["b.test", "*.test", "*.c.test", "c.b.test"] {
            try constraints.check([.dns(name)])
        }
    }

    /// A certificate for any policy, for the public key of `key`.
    private func signed(
        _ name: String, by issuer: String, _ key: Certificate.PrivateKey,
        _ extensions: [Certificate.Extension] = []
    ) throws -> X509Certificate {
        let anyPolicy = Certificate.Extension(
            oid: [2, 5, 29, 32], critical: false,
            value: [0x30, 8, 0x30, 6, 6, 4, 0x55, 0x1D, 0x20, 0])
        let made = try Certificate(
            version: .v3, serialNumber: Certificate.SerialNumber(), publicKey: key.publicKey,
            notValidBefore: .now - 60, notValidAfter: .now + 600,
            issuer: DistinguishedName { CommonName(issuer) },
            subject: DistinguishedName { CommonName(name) }, signatureAlgorithm: .ecdsaWithSHA256,
            extensions: Certificate.Extensions(extensions + [anyPolicy]), issuerPrivateKey: key)
        return try X509Certificate(
            der: PEMDocument(pemString: made.serializeAsPEM().pemString).derBytes)
    }

    private func caConstraint() throws -> Certificate.Extension {
        try Certificate.Extension(
            BasicConstraints.isCertificateAuthority(maxPathLength: nil), critical: true)
    }

    @Test("does not use the key of a CA before the CA's certificate is verified")
    func forgedCA() throws {
        let root = try TestCA("root")
        let verifier = CertificateVerifier([
            try X509Certificate(der: PEMDocument(pemString: root.pem()).derBytes)
        ])
        // Neither certificate has a valid signature.
        let forged = try signed(
            "middle", by: "root", .init(P256.Signing.PrivateKey()), [caConstraint()])
        let leaf = try signed("leaf", by: "middle", .init(P256.Signing.PrivateKey()))
        let error = #expect(throws: TLSError.self) {
            try verifier.verify([leaf, forged], as: .client)
        }
        #expect(error?.description.contains("candidate authority certificate \"root\"") == true)
    }

    @Test("rejects certificates for any policy where a CA forbids them")
    func policies() throws {
        let root = try TestCA("root")
        let key = Certificate.PrivateKey(root.key)
        let requirePolicy = Certificate.Extension(
            oid: [2, 5, 29, 36], critical: true, value: [0x30, 3, 0x80, 1, 0])
        let inhibitAnyPolicy = Certificate.Extension(
            oid: [2, 5, 29, 54], critical: true, value: [2, 1, 0])
        let leaf = try signed("leaf", by: "middle", key)
        let verifier = CertificateVerifier([
            try X509Certificate(der: PEMDocument(pemString: root.pem()).derBytes)
        ])
        let permissive = try signed("middle", by: "root", key, [caConstraint(), requirePolicy])
        #expect(try verifier.verify([leaf, permissive], as: .client) == permissive.notAfter)
        let strict = try signed(
            "middle", by: "root", key, [caConstraint(), requirePolicy, inhibitAnyPolicy])
        #expect(throws: TLSError.self) { try verifier.verify([leaf, strict], as: .client) }
    }

    @Test("does not crash on corrupted certificates")
    func corruption() throws {
        var random = RandomSource(seed: 1)
        for (_, entry) in recorded.cases.sorted(by: { $0.key < $1.key }) {
            let chain = try entry.chain.map { Array(try #require(Data(base64Encoded: $0))) }
            for _ in 0..<20 {
                let corrupted = chain.compactMap { whole in
                    var bytes = whole
                    for _ in 0..<2 {
                        let place = Int.random(in: bytes.indices, using: &random)
                        bytes[place] = UInt8.random(in: 0...255, using: &random)
                    }
                    return try? X509Certificate(der: bytes)
                }
                _ = try? verifier.verify(corrupted, as: .server(host: entry.host))
            }
        }
    }

    @Test("limits the search through many CAs")
    func manyCAs() throws {
        let entry = try #require(recorded.cases["below an unknown root, shown"])
        let chain = try entry.chain.map { try RecordedCertificates.certificate($0) }
        #expect(throws: TLSError.self) {
            try verifier.verify([chain[0]] + Array(repeating: chain[1], count: 500), as: .client)
        }
    }
}
