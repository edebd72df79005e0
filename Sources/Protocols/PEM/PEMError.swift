//  Why a PEM file cannot be used.

import SwiftASN1

/// The cause, and the next step if there is one. It never quotes the content of a block.
package struct PEMError: Error, Sendable, Hashable, CustomStringConvertible {
    private static let manual: String = "see tls.md#convert-a-file-to-pem"

    package let description: String

    init(_ description: String) { self.description = description }

    init(damaged line: Int, _ fault: String) {
        description = "the block that begins in line \(line) is damaged: it \(fault)"
    }

    /// Names the format of a file that is not text.
    init(binary bytes: [UInt8], line: Int) {
        // After the tag and the length of its outer sequence, PKCS #12 has the version 3.
        let isSequence = bytes.first == 0x30 && bytes.count > 1 && (line == 1 || bytes[1] >= 0x80)
        let header = isSequence && bytes[1] > 0x80 ? Int(bytes[1]) - 0x80 + 2 : 2
        let cause =
            if isSequence, bytes.dropFirst(header).starts(with: [2, 1, 3]) {
                "the file is in the format PKCS#12"
            } else if isSequence {
                "the file is in the format DER"
            } else if bytes.starts(with: [0xFE, 0xED, 0xFE, 0xED]) {
                "the file is a Java keystore"
            } else {
                "line \(line) is not UTF-8 text, but DER, UTF-16 or other binary data"
            }
        description = "\(cause); \(Self.manual)"
    }

    /// Names what a file has in place of the `wanted` block.
    init(wanted: PEMKind, among documents: [PEMDocument]) {
        guard let other = documents.first(where: { PEMKind($0) != .parameters }) else {
            description = "the file has no block with \(wanted.rawValue)"
            return
        }
        let kind =
            wanted == .privateKey && documents.contains { PEMKind($0) == .encryptedKey }
            ? .encryptedKey : PEMKind(other)
        let step =
            switch (kind, wanted) {
            case (.encryptedKey, .privateKey), (.sshKey, _), (.unknown, _): Self.manual
            case (.signingRequest, .certificate): "use the certificate that the CA has issued"
            default: "check whether the files are swapped"
            }
        let found = kind == .unknown ? "a block \(other.discriminator.prefix(40))" : kind.rawValue
        description = "the file has \(found) in place of \(wanted.rawValue); \(step)"
    }
}
