//  The scalars and names of proto3's JSON form, as etcd's gateway reads and writes them.

package import JSON
package import RuntimeCore

/// Why a JSON value is not a valid request, and in which field.
package struct ProtobufJSONError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The steps from the request to the wrong value.
    private var path = ""
    private let reason: String

    /// - Parameter reason: a sentence without its subject.
    package init(_ reason: String) { self.reason = reason }

    /// Returns this error as seen from the enclosing value.
    ///
    /// - Parameter step: `.name` or `[index]`.
    package func inside(_ step: String) -> Self {
        var error = self
        error.path = step + path
        return error
    }

    package var description: String {
        path.isEmpty ? "the request \(reason)" : "the field \(path.dropFirst()) \(reason)"
    }
}

package enum ProtobufJSON {
    // MARK: names

    /// Whether `name` is the lowerCamelCase form of a proto name: without underscores, and with the
    /// letter after each of them in upper case.
    package static func isCamelForm(_ name: Bytes, of proto: StaticString) -> Bool {
        var position = 0
        var raises = false
        for offset in 0..<proto.utf8CodeUnitCount {
            let byte = (proto.utf8Start + offset).pointee
            if byte == UInt8(ascii: "_") {
                raises = true
                continue
            }
            let isLower = (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte)
            let wanted = raises && isLower ? byte & 0xDF : byte
            raises = false
            guard position < name.count, name[position] == wanted else { return false }
            position += 1
        }
        return position == name.count
    }

    package static func isName(_ name: Bytes, _ proto: StaticString) -> Bool {
        guard name.count == proto.utf8CodeUnitCount else { return false }
        return name.withUnsafeBytes {
            $0.elementsEqual(
                UnsafeRawBufferPointer(start: proto.utf8Start, count: proto.utf8CodeUnitCount))
        }
    }

    // MARK: numbers

    /// Converts an integer without a fraction or an exponent, which may be inside a string; `null`
    /// is 0. Returns `nil` for all other values.
    package static func plainNumber<Number: FixedWidthInteger>(_ value: JSONValue) -> Number? {
        switch try? value.bytes.map(JSONValue.parse) ?? value {
        case .null: 0
        case .number(let text): Number(text)
        default: nil
        }
    }

    /// Converts a number, or a string that consists of one, to an integer. Fractions and exponents
    /// are allowed if the value is an integer. Returns `nil` for all other values.
    package static func wholeNumber<Number: FixedWidthInteger>(_ value: JSONValue) -> Number? {
        switch value {
        case .number(let text): return wholeNumber(text)
        case .string(let bytes):
            guard case .number(let text) = try? JSONValue.parse(bytes),
                text.utf8.count == bytes.count
            else { return nil }
            return wholeNumber(text)
        default: return nil
        }
    }

    /// Converts the text of a JSON number to an integer; `nil` if it is not whole or does not fit.
    private static func wholeNumber<Number: FixedWidthInteger>(_ text: String) -> Number? {
        if let number = Number(text) { return number }
        let parts = text.lowercased().split(separator: "e")
        let mantissa = parts[0].split(separator: ".")
        guard let power = parts.count > 1 ? Int32(parts[1]) : 0 else { return nil }
        var digits = mantissa.joined()
        var zeros = Int(power) - (mantissa.count > 1 ? mantissa[1].utf8.count : 0)
        while zeros < 0, digits.last == "0" {
            digits.removeLast()
            zeros += 1
        }
        if digits.allSatisfy({ $0 == "0" || $0 == "-" }) { return 0 }
        // No type has more than 20 digits.
        guard (0...20).contains(zeros) else { return nil }
        return Number(digits + String(repeating: "0", count: zeros))
    }

    // MARK: base64

    private static let alphabet = Array(
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)

    /// The two digits for each number of twelve bits, the first in the low byte.
    private static let digitPairs: [UInt16] = (0..<4_096).map {
        UInt16(alphabet[$0 >> 6]) | UInt16(alphabet[$0 & 63]) << 8
    }
    /// The value of each digit of both alphabets, and 0xFF for all other bytes.
    private static let sextets: [UInt8] = (UInt8.min ... .max).map { byte in
        switch Unicode.Scalar(byte) {
        case "-": 62
        case "_": 63
        default: UInt8(alphabet.firstIndex(of: byte) ?? 0xFF)
        }
    }

    /// Writes a JSON string of standard base64 with padding.
    package static func writeBase64(_ bytes: Bytes, into output: inout [UInt8]) {
        output.append(UInt8(ascii: "\""))
        bytes.withUnsafeBytes { appendBase64($0, to: &output) }
        output.append(UInt8(ascii: "\""))
    }

    /// Appends base64 without quotes. A value may be passed in parts, if the size of each part but
    /// the last is a multiple of 3.
    package static func appendBase64(_ bytes: UnsafeRawBufferPointer, to output: inout [UInt8]) {
        let start = output.count
        let count = (bytes.count + 2) / 3 * 4
        output.append(contentsOf: repeatElement(UInt8(ascii: "="), count: count))
        digitPairs.withUnsafeBufferPointer { pairs in
            output.withUnsafeMutableBytes { output in
                func digits(_ word: UInt32) -> UInt32 {
                    UInt32(pairs[Int(word >> 20)]) | UInt32(pairs[Int(word >> 8 & 0xFFF)]) << 16
                }
                var (read, place) = (0, start)
                while read &+ 4 <= bytes.count {
                    let word = bytes.loadUnaligned(fromByteOffset: read, as: UInt32.self).bigEndian
                    output.storeBytes(
                        of: digits(word).littleEndian, toByteOffset: place, as: UInt32.self)
                    read &+= 3
                    place &+= 4
                }
                guard read < bytes.count else { return }
                let rest = UnsafeRawBufferPointer(rebasing: bytes[read...])
                let last = digits(UInt32(KeyOrder.prefix(rest) >> 32))
                for offset in 0...rest.count {
                    output[place + offset] = UInt8(truncatingIfNeeded: last >> (8 * offset))
                }
            }
        }
    }

    /// Decodes base64 in either alphabet, with or without padding, ignoring line breaks. Returns
    /// `nil` for invalid text.
    package static func readBase64(_ text: Bytes) -> Bytes? {
        var (output, start) = text.withUnsafeBytes(readGroups)
        var group: UInt32 = 0
        var digits = 0
        var padding = 0
        for position in start..<text.count {
            let byte = text[position]
            if byte == 0x0A || byte == 0x0D { continue }
            if byte == UInt8(ascii: "=") {
                padding += 1
                continue
            }
            guard padding == 0, let code = sextet(byte) else { return nil }
            group = group << 6 | code
            digits += 1
            if digits == 4 {
                for shift: UInt32 in [16, 8, 0] {
                    output.append(UInt8(truncatingIfNeeded: group >> shift))
                }
                group = 0
                digits = 0
            }
        }
        if padding > 0, digits == 0 || digits + padding != 4 { return nil }
        switch digits {
        case 0: break
        case 2: output.append(UInt8(truncatingIfNeeded: group >> 4))
        case 3:
            output.append(UInt8(truncatingIfNeeded: group >> 10))
            output.append(UInt8(truncatingIfNeeded: group >> 2))
        default: return nil
        }
        return Bytes(output)
    }

    /// Decodes the groups of four digits at the start of `text`, which are usually all but the last
    /// one. Returns their bytes and their length.
    private static func readGroups(_ text: UnsafeRawBufferPointer) -> (bytes: [UInt8], read: Int) {
        var read = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: text.count / 4 * 3 + 2) { bytes, count in
            sextets.withUnsafeBufferPointer { sextets in
                var written = 0
                var position = 0
                while position &+ 4 <= text.count {
                    let (a, b) = (sextets[Int(text[position])], sextets[Int(text[position &+ 1])])
                    let c = sextets[Int(text[position &+ 2])]
                    let d = sextets[Int(text[position &+ 3])]
                    if a | b | c | d > 63 { break }
                    bytes[written] = a << 2 | b >> 4
                    bytes[written &+ 1] = b << 4 | c >> 2
                    bytes[written &+ 2] = c << 6 | d
                    position &+= 4
                    written &+= 3
                }
                read = position
                count = written
            }
        }
        return (bytes, read)
    }

    /// Decodes base64 by the rules of protobuf's Go library: in one of the alphabets, and with
    /// padding if the length of the text is a multiple of four, otherwise without. Returns `nil`
    /// for other text.
    package static func readProtoBase64(_ text: Bytes) -> Bytes? {
        let isPadded = text.count % 4 == 0
        guard !(has("+/", text) && has("-_", text)),
            isPadded ? lineBreaks(in: text) % 4 == 0 : !has("=", text)
        else { return nil }
        return readBase64(text)
    }

    /// Decodes base64 in the standard alphabet with padding. Returns `nil` for other text.
    package static func readStandardBase64(_ text: Bytes) -> Bytes? {
        has("-_", text) || (text.count - lineBreaks(in: text)) % 4 != 0 ? nil : readBase64(text)
    }

    private static func has(_ digits: String, _ text: Bytes) -> Bool {
        digits.utf8.contains { text.firstIndex(of: $0) != nil }
    }

    private static func lineBreaks(in text: Bytes) -> Int {
        has("\n\r", text) ? text.array.count { $0 == 0x0A || $0 == 0x0D } : 0
    }

    private static func sextet(_ byte: UInt8) -> UInt32? {
        sextets[Int(byte)] > 63 ? nil : UInt32(sextets[Int(byte)])
    }
}
