//  Percent-encoding, path cleaning, and Go's quoting of text in error messages.

package import RuntimeCore

package enum PercentCoding {
    /// Decodes each `%XX`, and replaces `+` by a space if `plusIsSpace` is set. The error for an
    /// invalid escape quotes up to three bytes from the percent sign on, as Go does.
    package static func decode(_ text: Bytes, plusIsSpace: Bool) throws(TargetError) -> Bytes {
        let (percent, plus) = (UInt8(ascii: "%"), UInt8(ascii: "+"))
        guard text.firstIndex(of: percent) != nil || plusIsSpace && text.firstIndex(of: plus) != nil
        else { return text }
        var position = 0
        let decoded = text.withUnsafeBytes { text in
            [UInt8](unsafeUninitializedCapacity: text.count) { output, count in
                (position, count) = decode(text, to: output, plus: plusIsSpace ? 0x20 : plus)
            }
        }
        guard position == text.count else {
            throw .escape(text.dropFirst(position).prefix(3).array)
        }
        return Bytes(decoded)
    }

    /// Decodes `text` up to its first invalid escape, and writes `plus` for each plus sign.
    private static func decode(
        _ text: UnsafeRawBufferPointer, to output: UnsafeMutableBufferPointer<UInt8>, plus: UInt8
    ) -> (read: Int, written: Int) {
        var (read, written) = (0, 0)
        while read < text.count {
            let byte = text[read]
            if byte == UInt8(ascii: "%") {
                guard let decoded = escapedByte(in: text, at: read) else { break }
                output[written] = decoded
                read &+= 3
            } else {
                output[written] = byte == UInt8(ascii: "+") ? plus : byte
                read &+= 1
            }
            written &+= 1
        }
        return (read, written)
    }

    /// Returns the byte that the percent sign at `position` stands for; `nil` if it is invalid.
    private static func escapedByte(in text: UnsafeRawBufferPointer, at position: Int) -> UInt8? {
        guard position &+ 2 < text.count, let high = HexDigit.value(of: text[position &+ 1]),
            let low = HexDigit.value(of: text[position &+ 2])
        else { return nil }
        return high << 4 | low
    }

    /// The text with its `%XX` decoded; `nil` if one of them is invalid.
    package static func decoded(_ text: String) -> String? {
        try? decode(Bytes(text), plusIsSpace: false).text
    }

    /// Whether every percent sign in `path` begins a valid escape.
    package static func isValid(path: UnsafeRawBufferPointer) -> Bool {
        var start = 0
        while let position = path.position(of: UInt8(ascii: "%"), from: start) {
            if escapedByte(in: path, at: position) == nil { return false }
            start = position + 3
        }
        return true
    }

    private static let nonASCIIEscapes = escapes { $0 < 0x80 }
    private static let pathEscapes = escapes { isUnreserved($0) || "$&+,/:;=@".utf8.contains($0) }
    private static let messageEscapes = escapes { 0x20...0x7E ~= $0 && $0 != UInt8(ascii: "%") }
    private static let formEscapes = escapes(keeping: isUnreserved)

    /// Returns a table that writes `%XX` for all bytes but some.
    private static func escapes(keeping isKept: (UInt8) -> Bool) -> ByteEscapes {
        ByteEscapes { isKept($0) ? nil : "%" + String($0, radix: 16, width: 2).uppercased() }
    }

    private static func isUnreserved(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "a"..."z", "A"..."Z", "0"..."9", "-", ".", "_", "~": true
        default: false
        }
    }

    /// Percent-encodes the bytes outside of ASCII, which may be invalid UTF-8.
    package static func escapedNonASCII(_ bytes: some Sequence<UInt8>) -> [UInt8] {
        nonASCIIEscapes.escaped(Bytes(Array(bytes))).array
    }

    /// Encodes the value of the field `grpc-message`: printable ASCII but `%` stays unchanged.
    static func encode(grpcMessage text: String) -> Bytes { messageEscapes.escaped(Bytes(text)) }

    /// Encodes a path as Go does in a URL, for example for a `Location` header. Unreserved bytes
    /// and `$&+,/:;=@` stay unchanged, and every other byte becomes `%XX`.
    package static func encode(path: Bytes) -> String { pathEscapes.escaped(path).text }

    /// Encodes a name or a value for a query or a form. Unreserved bytes stay unchanged, and every
    /// other byte becomes `%XX`.
    package static func encode(form text: Bytes) -> String { formEscapes.escaped(text).text }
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
