//  Percent-encoding, path cleaning, and Go's quoting of text in error messages.

package import RuntimeCore

package enum PercentCoding {
    /// Decodes each `%XX`, and replaces `+` by a space if `plusIsSpace` is set. The error for an
    /// invalid escape quotes up to three bytes from the percent sign on, as Go does.
    package static func decode(
        _ text: some Collection<UInt8>, plusIsSpace: Bool
    ) throws(TargetError) -> Bytes {
        var decoded: [UInt8] = []
        decoded.reserveCapacity(text.count)
        var index = text.startIndex
        while index != text.endIndex {
            let byte = text[index]
            switch byte {
            case UInt8(ascii: "%"):
                let escape = Array(text[index...].prefix(3))
                guard escape.count == 3, let high = hexValue(escape[1]),
                    let low = hexValue(escape[2])
                else { throw .escape(escape) }
                decoded.append(high << 4 | low)
                index = text.index(index, offsetBy: 3)
            case UInt8(ascii: "+") where plusIsSpace:
                decoded.append(UInt8(ascii: " "))
                index = text.index(after: index)
            default:
                decoded.append(byte)
                index = text.index(after: index)
            }
        }
        return Bytes(decoded)
    }

    /// The text with its `%XX` decoded; `nil` if one of them is invalid.
    package static func decoded(_ text: String) -> String? {
        try? decode(text.utf8, plusIsSpace: false).text
    }

    /// Whether every percent sign in `path` begins a valid escape.
    package static func isValid(path: UnsafeRawBufferPointer) -> Bool {
        var index = 0
        while index < path.count {
            if path[index] == UInt8(ascii: "%") {
                guard index + 2 < path.count, hexValue(path[index + 1]) != nil,
                    hexValue(path[index + 2]) != nil
                else { return false }
                index += 3
            } else {
                index += 1
            }
        }
        return true
    }

    package static func hexValue(_ byte: UInt8) -> UInt8? {
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0")
        case UInt8(ascii: "a")...UInt8(ascii: "f"): byte - UInt8(ascii: "a") + 10
        case UInt8(ascii: "A")...UInt8(ascii: "F"): byte - UInt8(ascii: "A") + 10
        default: nil
        }
    }

    /// Appends `%XX`.
    static func append(_ byte: UInt8, to text: inout [UInt8]) {
        let digits: StaticString = "0123456789ABCDEF"
        text.append(UInt8(ascii: "%"))
        text.append(digits.utf8Start[Int(byte >> 4)])
        text.append(digits.utf8Start[Int(byte & 15)])
    }

    /// Percent-encodes the bytes outside of ASCII, which may be invalid UTF-8.
    package static func escapedNonASCII(_ bytes: some Sequence<UInt8>) -> [UInt8] {
        bytes.reduce(into: []) { text, byte in
            if byte < 0x80 { text.append(byte) } else { append(byte, to: &text) }
        }
    }

    /// Encodes a path as Go does in a URL, for example for a `Location` header. Unreserved bytes
    /// and `$&+,/:;=@` stay unchanged, and every other byte becomes `%XX`.
    package static func encode(path: Bytes) -> String {
        var encoded: [UInt8] = []
        encoded.reserveCapacity(path.count)
        for position in 0..<path.count {
            let byte = path[position]
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"),
                UInt8(ascii: "."), UInt8(ascii: "~"), UInt8(ascii: "$"), UInt8(ascii: "&"),
                UInt8(ascii: "+"), UInt8(ascii: ","), UInt8(ascii: "/"), UInt8(ascii: ":"),
                UInt8(ascii: ";"), UInt8(ascii: "="), UInt8(ascii: "@"):
                encoded.append(byte)
            default:
                append(byte, to: &encoded)
            }
        }
        return String(decoding: encoded, as: UTF8.self)
    }

    /// Encodes a name or a value for a query or a form. Unreserved bytes stay unchanged, and every
    /// other byte becomes `%XX`.
    package static func encode(form text: Bytes) -> String {
        let encoded = text.array.reduce(into: [UInt8]()) { encoded, byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "."),
                UInt8(ascii: "_"), UInt8(ascii: "~"):
                encoded.append(byte)
            default: append(byte, to: &encoded)
            }
        }
        return String(decoding: encoded, as: UTF8.self)
    }
}

package enum PathCleaning {
    /// Returns the path to which Go's request router would redirect. It begins with a slash, has no
    /// empty, `.` or `..` elements, and keeps a final slash. For example, `/a//b/../c/` becomes
    /// `/a/c/`. The result equals `path` if no redirect is needed.
    package static func cleaned(_ path: Bytes) -> Bytes {
        guard needsCleaning(path) else { return path }
        let slash = UInt8(ascii: "/")
        var elements: [Bytes] = []
        var start = 0
        while start < path.count {
            var end = start
            while end < path.count, path[end] != slash { end += 1 }
            let element = path[start..<end]
            if element == Bytes("..") {
                _ = elements.popLast()
            } else if !element.isEmpty, element != Bytes(".") {
                elements.append(element)
            }
            start = end + 1
        }
        var result: [UInt8] = []
        for element in elements {
            result.append(slash)
            element.withUnsafeBytes { result.append(contentsOf: $0) }
        }
        if result.isEmpty || (path.count > 0 && path[path.count - 1] == slash) {
            result.append(slash)
        }
        return Bytes(result)
    }

    /// Returns false if the path is certainly clean. This usual case needs only one pass.
    private static func needsCleaning(_ path: Bytes) -> Bool {
        path.withUnsafeBytes { raw in
            guard raw.first == UInt8(ascii: "/") else { return true }
            for index in raw.indices.dropLast() where raw[index] == UInt8(ascii: "/") {
                let next = raw[index + 1]
                if next == UInt8(ascii: "/") || next == UInt8(ascii: ".") { return true }
            }
            return false
        }
    }
}

package enum HTMLText {
    /// Escapes text for the body of a page, as Go does.
    package static func escaped(_ text: String) -> String {
        var output = ""
        for character in text.unicodeScalars {
            switch character {
            case "&": output += "&amp;"
            case "<": output += "&lt;"
            case ">": output += "&gt;"
            case "\"": output += "&#34;"
            case "'": output += "&#39;"
            default: output.unicodeScalars.append(character)
            }
        }
        return output
    }
}

enum GoQuoting {
    /// Returns `bytes` in double quotes, as Go's `%q` writes them. It implements only as much of
    /// `%q` as the error for an invalid percent escape needs.
    static func quoted(_ bytes: some Sequence<UInt8>) -> String {
        var text = "\""
        for scalar in String(decoding: Array(bytes), as: UTF8.self).unicodeScalars {
            switch scalar {
            case "\"": text += "\\\""
            case "\\": text += "\\\\"
            case "\n": text += "\\n"
            case "\r": text += "\\r"
            case "\t": text += "\\t"
            case _ where scalar.value < 0x20 || scalar.value == 0x7F:
                text += "\\x" + String(scalar.value, radix: 16, width: 2)
            default: text.unicodeScalars.append(scalar)
            }
        }
        return text + "\""
    }
}
