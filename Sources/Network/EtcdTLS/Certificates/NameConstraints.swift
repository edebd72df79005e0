//  The names for which a CA may issue certificates (RFC 5280, 4.2.1.10), with the rules and error
//  texts of Go.

import EtcdNet
import SwiftASN1

struct NameConstraints: Sendable {
    private enum Limit: Sendable {
        /// A domain and its subdomains; with a leading dot, only the subdomains.
        case dns(String)
        case email(String)
        case uri(String)
        case address([UInt8], mask: [UInt8])
    }

    private var permitted: [Limit] = []
    private var excluded: [Limit] = []
    /// Whether there are constraints of other kinds, such as directory names.
    private(set) var hasUnknownKind = false

    /// Parses the content of a name constraints extension.
    init(_ value: ArraySlice<UInt8>) throws(TLSError) {
        let failure = "x509: invalid NameConstraints extension"
        var fields = try DERFields(value, or: failure)
        let lists = [fields.next(.context(0)), fields.next(.context(1))]
        guard fields.next() == nil else { throw TLSError(failure) }
        guard
            lists.contains(where: {
                var list = DERFields($0); return list?.next() != nil
            })
        else {
            throw TLSError("x509: empty name constraints extension")
        }
        permitted = try read(lists[0], failure)
        excluded = try read(lists[1], failure)
    }

    private mutating func read(_ node: ASN1Node?, _ failure: String) throws(TLSError) -> [Limit] {
        guard var list = DERFields(node) else { return [] }
        var limits: [Limit] = []
        while let tree = list.next() {
            var fields = DERFields(tree)
            guard let base = fields?.next() else { throw TLSError(failure) }
            if let limit = try Self.limit(base) {
                limits.append(limit)
            } else {
                hasUnknownKind = true
            }
        }
        return limits
    }

    private static func limit(_ base: ASN1Node) throws(TLSError) -> Limit? {
        guard base.identifier.tagClass == .contextSpecific, let bytes = base.bytes else {
            return nil
        }
        func domain(_ kind: String) throws(TLSError) -> String {
            let text = String(decoding: bytes, as: UTF8.self)
            let name = text.hasPrefix(".") ? String(text.dropFirst()) : text
            let isValid =
                switch kind {
                case "rfc822Name" where text.contains("@"): EmailAddress(text) != nil
                case "URI" where IPText.bytes(text) != nil: false
                default: DomainName.isValid(name)
                }
            guard isValid else {
                throw TLSError("x509: failed to parse \(kind) constraint \"\(text)\"")
            }
            return text
        }
        switch base.identifier.tagNumber {
        case 1: return .email(try domain("rfc822Name"))
        case 2: return .dns(try domain("dnsName"))
        case 6: return .uri(try domain("URI"))
        case 7:
            guard bytes.count == 8 || bytes.count == 32 else {
                throw TLSError(
                    "x509: IP constraint contained value of length \(bytes.count)")
            }
            let mask = Array(bytes.suffix(bytes.count / 2))
            let ones = prefixLength(mask)
            guard mask.reduce(0, { $0 + $1.nonzeroBitCount }) == ones else {
                let text = mask.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
                throw TLSError("x509: IP constraint contained invalid mask \(text)")
            }
            return .address(Array(bytes.prefix(bytes.count / 2)), mask: mask)
        default: return nil
        }
    }

    private static func prefixLength(_ mask: [UInt8]) -> Int {
        let whole = mask.prefix { $0 == 255 }.count
        return whole * 8 + (whole < mask.count ? (~mask[whole]).leadingZeroBitCount : 0)
    }

    // MARK: Checking

    /// Maximum comparisons for one certificate, because any client can send one with very many
    /// names (Go's value).
    private static let comparisonsMax = 250_000

    /// Throws if the CA may not issue certificates for one of the names.
    func check(_ names: [AlternativeName]) throws(TLSError) {
        guard names.count * (permitted.count + excluded.count) <= Self.comparisonsMax else {
            throw TLSError("x509: unknown error")
        }
        for name in names {
            let shown = try Self.text(name)
            for limit in excluded
            where try Self.matches(name, limit) == true || Self.covers(name, limit) {
                throw Self.rejection("\(shown) is excluded by constraint \"\(Self.text(limit))\"")
            }
            var isPermitted: Bool?
            for limit in permitted where isPermitted != true {
                isPermitted = try Self.matches(name, limit) ?? isPermitted
            }
            if isPermitted == false {
                throw Self.rejection("\(shown) is not permitted by any constraint")
            }
        }
    }

