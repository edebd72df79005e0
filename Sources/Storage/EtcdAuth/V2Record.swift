//  JSON of the v2 API's users and roles, decoded like Go's decoder does: field names are
//  case-insensitive, unknown fields are ignored, and null is accepted for every field.

import JSON
import RuntimeCore

/// The text is not JSON, or does not have the expected structure.
package struct V2RecordError: Error, Sendable {}

enum V2Record {
    /// Returns the fields of a JSON object, with their names in lower case; none for JSON `null`.
    static func fields(_ value: JSONValue) throws(V2RecordError)
        -> [(name: String, value: JSONValue)]
    {
        switch value {
        case .null: []
        case .object(let members): members.map { ($0.name.text.lowercased(), $0.value) }
        default: throw V2RecordError()
        }
    }

    /// Reads a JSON string into `text`. JSON `null` leaves `text` unchanged.
    static func read(_ value: JSONValue, into text: inout Bytes) throws(V2RecordError) {
        switch value {
        case .null: break
        case .string(let bytes): text = Bytes(bytes.text)
        default: throw V2RecordError()
        }
    }

    /// Reads a JSON array of strings into `list`. JSON `null` sets `list` to `nil`.
    static func read(_ value: JSONValue, into list: inout [Bytes]?) throws(V2RecordError) {
        switch value {
        case .null: list = nil
        case .array(let elements):
            var texts: [Bytes] = []
            for element in elements {
                var text = Bytes.empty
                try read(element, into: &text)
                texts.append(text)
            }
            list = texts
        default: throw V2RecordError()
        }
    }

    static func write(_ list: [Bytes]?, into output: inout [UInt8]) {
        guard let list else {
            output += Array("null".utf8)
            return
        }
        output.append(UInt8(ascii: "["))
        for (position, text) in list.enumerated() {
            if position > 0 { output.append(UInt8(ascii: ",")) }
            JSONValue.writeString(text, into: &output)
        }
        output.append(UInt8(ascii: "]"))
    }
}
