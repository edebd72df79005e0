//  Self-signed certificates for `--auto-tls`, `--peer-auto-tls` and the Helm chart.

import Crypto
import EtcdNet
package import FoundationEssentials
import SwiftASN1
package import X509

package struct SelfSignedCertificate: Sendable {
    /// The certificate in PEM.
    package let certificate: String
    /// The private key in PEM, in the format SEC 1.
    package let key: String

    /// Creates a certificate like etcd's: P-521, for servers, with the organization "etcd".
    ///
    /// - Parameters:
    ///   - hosts: names and addresses that the certificate is valid for.
    ///   - isForClients: whether it is valid for clients, too.
    package init(hosts: [String], isForClients: Bool = false, notBefore: Date, notAfter: Date)
        throws
    {
        let key = P521.Signing.PrivateKey()
        let subject = try DistinguishedName { OrganizationName("etcd") }
        var names: [GeneralName] = []
        for host in hosts {
            let name = GeneralName(host: host)
            if !names.contains(name) { names.append(name) }
        }
        let made = try Certificate(
            version: .v3, serialNumber: Certificate.SerialNumber(),
            publicKey: Certificate.PublicKey(key.publicKey), notValidBefore: notBefore,
            notValidAfter: notAfter, issuer: subject, subject: subject,
            signatureAlgorithm: .ecdsaWithSHA512,
            extensions: Certificate.Extensions {
                Critical(KeyUsage(digitalSignature: true, keyEncipherment: true))
                try ExtendedKeyUsage([.serverAuth] + (isForClients ? [.clientAuth] : []))
                Critical(BasicConstraints.notCertificateAuthority)
                SubjectAlternativeNames(names)
            }, issuerPrivateKey: Certificate.PrivateKey(key))
        certificate = try made.serializeAsPEM().pemString + "\n"
        self.key = try Self.pem(of: key)
    }

    private static func pem(of key: P521.Signing.PrivateKey) throws -> String {
        let secp521r1: ASN1ObjectIdentifier = [1, 3, 132, 0, 35]
        var serializer = DER.Serializer()
        try serializer.appendConstructedNode(identifier: .sequence) { fields in
            try fields.serialize(1)
            try fields.serialize(
                ASN1OctetString(contentBytes: Array(key.rawRepresentation)[...]))
            try fields.serialize(
                explicitlyTaggedWithTagNumber: 0, tagClass: .contextSpecific
            ) { try $0.serialize(secp521r1) }
            try fields.serialize(
                explicitlyTaggedWithTagNumber: 1, tagClass: .contextSpecific
            ) {
                try $0.serialize(
                    ASN1BitString(bytes: Array(key.publicKey.x963Representation)[...]))
            }
        }
        return PEMDocument(type: "EC PRIVATE KEY", derBytes: serializer.serializedBytes).pemString
            + "\n"
    }
}

extension GeneralName {
    /// The alternative name for an IP address or a host name.
    package init(host: String) {
        self =
            IPText.bytes(host).map { .ipAddress(ASN1OctetString(contentBytes: $0[...])) }
            ?? .dnsName(host)
    }
}
