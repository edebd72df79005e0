//  The one reader of PEM files: of certificates, keys, CAs and revocation lists.

import RuntimeCore
package import SwiftASN1

/// The blocks of a PEM file (RFC 7468).
///
/// SwiftASN1 decodes each block, but takes only the strict form, and skips others in silence. So
/// this type finds the blocks, and brings them into that form. Line ends, blanks, the width of the
/// lines and comments do not matter. One damaged block makes the whole file invalid, because a
/// bundle would otherwise lose a CA without an error.
package struct PEMFile {
    private struct OpenBlock {
        let label: String
        let line: Int
        var base64: [UInt8] = []
        var isEncrypted: Bool = false
    }

    private typealias Text = ArraySlice<UInt8>

    private static let dashes: [UInt8] = Array("-----".utf8)
    private static let begin: [UInt8] = Array("-----BEGIN ".utf8)
    private static let end: [UInt8] = Array("-----END ".utf8)
    private static let strictWidth: Int = 64

    /// The label of a key that is encrypted in OpenSSL's traditional way begins with `ENCRYPTED`,
    /// like that of PKCS #8.
    package private(set) var documents: [PEMDocument] = []
    private var open: OpenBlock?

    package init(_ bytes: [UInt8]) throws(PEMError) {
        let lines = Array(String(file: bytes).utf8)
            .split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        for (number, line) in zip(1..., lines) {
            for part in line.split(separator: UInt8(ascii: "\r")) {
                var rest = part.drop(while: Self.isBlank)
                // Text has no such bytes, but DER and UTF-16 have.
                if rest.prefix(while: { $0 != UInt8(ascii: "#") }).contains(where: { $0 < 9 }) {
                    throw PEMError(binary: bytes, line: number)
                }
                while let first = rest.first, first != UInt8(ascii: "#") {
                    rest = try take(rest, line: number).drop(while: Self.isBlank)
                }
            }
        }
        if let open { throw PEMError(damaged: open.line, "has no END line") }
    }

    /// Takes the first part of a line, and returns the rest.
    private mutating func take(_ text: Text, line: Int) throws(PEMError) -> Text {
        guard let block = open else {
            if let (label, rest) = Self.label(in: text, after: Self.begin) {
                open = OpenBlock(label: label, line: line)
                return rest
            }
            try Self.check(comment: text, line: line)
            return []
        }
        if let (label, rest) = Self.label(in: text, after: Self.end) {
            documents.append(try Self.decode(block, endLabel: label))
            open = nil
            return rest
        }
        let base64 = text.prefix { $0 != UInt8(ascii: "-") && $0 != UInt8(ascii: "#") }
        if text.prefix(20).prefix(while: { !Self.isBlank($0) }).contains(UInt8(ascii: ":")) {
            // A header of RFC 1421.
            if text.starts(with: "DEK-Info:".utf8) { open?.isEncrypted = true }
            return []
        }
        if base64.isEmpty { throw PEMError(damaged: block.line, "has no END line") }
        open?.base64 += base64.filter { !Self.isBlank($0) }
        return text[base64.endIndex...]
    }

    /// Throws if a text between the blocks is what remains of a block with a damaged marker.
    private static func check(comment text: Text, line: Int) throws(PEMError) {
        if text.starts(with: "LS0tLS1CRUdJT".utf8) {
            throw PEMError("line \(line) begins a PEM file in base64; decode it with base64 -d")
        }
        // In base64, each certificate and revocation list begins with these letters.
        let isBase64 =
            text.starts(with: "MI".utf8) && text.prefix(while: { !isBlank($0) }).count > 31
        if isBase64 || text.contains(end) {
            throw PEMError("line \(line) is part of a block whose BEGIN line is missing or damaged")
        }
    }

    private static func decode(_ block: OpenBlock, endLabel: String) throws(PEMError) -> PEMDocument
    {
        var strict = "-----BEGIN \(block.label)-----\n"
        for start in stride(from: 0, to: block.base64.count, by: strictWidth) {
            strict += String(decoding: block.base64[start...].prefix(strictWidth), as: UTF8.self)
            strict += "\n"
        }
        guard var document = try? PEMDocument(pemString: strict + "-----END \(endLabel)-----")
        else {
            let fault =
                block.label != endLabel
                ? "ends with another label"
                : block.base64.contains(UInt8(ascii: "\\"))
                    ? "has backslashes in place of line breaks" : "is not valid base64"
            throw PEMError(damaged: block.line, fault)
        }
        if block.isEncrypted { document.discriminator = "ENCRYPTED " + block.label }
        return document
    }

    /// Returns the label of the marker at the beginning of `text`, and the text after that marker.
    private static func label(in text: Text, after start: [UInt8]) -> (String, Text)? {
        guard text.starts(with: start) else { return nil }
        let label = text.dropFirst(start.count).prefix { byte in
            byte != dashes[0] && (UInt8(ascii: " ")...UInt8(ascii: "~")).contains(byte)
        }
        let rest = text[label.endIndex...]
        guard rest.starts(with: dashes) else { return nil }
        return (String(decoding: label, as: UTF8.self), rest.dropFirst(dashes.count))
    }

    private static func isBlank(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t")
    }

    /// Returns the blocks of these kinds. If there is none, throws what the file has instead.
    package func documents(of kinds: PEMKind...) throws(PEMError) -> [PEMDocument] {
        let found = documents.filter { kinds.contains(PEMKind($0)) }
        if found.isEmpty { throw PEMError(wanted: kinds[0], among: documents) }
        return found
    }

    /// Returns the certificates of a bundle of CAs. Throws if another block was meant to be a CA.
    package func authorities() throws(PEMError) -> [PEMDocument] {
        let others = documents.filter { [.signingRequest, .unknown].contains(PEMKind($0)) }
        if !others.isEmpty { throw PEMError(wanted: .certificate, among: others) }
        return try documents(of: .certificate)
    }
}
