//  Verifies the certificates of clients, members and dialled servers with the rules of Go's
//  crypto/x509, which etcd uses.

import Glibc
import SwiftASN1

struct CertificateVerifier: Sendable {
    /// The role of the certificate's owner.
    enum Purpose: Sendable, Hashable {
        case client
        /// A server, with the name or address under which it was dialled.
        case server(host: String)

        var identifier: ASN1ObjectIdentifier {
            self == .client ? [1, 3, 6, 1, 5, 5, 7, 3, 2] : [1, 3, 6, 1, 5, 5, 7, 3, 1]
        }
    }

    /// Maximum length of RSA keys, which bounds the verification time (Go's value).
    private static let keyBitsMax = 8_192

    /// The certificates of the trusted CAs, by subject.
    private let authorities: [ArraySlice<UInt8>: [X509Certificate]]
    /// The DER encodings of the trusted CA certificates. A leaf certificate that is one of them
    /// needs no valid signature.
    private let trusted: Set<[UInt8]>

    init(_ authorities: [X509Certificate]) {
        var trusted: Set<[UInt8]> = []
        self.authorities = Dictionary(
            grouping: authorities.filter { trusted.insert($0.der).inserted }, by: \.subject)
        self.trusted = trusted
    }

    /// Returns whether a trusted CA has the name of the certificate's issuer.
    func hasIssuer(of certificate: X509Certificate) -> Bool {
        authorities[certificate.issuer] != nil
    }

    /// Throws unless the first certificate of `presented` is trusted.
    ///
    /// - Parameters:
    ///   - presented: the leaf certificate and further ones, as sent by the other side.
    ///   - now: seconds since 1970.
    /// - Returns: the time, in seconds since 1970, until which the CA certificates of at least one
    ///   valid chain have not expired.
    @discardableResult
    func verify(_ presented: [X509Certificate], as purpose: Purpose, now: Int = time(nil))
        throws(TLSError) -> Int
    {
        guard let leaf = presented.first else {
            throw TLSError("tls: client didn't provide a certificate")
        }
        let side = purpose == .client ? "client" : "server"
        for certificate in presented where certificate.publicKey?.bits ?? 0 > Self.keyBitsMax {
            throw TLSError(
                "tls: \(side) sent certificate containing RSA key larger than \(Self.keyBitsMax) "
                    + "bits")
        }
        let chains: [[X509Certificate]]
        do throws(TLSError) {
            var search = ChainSearch(
                authorities: authorities,
                intermediates: Dictionary(grouping: presented.dropFirst(), by: \.subject), now: now)
            try search.check(leaf, below: [], isRoot: false)
            if case .server(let host) = purpose, let rejection = leaf.rejection(of: host) {
                throw TLSError(rejection)
            }
            chains = try Self.usable(
                trusted.contains(leaf.der) ? [[leaf]] : try search.chains(above: [leaf]),
                for: purpose.identifier)
        } catch {
            throw TLSError("tls: failed to verify certificate: \(error)")
        }
        guard let key = leaf.publicKey, key.kind != .other else {
            throw TLSError("tls: \(side) certificate contains an unsupported public key")
        }
        if let weakness = key.weakness {
            throw TLSError("tls: invalid signature by the \(side) certificate: \(weakness)")
        }
        return chains.map { $0.dropFirst().map(\.notAfter).min() ?? .max }.max() ?? .max
    }

    /// Returns the chains that are valid for the purpose. Throws if there are none.
    private static func usable(
        _ chains: [[X509Certificate]], for purpose: ASN1ObjectIdentifier
    ) throws(TLSError) -> [[X509Certificate]] {
        var rejection: TLSError?
        let named = chains.filter { chain in
            do throws(TLSError) {
                try checkNames(chain)
                return true
            } catch {
                rejection = rejection ?? error
                return false
            }
        }
        if named.isEmpty, let rejection { throw rejection }
        let allowed = named.filter(hasRequiredPolicy)
        guard !allowed.isEmpty else {
            throw TLSError(
                "x509: no valid chains built: \(chains.count) chains with invalid policies")
        }
        let usable = allowed.filter { $0.allSatisfy { $0.extensions.permits(purpose) } }
        guard !usable.isEmpty else {
            throw TLSError("x509: certificate specifies an incompatible key usage")
        }
        return usable
    }

    /// Throws if a certificate of the chain has a name that the name constraints of a CA above it
    /// do not permit. Call it for trusted chains only: otherwise any client could send constraints
    /// that take long to check.
    private static func checkNames(_ chain: [X509Certificate]) throws(TLSError) {
        for (place, authority) in chain.enumerated() {
            guard let constraints = authority.extensions.nameConstraints else { continue }
            for certificate in chain[..<place] {
                try constraints.check(certificate.extensions.names ?? [])
            }
        }
    }

    /// Returns whether the chain satisfies its policy constraints: if a CA requires a policy, the
    /// certificates below it must have one in common (RFC 5280, 6.1). Policy mappings are ignored.
    /// That may reject a valid chain, but never accepts an invalid one.
    private static func hasRequiredPolicy(_ chain: [X509Certificate]) -> Bool {
        let anyPolicy: ASN1ObjectIdentifier = [2, 5, 29, 32, 0]
        /// The policies that all certificates so far have in common; `nil` while any is permitted.
        var common: Set<ASN1ObjectIdentifier>?
        // The number of further certificates that may lack a valid policy, or permit all policies.
        var withoutPolicy = Int.max
        var withAnyPolicy = Int.max
        for (place, certificate) in chain.dropLast().enumerated().reversed() {
            let extensions = certificate.extensions
            let counts = place == 0 || certificate.subject != certificate.issuer
            var own = extensions.policies ?? []
            if own.remove(anyPolicy) == nil || (withAnyPolicy == 0 && counts) {
                common = common?.intersection(own) ?? own
            }
            if withoutPolicy == 0, common?.isEmpty == true { return false }
            if counts {
                withoutPolicy = max(0, withoutPolicy - 1)
                withAnyPolicy = max(0, withAnyPolicy - 1)
            }
            withoutPolicy = min(withoutPolicy, extensions.certificatesWithoutPolicy ?? .max)
            withAnyPolicy = min(withAnyPolicy, extensions.certificatesWithAnyPolicy ?? .max)
        }
        return withoutPolicy > 0 || common?.isEmpty != true
    }
}

