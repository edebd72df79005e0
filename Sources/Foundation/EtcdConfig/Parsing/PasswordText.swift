//  The one reader of passwords and tokens, from files, pipes, prompts, arguments and variables.

package import CommandLineParser

/// Functions that return a secret exactly as it was given, or throw the reason why they cannot.
/// Errors never quote the secret. They begin with "it", so the caller names the secret first.
package enum PasswordText {
    private static let lineFeed = UInt8(ascii: "\n")
    private static let carriageReturn = UInt8(ascii: "\r")

    /// Returns the secret in a line. Only a final LF or CRLF is not part of it; it may be empty.
    package static func read(line bytes: ArraySlice<UInt8>) throws(ValueError) -> String {
        let bytes = withoutEnding(bytes)
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw ValueError("it is not UTF-8 text")
        }
        if bytes.contains(0) { throw ValueError("it contains a zero byte, as UTF-16 text does") }
        if bytes.contains(carriageReturn) {
            throw ValueError("it contains a carriage return that is not part of a line ending")
        }
        if text.unicodeScalars.first == "\u{FEFF}" {
            throw ValueError("it begins with a byte order mark; save it as UTF-8 without a BOM")
        }
        return text
    }

    /// Returns the secret in the first line of a file. Checks the rest with `check(rest:after:)`.
    package static func read(file bytes: [UInt8]) throws(ValueError) -> String {
        let end = bytes.firstIndex(of: lineFeed).map { $0 + 1 } ?? bytes.count
        let secret = try read(line: bytes[..<end])
        try check(rest: bytes[end...], after: secret)
        return secret
    }

    /// Throws if the lines after a secret may be a part of it. Empty lines are not, and neither are
    /// repetitions, which scripts send as a confirmation.
    package static func check(rest: ArraySlice<UInt8>, after secret: String) throws(ValueError) {
        var rest = rest
        while !rest.isEmpty {
            let end = rest.firstIndex(of: lineFeed).map { $0 + 1 } ?? rest.endIndex
            let line = withoutEnding(rest[..<end])
            guard line.isEmpty || line.elementsEqual(secret.utf8) else {
                throw ValueError("it has more than one line")
            }
            rest = rest[end...]
        }
    }

    /// Returns the secret of an argument, a variable or a setting, with all its characters.
    ///
    /// Such a text is already decoded. Its invalid bytes have become U+FFFD or, in the arguments of
    /// etcdctl, characters from U+10FE00 to U+10FEFF. So these characters are rejected.
    package static func read(value text: String) throws(ValueError) -> String {
        if text.unicodeScalars.contains(where: { $0 == "\u{FFFD}" || $0.value >> 8 == 0x10FE }) {
            throw ValueError("it is not UTF-8 text, or contains a replacement character")
        }
        return text
    }

    /// Splits `NAME:PASSWORD` at the first colon. Without a colon, the password is `nil`.
    package static func split(_ text: String) -> (name: String, password: String?) {
        // Searches the bytes, because a colon and a combining mark would form one `Character`.
        guard let colon = text.utf8.firstIndex(of: UInt8(ascii: ":")) else { return (text, nil) }
        return (
            String(decoding: text.utf8[..<colon], as: UTF8.self),
            String(decoding: text.utf8[colon...].dropFirst(), as: UTF8.self)
        )
    }

    private static func withoutEnding(_ line: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        guard line.last == lineFeed else { return line }
        return line.dropLast(line.dropLast().last == carriageReturn ? 2 : 1)
    }
}
