//  A pull parser for JSON (RFC 8259). `JSONScanner` checks the grammar; this file extracts values.

package import RuntimeCore

/// Returns the tokens of one document in order, so that a caller can build its own structures
/// without a tree of values. After an error, the reader must not be used any more.
package struct JSONReader {
    /// Commas and colons are checked, but not returned. The name of a member is a `string`.
    package enum Token {
        case beginObject, endObject, beginArray, endArray
        /// The content without escapes, which need not be valid UTF-8. It may be a slice that
        /// retains the whole input.
        case string(Bytes)
        /// The text of the number.
        case number(Bytes)
        case bool(Bool)
        case null
    }

    /// The maximum depth of skipped values and of a `JSONValue`, whose users are recursive.
    static let depthMax = 200

    /// The part of the document that is in memory. It begins before the last token.
    private var input: Bytes
    private let more: (() -> Bytes?)?
    /// The length of the document before `input`.
    private var dropped = 0
    private var scanner = JSONScanner()
    /// The offset in `input` of the first byte of the last token.
    private var tokenStart = 0
    /// The offset in `input` of the first byte after the last token.
    private var position = 0

    /// - Parameter more: returns the next part of a document that continues after `input`; `nil` at
    ///   its end.
    package init(_ input: Bytes, more: (() -> Bytes?)? = nil) {
        self.input = input
        self.more = more
    }

    /// The offset in the document of the first byte after the last token.
    package var offset: Int { dropped + position }

    /// Returns the next token. The end of the input is an error, too.
    package mutating func next() throws(JSONError) -> Token {
        while true {
            tokenStart = position
            switch try consume() {
            case UInt8(ascii: "{"): return .beginObject
            case UInt8(ascii: "}"): return .endObject
            case UInt8(ascii: "["): return .beginArray
            case UInt8(ascii: "]"): return .endArray
            case UInt8(ascii: "\""): return .string(try finishString())
            case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"):
                return .number(try finishNumber())
            case UInt8(ascii: "t"): return try finishLiteral(.bool(true))
            case UInt8(ascii: "f"): return try finishLiteral(.bool(false))
            case UInt8(ascii: "n"): return try finishLiteral(.null)
            // The scanner has accepted the byte, so it is whitespace or a separator.
            default: continue
            }
        }
    }

    /// Skips the value or name that comes next, with everything in it.
    package mutating func skipValue() throws(JSONError) {
        var depth = 0
        repeat {
            switch try next() {
            case .endObject, .endArray: depth -= 1
            case _ where depth > Self.depthMax: throw error(.nestedTooDeeply)
            case .beginObject, .beginArray: depth += 1
            default: break
            }
        } while depth > 0
    }

    /// Checks that nothing but whitespace follows the last token.
    package mutating func end() throws(JSONError) {
        while hasByte(), JSONScanner.isSpace(input[position]) { position += 1 }
        if hasByte() { throw error(.trailingText) }
    }

    func error(_ kind: JSONFlaw) -> JSONError { JSONError(offset: offset, kind: kind) }

    /// Returns whether the document has a byte at `position`.
    private mutating func hasByte() -> Bool { position < input.count || readMore() }

    /// Replaces what precedes the current token by the next part of the document.
    private mutating func readMore() -> Bool {
        guard let part = more?() else { return false }
        // A token of many parts grows in place.
        var text = exchange(&input, with: .empty).dropFirst(tokenStart).array
        text.append(contentsOf: part)
        input = Bytes(text)
        dropped += tokenStart
        position -= tokenStart
        tokenStart = 0
        return hasByte()
    }

    // MARK: the rest of a token after its first byte

    /// Passes the next byte to the scanner, and returns it.
    private mutating func consume() throws(JSONError) -> UInt8 {
        guard hasByte() else { throw error(.unexpectedEnd(scanner.state)) }
        let byte = input[position]
        do throws(JSONFlaw) {
            _ = try scanner.feed(byte)
        } catch {
            throw self.error(error)
        }
        position += 1
        return byte
    }

    private mutating func finishLiteral(_ token: Token) throws(JSONError) -> Token {
        while case .literal = scanner.state { _ = try consume() }
        return token
    }

    private mutating func finishNumber() throws(JSONError) -> Bytes {
        while hasByte(), scanner.extendNumber(by: input[position]) { position += 1 }
        guard scanner.endNumber() else { throw error(.unexpectedByte(scanner.state)) }
        // Only a leading zero ends a number before a digit.
        if hasByte(), JSONScanner.isDigit(input[position]) {
            throw error(.leadingZero)
        }
        return input[tokenStart..<position]
    }

    private mutating func finishString() throws(JSONError) -> Bytes {
        while true {
            position += input.withUnsafeBytes {
                scanner.skippableCount(of: UnsafeRawBufferPointer(rebasing: $0[position...]))
            }
            let isPlain: Bool = if case .string = scanner.state { true } else { false }
            if try consume() == UInt8(ascii: "\""), isPlain { break }
        }
        let content = input[tokenStart + 1..<position - 1]
        guard content.firstIndex(of: UInt8(ascii: "\\")) != nil else { return content }
        return content.withUnsafeBytes(Self.unescaped)
    }

    /// Returns `text` with its escapes resolved.
    ///
    /// - Parameter text: the inside of a string that the scanner has accepted.
    private static func unescaped(_ text: UnsafeRawBufferPointer) -> Bytes {
        var output: [UInt8] = []
        output.append(converting: text, growth: 8) { position, target in
            let rest = UnsafeRawBufferPointer(rebasing: text[position...].prefix(8))
            if case let count = JSONScanner.plainCount(of: rest), count > 0 {
                if rest.count == 8 {
                    target.copyMemory(from: rest.baseAddress!, byteCount: 8)
                } else {
                    target.copyMemory(from: rest.baseAddress!, byteCount: count)
                }
                return (count, count)
            }
            guard var value = codeUnit(in: text, at: position) else {
                target.storeBytes(of: JSONScanner.unescaped(rest[1])!, as: UInt8.self)
                return (2, 1)
            }
            if 0xD800..<0xDC00 ~= value, let low = codeUnit(in: text, at: position + 6),
                0xDC00..<0xE000 ~= low
            {
                value = 0x10000 + ((value & 0x3FF) << 10 | low & 0x3FF)
            }
            var count = 0
            // A lone surrogate becomes the replacement character, as in Go.
            UTF8.encode(Unicode.Scalar(value) ?? "\u{FFFD}") {
                target.storeBytes(of: $0, toByteOffset: count, as: UInt8.self)
                count += 1
            }
            return (value > 0xFFFF ? 12 : 6, count)
        }
        return Bytes(output)
    }

    /// Returns the UTF-16 code unit of the escape `\uXXXX` at `position`; `nil` for other text.
    private static func codeUnit(in text: UnsafeRawBufferPointer, at position: Int) -> UInt32? {
        guard position + 6 <= text.count, text[position] == UInt8(ascii: "\\"),
            text[position + 1] == UInt8(ascii: "u")
        else { return nil }
        return text[position + 2..<position + 6].reduce(0) {
            $0 << 4 | UInt32(HexDigit.value(of: $1) ?? 0)
        }
    }
}
