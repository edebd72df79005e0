//  Compares the CAs that two ports trust.

package enum SharedAuthority {
    /// Returns whether a port that trusts the CAs in the file `trusted` accepts certificates that a
    /// CA in the file `issuers` has signed. That is so if the issuing CA is one of the trusted CAs,
    /// or is signed by one of them.
    ///
    /// An empty path stands for the CAs of the system. Files that cannot be read are compared by
    /// their paths.
    package static func exists(issuers: String, trusted: String) -> Bool {
        if issuers == trusted { return true }
        let roots = Dictionary(grouping: authorities(in: trusted), by: \.subject)
        return authorities(in: issuers).contains { issuer in
            // A renewed certificate of a CA has other bytes, but the same key.
            roots[issuer.subject, default: []].contains { $0.publicKey == issuer.publicKey }
                || roots[issuer.issuer, default: []].contains { hasSigned($0, issuer) }
        }
    }

    private static func hasSigned(_ parent: X509Certificate, _ child: X509Certificate) -> Bool {
        guard let key = parent.publicKey, let algorithm = child.signatureAlgorithm else {
            return false
        }
        return (try? algorithm.check(child.signature, of: child.signedPart, by: key)) != nil
    }

    private static func authorities(in path: String) -> [X509Certificate] {
        (try? SystemAuthorities.read(unless: path)) ?? []
    }
}
