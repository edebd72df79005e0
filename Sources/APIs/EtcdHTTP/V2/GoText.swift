//  Numbers in the text format of Go's standard library, for responses to clients.

enum GoText {
    /// A number in the format of Go's JSON encoder for float64: shortest digits, and an exponent
    /// only below 1e-6 and from 1e21 on. Infinities and NaN, which JSON cannot express, become 0.
    static func number(_ value: Double) -> String {
        if !value.isFinite || value == 0 { return "0" }
        let sign = value < 0 ? "-" : ""
        let (digits, exponent) = decimalParts(abs(value))
        let text = String(decoding: digits, as: UTF8.self)
        if abs(value) < 1e-6 || abs(value) >= 1e21 {
            let tail = digits.count > 1 ? "." + text.dropFirst() : ""
            let mark = exponent < 0 ? "e-" : "e+"
            return "\(sign)\(text.prefix(1))\(tail)\(mark)\(abs(exponent))"
        }
        if exponent < 0 {
            return sign + "0." + String(repeating: "0", count: -exponent - 1) + text
        }
        if digits.count <= exponent + 1 {
            return sign + text + String(repeating: "0", count: exponent + 1 - digits.count)
        }
        return sign + text.prefix(exponent + 1) + "." + text.dropFirst(exponent + 1)
    }

    /// The shortest significant digits, and the decimal exponent of the first one.
    private static func decimalParts(_ value: Double) -> (digits: [UInt8], exponent: Int) {
        let description = "\(value)"
        let halves = description.split(separator: "e")
        var exponent = halves.count > 1 ? Int(halves[1]) ?? 0 : 0
        let mantissa = halves[0].split(separator: ".")
        let fraction = mantissa.count > 1 ? String(mantissa[1]) : ""
        var digits = Array((String(mantissa[0]) + fraction).utf8)
        exponent += mantissa[0].utf8.count - 1
        while digits.count > 1, digits[0] == UInt8(ascii: "0") {
            digits.removeFirst()
            exponent -= 1
        }
        while digits.count > 1, digits.last == UInt8(ascii: "0") { digits.removeLast() }
        return (digits, exponent)
    }
}
