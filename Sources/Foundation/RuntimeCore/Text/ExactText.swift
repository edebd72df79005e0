//  Text with arbitrary bytes, as in arguments, and in the names that etcd accepts.

/// Converts between bytes and `String` without loss.
///
/// A byte that is not part of valid UTF-8 is represented by a private-use character, U+10FE00 plus
/// the byte. If the input contains such a character itself, its bytes are escaped in the same way.
package enum ExactText {
    private static let escapes: UInt32 = 0x10_FE00

    package static func text(_ bytes: [UInt8]) -> String {
        if let text = String(validating: bytes, as: UTF8.self),
            !hasEscape(text)
        {
            return text
        }
        var text = String.UnicodeScalarView()
        var rest = bytes[...]
        while let first = rest.first {
            // The shortest prefix that is valid UTF-8 is exactly one Unicode scalar.
            let scalar = (1...4).lazy.compactMap { length in
                String(validating: rest.prefix(length), as: UTF8.self)?.unicodeScalars.first
            }.first
            if let scalar, !isEscape(scalar) {
                text.append(scalar)
                rest = rest.dropFirst(UTF8.width(scalar))
            } else {
                if let escape = Unicode.Scalar(escapes + UInt32(first)) { text.append(escape) }
                rest = rest.dropFirst()
            }
        }
        return String(text)
    }

    package static func bytes(_ text: some StringProtocol) -> Bytes {
        guard hasEscape(text) else { return Bytes(Array(text.utf8)) }
        var bytes: [UInt8] = []
        for scalar in text.unicodeScalars {
            if isEscape(scalar) {
                bytes.append(UInt8(scalar.value - escapes))
            } else {
                bytes += UTF8.encode(scalar) ?? .init()
            }
        }
        return Bytes(bytes)
    }

    /// Returns whether `text` has other bytes than those that it stands for.
    package static func hasEscape(_ text: some StringProtocol) -> Bool {
        text.utf8.contains(0xF4) && text.unicodeScalars.contains(where: isEscape)
    }

    private static func isEscape(_ scalar: Unicode.Scalar) -> Bool {
        (escapes..<escapes + 256).contains(scalar.value)
    }
}
