//  What a PEM block holds.

import SwiftASN1

/// The content of a block, according to its label. The raw value names it in a message.
package enum PEMKind: String, Sendable {
    case certificate = "a certificate"
    case privateKey = "a private key"
    case encryptedKey = "an encrypted private key"
    case sshKey = "a key of OpenSSH"
    case publicKey = "a public key"
    case signingRequest = "a certificate signing request"
    case revocationList = "a revocation list"
    case parameters = "the parameters of a key"
    case unknown = "an unknown block"

    init(_ document: PEMDocument) {
        let label = document.discriminator
        self =
            switch label {
            case "CERTIFICATE", "X509 CERTIFICATE": .certificate
            case "OPENSSH PRIVATE KEY": .sshKey
            case _ where label.hasPrefix("ENCRYPTED "): .encryptedKey
            case _ where label.hasSuffix("PRIVATE KEY"): .privateKey
            case _ where label.hasSuffix("PUBLIC KEY"): .publicKey
            case _ where label.hasSuffix("CERTIFICATE REQUEST"): .signingRequest
            case _ where label.hasSuffix("CRL"): .revocationList
            case _ where label.hasSuffix(" PARAMETERS"): .parameters
            default: .unknown
            }
    }
}
