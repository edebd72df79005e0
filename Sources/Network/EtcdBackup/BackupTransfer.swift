//  Writes databases as backups, and reads backups back with a check.

import Crypto
package import EtcdBackupPolicy
package import EtcdConfig
import RuntimeCore

/// A state of the database that does not change while it is saved.
package struct BackupImage: Sendable {
    /// The size in bytes. Like that of every database, it is a multiple of 512.
    package let size: Int
    /// The last Raft entry and the last revision of this state, if they are known.
    let position: (index: UInt64, revision: Int64)?
    /// Returns `count` bytes of the database at `offset`.
    package let read: @Sendable (_ offset: Int, _ count: Int) async throws -> [UInt8]
    /// Returns the errors in the database; empty if it is consistent.
    package let check: @Sendable () async throws -> [String]

    package init(
        size: Int, position: (index: UInt64, revision: Int64)? = nil,
        read: @escaping @Sendable (_ offset: Int, _ count: Int) async throws -> [UInt8],
        check: @escaping @Sendable () async throws -> [String]
    ) {
        self.size = size
        self.position = position
        self.read = read
        self.check = check
    }
}

/// The format of a backup file: a database followed by its SHA-256 digest, as `snapshot save` of
/// etcd writes it, or the same in an age file.
///
/// A member cannot read the digest in an encrypted backup. So the digest of the whole encrypted
/// file is in a second file, `NAME.sha256`, in the format of `sha256sum`.
package enum BackupTransfer {
    /// The size of the parts in which files are transferred, if there is enough memory.
    static let partBytes = Limits.backupPartBytesMax
    static let digestBytes = 32
    static let sectorBytes = 512

    /// Returns whether a file that begins with these bytes is encrypted.
    package static func isEncrypted(_ start: [UInt8]) -> Bool {
        start.starts(with: AgeHeader.version.utf8)
    }
}

/// Produces the bytes of a backup file from a database, once and in order.
struct BackupEncoder {
    /// How much of the database is read at a time. It is a multiple of age's chunks.
    private let stepBytes: Int

    private let image: BackupImage
    private let age: AgeFile?
    private var offset = 0
    /// The bytes of the file that are produced, but not yet returned.
    private var pending: [UInt8]
    private var databaseHash = SHA256()
    private var ciphertextHash = SHA256()

    /// - Parameter recipients: empty for a backup without encryption.
    init(_ image: BackupImage, recipients: [AgeKey], limits: StoreLimits = StoreLimits()) throws {
        stepBytes = limits.stepBytes
        self.image = image
        let bytes = image.size + BackupTransfer.digestBytes
        age = recipients.isEmpty ? nil : try AgeFile(plaintextBytes: bytes, recipients: recipients)
        pending = age?.head ?? []
    }

    var size: Int { age?.size ?? image.size + BackupTransfer.digestBytes }

    /// What `BackupStore.check` must return for the complete file.
    var digest: [UInt8] { Array((age == nil ? databaseHash : ciphertextHash).finalize()) }

    /// Returns the next `count` bytes, which the file must have.
    mutating func next(_ count: Int) async throws -> [UInt8] {
        var part = pending
        part.reserveCapacity(count + 2 * stepBytes)
        var resumeAt = ContinuousClock.now
        while part.count < count {
            let began = ContinuousClock.now
            let step = min(stepBytes, image.size - offset)
            var bytes = step > 0 ? try await image.read(offset, step) : []
            databaseHash.update(data: bytes)
            // A database has whole sectors, so a short step has room for the whole digest.
            if step < stepBytes { bytes += Array(databaseHash.finalize()) }
            resumeAt += began.duration(to: .now) * 2
            if let age { try age.seal(bytes, at: offset, into: &part) } else { part += bytes }
            offset += step
        }
        pending = Array(part[count...])
        part.removeLast(pending.count)
        if age != nil { ciphertextHash.update(data: part) }
        // Pausing for as long as the reading took leaves half of the disk's time to clients. The
        // time of the encryption counts as a part of that pause.
        try await Task.sleep(until: resumeAt)
        return part
    }
}

extension BackupStore {
    /// Saves a database as a backup, reads the file back, and compares it with what was sent.
    /// Deletes the file and throws if it differs.
    ///
    /// - Parameter progress: called with the number of bytes sent, then of those read back.
    func save(
        _ image: BackupImage, as name: BackupName, recipients: [AgeKey],
        progress: (_ step: String, _ bytes: Int) -> Void = { _, _ in }
    ) async throws -> StoredFile {
        var encoder = try BackupEncoder(image, recipients: recipients, limits: limits)
        precondition(name.isEncrypted != recipients.isEmpty, "the name must show the encryption")
        let file = StoredFile(name: name.description, size: encoder.size)
        var hasWritten = false
        do {
            try await write(file.name, size: file.size) { offset, count in
                let bytes = try await encoder.next(count)
                progress("saving the backup", offset + count)
                // The digest comes first, so that no member sees the backup without it.
                if file.isEncrypted, offset + count == file.size {
                    try await write(file.digestName, text: "\(encoder.digest.hex)  \(file.name)\n")
                    hasWritten = true
                }
                return bytes
            }
            hasWritten = true
            let saved = try await check(file) { progress("reading the backup back", $0) }
            if saved == encoder.digest { return file }
            throw BackupError("\(url)/\(name): the store returned different data than was saved")
        } catch {
            if hasWritten { try? await remove(file) }
            throw error
        }
    }

