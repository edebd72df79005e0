//  Arguments with arbitrary bytes: keys and values need not be valid UTF-8.

import Glibc
import RuntimeCore

/// Converts between bytes and `String` without loss.
///
/// A byte that is not part of valid UTF-8 is represented by a private-use character, U+10FE00 plus
/// the byte. If the input contains such a character itself, its bytes are escaped in the same way.
enum ArgumentText {
    private static let escapes: UInt32 = 0x10_FE00

    static func text(_ bytes: [UInt8]) -> String {
        if let text = String(validating: bytes, as: UTF8.self),
            !text.unicodeScalars.contains(where: isEscape)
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

    static func bytes(_ text: some StringProtocol) -> Bytes {
        guard text.unicodeScalars.contains(where: isEscape) else { return Bytes(Array(text.utf8)) }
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

    private static func isEscape(_ scalar: Unicode.Scalar) -> Bool {
        (escapes..<escapes + 256).contains(scalar.value)
    }

    /// Returns the last `count` arguments of this process, as the system passed them.
    static func ofProcess(last count: Int) -> [String] {
        let all = Int(CommandLine.argc)
        return (all - count..<all).compactMap { position in
            CommandLine.unsafeArgv[position].map { argument in
                text(
                    UnsafeBufferPointer(start: argument, count: strlen(argument))
                        .map { UInt8(truncatingIfNeeded: $0) })
            }
        }
    }
}
