//  The names and addresses that `setup` accepts. Each is safe in a path, a URL and a setting.

import EtcdNet
import EtcdToolSupport

/// A member's name, with the hosts at which it can be reached.
struct MemberPlace: Codable, Hashable, Sendable {
    /// Keeps the common names within the 64 characters of X.509.
    private static let nameLengthMax: Int = 48
    private static let hostsMax: Int = 100

    let name: String
    /// The advertised address, and then the further names.
    let hosts: [String]

    /// Checks nothing.
    init(name: String, hosts: [String]) {
        self.name = name
        self.hosts = hosts
    }

    /// Parses `NAME=ADDRESS,FURTHER,…`.
    init(_ text: String) throws(ToolError) {
        let parts = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2 else {
            throw ToolError("\"\(text)\" is not NAME=ADDRESS, such as infra0=10.0.0.1")
        }
        name = try Self.name(String(parts[0]))
        let given = parts[1].split(separator: ",", omittingEmptySubsequences: false)
        guard given.count <= Self.hostsMax else {
            throw ToolError("\(name) has more than \(Self.hostsMax) addresses")
        }
        var hosts: [String] = []
        for part in given {
            let host = try Self.host(String(part))
            if !hosts.contains(host) { hosts.append(host) }
        }
        self.hosts = hosts
    }

    /// Whether a value that was decoded is one that the initializer makes.
    var isValid: Bool { (try? MemberPlace("\(name)=\(hosts.joined(separator: ","))")) == self }

    var address: String { hosts[0] }
    var clientURL: String { "https://\(Self.bracketed(address)):2379" }
    var peerURL: String { "https://\(Self.bracketed(address)):2380" }

    /// The host in the listen URLs, which must be an IP address.
    var listenHost: String { IPText.bytes(address) == nil ? "0.0.0.0" : Self.bracketed(address) }

    /// Returns the name of a member or a team, or throws if it is invalid.
    static func name(_ text: String) throws(ToolError) -> String {
        guard text.utf8.count <= nameLengthMax, text.utf8.first.map(isLetterOrDigit) == true,
            text.utf8.allSatisfy({ isLetterOrDigit($0) || "._-".utf8.contains($0) })
        else {
            throw ToolError(
                "\"\(text)\" is not a valid name; use up to \(nameLengthMax) ASCII letters, digits "
                    + "and . _ -, and begin with a letter or a digit")
        }
        return text
    }

    /// Throws if two members have the same name or the same address.
    static func checkDistinct(_ places: [MemberPlace]) throws(ToolError) {
        var names: Set<String> = []
        var owners: [String: String] = [:]
        for place in places {
            guard names.insert(place.name).inserted else {
                throw ToolError("two members have the name \(place.name)")
            }
            if let other = owners.updateValue(place.name, forKey: place.address) {
                throw ToolError(
                    "\(other) and \(place.name) have the same address, \(place.address)")
            }
        }
    }

    /// Returns an IP address or a host name in its normal form.
    private static func host(_ text: String) throws(ToolError) -> String {
        let isBracketed = text.hasPrefix("[") && text.hasSuffix("]")
        let bare = isBracketed ? String(text.dropFirst().dropLast()) : text
        if bare.utf8.allSatisfy({ isLetterOrDigit($0) || ".:".utf8.contains($0) }),
            let bytes = IPText.bytes(bare)
        {
            let isSpecial =
                bytes.count == 4
                ? bytes[0] == 0 || bytes[0] >= 224
                : bytes.allSatisfy { $0 == 0 } || bytes[0] == 255
                    || bytes[0] == 0xFE && bytes[1] & 0xC0 == 0x80
            if isSpecial { throw ToolError("\(bare) is not an address at which peers can connect") }
            return IPText.text(bytes)
        }
        let labels = text.utf8.dropLast(text.hasSuffix(".") ? 1 : 0)
            .split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        let areValid = labels.allSatisfy { label in
            (1...63).contains(label.count) && label.first != UInt8(ascii: "-")
                && label.allSatisfy { isLetterOrDigit($0) || "_-".utf8.contains($0) }
        }
        // A name that ends with a number is a mistyped address.
        guard areValid, text.utf8.count <= 253, labels.last?.allSatisfy(isDigit) == false else {
            throw ToolError(
                "\"\(text)\" is not an IP address or a host name; leave out any scheme or port"
            )
        }
        return labels.map { String(decoding: $0, as: UTF8.self).lowercased() }.joined(
            separator: ".")
    }

    private static func bracketed(_ host: String) -> String {
        host.contains(":") ? "[\(host)]" : host
    }

    private static func isDigit(_ byte: UInt8) -> Bool { (0x30...0x39).contains(byte) }

    private static func isLetterOrDigit(_ byte: UInt8) -> Bool {
        isDigit(byte) || (0x61...0x7A).contains(byte | 0x20)
    }
}
