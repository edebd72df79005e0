//  Parses certificates with the rules and error texts of Go's crypto/x509, which etcd uses.
//  Malformed fields are errors; weak keys and unusual names are not.

import RuntimeCore
import SwiftASN1

/// A parsed X.509 certificate.
package struct X509Certificate: Sendable {
    let der: [UInt8]
    /// The X.509 version, from 1 to 3.
    let version: Int
    /// The serial number, in big-endian bytes.
    let serial: [UInt8]
    /// The signed bytes (`tbsCertificate`).
    let signedPart: ArraySlice<UInt8>
    /// The algorithm of `signature`; `nil` if Go does not support it.
    let signatureAlgorithm: SignatureAlgorithm?
    let signature: ArraySlice<UInt8>
    /// The encoded name of the issuer. The subject of the issuing CA must have the same bytes.
    let issuer: ArraySlice<UInt8>
    let subject: ArraySlice<UInt8>
    /// The last common name of the subject; empty if it has none.
    package let commonName: String
    /// The first organization of the subject; empty if it has none.
    let organization: String
    /// The period of validity in seconds since 1970. It includes both `notBefore` and `notAfter`.
    let notBefore: Int
    let notAfter: Int
    /// The subject's key; `nil` if Go does not support its algorithm.
    let publicKey: PublicKey?
    let extensions: CertificateExtensions

    init(der: [UInt8]) throws(TLSError) {
        self.der = der
        var whole = try DERFields(der[...], or: "x509: malformed certificate")
        let signed = try whole.next(.sequence, or: "x509: malformed tbs certificate")
        signedPart = signed.encodedBytes
        let outer = try whole.next(.sequence, or: "x509: malformed algorithm identifier")
        guard let signature = whole.next()?.wholeBits else {
            throw TLSError("x509: malformed signature")
        }
        self.signature = signature

        guard var fields = DERFields(signed) else {
            throw TLSError("x509: malformed tbs certificate")
        }
        version = try Self.version(&fields)
        let serial = try fields.next(.integer, or: "x509: malformed serial number")
        guard let number = serial.integer else { throw TLSError("x509: malformed serial number") }
        if number.first ?? 0 >= 0x80 { throw TLSError("x509: negative serial number") }
        self.serial = Array(number)
        let inner = try fields.next(
            .sequence, or: "x509: malformed signature algorithm identifier")
        guard inner.encodedBytes == outer.encodedBytes else {
            throw TLSError("x509: inner and outer signature algorithm identifiers don't match")
        }
        signatureAlgorithm = SignatureAlgorithm(inner)
        let issuer = try fields.next(.sequence, or: "x509: malformed issuer")
        _ = try X509Name(issuer)
        self.issuer = issuer.encodedBytes
        var validity = DERFields(try fields.next(.sequence, or: "x509: malformed validity"))
        notBefore = try X509Time.seconds(validity?.next())
        notAfter = try X509Time.seconds(validity?.next())
        let subject = try fields.next(.sequence, or: "x509: malformed issuer")
        let name = try X509Name(subject)
        self.subject = subject.encodedBytes
        commonName = name.commonName
        organization = name.organization
        publicKey = try PublicKey.read(fields.next(.sequence, or: "x509: malformed spki"))
        // Unique identifiers, which are ignored.
        if version > 1 {
            _ = fields.next(.context(1))
            _ = fields.next(.context(2))
        }
        extensions = try CertificateExtensions(version == 3 ? fields.next(.context(3)) : nil)
    }

    private static func version(_ fields: inout DERFields) throws(TLSError) -> Int {
        guard let tagged = fields.next(.context(0)) else { return 1 }
        var content = DERFields(tagged)
        guard let number = content?.next()?.count() else {
            throw TLSError("x509: malformed version")
        }
        guard number < 3 else { throw TLSError("x509: invalid version") }
        return number + 1
    }

    /// Returns an error if the certificate has expired or is not valid yet.
    ///
    /// - Parameter now: seconds since 1970.
    package func expiry(now: Int) -> TLSError? {
        let bound: String
        if now < notBefore {
            bound = "is before \(CivilDate(unixSeconds: notBefore).text())"
        } else if now > notAfter {
            bound = "is after \(CivilDate(unixSeconds: notAfter).text())"
        } else {
            return nil
        }
        return TLSError(
            "x509: certificate has expired or is not yet valid: current time "
                + "\(CivilDate(unixSeconds: now).text()) \(bound)")
    }
}

/// The attributes of a subject or issuer name that this program uses.
private struct X509Name {
    private(set) var commonName = ""
    private(set) var organization = ""

    init(_ node: ASN1Node) throws(TLSError) {
        let failure = "x509: invalid RDNSequence"
        var sets = DERFields(node)
        while let set = sets?.next() {
            guard set.identifier == .set, var attributes = DERFields(set) else {
                throw TLSError(failure)
            }
            while let attribute = attributes.next() {
                guard attribute.identifier == .sequence, var parts = DERFields(attribute) else {
                    throw TLSError("\(failure): invalid attribute")
                }
                guard let kind = parts.next()?.objectIdentifier else {
                    throw TLSError("\(failure): invalid attribute type")
                }
                guard let value = parts.next() else {
                    throw TLSError("\(failure): invalid attribute value")
                }
                let text: String
                do throws(TLSError) {
                    text = try X509String.text(value)
                } catch {
                    throw TLSError("\(failure): invalid attribute value: \(error)")
                }
                if kind == [2, 5, 4, 3] { commonName = text }
                if kind == [2, 5, 4, 10], organization.isEmpty { organization = text }
            }
        }
    }
}

