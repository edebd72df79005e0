//  The key that signs and verifies JSON Web Tokens.

import Crypto
import CryptoExtras
import FoundationEssentials
import PEM
package import RuntimeCore
import SwiftASN1
import X509

/// The values of `sign-method`.
package enum WebTokenAlgorithm: String, Sendable, CaseIterable {
    case rs256 = "RS256"
    case rs384 = "RS384"
    case rs512 = "RS512"
    case ps256 = "PS256"
    case ps384 = "PS384"
    case ps512 = "PS512"
    case es256 = "ES256"
    case es384 = "ES384"
    case es512 = "ES512"
    case hs256 = "HS256"
    case hs384 = "HS384"
    case hs512 = "HS512"
    case edDSA = "EdDSA"
}

/// Why the given keys cannot be used; with etcd's texts where etcd has one.
package enum WebTokenKeyError: Error, Sendable, Hashable, CustomStringConvertible {
    case invalidOptions
    case missingKey
    case keysDoNotMatch
    /// The file that the option names contains no key for the algorithm.
    case unreadable(option: String, algorithm: String, cause: String)

    package var description: String {
        switch self {
        case .invalidOptions: "auth: invalid auth options"
        case .missingKey: "auth: missing key data"
        case .keysDoNotMatch: "auth: public and private keys don't match"
        case .unreadable(let option, let algorithm, let cause):
            "auth: \(option) is not a PEM file with a key for \(algorithm): \(cause)"
        }
    }
}

/// A key that signs and verifies tokens. Its secret never leaves this module, and is never logged.
package struct WebTokenKey: Sendable {
    private typealias Functions = (
        sign: @Sendable (_ text: [UInt8]) -> [UInt8]?,
        verify: @Sendable (_ signature: [UInt8], _ text: [UInt8]) -> Bool
    )

    package let algorithm: WebTokenAlgorithm
    private let functions: Functions

    /// Creates a key from the content of its files.
    ///
    /// - Parameters:
    ///   - publicKey: the content of the `pub-key` file; `nil` or empty if there is none.
    ///   - privateKey: the content of the `priv-key` file; for HS algorithms the secret itself.
    package init(_ algorithm: WebTokenAlgorithm, publicKey: Bytes?, privateKey: Bytes?)
        throws(WebTokenKeyError)
    {
        self.algorithm = algorithm
        let files = KeyFiles(
            algorithm: algorithm,
            publicKey: publicKey?.isEmpty == true ? nil : publicKey,
            privateKey: privateKey?.isEmpty == true ? nil : privateKey)
        functions =
            switch algorithm {
            case .hs256: try Self.hmac(SHA256.self, files.privateKey)
            case .hs384: try Self.hmac(SHA384.self, files.privateKey)
            case .hs512: try Self.hmac(SHA512.self, files.privateKey)
            case .rs256: try Self.rsa(SHA256.self, .insecurePKCS1v1_5, files)
            case .rs384: try Self.rsa(SHA384.self, .insecurePKCS1v1_5, files)
            case .rs512: try Self.rsa(SHA512.self, .insecurePKCS1v1_5, files)
            case .ps256: try Self.rsa(SHA256.self, .PSS, files)
            case .ps384: try Self.rsa(SHA384.self, .PSS, files)
            case .ps512: try Self.rsa(SHA512.self, .PSS, files)
            case .es256:
                try Self.functions(
                    files.pair(
                        open: { try P256.Signing.PublicKey(derRepresentation: $0) },
                        secret: { try P256.Signing.PrivateKey(derRepresentation: $0) },
                        publicPart: \.publicKey, bytes: \.rawRepresentation),
                    sign: { try $0.signature(for: $1).rawRepresentation },
                    verify: { try $0.isValidSignature(.init(rawRepresentation: $1), for: $2) })
            case .es384:
                try Self.functions(
                    files.pair(
                        open: { try P384.Signing.PublicKey(derRepresentation: $0) },
                        secret: { try P384.Signing.PrivateKey(derRepresentation: $0) },
                        publicPart: \.publicKey, bytes: \.rawRepresentation),
                    sign: { try $0.signature(for: $1).rawRepresentation },
                    verify: { try $0.isValidSignature(.init(rawRepresentation: $1), for: $2) })
            case .es512:
                try Self.functions(
                    files.pair(
                        open: { try P521.Signing.PublicKey(derRepresentation: $0) },
                        secret: { try P521.Signing.PrivateKey(derRepresentation: $0) },
                        publicPart: \.publicKey, bytes: \.rawRepresentation),
                    sign: { try $0.signature(for: $1).rawRepresentation },
                    verify: { try $0.isValidSignature(.init(rawRepresentation: $1), for: $2) })
            case .edDSA:
                try Self.functions(
                    files.pair(
                        open: { try Curve25519.Signing.PublicKey(derRepresentation: $0) },
                        secret: { try Curve25519.Signing.PrivateKey(derRepresentation: $0) },
                        publicPart: \.publicKey, bytes: \.rawRepresentation),
                    sign: { try $0.signature(for: $1) },
                    verify: { $0.isValidSignature($1, for: $2) })
            }
    }

    /// Returns the signature of `text`, or `nil` if this member has no private key.
    func sign(_ text: [UInt8]) -> [UInt8]? { functions.sign(text) }

    func verifies(_ signature: [UInt8], of text: [UInt8]) -> Bool {
        functions.verify(signature, text)
    }

    // MARK: algorithms

    private static func hmac<Hash: HashFunction & SendableMetatype>(
        _: Hash.Type, _ secret: Bytes?
    ) throws(WebTokenKeyError) -> Functions {
        guard let secret else { throw .missingKey }
        let key = SymmetricKey(data: secret.array)
        return (
            { Array(HMAC<Hash>.authenticationCode(for: $0, using: key)) },
            { HMAC<Hash>.isValidAuthenticationCode($0, authenticating: $1, using: key) }
        )
    }

    private static func rsa<Hash: HashFunction & SendableMetatype>(
        _: Hash.Type, _ padding: _RSA.Signing.Padding, _ files: KeyFiles
    ) throws(WebTokenKeyError) -> Functions {
        // The "unsafe" initializers accept keys from 1024 bits on, which old clusters may have.
        let pair = try files.pair(
            open: { try _RSA.Signing.PublicKey(unsafeDERRepresentation: $0) },
            secret: { try _RSA.Signing.PrivateKey(unsafeDERRepresentation: $0) },
            publicPart: \.publicKey, bytes: \.derRepresentation)
        return functions(
            pair,
            sign: {
                try $0.signature(for: Hash.hash(data: $1), padding: padding).rawRepresentation
            },
            verify: {
                $0.isValidSignature(
                    .init(rawRepresentation: $1), for: Hash.hash(data: $2), padding: padding)
            })
    }

    private static func functions<Public: Sendable, Private: Sendable>(
        _ keys: (open: Public, secret: Private?),
        sign: @escaping @Sendable (Private, [UInt8]) throws -> Data,
        verify: @escaping @Sendable (Public, [UInt8], [UInt8]) throws -> Bool
    ) -> Functions {
        (
            { text in keys.secret.flatMap { try? Array(sign($0, text)) } },
            { signature, text in (try? verify(keys.open, signature, text)) ?? false }
        )
    }
}

