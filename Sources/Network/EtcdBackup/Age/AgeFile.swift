//  Encrypts and decrypts files in the age format, with X25519 recipients (https://c2sp.org/age).

import Crypto
import EtcdBackupPolicy
import EtcdConfig
import FoundationEssentials

/// The key and the layout of one age file of a known size. It does no I/O.
///
/// The file consists of a header, a nonce, and the plaintext in chunks of 64 KiB, each sealed with
/// ChaCha20-Poly1305. A chunk authenticates its number and whether it is the last one, so a file
/// cannot be reordered or truncated unnoticed.
struct AgeFile {
    private typealias X25519 = Curve25519.KeyAgreement

    static let chunkBytes = 64 << 10
    private static let tagBytes = 16
    private static let nonceBytes = 16
    private static let stanzaType = "X25519"

    /// The start of the file: its header and its nonce.
    let head: [UInt8]
    let plaintextBytes: Int
    private let payloadKey: SymmetricKey

    /// Begins a new file with a random key.
    init(plaintextBytes: Int, recipients: [AgeKey]) throws {
        let fileKey = SymmetricKey(size: .bits128)
        var header = AgeHeader(stanzas: try recipients.map { try Self.wrap(fileKey, for: $0) })
        header.mac = Array(
            HMAC<SHA256>.authenticationCode(
                for: header.authenticated, using: Self.derive("header", from: fileKey)))
        let nonce = SymmetricKey(size: .bits128).withUnsafeBytes { Array($0) }
        head = header.bytes + nonce
        payloadKey = Self.derive("payload", from: fileKey, salt: nonce)
        self.plaintextBytes = plaintextBytes
    }

    /// Opens a file of `size` bytes, whose first bytes, `start`, include its header and nonce.
    ///
    /// - Throws: an error of the kind `noKey` or `corrupted`, whose text does not name the file.
    init(start: [UInt8], size: Int, identities: [AgeKey]) throws(BackupError) {
        let header = try AgeHeader(parsing: start)
        let fileKey = try Self.unwrap(header, with: identities)
        guard
            HMAC<SHA256>.isValidAuthenticationCode(
                header.mac, authenticating: header.authenticated,
                using: Self.derive("header", from: fileKey))
        else { throw BackupError("its age header was changed", kind: .corrupted) }
        let headBytes = header.bytes.count + Self.nonceBytes
        head = Array(start.prefix(headBytes))
        payloadKey = Self.derive("payload", from: fileKey, salt: head.suffix(Self.nonceBytes))
        let chunks = (size - headBytes - 1) / (Self.chunkBytes + Self.tagBytes) + 1
        plaintextBytes = size - headBytes - chunks * Self.tagBytes
        guard plaintextBytes >= 0, self.size == size else {
            throw BackupError("it is truncated, or has extra bytes", kind: .corrupted)
        }
    }

    // MARK: Chunks

    /// The size of the encrypted file.
    var size: Int { ciphertextRange(of: 0..<plaintextBytes).upperBound }

    /// Returns where the file has this part of the plaintext. Here and in `seal` and `open`, a part
    /// consists of whole chunks, of which only the last one of the file may be short.
    func ciphertextRange(of part: Range<Int>) -> Range<Int> {
        let start = head.count + part.lowerBound + part.lowerBound / Self.chunkBytes * Self.tagBytes
        return start..<start + part.count + Self.chunks(in: part.count) * Self.tagBytes
    }

    /// Encrypts the part of the plaintext that begins at `offset`, and appends it to `ciphertext`.
    func seal(_ plaintext: [UInt8], at offset: Int, into ciphertext: inout [UInt8]) throws {
        for start in stride(from: 0, to: max(1, plaintext.count), by: Self.chunkBytes) {
            let box = try ChaChaPoly.seal(
                plaintext[start...].prefix(Self.chunkBytes), using: payloadKey,
                nonce: nonce(at: offset + start))
            ciphertext += box.ciphertext
            ciphertext += box.tag
        }
    }

