//  Requests of the S3 protocol, signed with version 4 of AWS's signatures.

import Crypto
import FoundationEssentials
import NIOCore
import RuntimeCore

struct S3Request: Sendable {
    let method: String
    /// The path, without percent-encoding. Begins with a slash.
    var path: String
    /// The query parameters, without percent-encoding.
    var query: [String: String] = [:]
    var headers: [String: String] = [:]
    var body = ByteBuffer()

    /// Path and query as they are sent.
    var target: String { encodedPath + (query.isEmpty ? "" : "?\(encodedQuery)") }

    private var encodedPath: String { Self.encoded(path, keepingSlashes: true) }

    private var encodedQuery: String { Self.encoded(query) }

    /// The value of the header `Content-MD5`.
    var bodyMD5: String {
        Data(body.withUnsafeReadableBytes { Insecure.MD5.hash(data: $0) }).base64EncodedString()
    }

    /// Returns the parameters as a query or a form, sorted by name.
    static func encoded(_ query: [String: String]) -> String {
        query.map { (Self.encoded($0.key), Self.encoded($0.value)) }
            .sorted { $0.0 < $1.0 }.map { "\($0)=\($1)" }.joined(separator: "&")
    }

    /// Returns the headers that sign the request. Send them in addition to `headers`.
    func signature(
        _ credentials: S3Credentials, region: String, host: String, at time: WallTime
    ) -> [String: String] {
        let date = CivilDate(unixSeconds: CivilDate(time).unixSeconds)
            .text(decimals: 0).filter { !"-:.".contains($0) }
        let bodyDigest = body.withUnsafeReadableBytes { SHA256.hash(data: $0) }.hex
        var added = ["Host": host, "x-amz-content-sha256": bodyDigest, "x-amz-date": date]
        added["x-amz-security-token"] = credentials.sessionToken
        let signed = headers.merging(added) { $1 }.map { ($0.key.lowercased(), $0.value) }
            .sorted { $0.0 < $1.0 }
        let names = signed.map(\.0).joined(separator: ";")
        let canonical = [
            method, encodedPath, encodedQuery, signed.map { "\($0):\($1)\n" }.joined(), names,
            bodyDigest,
        ].joined(separator: "\n")
        let scope = "\(date.prefix(8))/\(region)/s3/aws4_request"
        let text = [
            "AWS4-HMAC-SHA256", date, scope, SHA256.hash(data: Array(canonical.utf8)).hex,
        ].joined(separator: "\n")
        var key = SymmetricKey(data: Array("AWS4\(credentials.secretKey)".utf8))
        for part in scope.split(separator: "/") {
            key = SymmetricKey(data: Self.code(String(part), key))
        }
        added["Authorization"] =
            "AWS4-HMAC-SHA256 Credential=\(credentials.accessKey)/\(scope), "
            + "SignedHeaders=\(names), Signature=\(Self.code(text, key).hex)"
        return added
    }

    private static func code(_ text: String, _ key: SymmetricKey) -> HMAC<SHA256>.MAC {
        HMAC<SHA256>.authenticationCode(for: Array(text.utf8), using: key)
    }

    private static func encoded(_ text: String, keepingSlashes: Bool = false) -> String {
        text.utf8.map { byte in
            let scalar = Unicode.Scalar(byte)
            let isKept =
                scalar.properties.isAlphabetic && byte < 0x80
                || "0123456789-._~".utf8.contains(byte)
                || keepingSlashes && scalar == "/"
            return isKept ? String(scalar) : "%" + [byte].hex.uppercased()
        }.joined()
    }
}
