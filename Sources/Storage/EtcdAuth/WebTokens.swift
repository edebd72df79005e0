//  JSON Web Tokens (RFC 7519) as etcd creates them: claims `exp`, `revision` and `username`, signed
//  with a key that all members share, so that each member can verify them on its own.

import Crypto
import JSON
import Protobuf
package import RuntimeCore

/// Creates and verifies JSON Web Tokens. Can be used on any thread.
package final class WebTokens: Sendable {
    /// The maximum number of verified tokens that are cached, so that their signatures need not be
    /// verified again.
    private static let knownMax = 1_024
    /// The maximum length of a token. Longer ones are rejected unread: no member creates them, and
    /// verifying them would cost time.
    private static let bytesMax = 64 << 10

    private struct Claims: Sendable {
        let info: AuthInfo
        /// The end of the token's validity in Unix seconds, inclusive; `nil` if it never expires.
        let expires: Double?
        let notBefore: Double
    }

    private let key: WebTokenKey
    private let ttlSeconds: Int64
    private let known = ReadWriteLocked<[SHA256.Digest: Claims]>([:])

    package init(key: WebTokenKey, ttlSeconds: Int64) {
        self.key = key
        self.ttlSeconds = ttlSeconds
    }

    /// Returns a token for `info`, valid from `now` for the configured TTL.
    package func make(_ info: AuthInfo, now: WallTime) throws(AuthError) -> String {
        let expires = now.unixNanoseconds / 1_000_000_000 + ttlSeconds
        var claims: [UInt8] = Array("{\"exp\":\(expires),\"revision\":\(info.revision)".utf8)
        claims += Array(",\"username\":".utf8)
        JSONValue.writeString(Bytes(info.username), into: &claims)
        claims.append(UInt8(ascii: "}"))
        let header = Array("{\"alg\":\"\(key.algorithm.rawValue)\",\"typ\":\"JWT\"}".utf8)
        let signed = Base64URL.text(header) + "." + Base64URL.text(claims)
        guard let signature = key.sign(Array(signed.utf8)) else { throw .verifyOnly }
        return signed + "." + Base64URL.text(signature)
    }

    /// Returns the user and revision of a token; `nil` if the signature is wrong, a claim is
    /// missing, or the token has expired or is not valid yet.
    package func info(of token: String, now: WallTime) -> AuthInfo? {
        guard token.utf8.count <= WebTokens.bytesMax else { return nil }
        let digest = SHA256.hash(data: Array(token.utf8))
        let claims: Claims
        if let seen = known.read({ $0[digest] }) {
            claims = seen
        } else {
            guard let checked = check(token) else { return nil }
            claims = checked
            known.write { known in
                // Discarded tokens are verified again on their next use.
                if known.count >= WebTokens.knownMax { known.removeAll() }
                known[digest] = checked
            }
        }
        let seconds = Double(now.unixNanoseconds / 1_000_000_000)
        guard claims.expires.map({ seconds <= $0 }) ?? true, seconds >= claims.notBefore else {
            return nil
        }
        return claims.info
    }

    private func check(_ token: String) -> Claims? {
        let parts = token.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 3,
            let header = json(Bytes(Array(parts[0]))),
            // The algorithm is fixed: if the header could choose it, clients could forge tokens.
            header["alg"]?.text == key.algorithm.rawValue,
            let signature = Base64URL.bytes(Bytes(Array(parts[2]))),
            key.verifies(
                signature.array,
                of: Array(parts[0]) + [UInt8(ascii: ".")] + Array(parts[1])),
            let claims = json(Bytes(Array(parts[1]))),
            let name = claims["username"]?.text,
            let revision = claims["revision"]?.double, revision >= 0, revision <= 0x1p64,
            // A time that cannot be decoded must not count as absent.
            ["exp", "nbf", "iat"].allSatisfy({ claims[$0].map { $0.double != nil } ?? true })
        else { return nil }
        // External issuers set the revision to the largest integer. The conversion to Double rounds
        // that up beyond UInt64, so it is clamped.
        return Claims(
            info: AuthInfo(username: name, revision: UInt64(min(revision, 0x1p63))),
            expires: claims["exp"]?.double,
            notBefore: max(claims["nbf"]?.double ?? 0, claims["iat"]?.double ?? 0))
    }

    private func json(_ text: Bytes) -> JSONValue? {
        Base64URL.bytes(text).flatMap { try? JSONValue.parse($0) }
    }
}

extension JSONValue {
    fileprivate var double: Double? {
        guard case .number(let text) = self else { return nil }
        return Double(text)
    }
}

/// The URL-safe Base64 encoding without padding (RFC 4648, section 5).
private enum Base64URL {
    static func text(_ bytes: [UInt8]) -> String {
        var quoted: [UInt8] = []
        ProtobufJSON.writeBase64(Bytes(bytes), into: &quoted)
        let digits = quoted.dropFirst().dropLast().compactMap { digit -> UInt8? in
            switch digit {
            case UInt8(ascii: "+"): UInt8(ascii: "-")
            case UInt8(ascii: "/"): UInt8(ascii: "_")
            case UInt8(ascii: "="): nil
            default: digit
            }
        }
        return String(decoding: digits, as: UTF8.self)
    }

    static func bytes(_ text: Bytes) -> Bytes? {
        text.array.contains { $0 == 0x0A || $0 == 0x0D } ? nil : ProtobufJSON.readBase64(text)
    }
}
