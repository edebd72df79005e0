//  Hides passwords and keys in everything that shows settings: logs, errors, `config print` and
//  `/debug/vars`.

package enum Secrets {
    package static let mask = "***"
    /// The message that replaces an error which would quote a part of a password.
    static let encodingRule = "special characters in the user and password of a URL need %-encoding"

    /// Returns any text with the user and password of each URL in it masked.
    package static func hidden(in text: String) -> String {
        guard text.utf8.contains(UInt8(ascii: "@")) else { return text }
        return hidingUsers(text) { $0.isWhitespace || $0 == "\"" }
    }

    /// Returns an address or a list of URLs with users, passwords and a query masked. The scheme
    /// may be missing, and a password may have characters that need percent-encoding.
    package static func hidden(inAddress text: String) -> String {
        var shown = hidingUsers(text) { _ in false }
        if !text.contains("://"), !text.hasPrefix("unix"), let at = text.lastIndex(of: "@") {
            shown = mask + text[at...]
        }
        guard let query = shown.firstIndex(of: "?") else { return shown }
        return shown[...query] + mask
    }

    /// Returns a text with each secret age key masked. Users may paste one in place of a public key
    /// or a path.
    package static func hidingAgeKeys(in text: String) -> String {
        let parts = text.split(separator: AgeKey.identityPrefix, omittingEmptySubsequences: false)
        let rests = parts.dropFirst().map { $0.drop { $0.isLetter || $0.isNumber || $0 == "-" } }
        return (parts.prefix(1) + rests).joined(separator: mask)
    }

    /// Returns a text with the value of each `…PASSWORD=` masked. Such an assignment can become a
    /// part of another value, when two lines are joined.
    static func hidingAssignments(in text: String) -> String {
        guard text.contains("D=") || text.contains("d=") || text.contains("Y=") else { return text }
        let assignment = #/(PASSWORD|password|SECRET_ACCESS_KEY)=(?!"?\*\*\*)[^\n]*/#
        return text.replacing(assignment) { "\($0.1)=\(mask)" }
    }

    /// Returns whether a text has the content of a PEM file, as it is or in base64.
    static func isPEM(_ text: String) -> Bool {
        ["-----BEGIN ", "LS0tLS1CRUdJT"].contains(where: text.contains)
    }

    /// - Parameter ends: whether a character ends a URL.
    private static func hidingUsers(_ text: String, ends: (Character) -> Bool) -> String {
        var parts = text.split(separator: "://", omittingEmptySubsequences: false).map(String.init)
        for place in parts.indices.dropFirst() {
            let scheme = parts[place - 1]
            if scheme.hasSuffix("unix") || scheme.hasSuffix("unixs") { continue }
            let url = parts[place].prefix { !ends($0) }
            guard let at = url.lastIndex(of: "@"), at != url.startIndex else { continue }
            // An `@` after a host and its port belongs to the path. Other slashes may be part of a
            // password, since the keys of S3 contain them.
            let authority = url.prefix { !"/?#".contains($0) }
            let port = authority.firstIndex(of: ":").map { authority[$0...].dropFirst() }
            let isPort = port.map { UInt16($0) != nil && !scheme.hasSuffix("s3") } ?? true
            if authority.contains("@") || !isPort {
                parts[place] = mask + parts[place][at...]
            }
        }
        return parts.joined(separator: "://")
    }
}

extension Setting {
    /// The settings whose kind is not `urls`, but whose values contain URLs or addresses.
    private static let addresses: Set<String> = [
        "backup-s3-endpoint", "backup-url", "discovery", "discovery-endpoints", "discovery-proxy",
        "distributed-tracing-address", "initial-cluster",
    ]

    /// Whether the value is a password, or may be `NAME:PASSWORD`.
    var hasPassword: Bool { name == "discovery-password" || name == "discovery-user" }

    var hasAddresses: Bool { kind == .urls || Setting.addresses.contains(name) }

    /// Returns a value of this setting with its secrets masked.
    func shown(_ text: String) -> String {
        switch name {
        case _ where hasPassword || Secrets.isPEM(text): Secrets.mask
        // Users may write `name:password` here by mistake, as for etcdctl.
        case "join-user" where text.contains(":"): Secrets.mask
        case "backup-recipients": Secrets.hidingAgeKeys(in: text)
        default:
            Secrets.hidingAssignments(
                in: hasAddresses ? Secrets.hidden(inAddress: text) : Secrets.hidden(in: text))
        }
    }

    /// Returns a member's command line with its secrets masked.
    package static func shown(commandLine words: [String]) -> [String] {
        var shown: [String] = []
        var pending: Setting?
        for word in words {
            if let setting = pending {
                shown.append(setting.shown(word))
                pending = nil
                continue
            }
            let parts = word.utf8.split(
                separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false
            ).map { String(decoding: $0, as: UTF8.self) }
            let name = parts.first.map { $0.drop { $0 == "-" } } ?? ""
            guard word.hasPrefix("-"), let setting = Setting.named(String(name)) else {
                shown.append(Secrets.hidden(in: word))
                continue
            }
            if parts.count == 2 {
                shown.append("\(parts[0])=\(setting.shown(parts[1]))")
            } else {
                shown.append(word)
                if setting.kind != .bool { pending = setting }
            }
        }
        return shown
    }
}

extension Settings {
    /// Masks the secrets of these settings wherever `message` quotes them, and returns the result.
    func hidingSecrets(in message: String) -> String {
        var message = message
        for setting in Setting.all
        where (setting.hasAddresses || setting.isPath) && isSet(setting.name) {
            let value = text(setting.name)
            let shown = setting.shown(value)
            if shown != value { message.replace(value, with: shown) }
        }
        return Secrets.hidden(in: Secrets.hidingAgeKeys(in: Secrets.hidingAssignments(in: message)))
    }
}
