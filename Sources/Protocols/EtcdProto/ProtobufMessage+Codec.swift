//  The codecs of a message, all based on `visit`. They are compiled in this module once for each
//  message.

package import JSON
package import Protobuf
package import RuntimeCore

extension ProtobufMessage {
    package func show<V: FieldVisitor>(to visitor: inout V) {
        var copy = self
        copy.visit(&visitor)
    }

    package static func decode(_ bytes: Bytes) throws(ProtobufError) -> Self {
        try message(from: MessageReader(bytes))
    }

    package static func decode(stored bytes: Bytes) throws(ProtobufError) -> Self {
        try message(from: MessageReader(bytes, .stored))
    }

    private static func message(from reader: MessageReader) throws(ProtobufError) -> Self {
        var message = Self()
        var reader = reader
        message.merge(&reader)
        if let failure = reader.failure { throw failure }
        return message
    }

    /// Reads the fields of this message. It is not inlined, so that each message type has only one
    /// copy of its decoder.
    @inline(never)
    package mutating func merge(_ reader: inout MessageReader) { reader.fill(&self) }

    package func measure() -> Int {
        var sizer = MessageSizer()
        show(to: &sizer)
        return sizer.size
    }

    package func write(_ writer: inout MessageWriter) { show(to: &writer) }

    package static func read(_ json: JSONValue, _ rules: JSONRules) throws(ProtobufJSONError)
        -> Self
    {
        var message = Self()
        var reader = try MessageJSONReader(json, rules)
        message.visit(&reader)
        if let failure = reader.failure { throw failure }
        return message
    }

    package func writeJSON(into output: inout [UInt8]) {
        // Moves the array into the writer instead of sharing it, which would copy it on the first
        // write.
        var writer = MessageJSONWriter()
        swap(&writer.output, &output)
        writer.open()
        show(to: &writer)
        writer.close()
        swap(&writer.output, &output)
    }
}
