//  Reads a message of which one field may be too long for the memory.

package import RuntimeCore

extension LongBytes {
    /// The most bytes of a field's tag and its length or number.
    private static let headBytesMax = 20
    /// The most bytes of all other fields together.
    private static let otherBytesMax = 1 << 20

    /// Takes one field out of a protobuf message, without reading its content.
    ///
    /// - Returns: that content, which is empty if the field is missing, and the message without it.
    /// - Throws: `ProtobufError` or `FileError`.
    package func split(field: Int) throws -> (content: LongBytes, others: Bytes) {
        var content = LongBytes.empty
        var others: [UInt8] = []
        var offset = 0
        while offset < count {
            var head = ProtobufReader(try read(at: offset, limit: Self.headBytesMax))
            let number = try head.next()
            let length = try head.skipHead()
            let start = offset + head.offset
            guard length ?? 0 <= UInt64(count - start) else {
                throw ProtobufError.truncated(offset: start)
            }
            let end = start + Int(length ?? 0)
            if number == field {
                guard length != nil else {
                    throw ProtobufError.unexpectedWireType(field: field, offset: offset)
                }
                content = self[start..<end]
            } else if others.count + end - offset <= Self.otherBytesMax {
                others.append(contentsOf: try read(at: offset, limit: end - offset))
            } else {
                throw ProtobufError.invalidValue(field: number ?? 0, length ?? 0)
            }
            offset = end
        }
        return (content, Bytes(others))
    }
}
