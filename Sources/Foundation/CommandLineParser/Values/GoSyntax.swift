//  Parses numbers, booleans and durations like Go's flag package, so that all values valid for etcd
//  are accepted, and invalid ones give the same errors.

/// Why a value is invalid, with etcd's message.
package struct ValueError: Error, Sendable, Hashable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }

    package static let syntax = ValueError("parse error")
    package static let range = ValueError("value out of range")
}

package enum GoSyntax {
    package static func bool(_ text: String) throws(ValueError) -> Bool {
        switch text {
        case "1", "t", "T", "TRUE", "true", "True": return true
        case "0", "f", "F", "FALSE", "false", "False": return false
        default: throw .syntax
        }
    }

    /// Parses a decimal number, or one with the prefix `0x`, `0o`, `0b` or `0`; `_` may separate
    /// digits.
    package static func unsigned(_ text: String, bits: Int = 64) throws(ValueError) -> UInt64 {
        var digits = Array(text.utf8)
        var base: UInt64 = 10
        let hasPrefix = digits.count > 1 && digits[0] == UInt8(ascii: "0")
        if hasPrefix {
            switch digits[1] | 0x20 {
            case UInt8(ascii: "x"): base = 16
            case UInt8(ascii: "o"): base = 8
            case UInt8(ascii: "b"): base = 2
            default: base = 0
            }
            digits.removeFirst(base == 0 ? 1 : 2)
            if base == 0 { base = 8 }
        }
        // An underscore must be between digits, or between the prefix and a digit.
        var lastIsDigit = hasPrefix
        var hasDigit = false
        var value: UInt64 = 0
        var overflows = false
        for byte in digits {
            if byte == UInt8(ascii: "_") {
                guard lastIsDigit else { throw .syntax }
                lastIsDigit = false
                continue
            }
            guard let digit = Character(Unicode.Scalar(byte)).hexDigitValue, digit < base else {
                throw .syntax
            }
            lastIsDigit = true
            hasDigit = true
            let (product, over) = value.multipliedReportingOverflow(by: base)
            let (sum, carry) = product.addingReportingOverflow(UInt64(digit))
            overflows = overflows || over || carry
            value = sum
        }
        guard hasDigit, lastIsDigit else { throw .syntax }
        guard !overflows, bits >= 64 || value >> UInt64(bits) == 0 else { throw .range }
        return value
    }

    package static func signed(_ text: String) throws(ValueError) -> Int64 {
        let isNegative = text.hasPrefix("-")
        let rest = isNegative || text.hasPrefix("+") ? String(text.dropFirst()) : text
        let magnitude = try unsigned(rest)
        if isNegative {
            guard magnitude <= 1 << 63 else { throw .range }
            return Int64(truncatingIfNeeded: 0 &- magnitude)
        }
        guard magnitude < 1 << 63 else { throw .range }
        return Int64(magnitude)
    }

    /// Parses a duration such as `1h30m`, `1.5s`, `-2ms` or `0` into nanoseconds.
    package static func duration(_ text: String) throws(ValueError) -> Int64 {
        var rest = Substring(text)
        let isNegative = rest.first == "-"
        if isNegative || rest.first == "+" { rest = rest.dropFirst() }
        if rest == "0" { return 0 }
        guard !rest.isEmpty else { throw .syntax }
        var total: Int128 = 0
        while !rest.isEmpty {
            let number = rest.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
            rest = rest.dropFirst(number.count)
            let unit = rest.prefix { !($0.isASCII && ($0.isNumber || $0 == ".")) }
            rest = rest.dropFirst(unit.count)
            let digits = number.prefix { $0 != "." }
            guard number.contains(where: \.isNumber), let scale = units[String(unit)],
                let whole = UInt64("0\(digits)"),
                let fraction = Double("0\(number.dropFirst(digits.count))0")
            else { throw .syntax }
            total +=
                Int128(whole) * Int128(scale) + Int128(Int64((fraction * Double(scale)).rounded()))
            guard total <= 1 << 63 else { throw .syntax }
        }
        guard let nanoseconds = Int64(exactly: isNegative ? -total : total) else { throw .syntax }
        return nanoseconds
    }

    private static let units: [String: Int64] = [
        "ns": 1, "us": 1_000, "\u{b5}s": 1_000, "\u{3bc}s": 1_000, "ms": 1_000_000,
        "s": 1_000_000_000, "m": 60_000_000_000, "h": 3_600_000_000_000,
    ]
}
