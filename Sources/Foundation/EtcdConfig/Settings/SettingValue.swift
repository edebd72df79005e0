//  The parsed value of a setting.

package import CommandLineParser

package enum SettingValue: Sendable, Hashable {
    case text(String)
    case flag(Bool)
    case unsigned(UInt64)
    case signed(Int64)
    case nanoseconds(Int64)
    case urls([ConfigURL])
    case list([String])
    case gates([FeatureGate: Bool])
}

extension Setting {
    /// Parses a text as this setting's value.
    ///
    /// - Parameter text: an empty text means the default for URLs, and is an error for numbers and
    ///   booleans.
    package func read(_ text: String) throws(ValueError) -> SettingValue {
        switch kind {
        case .string: return .text(hasPassword ? try PasswordText.read(value: text) : text)
        case .bool: return .flag(try GoSyntax.bool(text))
        case .uint(let bits): return .unsigned(try unsigned(text, bits: bits))
        case .int: return .signed(try GoSyntax.signed(text))
        case .duration: return .nanoseconds(try GoSyntax.duration(text))
        case .urls:
            let chosen = text.trimmingBlanks.isEmpty ? standard : text
            return .urls(chosen.isEmpty ? [] : try urls(chosen))
        case .list:
            return .list(
                text.split(separator: ",").map(\.trimmingBlanks).filter { !$0.isEmpty })
        case .choice(let choices):
            guard choices.contains(text) else {
                throw ValueError(
                    "invalid value \"\(text)\" (use one of \(choices.joined(separator: ", ")))")
            }
            return .text(text)
        case .gates: return .gates(try FeatureGate.values(text))
        }
    }

    /// Parses a list of URLs. The error never quotes a part of a password.
    private func urls(_ text: String) throws(ValueError) -> [ConfigURL] {
        if let urls = try? ConfigURL.list(text) { return urls }
        _ = try ConfigURL.list(shown(text))
        throw ValueError(Secrets.encodingRule)
    }

    private func unsigned(_ text: String, bits: Int) throws(ValueError) -> UInt64 {
        do {
            return try GoSyntax.unsigned(text, bits: bits)
        } catch {
            // etcd parses numbers of fewer than 64 bits with another function, whose error has more
            // details.
            guard bits < 64 else { throw error }
            let reason = error == .range ? "value out of range" : "invalid syntax"
            throw ValueError("strconv.ParseUint: parsing \"\(text)\": \(reason)")
        }
    }

    /// The default value. A computed default is returned unexpanded, such as `${name}.etcd`.
    package var standardValue: SettingValue {
        // A flag without a default has a meaning of its own while it is not set.
        if kind == .bool, standard.isEmpty { return .text("") }
        do {
            return try read(standard)
        } catch {
            preconditionFailure("--\(name): the default \(standard) cannot be read: \(error)")
        }
    }
}

extension SettingValue {
    /// The value as the text of a flag or variable.
    package var text: String {
        switch self {
        case .text(let text): text
        case .flag(let isOn): isOn ? "true" : "false"
        case .unsigned(let number): String(number)
        case .signed(let number): String(number)
        case .nanoseconds(let number): SettingValue.durationText(number)
        case .urls(let urls): urls.map(\.text).joined(separator: ",")
        case .list(let items): items.joined(separator: ",")
        case .gates(let values): FeatureGate.text(values)
        }
    }

    /// Formats a duration without the units that are zero, such as `1h30m`.
    static func durationText(_ nanoseconds: Int64) -> String {
        if nanoseconds == 0 { return "0s" }
        var rest = nanoseconds.magnitude
        var text = nanoseconds < 0 ? "-" : ""
        for (unit, size) in durationUnits where rest >= size {
            text += "\(rest / size)\(unit)"
            rest %= size
        }
        return text
    }

    private static let durationUnits: [(String, UInt64)] = [
        ("h", 3_600_000_000_000), ("m", 60_000_000_000), ("s", 1_000_000_000), ("ms", 1_000_000),
        ("us", 1_000), ("ns", 1),
    ]
}
