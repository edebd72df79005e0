//  Verifies certificate signatures with all algorithms that Go's crypto/x509 supports. Calls
//  BoringSSL directly, because the Swift packages support neither P-224 nor short RSA keys.

import CNIOBoringSSL
import SwiftASN1

/// The public key of a certificate.
struct PublicKey: Sendable, Hashable {
    enum Kind: Sendable, Hashable { case rsa, ecdsa, ed25519, other }

    let kind: Kind
    /// The length of an RSA modulus; 0 for other keys.
    let bits: Int
    /// The encoded key with its algorithm.
    let der: ArraySlice<UInt8>

    /// Parses the public key of a certificate. Returns `nil` if Go does not support its algorithm.
    static func read(_ node: ASN1Node) throws(TLSError) -> PublicKey? {
        var fields = DERFields(node)
        var algorithm = DERFields(fields?.next(.sequence))
        guard let id = algorithm?.next()?.objectIdentifier else {
            throw TLSError("x509: malformed public key algorithm identifier")
        }
        guard let key = fields?.next()?.wholeBits else {
            throw TLSError("x509: malformed subjectPublicKey")
        }
        func made(_ kind: Kind, bits: Int = 0) -> PublicKey {
            PublicKey(kind: kind, bits: bits, der: node.encodedBytes)
        }
        switch id {
        case [1, 2, 840, 113549, 1, 1, 1]:
            guard algorithm?.next(.null) != nil else {
                throw TLSError("x509: RSA key missing NULL parameters")
            }
            var numbers = try DERFields(key, or: "x509: invalid RSA public key")
            guard let modulus = numbers.next()?.integer?.drop(while: { $0 == 0 }),
                let first = modulus.first
            else { throw TLSError("x509: invalid RSA modulus") }
            return made(.rsa, bits: modulus.count * 8 - first.leadingZeroBitCount)
        case [1, 2, 840, 10045, 2, 1]:
            let parameters = algorithm?.next()
            guard let curve = parameters?.objectIdentifier else {
                let cause = parameters?.identifier == .sequence ? ": \(explicitCurve)" : ""
                throw TLSError("x509: invalid ECDSA parameters\(cause)")
            }
            guard curves.contains(curve) else { throw TLSError("x509: unsupported elliptic curve") }
            return made(.ecdsa)
        case [1, 3, 101, 112]: return made(.ed25519)
        // X25519 and DSA, whose signatures are not supported.
        case [1, 3, 101, 110], [1, 2, 840, 10040, 4, 1]: return made(.other)
        default: return nil
        }
    }

    private static let explicitCurve: String =
        "the key has explicit parameters in place of the name of its curve; convert it with "
        + "openssl ec -param_enc named_curve, and issue the certificate again"

    /// The supported elliptic curves: P-224, P-256, P-384 and P-521.
    private static let curves: Set<ASN1ObjectIdentifier> = [
        [1, 3, 132, 0, 33], [1, 2, 840, 10045, 3, 1, 7], [1, 3, 132, 0, 34], [1, 3, 132, 0, 35],
    ]

    /// The error if the key is too weak for signatures.
    var weakness: TLSError? {
        guard kind == .rsa, bits < 1024 else { return nil }
        return TLSError(
            "crypto/rsa: \(bits)-bit keys are insecure "
                + "(see https://go.dev/pkg/crypto/rsa#hdr-Minimum_key_size)")
    }
}

/// The algorithm with which a certificate is signed.
struct SignatureAlgorithm: Sendable, Hashable {
    enum Digest: Sendable, Hashable { case md5, sha1, sha256, sha384, sha512, none }

    /// The name of the algorithm in Go, such as `SHA256-RSA`.
    let name: String
    let key: PublicKey.Kind
    let digest: Digest
    var isPSS = false

    private static let known: [ASN1ObjectIdentifier: SignatureAlgorithm] = [
        [1, 2, 840, 113549, 1, 1, 4]: SignatureAlgorithm(name: "MD5-RSA", key: .rsa, digest: .md5),
        [1, 2, 840, 113549, 1, 1, 5]: SignatureAlgorithm(
            name: "SHA1-RSA", key: .rsa, digest: .sha1),
        [1, 2, 840, 113549, 1, 1, 11]: SignatureAlgorithm(
            name: "SHA256-RSA", key: .rsa, digest: .sha256),
        [1, 2, 840, 113549, 1, 1, 12]: SignatureAlgorithm(
            name: "SHA384-RSA", key: .rsa, digest: .sha384),
        [1, 2, 840, 113549, 1, 1, 13]: SignatureAlgorithm(
            name: "SHA512-RSA", key: .rsa, digest: .sha512),
        [1, 2, 840, 10045, 4, 1]: SignatureAlgorithm(
            name: "ECDSA-SHA1", key: .ecdsa, digest: .sha1),
        [1, 2, 840, 10045, 4, 3, 2]: SignatureAlgorithm(
            name: "ECDSA-SHA256", key: .ecdsa, digest: .sha256),
        [1, 2, 840, 10045, 4, 3, 3]: SignatureAlgorithm(
            name: "ECDSA-SHA384", key: .ecdsa, digest: .sha384),
        [1, 2, 840, 10045, 4, 3, 4]: SignatureAlgorithm(
            name: "ECDSA-SHA512", key: .ecdsa, digest: .sha512),
        [1, 3, 101, 112]: SignatureAlgorithm(name: "Ed25519", key: .ed25519, digest: .none),
    ]
    /// RSA-PSS algorithms by hash, with the length of the salt.
    private static let pss: [ASN1ObjectIdentifier: (Digest, String, Int)] = [
        [2, 16, 840, 1, 101, 3, 4, 2, 1]: (.sha256, "SHA256-RSAPSS", 32),
        [2, 16, 840, 1, 101, 3, 4, 2, 2]: (.sha384, "SHA384-RSAPSS", 48),
        [2, 16, 840, 1, 101, 3, 4, 2, 3]: (.sha512, "SHA512-RSAPSS", 64),
    ]

