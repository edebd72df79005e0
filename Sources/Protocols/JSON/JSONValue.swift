//  JSON values, for the small documents that members exchange and store. Objects keep the order of
//  their members; numbers keep their text, because IDs do not fit a double.

package import RuntimeCore

/// A parsed JSON value.
package indirect enum JSONValue: Sendable, Hashable {
    case null
    case bool(Bool)
    /// The text of the number.
    case number(String)
    case string(Bytes)
    case array([JSONValue])
    case object([Member])

    package struct Member: Sendable, Hashable {
        package let name: Bytes
        package let value: JSONValue
    }

    /// The value of the last member with this name, as in Go's decoder; `nil` if this is no object.
    package subscript(_ name: String) -> JSONValue? {
        guard case .object(let members) = self else { return nil }
        return members.lastIndex { $0.name.equals(name) }.map { members[$0].value }
    }

    package var unsigned: UInt64? {
        guard case .number(let text) = self else { return nil }
        return UInt64(text)
    }

    package var bytes: Bytes? {
        guard case .string(let bytes) = self else { return nil }
        return bytes
    }

    package var text: String? { bytes?.text }

    package var bool: Bool? {
        guard case .bool(let value) = self else { return nil }
        return value
    }

    package var elements: [JSONValue]? {
        guard case .array(let elements) = self else { return nil }
        return elements
    }

    /// The elements of an array of strings; `nil` for any other value.
    package var strings: [String]? {
        guard let elements else { return nil }
        var strings: [String] = []
        for element in elements {
            guard let text = element.text else { return nil }
            strings.append(text)
        }
        return strings
    }
}

extension JSONValue {
    /// Parses a text that consists of one value, nested at most 200 levels deep. Strings of the
    /// result may be slices of `bytes`.
    package static func parse(_ bytes: Bytes) throws(JSONError) -> JSONValue {
        var reader = JSONReader(bytes)
        let value = try reader.value(depth: 0) ?? .null
        try reader.end()
        return value
    }

    /// Parses the first value of a text and ignores the rest, as a decoder of streams does.
    package static func parseFirst(_ bytes: Bytes) throws(JSONError) -> JSONValue {
        var reader = JSONReader(bytes)
        return try reader.value(depth: 0) ?? .null
    }
}

extension JSONReader {
    /// Returns the next value; `nil` at the end of the array around it.
    fileprivate mutating func value(depth: Int) throws(JSONError) -> JSONValue? {
        switch try next() {
        case .endObject, .endArray: return nil
        case _ where depth >= Self.depthMax: throw error(.nestedTooDeeply)
        case .null: return .null
        case .bool(let truth): return .bool(truth)
        case .number(let digits): return .number(digits.text)
        case .string(let content): return .string(content)
        case .beginArray:
            var elements: [JSONValue] = []
            while let element = try value(depth: depth + 1) { elements.append(element) }
            return .array(elements)
        case .beginObject:
            var members: [JSONValue.Member] = []
            while case .string(let name) = try next(), let content = try value(depth: depth + 1) {
                members.append(JSONValue.Member(name: name, value: content))
            }
            return .object(members)
        }
    }
}
