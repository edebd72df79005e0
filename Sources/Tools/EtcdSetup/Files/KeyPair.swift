//  Creates the CAs of a cluster, and the certificates that they sign.

import Crypto
import EtcdTLS
import EtcdToolSupport
import FoundationEssentials
import PEM
import RuntimeCore
import RuntimePosix
import SwiftASN1
import X509
import _CryptoExtras

/// A certificate with its private key.
struct KeyPair {
    static let daySeconds: Int = 86_400
    /// How long before its creation a certificate becomes valid, for clocks that are behind.
    static let leadSeconds: Int = daySeconds

    let certificate: Certificate
    let key: Certificate.PrivateKey

    /// Reads a pair from PEM.
    ///
    /// - Parameter name: the path of both files without `.crt` and `.key`, for errors.
    init(certificate: [UInt8], key: [UInt8], name: String) throws(ToolError) {
        self.certificate = try Certificate.all(in: certificate, name: "\(name).crt")[0]
        do {
            let document = try PEMFile(key).documents(of: .privateKey)[0]
            self.key = try Certificate.PrivateKey(pemDocument: document)
        } catch {
            throw ToolError("\(name).key is invalid: \(error)")
        }
        guard self.key.publicKey == self.certificate.publicKey else {
            throw ToolError("\(name).key does not belong to \(name).crt")
        }
    }

    /// Creates a CA.
    ///
    /// - Parameter earlier: a CA whose key the new one keeps, so that its certificates stay valid.
    init(authority name: String, extending earlier: KeyPair? = nil, validity: ClosedRange<Int>)
        throws
    {
        let key = earlier?.key ?? Self.newKey()
        try self.init(
            key, subject: earlier?.certificate.subject ?? DistinguishedName { CommonName(name) },
            validity: validity, signer: nil,
            extensions: Certificate.Extensions {
                Critical(BasicConstraints.isCertificateAuthority(maxPathLength: 0))
                Critical(KeyUsage(keyCertSign: true, cRLSign: true))
                SubjectKeyIdentifier(hash: key.publicKey)
            })
    }

    private init(
        _ key: Certificate.PrivateKey, subject: DistinguishedName, validity: ClosedRange<Int>,
        signer: KeyPair?, extensions: Certificate.Extensions
    ) throws {
        self.key = key
        let serial: [UInt8] =
            (signer?.serialPrefix ?? [1]) + (0..<12).map { _ in .random(in: 0...255) }
        certificate = try Certificate(
            version: .v3, serialNumber: Certificate.SerialNumber(bytes: serial),
            publicKey: key.publicKey,
            notValidBefore: Date(timeIntervalSince1970: Double(validity.lowerBound)),
            notValidAfter: Date(timeIntervalSince1970: Double(validity.upperBound)),
            issuer: signer?.certificate.subject ?? subject, subject: subject,
            signatureAlgorithm: .ecdsaWithSHA256, extensions: extensions,
            issuerPrivateKey: signer?.key ?? key)
    }

    /// Begins each serial number that `setup` issues with this CA, unlike one of the operator's.
    var serialPrefix: [UInt8] {
        [0x5E] + SubjectKeyIdentifier(hash: certificate.publicKey).keyIdentifier.prefix(3)
    }

    /// Returns a key on the curve P-256, with which a server signs much faster than with RSA.
    static func newKey() -> Certificate.PrivateKey {
        Certificate.PrivateKey(P256.Signing.PrivateKey())
    }

    /// Signs the certificate of a key with this CA.
    ///
    /// - Parameter hosts: the names of a server; empty for the certificate of a client.
    func issue(
        to name: String, key: Certificate.PrivateKey = newKey(), hosts: [String] = [],
        validity: ClosedRange<Int>
    ) throws -> KeyPair {
        let issuer = SubjectKeyIdentifier(hash: certificate.publicKey)
        return try KeyPair(
            key, subject: DistinguishedName { CommonName(name) }, validity: validity, signer: self,
            extensions: Certificate.Extensions {
                Critical(BasicConstraints.notCertificateAuthority)
                Critical(KeyUsage(digitalSignature: true))
                try ExtendedKeyUsage((hosts.isEmpty ? [] : [.serverAuth]) + [.clientAuth])
                SubjectKeyIdentifier(hash: key.publicKey)
                AuthorityKeyIdentifier(keyIdentifier: issuer.keyIdentifier)
                if !hosts.isEmpty { SubjectAlternativeNames(hosts.map(GeneralName.init(host:))) }
            })
    }

    /// In PKCS #8, which both Java and NSS read.
    func keyPEM() throws -> [UInt8] {
        let document = try key.serializeAsPEM()
        let text =
            document.discriminator == "RSA PRIVATE KEY"
            ? try _RSA.Signing.PrivateKey(derRepresentation: document.derBytes)
                .pkcs8PEMRepresentation
            : document.pemString
        return Array((text.hasSuffix("\n") ? text : text + "\n").utf8)
    }
}

extension Certificate {
    /// Returns the certificates of a PEM file, of which there is at least one.
    static func all(in bytes: [UInt8], name: String) throws(ToolError) -> [Certificate] {
        do {
            return try PEMFile(bytes).documents(of: .certificate).map {
                try Certificate(derEncoded: $0.derBytes)
            }
        } catch {
            throw ToolError("\(name) is invalid: \(error)")
        }
    }

    /// Returns the certificates of a file; none if it is missing or invalid.
    static func inFile(_ path: String) throws -> [Certificate] {
        let files = PosixFileSystem()
        guard try files.info(path) != nil else { return [] }
        return (try? all(in: try files.readToEnd(path), name: path)) ?? []
    }

    func pem() throws -> [UInt8] { Array((try serializeAsPEM().pemString + "\n").utf8) }

    /// The first and the last second of the validity, in seconds since 1970.
    var start: Int { Int(notValidBefore.timeIntervalSince1970) }
    var end: Int { Int(notValidAfter.timeIntervalSince1970) }

    var serial: EtcdTLS.SerialNumber { EtcdTLS.SerialNumber(serialNumber.bytes) }

    func hasSigned(_ other: Certificate) -> Bool {
        publicKey.isValidSignature(other.signature, for: other)
    }

    var commonName: String { subject.first?.first.flatMap { String($0.value) } ?? "" }

    func isValid(for host: String) -> Bool {
        (try? extensions.subjectAlternativeNames)?.contains(GeneralName(host: host)) == true
    }
}