/// The content of `pub-key` and `priv-key`; `nil` for a missing one.
private struct KeyFiles {
    let algorithm: WebTokenAlgorithm
    let publicKey: Bytes?
    let privateKey: Bytes?

    /// Parses the two files, of which one may be missing, and returns the keys. A missing public
    /// key is derived from the private key. Throws if the keys do not belong together.
    func pair<Public, Private>(
        open: ([UInt8]) throws -> Public, secret: ([UInt8]) throws -> Private,
        publicPart: (Private) -> Public, bytes: (Public) -> Data
    ) throws(WebTokenKeyError) -> (open: Public, secret: Private?) {
        let hidden = try read(privateKey, of: "priv-key") {
            try secret($0.documents(of: .privateKey)[0].derBytes)
        }
        let shown = try read(publicKey, of: "pub-key") { file in
            let first = try file.documents(of: .publicKey, .certificate)[0]
            // As in etcd, EdDSA keys cannot be in a certificate.
            guard algorithm != .edDSA, let certificate = try? Certificate(pemDocument: first) else {
                return try open(first.derBytes)
            }
            return try open(certificate.publicKey.serializeAsPEM().derBytes)
        }
        guard let hidden else {
            guard let shown else { throw .missingKey }
            return (shown, nil)
        }
        let own = publicPart(hidden)
        if let shown, bytes(shown) != bytes(own) { throw .keysDoNotMatch }
        return (own, hidden)
    }

    private func read<Key>(_ file: Bytes?, of option: String, _ key: (PEMFile) throws -> Key)
        throws(WebTokenKeyError) -> Key?
    {
        guard let file else { return nil }
        do {
            return try key(PEMFile(file.array))
        } catch {
            throw .unreadable(
                option: option, algorithm: algorithm.rawValue,
                cause: (error as? PEMError)?.description ?? "the key is of another type, or damaged"
            )
        }
    }
}