    private init(name: String, key: PublicKey.Kind, digest: Digest) {
        self.name = name
        self.key = key
        self.digest = digest
    }

    /// Parses an algorithm identifier. Returns `nil` if Go does not support the algorithm.
    init?(_ node: ASN1Node) {
        var fields = DERFields(node)
        guard let id = fields?.next()?.objectIdentifier else { return nil }
        if let known = Self.known[id] {
            self = known
            return
        }
        guard id == [1, 2, 840, 113549, 1, 1, 10] else { return nil }
        var parameters = DERFields(fields?.next())
        var tagged = DERFields(parameters?.next(.context(0)))
        var hash = DERFields(tagged?.next())
        _ = parameters?.next(.context(1))
        var salt = DERFields(parameters?.next(.context(2)))
        guard let id = hash?.next()?.objectIdentifier, let (digest, name, length) = Self.pss[id],
            salt?.next()?.count() == length
        else { return nil }
        self.init(name: name, key: .rsa, digest: digest)
        isPSS = true
    }

    /// Throws unless `signature` is a valid signature of `content` by `key`.
    func check(
        _ signature: ArraySlice<UInt8>, of content: ArraySlice<UInt8>, by key: PublicKey
    ) throws(TLSError) {
        if digest == .md5 || digest == .sha1 {
            throw TLSError("x509: cannot verify signature: insecure algorithm \(name)")
        }
        guard key.kind == self.key else {
            throw TLSError("x509: signature algorithm specifies another kind of public key")
        }
        if let weakness = key.weakness { throw weakness }
        guard hasSigned(signature, content, key) else {
            throw switch key.kind {
            case .rsa: TLSError("crypto/rsa: verification error")
            case .ecdsa: TLSError("x509: ECDSA verification failure")
            default: TLSError("x509: Ed25519 verification failure")
            }
        }
    }

    private func hasSigned(
        _ signature: ArraySlice<UInt8>, _ content: ArraySlice<UInt8>, _ key: PublicKey
    ) -> Bool {
        // BoringSSL keeps errors in a queue per thread, where the next TLS handshake would find
        // them.
        defer { ERR_clear_error() }
        let parsed = key.der.withUnsafeBufferPointer { bytes in
            var input = CBS(data: bytes.baseAddress, len: bytes.count)
            return EVP_parse_public_key(&input)
        }
        guard let parsed, let context = EVP_MD_CTX_new() else { return false }
        defer {
            EVP_MD_CTX_free(context)
            EVP_PKEY_free(parsed)
        }
        let hash =
            switch digest {
            case .sha256: EVP_sha256()
            case .sha384: EVP_sha384()
            case .sha512: EVP_sha512()
            case .md5, .sha1, .none: nil as OpaquePointer?
            }
        var parameters: OpaquePointer?
        guard EVP_DigestVerifyInit(context, &parameters, hash, nil, parsed) == 1 else {
            return false
        }
        if isPSS {
            // -1 means that the salt is as long as the hash.
            guard EVP_PKEY_CTX_set_rsa_padding(parameters, RSA_PKCS1_PSS_PADDING) == 1,
                EVP_PKEY_CTX_set_rsa_pss_saltlen(parameters, -1) == 1
            else { return false }
        }
        return signature.withUnsafeBufferPointer { signature in
            content.withUnsafeBufferPointer { content in
                EVP_DigestVerify(
                    context, signature.baseAddress, signature.count, content.baseAddress,
                    content.count) == 1
            }
        }
    }
}

/// Replaces BoringSSL's check of the key usage at link time (Package.swift). That check rejects
/// certificates without `digitalSignature` during the handshake and cannot be disabled. Go ignores
/// the key usage of leaf certificates, and existing clusters have some for `keyEncipherment` only.
@_cdecl("etcd_accept_any_key_usage")
func acceptAnyKeyUsage(_ certificate: UnsafeRawPointer?, _ usage: CInt) -> Bool { true }
