//  The subject alternative names of certificates, and their comparison with hosts.

import EtcdNet
import SwiftASN1

enum AlternativeName: Sendable, Hashable {
    case dns(String)
    case email(String)
    /// A URI, and its host without the port. The host is empty if the URI has none.
    case uri(String, host: String)
    /// An IP address of 4 or 16 bytes.
    case address([UInt8])

    /// Parses the content of the extension. Ignores other kinds of names.
    static func list(_ value: ArraySlice<UInt8>) throws(TLSError) -> [AlternativeName] {
        var fields = try DERFields(value, or: "x509: invalid subject alternative names")
        var names: [AlternativeName] = []
        while let field = fields.next() {
            guard field.identifier.tagClass == .contextSpecific, let bytes = field.bytes else {
                continue
            }
            switch field.identifier.tagNumber {
            case 1: names.append(.email(try text(bytes, "rfc822Name")))
            case 2: names.append(.dns(try text(bytes, "dNSName")))
            case 6:
                let uri = try text(bytes, "uniformResourceIdentifier")
                guard let host = host(of: uri) else {
                    throw TLSError("x509: cannot parse URI \"\(uri)\"")
                }
                guard DomainName.isValid(host) else {
                    throw TLSError("x509: cannot parse URI \"\(uri)\": invalid domain")
                }
                names.append(.uri(uri, host: host))
            case 7:
                guard bytes.count == 4 || bytes.count == 16 else {
                    throw TLSError("x509: cannot parse IP address of length \(bytes.count)")
                }
                names.append(.address(Array(bytes)))
            default: break
            }
        }
        return names
    }

    private static func text(_ bytes: ArraySlice<UInt8>, _ kind: String) throws(TLSError) -> String
    {
        guard bytes.allSatisfy({ $0 < 0x80 }) else {
            throw TLSError("x509: SAN \(kind) is malformed")
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// The host of a URI, empty without one; `nil` if the URI is malformed.
    private static func host(of uri: String) -> String? {
        guard uri.utf8.allSatisfy({ $0 > 0x20 && $0 != 0x7F }), !uri.hasPrefix(":") else {
            return nil
        }
        // The rest after the scheme, if there is one.
        let rest = uri.hasPrefix("/") ? uri[...] : uri.drop { $0 != ":" }.dropFirst()
        guard rest.hasPrefix("//") else { return "" }
        let authority = rest.dropFirst(2).prefix { !"/?#".contains($0) }
        let place = authority.split(separator: "@", omittingEmptySubsequences: false).last ?? ""
        if place.hasPrefix("[") { return place.contains("]") ? String(place) : nil }
        let parts = place.split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count < 3, parts.dropFirst().allSatisfy({ $0.utf8.allSatisfy(isDigit) }) else {
            return nil
        }
        return String(parts.first ?? "")
    }

    private static func isDigit(_ byte: UInt8) -> Bool { (0x30...0x39).contains(byte) }
}

enum DomainName {
    /// Whether `text` is empty or consists of non-empty labels of visible characters.
    static func isValid(_ text: String) -> Bool {
        text.isEmpty
            || text.utf8.split(separator: 0x2E, omittingEmptySubsequences: false).allSatisfy {
                !$0.isEmpty && $0.allSatisfy { (33...126).contains($0) }
            }
    }

    /// Whether `text` is a valid host name, or a pattern with `*` as its first label.
    static func isHost(_ text: String, isPattern: Bool = false) -> Bool {
        let labels = text.utf8.split(separator: 0x2E, omittingEmptySubsequences: false)
        return labels.enumerated().allSatisfy { index, label in
            if isPattern, index == 0, label.elementsEqual("*".utf8) { return true }
            return !label.isEmpty && label.first != 0x2D
                && label.allSatisfy { byte in
                    (0x30...0x39).contains(byte) || (0x41...0x5A).contains(byte)
                        || (0x61...0x7A).contains(byte) || byte == 0x2D || byte == 0x5F
                }
        }
    }
}

extension X509Certificate {
    package var dnsNames: [String] {
        (extensions.names ?? []).compactMap { if case .dns(let name) = $0 { name } else { nil } }
    }

    var addresses: [[UInt8]] {
        (extensions.names ?? []).compactMap {
            if case .address(let bytes) = $0 { bytes } else { nil }
        }
    }

    package var addressTexts: [String] { addresses.map(IPText.text) }

    /// Returns Go's error text if the certificate is not valid for `host`, a name or an address.
    func rejection(of host: String) -> String? {
        let isAddress: Bool
        if let address = IPText.bytes(host) {
            if addresses.contains(where: { IPText.unmapped($0) == address }) { return nil }
            isAddress = true
        } else {
            if dnsNames.contains(where: { Self.matches($0, host) }) { return nil }
            isAddress = false
        }
        if extensions.names == nil, Self.matches(commonName, host) {
            return "x509: certificate relies on legacy Common Name field, use SANs instead"
        }
        if isAddress, addresses.isEmpty {
            return "x509: cannot validate certificate for \(host) because it doesn't contain any "
                + "IP SANs"
        }
        let valid = (isAddress ? addressTexts : dnsNames).joined(separator: ", ")
        return valid.isEmpty
            ? "x509: certificate is not valid for any names, but wanted to match \(host)"
            : "x509: certificate is valid for \(valid), not \(host)"
    }

    /// Returns whether a DNS name of a certificate matches `host`. A leading `*` matches exactly
    /// one label: `*.example.com` matches `a.example.com`, but not `a.b.example.com`. An invalid
    /// host name matches only itself.
    private static func matches(_ pattern: String, _ host: String) -> Bool {
        let pattern = pattern.lowercased()
        let host = host.lowercased()
        let absolute = host.hasSuffix(".") ? String(host.dropLast()) : host
        guard DomainName.isHost(absolute), DomainName.isHost(pattern, isPattern: true) else {
            return pattern == host && host != "" && host != "."
        }
        guard pattern.hasPrefix("*."), let dot = absolute.firstIndex(of: ".") else {
            return pattern == absolute
        }
        return absolute[dot...] == pattern.dropFirst()
    }
}
