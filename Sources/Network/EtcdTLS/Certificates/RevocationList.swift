//  The certificate revocation lists of a file (RFC 5280, 5). As in etcd, only the serial numbers
//  are used.

import PEM
import SwiftASN1

package struct RevocationList: Sendable {
    package let serials: Set<SerialNumber>

    /// Parses one or more revocation lists in DER or PEM.
    package init(_ bytes: [UInt8], path: String = "") throws(TLSError) {
        do {
            // DER begins with a sequence, and has the tag of an object identifier, unlike text.
            if bytes.first != 0x30 || !bytes.contains(0x06) {
                serials = try Self.parseAll(
                    PEMFile(bytes).documents(of: .revocationList).flatMap(\.derBytes))
            } else if bytes.last == 0x0A, let all = try? Self.parseAll(bytes.dropLast()) {
                // Editors and templates end a file with a line break, which etcd ignores.
                serials = all
            } else {
                serials = try Self.parseAll(bytes)
            }
        } catch {
            throw TLSError("malformed certificate revocation list (\(path)): \(error)")
        }
    }

    /// Returns whether the certificate with this big-endian serial number is revoked.
    func contains(_ serial: some Collection<UInt8>) -> Bool {
        serials.contains(SerialNumber(serial))
    }

    private static func parseAll(_ bytes: [UInt8]) throws -> Set<SerialNumber> {
        guard !bytes.isEmpty else { throw malformed }
        // The parser accepts only one element.
        var all = DER.Serializer()
        all.appendConstructedNode(identifier: .sequence) { $0.serializeRawBytes(bytes) }
        return try DER.sequence(try DER.parse(all.serializedBytes), identifier: .sequence) {
            lists in
            var serials: Set<SerialNumber> = []
            while let list = lists.next() { serials.formUnion(try parse(list)) }
            return serials
        }
    }

    private static func parse(_ node: ASN1Node) throws -> Set<SerialNumber> {
        try DER.sequence(node, identifier: .sequence) { fields in
            guard let list = fields.next() else { throw malformed }
            while fields.next() != nil {}
            return try DER.sequence(list, identifier: .sequence) { fields in
                let serials = try revoked(&fields)
                while fields.next() != nil {}
                return serials
            }
        }
    }

    /// Parses the serial numbers in a `TBSCertList`: version (optional), algorithm, issuer,
    /// thisUpdate, nextUpdate (optional), entries (optional).
    private static func revoked(_ fields: inout ASN1NodeCollection.Iterator) throws -> Set<
        SerialNumber
    > {
        var field = fields.next()
        if field?.identifier == .integer { field = fields.next() }
        guard field?.identifier == .sequence, fields.next()?.identifier == .sequence,
            isTime(fields.next())
        else { throw malformed }
        field = fields.next()
        if isTime(field) { field = fields.next() }
        guard let entries = field, entries.identifier == .sequence else { return [] }
        var serials: Set<SerialNumber> = []
        try DER.sequence(entries, identifier: .sequence) { entries in
            while let entry = entries.next() { serials.insert(try serial(of: entry)) }
        }
        return serials
    }

    private static func isTime(_ node: ASN1Node?) -> Bool {
        node?.identifier == .utcTime || node?.identifier == .generalizedTime
    }

    private static func serial(of entry: ASN1Node) throws -> SerialNumber {
        try DER.sequence(entry, identifier: .sequence) { fields in
            guard let number = fields.next(), number.identifier == .integer,
                case .primitive(let bytes) = number.content
            else { throw malformed }
            while fields.next() != nil {}
            return SerialNumber(bytes)
        }
    }

    private static var malformed: ASN1Error {
        .invalidASN1Object(reason: "no list of certificates")
    }
}