    /// Deletes a backup, and then its digest file if it has one.
    package func remove(_ file: StoredFile) async throws(BackupError) {
        try await remove(file.name)
        if file.isEncrypted { try await remove(file.digestName) }
    }

    /// Reads a whole backup, and compares it with its digest. Needs no key.
    ///
    /// - Parameter progress: called with the number of bytes read.
    /// - Returns: the digest.
    @discardableResult
    package func check(_ file: StoredFile, progress: (Int) -> Void = { _ in })
        async throws(BackupError) -> [UInt8]
    {
        guard file.isEncrypted else {
            return try await readDatabase(file, identities: []) { progress($0 + $1.count) }
        }
        return try await naming(file) {
            let stored = try await read(
                file.digestName, at: 0, count: 2 * BackupTransfer.digestBytes)
            var hash = SHA256()
            for part in parts(of: file.size) {
                hash.update(data: try await read(file, part))
                progress(part.upperBound)
            }
            let digest = Array(hash.finalize())
            guard stored.elementsEqual(digest.hex.utf8) else { throw mismatch }
            return digest
        }
    }

    /// Reads the database in a backup, decrypts it if necessary, and compares it with its digest.
    ///
    /// - Parameter receive: called with all parts of the database in order, before the result is
    ///   known.
    /// - Returns: the digest of the database.
    @discardableResult
    package func readDatabase(
        _ file: StoredFile, identities: [AgeKey],
        receive: (_ offset: Int, _ bytes: [UInt8]) throws -> Void
    ) async throws(BackupError) -> [UInt8] {
        try await naming(file) {
            let start = try await read(file, 0..<min(file.size, limits.partBytes))
            let age =
                file.isEncrypted || BackupTransfer.isEncrypted(start)
                ? try AgeFile(start: start, size: file.size, identities: identities) : nil
            let size = age?.plaintextBytes ?? file.size
            let end = size - BackupTransfer.digestBytes
            guard end > 0, end % BackupTransfer.sectorBytes == 0 else {
                throw BackupError(
                    "\(size) bytes are not a database with its SHA-256; it may be truncated",
                    kind: .corrupted)
            }
            var hash = SHA256()
            var stored: [UInt8] = []
            for part in parts(of: size) {
                let range = age?.ciphertextRange(of: part) ?? part
                var bytes =
                    range.upperBound <= start.count
                    ? Array(start[range]) : try await read(file, range)
                if let age { bytes = try age.open(bytes, at: part.lowerBound) }
                if part.upperBound == size {
                    stored = Array(bytes[(end - part.lowerBound)...])
                    bytes.removeLast(stored.count)
                }
                hash.update(data: bytes)
                try receive(part.lowerBound, bytes)
            }
            guard stored == Array(hash.finalize()) else { throw mismatch }
            return stored
        }
    }

    private var mismatch: BackupError {
        BackupError("its SHA-256 does not match", kind: .corrupted)
    }

    func parts(of size: Int) -> some Sequence<Range<Int>> {
        let bytes = limits.partBytes
        return stride(from: 0, to: size, by: bytes).lazy.map { $0..<$0 + min(bytes, size - $0) }
    }

    /// Returns exactly these bytes of a file.
    func read(_ file: StoredFile, _ range: Range<Int>) async throws -> [UInt8] {
        try Task.checkCancellation()
        if range.isEmpty { return [] }
        let bytes = try await read(file.name, at: range.lowerBound, count: range.count)
        if bytes.count == range.count { return bytes }
        throw BackupError("it ends at byte \(range.lowerBound + bytes.count)", kind: .corrupted)
    }

    /// Runs `body`, and adds the URL of the file to errors about its content.
    func naming<Value>(_ file: StoredFile, _ body: () async throws -> Value)
        async throws(BackupError) -> Value
    {
        let place = "\(url)/\(file.name)"
        do {
            return try await body()
        } catch let error as BackupError where error.kind == .corrupted || error.kind == .noKey {
            let state = error.kind == .noKey ? "encrypted" : "corrupted"
            throw BackupError("\(place) is \(state): \(error)", kind: error.kind)
        } catch {
            throw BackupError(place, error)
        }
    }
}

extension StoredFile {
    /// Whether the name says that the file is encrypted.
    fileprivate var isEncrypted: Bool { name.hasSuffix(BackupName.encryptedSuffix) }
    /// The name of the file with the digest of an encrypted backup.
    package var digestName: String { "\(name).sha256" }
}

extension Sequence<UInt8> {
    /// The bytes as hexadecimal digits in lower case.
    var hex: String { map { String($0, radix: 16, width: 2) }.joined() }
}
