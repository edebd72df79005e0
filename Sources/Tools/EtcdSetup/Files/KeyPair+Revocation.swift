//  The revocation list of a CA (RFC 5280, 5.1), for which swift-certificates has no type.

import Crypto
import EtcdTLS
import RuntimeCore
import SwiftASN1
import X509

extension KeyPair {
    /// Returns a list in DER, the only form that all releases of etcd read.
    ///
    /// - Parameters:
    ///   - number: must grow with each list.
    ///   - validity: from this update to the next, in seconds since 1970.
    func revocationList(of serials: [SerialNumber], number: Int, validity: ClosedRange<Int>) throws
        -> [UInt8]
    {
        func addTime(_ time: Int, to fields: inout DER.Serializer) throws {
            let date = CivilDate(unixSeconds: time)
            guard date.year < 2050 else {
                return try fields.serialize(
                    GeneralizedTime(
                        year: date.year, month: date.month, day: date.day, hours: date.hour,
                        minutes: date.minute, seconds: date.second, fractionalSeconds: 0))
            }
            try fields.serialize(
                UTCTime(
                    year: date.year, month: date.month, day: date.day, hours: date.hour,
                    minutes: date.minute, seconds: date.second))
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
            try addTime(validity.lowerBound, to: &fields)
            try addTime(validity.upperBound, to: &fields)
            if !serials.isEmpty {
                try fields.appendConstructedNode(identifier: .sequence) { entries in
                    for serial in serials {
                        try entries.appendConstructedNode(identifier: .sequence) { entry in
                            try entry.serialize(serial.bytes.isEmpty ? [0] : serial.bytes[...])
                            try addTime(validity.lowerBound, to: &entry)
                        }
                    }
                }
            }
            try fields.serialize(explicitlyTaggedWithTagNumber: 0, tagClass: .contextSpecific) {
                try $0.serializeSequenceOf(try listExtensions(number: number))
            }
        }
        let signature = try key.sign(
            bytes: signed.serializedBytes, signatureAlgorithm: .ecdsaWithSHA256
        )
        .rawRepresentation
        var list = DER.Serializer()
        try list.appendConstructedNode(identifier: .sequence) { fields in
            fields.serializeRawBytes(signed.serializedBytes)
            try addAlgorithm(to: &fields)
            try fields.serialize(ASN1BitString(bytes: signature[...]))
        }
        return list.serializedBytes
    }

    /// Returns the two extensions that RFC 5280, 5.2, requires.
    private func listExtensions(number: Int) throws -> [Certificate.Extension] {
        var encoded = DER.Serializer()
        try encoded.serialize(number)
        let issuer = SubjectKeyIdentifier(hash: certificate.publicKey).keyIdentifier
        return [
            try Certificate.Extension(
                AuthorityKeyIdentifier(keyIdentifier: issuer), critical: false),
            Certificate.Extension(
                oid: [2, 5, 29, 20], critical: false, value: encoded.serializedBytes[...]),
        ]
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
