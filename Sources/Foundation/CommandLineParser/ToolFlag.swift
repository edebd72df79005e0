//  A flag of a command: its names, type and default value.

/// The definition of a flag, for the parser, the help texts, the manual page and completions.
package struct ToolFlag: Sendable {
    package enum Kind: Sendable, Equatable {
        case text
        /// A comma-separated list. Repeating the flag adds to the list.
        case list
        case boolean
        case unsigned(bits: Int)
        case signed
        /// A duration such as `1m30s`.
        case duration
    }

    /// The name, without dashes.
    package let name: String
    package let kind: Kind
    package let help: String
    /// The default value as text.
    package var initial: String
    /// A second name; a single letter in the dialect `cobra`.
    package var shorthand: String?
    /// The name of the value in the manual page, such as `FILE`; empty for a boolean flag.
    package var placeholder = ""
    var isRequired = false
    /// Values for shell completion; others may be valid, too.
    package var choices: [String] = []
    /// Whether help texts and completions omit the flag.
    package var isHidden = false

    package static func text(
        _ name: String, _ help: String, shorthand: String? = nil, initial: String = "",
        placeholder: String = "TEXT", isRequired: Bool = false, choices: [String] = []
    ) -> ToolFlag {
        ToolFlag(
            name: name, kind: .text, help: help, initial: initial, shorthand: shorthand,
            placeholder: placeholder, isRequired: isRequired, choices: choices)
    }

    package static func list(_ name: String, _ help: String, initial: String = "") -> ToolFlag {
        ToolFlag(name: name, kind: .list, help: help, initial: initial, placeholder: "LIST")
    }

    package static func boolean(
        _ name: String, _ help: String, shorthand: String? = nil, initial: Bool = false
    ) -> ToolFlag {
        ToolFlag(
            name: name, kind: .boolean, help: help, initial: "\(initial)", shorthand: shorthand)
    }

    package static func unsigned(
        _ name: String, _ help: String, initial: UInt = 0, bits: Int = 64, placeholder: String = "N"
    ) -> ToolFlag {
        ToolFlag(
            name: name, kind: .unsigned(bits: bits), help: help, initial: "\(initial)",
            placeholder: placeholder)
    }

    package static func signed(_ name: String, _ help: String, initial: Int = 0) -> ToolFlag {
        ToolFlag(name: name, kind: .signed, help: help, initial: "\(initial)", placeholder: "N")
    }

    package static func duration(_ name: String, _ help: String, initial: String = "0") -> ToolFlag
    {
        ToolFlag(name: name, kind: .duration, help: help, initial: initial, placeholder: "TIME")
    }

    /// Returns this flag with another value of `isHidden`.
    package func hidden(_ isHidden: Bool = true) -> ToolFlag {
        var flag = self
        flag.isHidden = isHidden
        return flag
    }

    func hasName(_ name: String) -> Bool { name == self.name || name == shorthand }

    /// Throws the dialect's message if `text` is not a valid value, with a second line that says
    /// what is allowed.
    package func check(_ text: String, dialect: FlagDialect) throws(ValueError) {
        do throws(ValueError) {
            switch kind {
            case .text, .list: break
            case .boolean: _ = try GoSyntax.bool(text)
            case .unsigned(let bits): _ = try GoSyntax.unsigned(text, bits: bits)
            case .signed: _ = try GoSyntax.signed(text)
            case .duration: _ = try GoSyntax.duration(text)
            }
        } catch {
            var reason = dialect == .cobra ? explanation(error, of: text) : error.description
            if let form = ValueForm(kind, name: name, help: help) {
                reason += "\n   \(form.rule(insteadOf: text))"
                reason += form.number(meantBy: text).map { ", such as \($0)" } ?? ""
            }
            throw rejection(of: text, reason, dialect: dialect)
        }
    }

    package func rejection(of text: String, _ reason: String, dialect: FlagDialect) -> ValueError {
        guard dialect == .cobra else {
            return ValueError(
                kind == .boolean
                    ? "invalid boolean value \"\(text)\" for -\(name): \(reason)"
                    : "invalid value \"\(text)\" for flag -\(name): \(reason)")
        }
        let shown = shorthand.map { "-\($0), --\(name)" } ?? "--\(name)"
        return ValueError("invalid argument \"\(text)\" for \"\(shown)\" flag: \(reason)")
    }

    /// Returns the error of the Go function that pflag parses the value with.
    private func explanation(_ error: ValueError, of text: String) -> String {
        guard kind == .duration else {
            let type = kind == .boolean ? "Bool" : kind == .signed ? "Int" : "Uint"
            let reason = error == .range ? "value out of range" : "invalid syntax"
            return "strconv.Parse\(type): parsing \"\(text)\": \(reason)"
        }
        let number = text.drop { "+-".contains($0) }
        let unit = number.drop { $0.isNumber || $0 == "." }
        let problem =
            unit.count == number.count
            ? "invalid" : unit.isEmpty ? "missing unit in" : "unknown unit \"\(unit)\" in"
        return "time: \(problem) duration \"\(text)\""
    }
}
