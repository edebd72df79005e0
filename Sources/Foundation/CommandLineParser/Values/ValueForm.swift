//  Says which values a flag accepts, because the errors of Go's parsers do not.

/// The form of a boolean, a number or a duration.
package struct ValueForm {
    private enum Unit: String {
        case bytes, megabytes, milliseconds, seconds
    }

    private let kind: ToolFlag.Kind
    /// The unit of a number, if the flag's name or help text has one.
    private let unit: Unit?

    /// Returns `nil` for the kinds that accept any text.
    package init?(_ kind: ToolFlag.Kind, name: String, help: String) {
        if kind == .text || kind == .list { return nil }
        self.kind = kind
        let words = "\(name) \(help)".lowercased().split { !$0.isLetter }
        unit = words.compactMap { Unit(rawValue: String($0)) }.first
    }

    package static let durationRule = "a duration with the unit ms, s, m or h, such as 30s or 1h30m"

    /// Returns a sentence about the values that are allowed instead of the invalid `text`.
    package func rule(insteadOf text: String) -> String {
        if kind == .boolean { return "the value must be true or false" }
        if kind == .duration { return "the value must be \(Self.durationRule)" }
        let number = "the value must be a whole number" + (unit.map { " of \($0.rawValue)" } ?? "")
        guard Int128(text) != nil else { return number + ", in digits only" }
        if text.hasPrefix("0") { return number + ", without a leading zero" }
        guard case .unsigned(let bits) = kind else { return number + " that fits into 64 bits" }
        return number + " from 0 to \(UInt64.max >> (64 - bits))"
    }

    /// Converts a value with a unit, such as `8G` or `1s`, to the number that the flag takes.
    /// Returns `nil` if there is no such whole number. Sizes count in powers of 1024.
    package func number(meantBy text: String) -> String? {
        guard kind != .boolean, kind != .duration, let unit else { return nil }
        let nanoseconds = try? GoSyntax.duration(text)
        let (amount, scale): (Int64?, Int64) =
            switch unit {
            case .bytes: (Self.bytes(text), 1)
            case .megabytes: (Self.bytes(text), 1 << 20)
            case .milliseconds: (nanoseconds, 1_000_000)
            case .seconds: (nanoseconds, 1_000_000_000)
            }
        guard let amount, amount >= 0, amount.isMultiple(of: scale) else { return nil }
        return String(amount / scale)
    }

    private static func bytes(_ text: String) -> Int64? {
        let digits = text.prefix { $0.isNumber || $0 == "." }
        let suffix = text.dropFirst(digits.count).trimmingBlanks.lowercased()
        guard let number = Double(digits), let letter = suffix.first,
            let power = Array("bkmgt").firstIndex(of: letter),
            ["", "b", "i", "ib"].contains(suffix.dropFirst())
        else { return nil }
        return Int64(exactly: number * Double(Int64(1) << (10 * power)))
    }
}
