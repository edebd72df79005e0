//  Why a text is not JSON.

/// A flaw, and its position in a document.
package struct JSONError: Error, Sendable, CustomStringConvertible {
    package let offset: Int
    package let kind: JSONFlaw

    package var description: String { "bad JSON at byte \(offset): \(kind.reason)" }
}

/// A violation of the grammar, or of the limit of the depth.
package enum JSONFlaw: Error, Sendable, Equatable {
    case unexpectedByte(JSONScanner.State)
    case unexpectedEnd(JSONScanner.State)
    case leadingZero
    case nestedTooDeeply
    case trailingText

    package var reason: String {
        switch self {
        case .leadingZero: "a number may not start with 0"
        case .nestedTooDeeply: "nested too deeply"
        case .trailingText: "text after the value"
        case .unexpectedEnd(.value), .unexpectedEnd(.valueOrEnd): "a value is missing"
        case .unexpectedEnd(.string), .unexpectedEnd(.escape): "a string does not end"
        case .unexpectedByte(let state), .unexpectedEnd(let state):
            switch state {
            case .value, .valueOrEnd, .afterMinus: "not a value"
            case .name, .nameOrEnd: "a name is missing"
            case .afterName: "':' is missing"
            case .afterMember: "',' or '}' is missing"
            case .afterElement: "',' or ']' is missing"
            case .string: "a control character in a string"
            case .escape: "unknown escape"
            case .hexadecimal: "four hexadecimal digits are missing"
            case .literal: "unknown word"
            default: "digits are missing"
            }
        }
    }
}