    /// Decrypts the part whose plaintext begins at `offset`.
    func open(_ ciphertext: [UInt8], at offset: Int) throws(BackupError) -> [UInt8] {
        var plaintext: [UInt8] = []
        plaintext.reserveCapacity(ciphertext.count)
        for start in stride(from: 0, to: ciphertext.count, by: Self.chunkBytes + Self.tagBytes) {
            let chunk = ciphertext[start...].prefix(Self.chunkBytes + Self.tagBytes)
            let position = offset + plaintext.count
            guard let opened = try? Self.open(chunk, payloadKey, nonce(at: position)) else {
                throw BackupError(
                    "it is truncated or changed after byte \(position)", kind: .corrupted)
            }
            plaintext += opened
        }
        return plaintext
    }

    /// Returns the number of chunks of a plaintext. An empty one has one chunk.
    private static func chunks(in bytes: Int) -> Int { (bytes - 1) / chunkBytes + 1 }

    private func nonce(at offset: Int) throws -> ChaChaPoly.Nonce {
        try Self.nonce(offset / Self.chunkBytes, isLast: plaintextBytes - offset <= Self.chunkBytes)
    }

    private static func nonce(_ number: Int = 0, isLast: Bool = false) throws -> ChaChaPoly.Nonce {
        let counter = withUnsafeBytes(of: UInt64(number).bigEndian) { Array($0) }
        return try ChaChaPoly.Nonce(data: [0, 0, 0] + counter + [isLast ? 1 : 0])
    }

    private static func open(
        _ sealed: ArraySlice<UInt8>, _ key: SymmetricKey, _ nonce: ChaChaPoly.Nonce
    ) throws -> Data {
        try ChaChaPoly.open(ChaChaPoly.SealedBox(combined: Array(nonce) + sealed), using: key)
    }

    // MARK: Keys

    private static func wrap(_ fileKey: SymmetricKey, for recipient: AgeKey) throws
        -> AgeHeader.Stanza
    {
        let ephemeral = X25519.PrivateKey()
        let share = Array(ephemeral.publicKey.rawRepresentation)
        let key = try wrappingKey(ephemeral, recipient.bytes, salt: share + recipient.bytes)
        let box = try ChaChaPoly.seal(
            fileKey.withUnsafeBytes { Array($0) }, using: key, nonce: nonce())
        return AgeHeader.Stanza(
            arguments: [stanzaType, AgeHeader.base64(share)], body: Array(box.ciphertext) + box.tag)
    }

    /// Returns the file key from the first stanza that an identity opens. Stanzas of other types
    /// are ignored.
    private static func unwrap(_ header: AgeHeader, with identities: [AgeKey]) throws(BackupError)
        -> SymmetricKey
    {
        for stanza in header.stanzas where stanza.arguments[0] == stanzaType {
            guard stanza.arguments.count == 2, stanza.body.count == 32,
                let share = AgeHeader.decoded(stanza.arguments[1])
            else { throw AgeHeader.malformed }
            for identity in identities {
                guard let secret = try? X25519.PrivateKey(rawRepresentation: identity.bytes),
                    let key = try? wrappingKey(
                        secret, share, salt: share + secret.publicKey.rawRepresentation)
                else { throw AgeHeader.malformed }
                if let opened = try? open(stanza.body[...], key, nonce()) {
                    return SymmetricKey(data: opened)
                }
            }
        }
        throw BackupError(
            identities.isEmpty
                ? "give its secret key with --identity-file"
                : "no key of --identity-file opens it", kind: .noKey)
    }

    private static func wrappingKey(_ own: X25519.PrivateKey, _ other: [UInt8], salt: [UInt8])
        throws -> SymmetricKey
    {
        let secret = try own.sharedSecretFromKeyAgreement(
            with: X25519.PublicKey(rawRepresentation: other))
        // A point of low order gives a secret that everybody knows.
        if secret == [UInt8](repeating: 0, count: 32) { throw BackupError("invalid X25519 key") }
        return derive(
            "\(AgeHeader.version)/\(stanzaType)", from: SymmetricKey(data: secret), salt: salt)
    }

    private static func derive(_ label: String, from key: SymmetricKey, salt: [UInt8] = [])
        -> SymmetricKey
    {
        HKDF<SHA256>.deriveKey(
            inputKeyMaterial: key, salt: salt, info: Array(label.utf8), outputByteCount: 32)
    }
}
