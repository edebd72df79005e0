//  bcrypt password hashes, computed by libxcrypt. Slow by design; never call these functions on an
//  event loop.

import CCrypt
import Crypto
import Protobuf
package import RuntimeCore

/// Functions that create and verify bcrypt hashes of passwords.
package enum PasswordHash {
    /// The maximum length of a password. bcrypt ignores further bytes, and Go's library rejects
    /// longer passwords.
    package static let passwordBytesMax = 72
    /// The default cost of Go's bcrypt library, and the cost of every hash of the v2 API.
    package static let standardCost = 10
    /// The length of a hash. Go's library ignores further bytes, such as a newline that a tool has
    /// appended.
    private static let hashBytes = 60

    /// Returns a bcrypt hash with a random salt; `nil` if the password is too long or libxcrypt
    /// fails.
    package static func make(_ password: String, cost: Int) -> Bytes? {
        hash(password, setting: setting(cost: cost, salt: nil))
    }

    /// Returns a bcrypt hash whose salt is derived from `seed`. Raft entries of old etcd releases
    /// contain the password itself, and must give the same hash on every member. A hash shows its
    /// salt, so the seed must not depend on the password.
    package static func derive(_ password: String, seed: String, cost: Int) -> Bytes? {
        let digest = SHA256.hash(data: Array(seed.utf8))
        return hash(password, setting: setting(cost: cost, salt: Array(digest.prefix(16))))
    }

    /// Returns a hash in Base64, as Raft entries contain it.
    package static func base64(_ hash: Bytes) -> String {
        var quoted: [UInt8] = []
        ProtobufJSON.writeBase64(hash, into: &quoted)
        return String(decoding: quoted.dropFirst().dropLast(), as: UTF8.self)
    }

    /// Decodes a hash from a Raft entry. Like etcd, returns `nil` unless it is Base64 with the
    /// standard alphabet and with padding.
    package static func decode(_ text: String) -> Bytes? {
        let digits = text.utf8.filter { $0 != 0x0A && $0 != 0x0D }
        guard digits.count % 4 == 0, !digits.contains(UInt8(ascii: "-")),
            !digits.contains(UInt8(ascii: "_"))
        else { return nil }
        return ProtobufJSON.readBase64(Bytes(text))
    }

    /// Returns the cost of a hash, such as 10 for `$2a$10$…`; `nil` if it has none.
    static func cost(of hash: Bytes) -> Int? {
        hash.text.split(separator: "$").dropFirst().first.flatMap { Int($0) }
    }

    /// The error message for a password that cannot be hashed.
    package static func rejection(_ password: String) -> String {
        password.utf8.count > passwordBytesMax
            ? "bcrypt: password length exceeds \(passwordBytesMax) bytes"
            : "bcrypt: a password must not contain a zero byte"
    }

    /// Returns whether a password matches a hash. Only the first 72 bytes are compared, because
    /// older etcd releases accepted longer passwords and hashed only that part.
    package static func matches(_ password: String, _ hash: Bytes) -> Bool {
        matches(Bytes(password), hash)
    }

    package static func matches(_ password: Bytes, _ stored: Bytes) -> Bool {
        let looked = password.prefix(passwordBytesMax)
        let hash = stored.prefix(hashBytes)
        guard let computed = self.hash(looked, setting: hash.text) else { return false }
        guard computed.count == hash.count else { return false }
        // Constant time, so that the duration does not reveal how much of a guess was right.
        var difference: UInt8 = 0
        for position in 0..<hash.count { difference |= hash[position] ^ computed[position] }
        return difference == 0
    }

    private static func setting(cost: Int, salt: [UInt8]?) -> String? {
        var output = [CChar](repeating: 0, count: Int(CRYPT_GENSALT_OUTPUT_SIZE))
        let prefix = "$2a$"
        let bytes = salt?.map { CChar(truncatingIfNeeded: $0) } ?? []
        let result = output.withUnsafeMutableBufferPointer { target in
            bytes.withUnsafeBufferPointer { source in
                crypt_gensalt_rn(
                    prefix, UInt(cost), salt == nil ? nil : source.baseAddress,
                    Int32(source.count), target.baseAddress, Int32(target.count))
            }
        }
        return result.map { String(cString: $0) }
    }

    private static func hash(_ password: String, setting: String?) -> Bytes? {
        password.utf8.count > passwordBytesMax
            ? nil : setting.flatMap { hash(Bytes(password), setting: $0) }
    }

    private static func hash(_ password: Bytes, setting: String) -> Bytes? {
        guard setting.hasPrefix("$2"), !password.array.contains(0) else { return nil }
        let data = UnsafeMutablePointer<crypt_data>.allocate(capacity: 1)
        let bytes = UnsafeMutableRawBufferPointer(start: data, count: MemoryLayout<crypt_data>.size)
        var phrase = password.array.map { CChar(truncatingIfNeeded: $0) } + [0]
        defer {
            // Both contain traces of the password.
            bytes.initializeMemory(as: UInt8.self, repeating: 0)
            data.deallocate()
            for position in phrase.indices { phrase[position] = 0 }
        }
        bytes.initializeMemory(as: UInt8.self, repeating: 0)
        // libxcrypt's version "a" deliberately hashes some passwords differently; Go's library does
        // not.
        let isA = setting.hasPrefix("$2a$")
        let exact = isA ? "$2b$" + setting.dropFirst(4) : setting
        guard let text = crypt_rn(phrase, exact, data, Int32(bytes.count)) else { return nil }
        let hash = String(cString: text)
        return Bytes(isA ? "$2a$" + hash.dropFirst(4) : hash)
    }
}