/// Decodes the string types in names.
private enum X509String {
    static func text(_ node: ASN1Node) throws(TLSError) -> String {
        guard let bytes = node.bytes else { throw TLSError("invalid string") }
        switch node.identifier {
        case .utf8String:
            guard let text = String(validating: bytes, as: UTF8.self) else {
                throw TLSError("invalid UTF-8 string")
            }
            return text
        case .printableString:
            return try ascii(bytes, "PrintableString") { byte in
                // `*` and `&` are invalid in this type, but CAs use them.
                isAlphanumeric(byte) || " '()+,-./:=?*&".utf8.contains(byte)
            }
        case .ia5String: return try ascii(bytes, "IA5String") { $0 < 0x80 }
        case .numericString:
            return try ascii(bytes, "NumericString") { (0x30...0x39).contains($0) || $0 == 0x20 }
        // Decoded as Latin-1, because that is what CAs put there.
        case .teletexString:
            return String(String.UnicodeScalarView(bytes.map { Unicode.Scalar($0) }))
        case .bmpString: return try twoByteText(bytes)
        default: throw TLSError("unsupported string type: \(node.identifier.tagNumber)")
        }
    }

    private static func isAlphanumeric(_ byte: UInt8) -> Bool {
        (0x30...0x39).contains(byte) || (0x41...0x5A).contains(byte) || (0x61...0x7A).contains(byte)
    }

    private static func ascii(
        _ bytes: ArraySlice<UInt8>, _ type: String, _ isAllowed: (UInt8) -> Bool
    ) throws(TLSError) -> String {
        guard bytes.allSatisfy(isAllowed) else { throw TLSError("invalid \(type)") }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Decodes two bytes per character, without a terminating zero.
    private static func twoByteText(_ bytes: ArraySlice<UInt8>) throws(TLSError) -> String {
        var units = stride(from: bytes.startIndex, to: bytes.endIndex - 1, by: 2).map {
            UInt16(bytes[$0]) << 8 | UInt16(bytes[$0 + 1])
        }
        if units.last == 0 { units.removeLast() }
        guard bytes.count.isMultiple(of: 2) else { throw TLSError("invalid BMPString") }
        return String(decoding: units, as: UTF16.self)
    }
}

enum X509Time {
    /// Converts a time field to seconds since 1970.
    static func seconds(_ node: ASN1Node?) throws(TLSError) -> Int {
        guard let node, let bytes = node.bytes else {
            throw TLSError("x509: unsupported time format")
        }
        switch node.identifier {
        case .utcTime:
            guard let time = seconds(bytes, yearDigits: 2) else {
                throw TLSError("x509: malformed UTCTime")
            }
            return time
        case .generalizedTime:
            guard let time = seconds(bytes, yearDigits: 4) else {
                throw TLSError("x509: malformed GeneralizedTime")
            }
            return time
        default: throw TLSError("x509: unsupported time format")
        }
    }

    /// Parses `[YY]YYMMDDhhmm[ss]`, followed by `Z` or an offset, to seconds since 1970. Only a
    /// time with a two-digit year may omit the seconds.
    private static func seconds(_ text: ArraySlice<UInt8>, yearDigits: Int) -> Int? {
        let digits = text.prefix { (0x30...0x39).contains($0) }.map { Int($0) - 0x30 }
        let zone = text.dropFirst(digits.count)
        let isShort = yearDigits == 2 && digits.count == 10
        guard isShort || digits.count == yearDigits + 10 else { return nil }
        func number(_ range: Range<Int>) -> Int { digits[range].reduce(0) { $0 * 10 + $1 } }
        func pair(_ index: Int) -> Int {
            let start = yearDigits + 2 * index
            return number(start..<start + 2)
        }
        var year = number(0..<yearDigits)
        if yearDigits == 2 { year += year < 50 ? 2000 : 1900 }
        guard let offset = offset(Array(zone)) else { return nil }
        return CivilDate(
            year, pair(0), pair(1), pair(2), pair(3), isShort ? 0 : pair(4), offset: offset
        )?.unixSeconds
    }

    /// Parses `Z` or an offset from UTC in hours and minutes; returns seconds.
    private static func offset(_ zone: [UInt8]) -> Int? {
        if zone == [0x5A] { return 0 }
        let digits = zone.dropFirst().compactMap {
            (0x30...0x39).contains($0) ? Int($0) - 0x30 : nil
        }
        guard zone.count == 5, digits.count == 4, zone[0] == 0x2B || zone[0] == 0x2D else {
            return nil
        }
        let seconds = ((digits[0] * 10 + digits[1]) * 60 + digits[2] * 10 + digits[3]) * 60
        return zone[0] == 0x2B ? seconds : -seconds
    }
}