    private static func rejection(_ reason: String) -> TLSError {
        TLSError(
            "x509: a root or intermediate certificate is not authorized to sign for this name: "
                + reason)
    }

    /// Returns the name as error messages show it. Throws if the name is malformed, which is an
    /// error only in a chain with name constraints.
    private static func text(_ name: AlternativeName) throws(TLSError) -> String {
        switch name {
        case .dns(let text):
            guard DomainName.isValid(text) else {
                throw TLSError("x509: cannot parse dnsName \"\(text)\"")
            }
            return "DNS name \"\(text)\""
        case .email(let text):
            guard EmailAddress(text) != nil else { throw TLSError("x509: cannot parse rfc822Name") }
            return "email address \"\(text)\""
        case .uri(let text, _): return "URI \"\(text)\""
        case .address(let bytes): return "IP address \"\(IPText.text(bytes))\""
        }
    }

    private static func text(_ limit: Limit) -> String {
        switch limit {
        case .dns(let text), .email(let text), .uri(let text): text
        case .address(let bytes, let mask): "\(IPText.text(bytes))/\(prefixLength(mask))"
        }
    }

    /// Returns whether `name` lies within `limit`, or `nil` if they are of different kinds, such as
    /// a DNS name and a range of IP addresses.
    private static func matches(_ name: AlternativeName, _ limit: Limit) throws(TLSError) -> Bool? {
        switch (name, limit) {
        case (.dns(let text), .dns(let domain)): return isBelow(text, domain)
        case (.email(let text), .email(let wanted)):
            guard let mailbox = EmailAddress(text) else { return false }
            guard let exact = EmailAddress(wanted) else { return isBelow(mailbox.domain, wanted) }
            return mailbox == exact
        case (.uri(let text, let host), .uri(let domain)):
            if host.isEmpty {
                throw rejection(
                    "URI with empty host (\"\(text)\") cannot be matched against constraints")
            }
            if host.hasPrefix("[") || IPText.bytes(host) != nil {
                throw rejection("URI with IP (\"\(text)\") cannot be matched against constraints")
            }
            return isBelow(host, domain)
        case (.address(let bytes), .address(let network, let mask)):
            guard bytes.count == network.count else { return false }
            return bytes.indices.allSatisfy { bytes[$0] & mask[$0] == network[$0] & mask[$0] }
        default: return nil
        }
    }

    /// Whether `name` is a wildcard that matches the domain in `limit`, as `*.example.com` matches
    /// `a.example.com`.
    private static func covers(_ name: AlternativeName, _ limit: Limit) -> Bool {
        guard case .dns(let pattern) = name, case .dns(let domain) = limit,
            pattern.hasPrefix("*.")
        else { return false }
        return domain.drop { $0 != "." }.lowercased() == pattern.dropFirst().lowercased()
    }

    private static func isBelow(_ name: String, _ domain: String) -> Bool {
        let name = name.lowercased()
        let domain = domain.lowercased()
        if domain.isEmpty || name == domain { return true }
        return name.hasSuffix(domain.hasPrefix(".") ? domain : "." + domain)
    }
}

/// An email address.
private struct EmailAddress: Equatable {
    let local: String
    let domain: String

    /// `nil` if `text` is not a valid email address.
    init?(_ text: String) {
        guard let at = text.lastIndex(of: "@") else { return nil }
        local = String(text[..<at])
        domain = text[text.index(after: at)...].lowercased()
        let isQuoted = local.count > 1 && local.hasPrefix("\"") && local.hasSuffix("\"")
        let isPlain =
            DomainName.isValid(local) && !local.isEmpty
            && !local.contains(where: "\"(),:;<>@[]".contains)
        guard isQuoted || isPlain, DomainName.isValid(domain) else { return nil }
    }
}
