//  The grammar of JSON (RFC 8259), checked byte by byte.

import RuntimeCore

/// A push-down automaton for one value. Feed it byte by byte. After the end of a value, it is ready
/// for the next one. `JSONReader` uses it for whole documents; a caller whose input arrives in
/// parts uses it directly, to find the end of a value.
package struct JSONScanner {
    package enum Step: Equatable {
        case proceed
        /// The value ends with this byte.
        case ended
        /// The value, a number, ended before this byte, which the scanner has not consumed.
        case endedBefore
    }

    /// The position in the grammar, which determines the bytes that may come next.
    package enum State: Sendable, Equatable {
        // Between tokens. "Or end" follows an opening bracket.
        case value, valueOrEnd, name, nameOrEnd, afterName, afterMember, afterElement
        // In a string.
        case string, escape
        case hexadecimal(left: UInt8)
        // In `true`, `false` or `null`.
        case literal(Literal, position: UInt8)
        // In a number that needs another digit.
        case afterMinus, afterPoint, afterE, afterExponentSign
        // In a number that may end here.
        case afterZero, digits, fraction, exponent
    }

    package enum Literal: String, Sendable { case yes = "true", no = "false", null = "null" }

    /// The maximum depth of nested objects and arrays, as in Go's decoder.
    private static let depthMax = 10_000

    /// After a failure, the state in which the byte was rejected.
    private(set) var state = State.value
    /// For each open object or array, the state that follows the current name or value in it.
    private var nesting: [State] = []

    package init() {}

    /// Whether a value has begun and not ended.
    package var isInside: Bool { state != .value || !nesting.isEmpty }

    package mutating func feed(_ byte: UInt8) throws(JSONFlaw) -> Step {
        switch state {
        case .value, .valueOrEnd, .name, .nameOrEnd, .afterName, .afterMember, .afterElement:
            return try feedBetween(byte)
        case .string, .escape, .hexadecimal:
            return try feedString(byte)
        case .literal(let literal, let position):
            guard byte == Self.letter(position, of: literal) else { throw .unexpectedByte(state) }
            if Int(position) + 1 == literal.rawValue.utf8.count { return endValue() }
            state = .literal(literal, position: position + 1)
            return .proceed
        default:
            if extendNumber(by: byte) { return .proceed }
            guard endNumber() else { throw .unexpectedByte(state) }
            return nesting.isEmpty ? .endedBefore : try feedBetween(byte)
        }
    }

    /// Feeds the bytes from `start` on, up to the end of a value. Returns the position after that
    /// value; `nil` if none ends in `text`.
    package mutating func feed(_ text: UnsafeRawBufferPointer, from start: Int) throws(JSONFlaw)
        -> Int?
    {
        var position = start
        while true {
            position += skippableCount(of: UnsafeRawBufferPointer(rebasing: text[position...]))
            if position == text.count { return nil }
            switch try feed(text[position]) {
            case .proceed: position += 1
            case .ended: return position + 1
            case .endedBefore: return position
            }
        }
    }

    /// Returns how many bytes at the start of `text` would leave the scanner inside a string, as
    /// it is. The caller may skip them instead of feeding them.
    func skippableCount(of text: UnsafeRawBufferPointer) -> Int {
        guard case .string = state else { return 0 }
        var count = 0
        while true {
            count += Self.plainCount(of: UnsafeRawBufferPointer(rebasing: text[count...]))
            guard count + 1 < text.count, text[count] == UInt8(ascii: "\\"),
                Self.unescaped(text[count + 1]) != nil
            else { return count }
            count += 2
        }
    }

    /// Ends the input. Returns true if a number ends there, and false if no value has begun. Throws
    /// if any other value is unfinished.
    package mutating func feedEnd() throws(JSONFlaw) -> Bool {
        guard isInside else { return false }
        guard endNumber(), nesting.isEmpty else { throw .unexpectedEnd(state) }
        return true
    }

    // MARK: classes of bytes

    package static func isSpace(_ byte: UInt8) -> Bool {
        byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09
    }

    static func isDigit(_ byte: UInt8) -> Bool {
        byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9")
    }

    /// Whether a string may contain the byte without an escape.
    static func standsForItself(_ byte: UInt8) -> Bool {
        byte >= 0x20 && byte != UInt8(ascii: "\"") && byte != UInt8(ascii: "\\")
    }

    /// Returns the number of bytes at the start of `text` that stand for themselves in a string.
    static func plainCount(of text: UnsafeRawBufferPointer) -> Int {
        let ones: UInt64 = 0x0101_0101_0101_0101
        var count = 0
        while count <= text.count &- 8 {
            let word = text.loadUnaligned(fromByteOffset: count, as: UInt64.self).littleEndian
            // A subtraction sets the highest bit of the first byte that is too small for it.
            let small =
                (word &- ones &* 0x20) | ((word ^ (ones &* 0x22)) &- ones)
                | ((word ^ (ones &* 0x5C)) &- ones)
            let marks = small & ~word & (ones &* 0x80)
            if marks != 0 { return count &+ marks.trailingZeroBitCount / 8 }
            count &+= 8
        }
        while count < text.count, standsForItself(text[count]) { count &+= 1 }
        return count
    }

    /// Returns the byte that a backslash and `letter` stand for.
    static func unescaped(_ letter: UInt8) -> UInt8? {
        switch letter {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): letter
        case UInt8(ascii: "b"): 0x08
        case UInt8(ascii: "f"): 0x0C
        case UInt8(ascii: "n"): 0x0A
        case UInt8(ascii: "r"): 0x0D
        case UInt8(ascii: "t"): 0x09
        default: nil
        }
    }

    private static func letter(_ position: UInt8, of literal: Literal) -> UInt8 {
        let letters = literal.rawValue.utf8
        return letters[letters.index(letters.startIndex, offsetBy: Int(position))]
    }

    // MARK: between tokens

    private mutating func feedBetween(_ byte: UInt8) throws(JSONFlaw) -> Step {
        if Self.isSpace(byte) { return .proceed }
        switch (state, byte) {
        case (.valueOrEnd, UInt8(ascii: "]")), (.afterElement, UInt8(ascii: "]")),
            (.nameOrEnd, UInt8(ascii: "}")), (.afterMember, UInt8(ascii: "}")):
            nesting.removeLast()
            return endValue()
        case (.value, _), (.valueOrEnd, _): try beginValue(byte)
        case (.name, UInt8(ascii: "\"")), (.nameOrEnd, UInt8(ascii: "\"")):
            nesting[nesting.count - 1] = .afterName
            state = .string
        case (.afterName, UInt8(ascii: ":")):
            nesting[nesting.count - 1] = .afterMember
            state = .value
        case (.afterMember, UInt8(ascii: ",")): state = .name
        case (.afterElement, UInt8(ascii: ",")): state = .value
        default: throw .unexpectedByte(state)
        }
        return .proceed
    }

    private mutating func beginValue(_ byte: UInt8) throws(JSONFlaw) {
        switch byte {
        case UInt8(ascii: "{"), UInt8(ascii: "["):
            guard nesting.count < Self.depthMax else { throw .nestedTooDeeply }
            let isObject = byte == UInt8(ascii: "{")
            nesting.append(isObject ? .afterName : .afterElement)
            state = isObject ? .nameOrEnd : .valueOrEnd
        case UInt8(ascii: "\""): state = .string
        case UInt8(ascii: "-"): state = .afterMinus
        case UInt8(ascii: "0"): state = .afterZero
        case UInt8(ascii: "1")...UInt8(ascii: "9"): state = .digits
        case UInt8(ascii: "t"): state = .literal(.yes, position: 1)
        case UInt8(ascii: "f"): state = .literal(.no, position: 1)
        case UInt8(ascii: "n"): state = .literal(.null, position: 1)
        default: throw .unexpectedByte(state)
        }
    }

    private mutating func endValue() -> Step {
        state = nesting.last ?? .value
        return nesting.isEmpty ? .ended : .proceed
    }

    // MARK: inside tokens

    private mutating func feedString(_ byte: UInt8) throws(JSONFlaw) -> Step {
        switch state {
        case .string where Self.standsForItself(byte): break
        case .string where byte == UInt8(ascii: "\""): return endValue()
        case .string where byte == UInt8(ascii: "\\"): state = .escape
        case .escape where byte == UInt8(ascii: "u"): state = .hexadecimal(left: 4)
        case .escape where Self.unescaped(byte) != nil: state = .string
        case .hexadecimal(let left) where HexDigit.value(of: byte) != nil:
            state = left == 1 ? .string : .hexadecimal(left: left - 1)
        default: throw .unexpectedByte(state)
        }
        return .proceed
    }

    /// Consumes the byte if it continues the current number; otherwise returns false.
    mutating func extendNumber(by byte: UInt8) -> Bool {
        if Self.isDigit(byte) {
            switch state {
            case .afterMinus: state = byte == UInt8(ascii: "0") ? .afterZero : .digits
            case .afterPoint: state = .fraction
            case .afterE, .afterExponentSign: state = .exponent
            case .afterZero: return false
            default: break
            }
            return true
        }
        let isE = byte == UInt8(ascii: "e") || byte == UInt8(ascii: "E")
        switch (state, byte) {
        case (.afterZero, UInt8(ascii: ".")), (.digits, UInt8(ascii: ".")): state = .afterPoint
        case (.afterE, UInt8(ascii: "+")), (.afterE, UInt8(ascii: "-")): state = .afterExponentSign
        case (.afterZero, _) where isE, (.digits, _) where isE, (.fraction, _) where isE:
            state = .afterE
        default: return false
        }
        return true
    }

    /// Ends the current number. Returns false, and changes nothing, unless a number may end here.
    mutating func endNumber() -> Bool {
        switch state {
        case .afterZero, .digits, .fraction, .exponent:
            _ = endValue()
            return true
        default: return false
        }
    }
}
