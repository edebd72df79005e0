//  The revocation list of a CA (RFC 5280, 5.1), for which swift-certificates has no type.

import Crypto
import RuntimeCore
import SwiftASN1
import X509

extension KeyPair {
    /// Returns a list in DER, the only form that all releases of etcd read.
    ///
    /// - Parameters:
    ///   - serials: the revoked serial numbers, each with a first byte of 1 to 127.
    ///   - time: in seconds since 1970.
    func revocationList(of serials: [[UInt8]], at time: Int) throws -> [UInt8] {
        let date = CivilDate(unixSeconds: time)
        func addTime(to fields: inout DER.Serializer) throws {
            let time = try GeneralizedTime(
                year: date.year, month: date.month, day: date.day, hours: date.hour,
                minutes: date.minute, seconds: date.second, fractionalSeconds: 0)
            try fields.serialize(time)
        }
        func addAlgorithm(to fields: inout DER.Serializer) throws {
            let ecdsaWithSHA256: ASN1ObjectIdentifier = [1, 2, 840, 10_045, 4, 3, 2]
            try fields.appendConstructedNode(identifier: .sequence) {
                try $0.serialize(ecdsaWithSHA256)
            }
        }
        var signed = DER.Serializer()
        try signed.appendConstructedNode(identifier: .sequence) { fields in
            try fields.serialize(1)
            try addAlgorithm(to: &fields)
            try fields.serialize(certificate.subject)
            try addTime(to: &fields)
            if serials.isEmpty { return }
            try fields.appendConstructedNode(identifier: .sequence) { entries in
                for serial in serials {
                    try entries.appendConstructedNode(identifier: .sequence) { entry in
                        entry.appendPrimitiveNode(identifier: .integer) { $0 += serial }
                        try addTime(to: &entry)
                    }
                }
            }
        }
        let signature = Array(try key.signature(for: signed.serializedBytes).derRepresentation)
        var list = DER.Serializer()
        try list.appendConstructedNode(identifier: .sequence) { fields in
            fields.serializeRawBytes(signed.serializedBytes)
            try addAlgorithm(to: &fields)
            try fields.serialize(ASN1BitString(bytes: signature[...]))
        }
        return list.serializedBytes
    }
}

extension Certificate {
    /// Returns whether this CA has signed a revocation list.
    func hasSigned(revocationList bytes: [UInt8]) -> Bool {
        guard case .constructed(let nodes)? = try? DER.parse(bytes).content else { return false }
        let parts = Array(nodes)
        guard parts.count == 3, let bits = try? ASN1BitString(derEncoded: parts[2]),
            let signature = try? P256.Signing.ECDSASignature(derRepresentation: bits.bytes)
        else { return false }
        return P256.Signing.PublicKey(publicKey)?.isValidSignature(
            signature, for: parts[0].encodedBytes) == true
    }
}
