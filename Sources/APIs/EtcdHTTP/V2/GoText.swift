//  Numbers in the text format of Go's standard library, for responses to clients.

enum GoText {
    /// A number in the format of Go's JSON encoder for float64: shortest digits, and an exponent
    /// only below 1e-6 and from 1e21 on. Infinities and NaN, which JSON cannot express, become 0.
    static func number(_ value: Double) -> String {
        if !value.isFinite || value == 0 { return "0" }
        // Swift writes the same digits, but has an exponent below 1e-4 and above 2^53.
        let text = value.description
        guard let mark = text.utf8.lastIndex(of: UInt8(ascii: "e")),
            let exponent = Int(text[mark...].dropFirst())
        else { return text.hasSuffix(".0") ? String(text.dropLast(2)) : text }
        if exponent < -6 { return "\(text[..<mark])e\(exponent)" }
        if exponent >= 21 { return text }
        let sign = value < 0 ? "-" : ""
        let digits = text[..<mark].filter(\.isNumber)
        if exponent < 0 {
            return sign + "0." + String(repeating: "0", count: -exponent - 1) + digits
        }
        return sign + digits + String(repeating: "0", count: exponent + 1 - digits.count)
    }
}
