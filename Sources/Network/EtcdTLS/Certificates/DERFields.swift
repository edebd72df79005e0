//  Reads the fields of a DER sequence one after the other.

import SwiftASN1

struct DERFields {
    private var nodes: ASN1NodeCollection.Iterator

    /// Creates a reader of the fields of `node`, or returns `nil` if `node` is not a constructed
    /// node.
    init?(_ node: ASN1Node?) {
        guard case .constructed(let fields)? = node?.content else { return nil }
        nodes = fields.makeIterator()
    }

    /// - Parameters:
    ///   - bytes: a complete DER sequence.
    ///   - failure: the error text if `bytes` are malformed.
    init(_ bytes: ArraySlice<UInt8>, or failure: String) throws(TLSError) {
        guard let node = try? DER.parse(bytes), node.identifier == .sequence,
            let fields = DERFields(node)
        else { throw TLSError(failure) }
        self = fields
    }

    /// The next field of any type; `nil` at the end.
    mutating func next() -> ASN1Node? { nodes.next() }

    /// Removes and returns the next field if it has this identifier.
    mutating func next(_ identifier: ASN1Identifier) -> ASN1Node? {
        var ahead = nodes
        guard let node = ahead.next(), node.identifier == identifier else { return nil }
        nodes = ahead
        return node
    }

    /// Returns the next field. Throws if it has another identifier.
    mutating func next(_ identifier: ASN1Identifier, or failure: String) throws(TLSError)
        -> ASN1Node
    {
        guard let node = next(identifier) else { throw TLSError(failure) }
        return node
    }

    /// Returns the next field if it is a boolean, otherwise the default, false.
    mutating func nextFlag(or failure: String) throws(TLSError) -> Bool {
        guard let node = next(.boolean) else { return false }
        switch node.bytes {
        case [0xFF]: return true
        case [0]: return false
        default: throw TLSError(failure)
        }
    }
}

extension ASN1Node {
    /// The content of a primitive field.
    var bytes: ArraySlice<UInt8>? {
        if case .primitive(let bytes) = content { bytes } else { nil }
    }

    /// The content of a bit string without unused bits.
    var wholeBits: ArraySlice<UInt8>? {
        guard identifier == .bitString, bytes?.first == 0 else { return nil }
        return bytes?.dropFirst()
    }

    /// The big-endian bytes of an integer; `nil` for other types or if it is not in its shortest
    /// form.
    var integer: ArraySlice<UInt8>? { integer(as: .integer) }

    private func integer(as tag: ASN1Identifier) -> ArraySlice<UInt8>? {
        guard identifier == tag, let bytes, let first = bytes.first else { return nil }
        if bytes.count > 1, let second = bytes.dropFirst().first {
            if first == 0, second < 0x80 { return nil }
            if first == 0xFF, second >= 0x80 { return nil }
        }
        return bytes
    }

    /// The value of a non-negative integer; `nil` for other types or if it is too large.
    func count(as tag: ASN1Identifier = .integer) -> Int? {
        guard let integer = integer(as: tag), integer.count <= 8, integer.first ?? 0x80 < 0x80
        else { return nil }
        return integer.reduce(0) { $0 << 8 | Int($1) }
    }

    var objectIdentifier: ASN1ObjectIdentifier? { try? ASN1ObjectIdentifier(derEncoded: self) }
}

extension ASN1Identifier {
    static func context(_ number: UInt) -> ASN1Identifier {
        ASN1Identifier(tagWithNumber: number, tagClass: .contextSpecific)
    }
}
