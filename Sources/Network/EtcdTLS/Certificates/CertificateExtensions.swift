//  The certificate extensions that Go's crypto/x509 evaluates.

import SwiftASN1

struct CertificateExtensions: Sendable {
    /// Whether this is the certificate of a CA; `nil` without the basic constraints extension.
    private(set) var isAuthority: Bool?
    /// Maximum number of intermediate certificates between this one and the leaf.
    private(set) var pathLength: Int?
    /// Whether the key usage permits signing certificates. A key usage that permits nothing at all
    /// counts as missing, and so permits signing.
    private(set) var permitsSigning = true
    /// The extended key usage; empty for any purpose.
    private(set) var purposes: [ASN1ObjectIdentifier] = []
    /// The subject alternative names; `nil` without that extension.
    private(set) var names: [AlternativeName]?
    private(set) var nameConstraints: NameConstraints?
    /// The certificate policies; `nil` without that extension.
    private(set) var policies: Set<ASN1ObjectIdentifier>?
    /// The number of further certificates in the chain that need no valid policy
    /// (`requireExplicitPolicy`).
    private(set) var certificatesWithoutPolicy: Int?
    /// The number of further certificates in the chain that may permit all policies
    /// (`inhibitAnyPolicy`).
    private(set) var certificatesWithAnyPolicy: Int?
    /// Whether there is an unknown critical extension.
    private(set) var hasUnknownCritical = false

    /// Parses the extensions of a certificate.
    ///
    /// - Parameter node: the field with the list of extensions; `nil` for none.
    init(_ node: ASN1Node?) throws(TLSError) {
        guard let node else { return }
        var tagged = DERFields(node)
        guard var list = DERFields(tagged?.next(.sequence)) else {
            throw TLSError("x509: malformed extensions")
        }
        var seen: Set<ASN1ObjectIdentifier> = []
        while let item = list.next() {
            guard var fields = DERFields(item) else { throw TLSError("x509: malformed extension") }
            guard let id = fields.next()?.objectIdentifier else {
                throw TLSError("x509: malformed extension OID field")
            }
            let isCritical = try fields.nextFlag(or: "x509: malformed extension critical field")
            let value = try fields.next(
                .octetString, or: "x509: malformed extension value field")
            guard seen.insert(id).inserted else {
                throw TLSError("x509: certificate contains duplicate extension with OID \"\(id)\"")
            }
            let isUnderstood = try read(id, value.bytes ?? [], isCritical)
            if isCritical, !isUnderstood { hasUnknownCritical = true }
        }
    }

    private mutating func read(
        _ id: ASN1ObjectIdentifier, _ value: ArraySlice<UInt8>, _ isCritical: Bool
    ) throws(TLSError) -> Bool {
        switch id {
        case [2, 5, 29, 15]:
            guard let node = try? DER.parse(value), node.identifier == .bitString,
                let bytes = node.bytes, let unused = bytes.first, unused < 8
            else { throw TLSError("x509: invalid key usage") }
            let bits = bytes.dropFirst()
            permitsSigning = bits.allSatisfy { $0 == 0 } || (bits.first ?? 0) & 0x04 != 0
        case [2, 5, 29, 19]: try readBasicConstraints(value)
        case [2, 5, 29, 17]:
            let found = try AlternativeName.list(value)
            names = found
            return !found.isEmpty
        case [2, 5, 29, 30]:
            let constraints = try NameConstraints(value)
            nameConstraints = constraints
            return !constraints.hasUnknownKind
        case [2, 5, 29, 37]:
            let failure = "x509: invalid extended key usages"
            purposes = try Self.identifiers(value, failure) { $0 }
        case [2, 5, 29, 32]:
            let failure = "x509: invalid certificate policies"
            let found = try Self.identifiers(value, failure) { node in
                var fields = DERFields(node)
                return fields?.next()
            }
            policies = Set(found)
            guard policies?.count == found.count else { throw TLSError(failure) }
        case [2, 5, 29, 36]:
            let failure = "x509: invalid policy constraints extension"
            var fields = try DERFields(value, or: failure)
            if let field = fields.next(.context(0)) {
                guard let count = field.count(as: .context(0)) else { throw TLSError(failure) }
                certificatesWithoutPolicy = count
            }
        case [2, 5, 29, 54]:
            guard let count = (try? DER.parse(value))?.count() else {
                throw TLSError("x509: invalid inhibit any policy extension")
            }
            certificatesWithAnyPolicy = count
        case [2, 5, 29, 14] where isCritical:
            throw TLSError("x509: subject key identifier incorrectly marked critical")
        case [2, 5, 29, 35] where isCritical:
            throw TLSError("x509: authority key identifier incorrectly marked critical")
        case [1, 3, 6, 1, 5, 5, 7, 1, 1] where isCritical:
            throw TLSError("x509: authority info access incorrectly marked critical")
        // Key identifiers, CRL distribution points and policy mappings are known but ignored.
        case [2, 5, 29, 14], [2, 5, 29, 31], [2, 5, 29, 33], [2, 5, 29, 35]: break
        default: return false
        }
        return true
    }

    private mutating func readBasicConstraints(_ value: ArraySlice<UInt8>) throws(TLSError) {
        let failure = "x509: invalid basic constraints"
        var fields = try DERFields(value, or: failure)
        isAuthority = try fields.nextFlag(or: failure)
        if let length = fields.next(.integer) {
            guard let count = length.count() else { throw TLSError(failure) }
            pathLength = count
        }
    }

    private static func identifiers(
        _ value: ArraySlice<UInt8>, _ failure: String, _ identifier: (ASN1Node) -> ASN1Node?
    ) throws(TLSError) -> [ASN1ObjectIdentifier] {
        var fields = try DERFields(value, or: failure)
        var found: [ASN1ObjectIdentifier] = []
        while let item = fields.next() {
            guard let id = identifier(item)?.objectIdentifier else { throw TLSError(failure) }
            found.append(id)
        }
        return found
    }
}
