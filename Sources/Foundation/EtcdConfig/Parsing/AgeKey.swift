//  The text form of the keys that encrypt backups (https://c2sp.org/age).

package import CommandLineParser

/// An X25519 key of the age format: a recipient, which is public, or an identity, which is secret.
package struct AgeKey: Sendable, Hashable {
    static let identityPrefix = "AGE-SECRET-KEY-"
    private static let alphabet = Array("qpzry9x8gf2tvdw0s3jn54khce6mua7l".utf8)

    /// The 32 bytes of the key.
    package private(set) var bytes: [UInt8] = []

    /// Parses public keys, `age1…`, with commas or blanks between them.
    package static func recipients(in text: String) throws(ValueError) -> [AgeKey] {
        try text.split { $0 == "," || $0.isWhitespace }.map { word throws(ValueError) in
            if let key = AgeKey(word, prefix: "age") { return key }
            throw ValueError(
                word.uppercased().contains(identityPrefix)
                    ? "this is a secret key; give the public key that age-keygen -y prints"
                    : "\"\(word)\" is mistyped, or not an X25519 public key (age1…) of age-keygen")
        }
    }

    /// Parses a file of `age-keygen`: one secret key on each line, and comments. Errors do not
    /// quote the file.
    package static func identities(in file: String) throws(ValueError) -> [AgeKey] {
        let lines = file.split(whereSeparator: \.isNewline).map(\.trimmingBlanks)
            .filter { !$0.isEmpty && !$0.hasPrefix("#") }
        let keys = lines.compactMap { AgeKey($0[...], prefix: identityPrefix) }
        if !keys.isEmpty, keys.count == lines.count { return keys }
        throw ValueError("each line must be an X25519 secret key of age-keygen, or a comment")
    }

    /// Decodes Bech32 (BIP 173): the prefix, `1`, 52 digits of five bits, and six checksum digits.
    private init?(_ text: Substring, prefix: String) {
        let rest = text.lowercased().utf8.dropFirst(prefix.count + 1)
        let digits = rest.compactMap { Self.alphabet.firstIndex(of: $0) }
        let name = prefix.lowercased().utf8.map(Int.init)
        let expandedName = name.map { $0 >> 5 } + [0] + name.map { $0 & 31 }
        guard text.hasPrefix(prefix + "1"), rest.count == 58, digits.count == 58,
            Self.checksum(expandedName + digits) == 1
        else { return nil }
        bytes = stride(from: 0, to: 256, by: 8).map { bit in
            let window = digits[(bit / 5)...].prefix(3).reduce(0) { $0 << 5 | $1 }
            return UInt8(truncatingIfNeeded: window >> (7 - bit % 5))
        }
    }

    private static func checksum(_ digits: [Int]) -> Int {
        let generators = [0x3B6A_57B2, 0x2650_8E6D, 0x1EA1_19FA, 0x3D42_33DD, 0x2A14_62B3]
        return digits.reduce(1) { sum, digit in
            let overflow = generators.indices.filter { sum >> (25 + $0) & 1 == 1 }
            return overflow.reduce((sum & 0x1FF_FFFF) << 5 | digit) { $0 ^ generators[$1] }
        }
    }
}
