//  The tokens of the v3 API while only v2 authentication is enabled (NetworkEdge.md, "Who may do
//  what").

import Crypto
import FoundationEssentials
package import RuntimeCore

/// A token that contains the password of a v2 user, encrypted with the hash of that password. So
/// every member can check it without a Raft entry. A reader of the token lacks the hash to open it,
/// and a reader of a backup lacks the password to make one.
///
/// The ticket of a joining member has no user and no password, and a secret of one member as its
/// key.
package struct V2Token: Sendable {
    private static let lifetimeSeconds: Int64 = 600

    package let user: Bytes
    private let expiry: Int64
    private let sealed: Data

    package init(user: Bytes, password: Bytes, key: Bytes, now: WallTime) {
        self.user = user
        expiry = now.unixMilliseconds / 1_000 + Self.lifetimeSeconds
        let box = try? ChaChaPoly.seal(Array(password.array), using: Self.key(key, user, expiry))
        sealed = box?.combined ?? Data()
    }

    /// Parses a token without verifying it. Returns `nil` for any other text.
    package init?(_ text: String) {
        let parts = text.split(separator: "-", maxSplits: 3, omittingEmptySubsequences: false)
        guard parts.count == 4, parts[0] == "v2", let expiry = Int64(parts[1]),
            let user = Data(base64Encoded: String(parts[2])),
            let sealed = Data(base64Encoded: String(parts[3]))
        else { return nil }
        self.user = Bytes(Array(user))
        self.expiry = expiry
        self.sealed = sealed
    }

    package var text: String {
        "v2-\(expiry)-\(Data(user.array).base64EncodedString())-\(sealed.base64EncodedString())"
    }

    /// Returns the password that the token claims; `nil` if it has expired or has another key.
    package func password(key: Bytes, now: WallTime) -> Bytes? {
        guard now.unixMilliseconds / 1_000 < expiry,
            let box = try? ChaChaPoly.SealedBox(combined: sealed),
            let password = try? ChaChaPoly.open(box, using: Self.key(key, user, expiry))
        else { return nil }
        return Bytes(Array(password))
    }

    private static func key(_ secret: Bytes, _ user: Bytes, _ expiry: Int64) -> SymmetricKey {
        HKDF<SHA256>.deriveKey(
            inputKeyMaterial: SymmetricKey(data: Array(secret.array)),
            info: Array("\(expiry)-".utf8) + user.array, outputByteCount: 32)
    }
}
