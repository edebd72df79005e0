//  The header of a file in the age format (https://c2sp.org/age).

import EtcdBackupPolicy
import FoundationEssentials

/// The text at the start of an age file: a version, one stanza for each recipient, and a MAC. It
/// has only one valid encoding, so `bytes` returns exactly what was parsed.
struct AgeHeader {
    /// The file key, wrapped for one recipient.
    struct Stanza {
        /// The type of the recipient, such as `X25519`, and its parameters. Never empty.
        let arguments: [String]
        var body: [UInt8] = []
    }

    static let version = "age-encryption.org/v1"
    /// The bytes of a body in one full line of 64 characters. A shorter line ends the body.
    private static let lineBytes = 48

    var stanzas: [Stanza] = []
    var mac: [UInt8] = []

    /// The part of the header that the MAC covers.
    var authenticated: [UInt8] {
        var lines = [Self.version]
        for stanza in stanzas {
            lines.append("-> " + stanza.arguments.joined(separator: " "))
            for start in stride(from: 0, through: stanza.body.count, by: Self.lineBytes) {
                lines.append(Self.base64(stanza.body[start...].prefix(Self.lineBytes)))
            }
        }
        return Array((lines + ["---"]).joined(separator: "\n").utf8)
    }

    var bytes: [UInt8] { authenticated + " \(Self.base64(mac))\n".utf8 }

    /// Encodes bytes as base64 without padding.
    static func base64(_ bytes: some Sequence<UInt8>) -> String {
        Data(bytes).base64EncodedString().filter { $0 != "=" }
    }

    /// Decodes base64 without padding. Returns `nil` unless it is the canonical encoding.
    static func decoded(_ text: String) -> [UInt8]? {
        let padded = text + String(repeating: "=", count: -text.utf8.count & 3)
        return Data(base64Encoded: padded).flatMap { base64($0) == text ? Array($0) : nil }
    }
}

extension AgeHeader {
    static let malformed = BackupError("its age header is malformed", kind: .corrupted)

    /// Parses the header at the start of `file`, and ignores what follows it.
    init(parsing file: [UInt8]) throws(BackupError) {
        var rest = file[...]
        func line() throws(BackupError) -> String {
            let text = rest.prefix { (0x20..<0x7F).contains($0) }
            rest = rest.dropFirst(text.count)
            guard rest.popFirst() == UInt8(ascii: "\n") else { throw Self.malformed }
            return String(decoding: text, as: UTF8.self)
        }
        func words() throws(BackupError) -> [String] {
            let words = try line().split(separator: " ", omittingEmptySubsequences: false)
            guard words.count >= 2, !words.contains("") else { throw Self.malformed }
            return words.map(String.init)
        }
        guard try line() == Self.version else { throw Self.malformed }
        var next = try words()
        while next[0] == "->" {
            var stanza = Stanza(arguments: Array(next.dropFirst()))
            while true {
                guard let part = Self.decoded(try line()), part.count <= Self.lineBytes else {
                    throw Self.malformed
                }
                stanza.body += part
                if part.count < Self.lineBytes { break }
            }
            stanzas.append(stanza)
            next = try words()
        }
        guard next.dropLast() == ["---"], let mac = Self.decoded(next[1]), mac.count == 32 else {
            throw Self.malformed
        }
        self.mac = mac
    }
}
