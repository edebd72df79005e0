//  Text for standard output. Keys and values are copied byte by byte, valid UTF-8 or not.

import EtcdToolSupport
import JSON
import RuntimeCore

/// Bytes for standard output, built by string interpolation. `"\(key)"` copies the bytes of a key,
/// and `"\(quoted: key)"` quotes them like Go's `%q`.
struct OutputText: ExpressibleByStringInterpolation, Sendable {
    private(set) var bytes: [UInt8] = []

    init() {}

    init(stringLiteral value: String) { bytes = Array(value.utf8) }

    init(stringInterpolation: StringInterpolation) { bytes = stringInterpolation.bytes }

    mutating func add(_ more: OutputText) { bytes += more.bytes }

    mutating func add(line: OutputText) {
        bytes += line.bytes
        bytes.append(UInt8(ascii: "\n"))
    }

    /// Adds a key or a value, and a line feed.
    mutating func add(line: Bytes, isHex: Bool) {
        line.withUnsafeBytes {
            if isHex {
                ByteEscapes.hex.append($0, to: &bytes)
            } else {
                bytes.append(contentsOf: $0)
            }
        }
        bytes.append(UInt8(ascii: "\n"))
    }

    /// Adds a line of the format `fields`, whose value `write` appends.
    mutating func add(
        field name: StaticString, prefix: StaticString, _ write: (inout [UInt8]) -> Void
    ) {
        bytes.append(UInt8(ascii: "\""))
        bytes.append(prefix)
        bytes.append(name)
        bytes.append("\" : ")
        write(&bytes)
        bytes.append(UInt8(ascii: "\n"))
    }

    /// Prints and removes the text if it is long. A list of any length then needs only one buffer.
    mutating func printIfLong() {
        guard bytes.count >= 64 << 10 else { return }
        print()
        bytes.removeAll(keepingCapacity: true)
    }

    static func line(_ line: consuming OutputText) -> OutputText {
        var text = consume line
        text.bytes.append(UInt8(ascii: "\n"))
        return text
    }

    func print() { ToolOutput.write(bytes) }

    /// Writes the text to standard error.
    func printAsNote() { ToolOutput.writeError(Bytes(bytes).text) }

    struct StringInterpolation: StringInterpolationProtocol {
        var bytes: [UInt8] = []

        init(literalCapacity: Int, interpolationCount: Int) {
            bytes.reserveCapacity(literalCapacity + interpolationCount * 8)
        }

        mutating func appendLiteral(_ literal: String) { bytes += literal.utf8 }

        mutating func appendInterpolation(_ key: Bytes) { bytes.append(contentsOf: key) }

        mutating func appendInterpolation(_ text: OutputText) { bytes += text.bytes }

        mutating func appendInterpolation(_ value: some CustomStringConvertible) {
            bytes += value.description.utf8
        }

        mutating func appendInterpolation(quoted key: Bytes) {
            GoString.quote(key, into: &bytes)
        }

        mutating func appendInterpolation(quoted text: String) {
            GoString.quote(Bytes(text), into: &bytes)
        }

        mutating func appendInterpolation(_ parts: [OutputText], separator: String) {
            for (position, part) in parts.enumerated() {
                if position > 0 { appendLiteral(separator) }
                appendInterpolation(part)
            }
        }

        /// Lower-case hexadecimal digits, with leading `padding` up to `width`.
        mutating func appendInterpolation(
            hex number: some FixedWidthInteger, width: Int = 0, padding: Character = "0"
        ) {
            let digits = String(UInt64(truncatingIfNeeded: number), radix: 16)
            bytes += String(repeating: padding, count: max(0, width - digits.count)).utf8
            bytes += digits.utf8
        }
    }
}
