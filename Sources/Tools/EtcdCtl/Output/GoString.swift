//  Go's quoted strings: in the output format `fields`, and in the input of transactions.

import RuntimeCore

enum GoString {
    /// Appends `text` in double quotes as `%q` does. Bytes that are not valid UTF-8 become `\x…`.
    static func quote(_ text: Bytes, into output: inout [UInt8]) {
        output.append(UInt8(ascii: "\""))
        escape(text, ascii: asciiEscapes, into: &output)
        output.append(UInt8(ascii: "\""))
    }

    /// Appends `text` with escapes only for what a terminal would not show, apart from tabs.
    static func escapeInvisible(_ text: Bytes, into output: inout [UInt8]) {
        escape(text, ascii: controlEscapes, into: &output)
    }

    private static func escape(_ text: Bytes, ascii: ByteEscapes, into output: inout [UInt8]) {
        text.withUnsafeBytes { text in
            UTF8Text.split(text, isSpecial: { !isPrintable(Unicode.Scalar($0)!) }) { run, after in
                ascii.append(run, to: &output)
                switch after {
                case nil: break
                case .character(let value): output += escaped(Unicode.Scalar(value)!).utf8
                case .invalid(let byte):
                    withUnsafeBytes(of: byte) { ByteEscapes.hex.append($0, to: &output) }
                }
            }
        }
    }

    private static let controlEscapes = ByteEscapes {
        $0 < 32 && $0 != 9 || $0 == 127 ? escaped(Unicode.Scalar($0)) : nil
    }
    private static let asciiEscapes = ByteEscapes { $0 < 0x80 ? escaped(Unicode.Scalar($0)) : nil }

    private static func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
        // The search for a category is slow, and all of the main block of Chinese is printable.
        if 0x4E00...0x9FFF ~= scalar.value { return true }
        switch scalar.properties.generalCategory {
        case .control, .format, .lineSeparator, .paragraphSeparator, .privateUse, .spaceSeparator,
            .surrogate, .unassigned:
            return false
        default: return true
        }
    }

    private static func escaped(_ scalar: Unicode.Scalar) -> String {
        switch scalar {
        case "\"": return "\\\""
        case "\\": return "\\\\"
        case "\u{7}": return "\\a"
        case "\u{8}": return "\\b"
        case "\u{c}": return "\\f"
        case "\n": return "\\n"
        case "\r": return "\\r"
        case "\t": return "\\t"
        case "\u{b}": return "\\v"
        case " ": return " "
        default: break
        }
        if isPrintable(scalar) { return String(scalar) }
        let value = scalar.value
        if value < 0x80 { return "\\x\(String(value, radix: 16, width: 2))" }
        return value < 0x10000
            ? "\\u\(String(value, radix: 16, width: 4))"
            : "\\U\(String(value, radix: 16, width: 8))"
    }

    /// Removes a string in double quotes or backquotes from the start of `text`, and returns its
    /// content; `nil` if there is none.
    static func unquote(_ text: inout ArraySlice<UInt8>) -> Bytes? {
        guard let mark = text.first else { return nil }
        if mark == UInt8(ascii: "`") {
            guard let end = text.dropFirst().firstIndex(of: mark) else { return nil }
            defer { text = text[(end + 1)...] }
            return Bytes(Array(text[(text.startIndex + 1)..<end]))
        }
        guard mark == UInt8(ascii: "\"") else { return nil }
        var content: [UInt8] = []
        var rest = text.dropFirst()
        while let byte = rest.popFirst() {
            switch byte {
            case mark:
                text = rest
                return Bytes(content)
            case UInt8(ascii: "\\"):
                guard let bytes = readEscape(&rest) else { return nil }
                content += bytes
            case UInt8(ascii: "\n"): return nil
            default: content.append(byte)
            }
        }
        return nil
    }

    /// Reads the rest of an escape sequence after its backslash.
    private static func readEscape(_ rest: inout ArraySlice<UInt8>) -> [UInt8]? {
        guard let kind = rest.popFirst() else { return nil }
        func number(_ count: Int, radix: Int, from digits: ArraySlice<UInt8>) -> UInt32? {
            let text = String(decoding: digits.prefix(count), as: UTF8.self)
            guard text.utf8.count == count, !text.hasPrefix("+"), !text.hasPrefix("-") else {
                return nil
            }
            return UInt32(text, radix: radix)
        }
        let simple: [Character: UInt8] = [
            "a": 7, "b": 8, "f": 12, "n": 10, "r": 13, "t": 9, "v": 11, "\\": 0x5C, "\"": 0x22,
        ]
        let letter = Character(Unicode.Scalar(kind))
        if let byte = simple[letter] { return [byte] }
        switch letter {
        case "x":
            guard let value = number(2, radix: 16, from: rest) else { return nil }
            rest = rest.dropFirst(2)
            return [UInt8(value)]
        case "0"..."7":
            guard let value = number(3, radix: 8, from: [kind] + rest.prefix(2)), value < 256 else {
                return nil
            }
            rest = rest.dropFirst(2)
            return [UInt8(value)]
        case "u", "U":
            let count = letter == "u" ? 4 : 8
            guard let value = number(count, radix: 16, from: rest),
                let scalar = Unicode.Scalar(value)
            else { return nil }
            rest = rest.dropFirst(count)
            return Array(String(scalar).utf8)
        default: return nil
        }
    }
}

extension ByteEscapes {
    /// Writes every byte as `\xNN`.
    static let hex = ByteEscapes { "\\x" + String($0, radix: 16, width: 2) }
}
