//  Reads hexadecimal digits, for the escapes of URLs and JSON and for the sizes of chunks.

@usableFromInline
package enum HexDigit {
    /// Returns the value of a digit in either case. It has no branch between letters and decimal
    /// digits, which would be mispredicted.
    @inlinable
    package static func value(of byte: UInt8) -> UInt8? {
        // One bit for each digit, counted from `0`.
        let digits: UInt64 = 0x007E_0000_007E_03FF
        guard digits >> (byte &- UInt8(ascii: "0")) & 1 == 1 else { return nil }
        return (byte & 0xF) &+ 9 &* (byte >> 6)
    }
}
