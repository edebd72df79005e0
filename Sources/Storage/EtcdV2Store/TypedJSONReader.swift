//  Reads the values of a saved store, whose types the caller knows.

import JSON
import RuntimeCore

/// A `JSONReader` that throws `V2FormatError`, also for a value of another type.
struct TypedJSONReader {
    private var reader: JSONReader

    init(_ input: Bytes, more: (() -> Bytes?)?) { reader = JSONReader(input, more: more) }

    func error(_ reason: String) -> V2FormatError {
        V2FormatError(offset: reader.offset, reason: reason)
    }

    /// Returns the next token. `expected` describes it for the error message if there is none.
    mutating func next(expecting expected: String) throws(V2FormatError) -> JSONReader.Token {
        do { return try reader.next() } catch { throw V2FormatError(error, expecting: expected) }
    }

    mutating func skipValue() throws(V2FormatError) {
        do { try reader.skipValue() } catch { throw V2FormatError(error, expecting: "value") }
    }

    mutating func end() throws(V2FormatError) {
        do { try reader.end() } catch { throw self.error("text after the end") }
    }

    /// Reads the `{` of an object. Returns false if the value is `null` instead.
    mutating func beginObject() throws(V2FormatError) -> Bool {
        switch try next(expecting: "{") {
        case .beginObject: return true
        case .null: return false
        default: throw error("no {")
        }
    }

    /// Reads the `[` of an array. Returns false if the value is `null` instead.
    mutating func beginArray() throws(V2FormatError) -> Bool {
        switch try next(expecting: "[") {
        case .beginArray: return true
        case .null: return false
        default: throw error("no [")
        }
    }

    /// Returns the name of the next member; `nil` at the end of the object.
    mutating func nextName() throws(V2FormatError) -> Bytes? {
        guard case .string(let name) = try next(expecting: "\"") else { return nil }
        return name
    }

    /// Reads a string. The result may keep the whole input in memory, so copy it before storing it.
    mutating func string() throws(V2FormatError) -> Bytes {
        guard case .string(let text) = try next(expecting: "\"") else { throw error("no \"") }
        return text
    }

    mutating func bool() throws(V2FormatError) -> Bool {
        guard case .bool(let value) = try next(expecting: "value") else { throw error("no value") }
        return value
    }

    /// Reads an integer. Rejects fractions and exponents, and negative numbers unless `isSigned`.
    mutating func integer<Number: FixedWidthInteger>(isSigned: Bool = false) throws(V2FormatError)
        -> Number
    {
        guard case .number(let digits) = try next(expecting: "number"),
            isSigned || digits[0] != UInt8(ascii: "-")
        else { throw error("no number") }
        if let number = Number(digits.text) { return number }
        throw error(digits.text.contains { ".eE".contains($0) } ? "no number" : "number too large")
    }
}

extension V2FormatError {
    fileprivate init(_ error: JSONError, expecting expected: String) {
        offset = error.offset
        reason =
            switch error.kind {
            case .unexpectedEnd(.string), .unexpectedEnd(.escape): "a string without end"
            case .unexpectedByte(let state), .unexpectedEnd(let state):
                switch state {
                case .name, .nameOrEnd: "no \""
                case .afterName: "no :"
                case .afterMember: "no }"
                case .afterElement: "no ]"
                case .string: "control character in a string"
                case .escape: "an unknown escape"
                case .hexadecimal: "no hexadecimal digit"
                case .literal: "no value"
                default: "no \(expected)"
                }
            default: error.kind.reason
            }
    }
}