/// Builds the chains from one certificate to the trusted CAs.
private struct ChainSearch {
    /// Maximum number of issuers to consider, because any client can send many intermediates (Go's
    /// value).
    private static let attemptsMax = 100

    let authorities: [ArraySlice<UInt8>: [X509Certificate]]
    /// The intermediate certificates that the other side sent, by subject.
    let intermediates: [ArraySlice<UInt8>: [X509Certificate]]
    let now: Int
    private var attempts = 0

    init(
        authorities: [ArraySlice<UInt8>: [X509Certificate]],
        intermediates: [ArraySlice<UInt8>: [X509Certificate]], now: Int
    ) {
        self.authorities = authorities
        self.intermediates = intermediates
        self.now = now
    }

    /// Returns all ways to extend `chain`, which begins with the leaf, up to a trusted CA. Throws
    /// if there are none.
    ///
    /// Signatures are checked from the CA down to the leaf, so that only trusted keys are used. A
    /// check with some keys takes long, and the client chooses the keys of the intermediates.
    mutating func chains(above chain: [X509Certificate]) throws(TLSError) -> [[X509Certificate]] {
        guard let child = chain.last else { return [] }
        var found: [[X509Certificate]] = []
        var failure: TLSError?
        var hint = ""
        let roots = authorities[child.issuer] ?? []
        let candidates =
            roots.map { ($0, true) } + (intermediates[child.issuer] ?? []).map { ($0, false) }
        for (candidate, isRoot) in candidates {
            guard let key = candidate.publicKey, !chain.contains(where: candidate.isSame) else {
                continue
            }
            attempts += 1
            if attempts > Self.attemptsMax {
                failure = TLSError(
                    "x509: signature check attempts limit reached while verifying certificate chain"
                )
                break
            }
            // A certificate that has not signed `child` is only mentioned in the error.
            var isIssuer = false
            do throws(TLSError) {
                let algorithm = try Self.algorithm(of: child, signedBy: candidate)
                isIssuer = true
                try check(candidate, below: chain, isRoot: isRoot)
                let longer = chain + [candidate]
                let complete = isRoot ? [longer] : try chains(above: longer)
                isIssuer = false
                try algorithm.check(child.signature, of: child.signedPart, by: key)
                found += complete
                failure = nil
            } catch {
                if isIssuer {
                    failure = error
                } else if hint.isEmpty {
                    hint =
                        " (possibly because of \"\(error)\" while trying to verify candidate "
                        + "authority certificate \"\(candidate.title)\")"
                }
            }
        }
        if found.isEmpty {
            throw failure ?? TLSError(TLSFailure.unknownAuthority + hint)
        }
        return found
    }

    /// Throws if `parent` may not sign certificates, or the algorithm is not supported.
    private static func algorithm(
        of child: X509Certificate, signedBy parent: X509Certificate
    ) throws(TLSError) -> SignatureAlgorithm {
        let isAuthority = parent.extensions.isAuthority ?? (parent.version < 3)
        guard isAuthority, parent.extensions.permitsSigning else {
            throw TLSError(
                "x509: invalid signature: parent certificate cannot sign this kind of certificate")
        }
        guard let algorithm = child.signatureAlgorithm else {
            throw TLSError("x509: cannot verify signature: algorithm unimplemented")
        }
        return algorithm
    }

    /// Throws if `certificate` cannot extend `chain`.
    func check(_ certificate: X509Certificate, below chain: [X509Certificate], isRoot: Bool)
        throws(TLSError)
    {
        let extensions = certificate.extensions
        if extensions.hasUnknownCritical { throw TLSError("x509: unhandled critical extension") }
        if let expiry = certificate.expiry(now: now) { throw expiry }
        if chain.isEmpty { return }
        if !isRoot, extensions.isAuthority != true {
            throw TLSError("x509: certificate is not authorized to sign other certificates")
        }
        if let most = extensions.pathLength, chain.count - 1 > most {
            throw TLSError("x509: too many intermediates for path length constraint")
        }
    }
}

extension X509Certificate {
    /// Whether a chain with both certificates would be a cycle.
    fileprivate func isSame(_ other: X509Certificate) -> Bool {
        subject == other.subject && publicKey == other.publicKey
            && extensions.names == other.extensions.names
    }

    /// The name in error messages.
    fileprivate var title: String {
        if !commonName.isEmpty { return commonName }
        return organization.isEmpty ? "a certificate without name" : organization
    }
}

extension CertificateExtensions {
    /// Returns whether the extended key usage includes a purpose.
    func permits(_ purpose: ASN1ObjectIdentifier) -> Bool {
        let anyPurpose: ASN1ObjectIdentifier = [2, 5, 29, 37, 0]
        return purposes.isEmpty || purposes.contains(purpose) || purposes.contains(anyPurpose)
    }
}
