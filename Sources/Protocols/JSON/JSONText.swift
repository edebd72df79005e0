//  Writes JSON strings, identical to the output of Go's encoder.

package import RuntimeCore

/// How a JSON string shows the bytes of its text that are not valid UTF-8.
package enum InvalidUTF8 {
    /// Each becomes `\ufffd`, as in Go.
    case replaced
    /// They have become U+FFFD already, and that character is written as `\ufffd`.
    case repaired
    /// They stay as they are. The result is not valid JSON, but `JSONReader` reads it.
    case kept
}

extension JSONValue {
    /// Appends a quoted string. Like Go, escapes `<`, `>`, `&`, U+2028 and U+2029 in addition to
    /// JSON's rules, and writes `\ufffd` for every byte that is not valid UTF-8.
    package static func writeString(_ text: Bytes, into output: inout [UInt8]) {
        output.append(UInt8(ascii: "\""))
        output.appendEscaped(text)
        output.append(UInt8(ascii: "\""))
    }

    /// Returns a quoted string, as `writeString` writes it.
    package static func quoted(_ text: String) -> String {
        var output: [UInt8] = []
        writeString(Bytes(text), into: &output)
        return String(decoding: output, as: UTF8.self)
    }

    /// Appends an array of strings.
    package static func writeStrings(_ texts: [String], into output: inout [UInt8]) {
        output.append(UInt8(ascii: "["))
        for (position, text) in texts.enumerated() {
            if position > 0 { output.append(UInt8(ascii: ",")) }
            writeString(Bytes(text), into: &output)
        }
        output.append(UInt8(ascii: "]"))
    }
}

extension [UInt8] {
    /// Appends a literal as it is.
    package mutating func append(_ text: StaticString) {
        append(
            contentsOf: UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    /// Appends `"name":`. The name must not need escapes.
    package mutating func appendName(_ name: StaticString) {
        append(UInt8(ascii: "\""))
        append(name)
        append("\":")
    }

    package mutating func appendDecimal(signed number: Int64) {
        if number < 0 { append(UInt8(ascii: "-")) }
        appendDecimal(number.magnitude)
    }

    /// Appends the inside of a JSON string.
    package mutating func appendEscaped(_ text: Bytes, invalid: InvalidUTF8 = .replaced) {
        text.split(forJSON: invalid) { run, after in
            asciiEscapes.append(run, to: &self)
            switch after {
            case nil: break
            case .character(0x2028): append("\\u2028")
            case .character(0x2029): append("\\u2029")
            case .invalid(let byte) where invalid == .kept: append(byte)
            case .invalid, .character: append("\\ufffd")
            }
        }
    }
}

extension Bytes {
    /// The number of bytes that `appendEscaped` appends.
    package var escapedCount: Int {
        var count = 0
        split(forJSON: .replaced) { run, after in
            count += asciiEscapes.count(of: run) + (after == nil ? 0 : Self.escapeBytesMax)
        }
        return count
    }

    /// The most bytes that one byte takes in a JSON string.
    package static var escapeBytesMax: Int { 6 }

    /// Divides the text at the bytes and characters outside of ASCII that need an escape.
    fileprivate func split(
        forJSON invalid: InvalidUTF8, _ body: (UnsafeRawBufferPointer, UTF8Text.Irregular?) -> Void
    ) {
        withUnsafeBytes { text in
            UTF8Text.split(
                text, isSpecial: { $0 | 1 == 0x2029 || $0 == 0xFFFD && invalid == .repaired }, body)
        }
    }
}

private let asciiEscapes = ByteEscapes { byte in
    switch Unicode.Scalar(byte) {
    case "\"": "\\\""
    case "\\": "\\\\"
    case "\n": "\\n"
    case "\r": "\\r"
    case "\t": "\\t"
    case "\0"..<" ", "<", ">", "&": "\\u" + String(byte, radix: 16, width: 4)
    default: nil
    }
}
