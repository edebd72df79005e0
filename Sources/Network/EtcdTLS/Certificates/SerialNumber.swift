//  The serial number of a certificate.

import RuntimeCore

package struct SerialNumber: Sendable, Hashable, Comparable, CustomStringConvertible {
    /// Big-endian, without leading zeros.
    package let bytes: [UInt8]

    package init(_ bytes: some Collection<UInt8>) { self.bytes = Array(bytes.drop { $0 == 0 }) }

    /// Parses `description`.
    package init?(text: String) {
        let digits = text.compactMap(\.hexDigitValue)
        guard digits.count == text.utf8.count, digits.count.isMultiple(of: 2) else { return nil }
        self.init(
            stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
        )
    }

    /// Two hexadecimal digits for each byte.
    package var description: String { bytes.map { String($0, radix: 16, width: 2) }.joined() }

    package static func < (left: Self, right: Self) -> Bool {
        left.bytes.lexicographicallyPrecedes(right.bytes)
    }
}
