//  Writes databases as backups, and reads backups back with a check.

import Crypto
package import EtcdBackupPolicy

/// A state of the database that does not change while it is saved.
package struct BackupImage: Sendable {
    /// The size in bytes. Like that of every database, it is a multiple of 512.
    package let size: Int
    /// Returns `count` bytes of the database at `offset`.
    package let read: @Sendable (_ offset: Int, _ count: Int) async throws -> [UInt8]
    /// Returns the errors in the database; empty if it is consistent.
    package let check: @Sendable () async throws -> [String]

    package init(
        size: Int,
        read: @escaping @Sendable (_ offset: Int, _ count: Int) async throws -> [UInt8],
        check: @escaping @Sendable () async throws -> [String]
    ) {
        self.size = size
        self.read = read
        self.check = check
    }
}

/// The sizes in a backup file. The file is a database followed by its SHA-256 digest, which is the
/// format of etcd's `snapshot save`.
package enum BackupTransfer {
    /// The size of one part of an upload. S3 requires at least 5 MiB, and accepts up to 10 000
    /// parts.
    static let partBytes = 8 << 20
    package static let digestBytes = 32
    static let sectorBytes = 512
}

extension BackupStore {
    /// Saves a database as a backup, reads the file back, and compares it with what was sent.
    /// Deletes the file and throws if it differs.
    ///
    /// - Parameter progress: called with the number of bytes sent, then of those read back.
    func save(
        _ image: BackupImage, as name: String,
        progress: (_ step: String, _ bytes: Int) -> Void = { _, _ in }
    ) async throws(BackupError) -> StoredFile {
        var digest = SHA256()
        let file = StoredFile(name: name, size: image.size + BackupTransfer.digestBytes)
        try await write(name, size: file.size) { offset, count in
            let began = ContinuousClock.now
            let end = min(offset + count, image.size)
            var bytes = end > offset ? try await image.read(offset, end - offset) : []
            digest.update(data: bytes)
            // Parts and databases have whole sectors, so the last part contains the whole digest.
            if offset + count == file.size { bytes += Array(digest.finalize()) }
            progress("saving the backup", offset + count)
            // Pausing for as long as the part took leaves half of the disk's time to clients.
            try await Task.sleep(for: began.duration(to: .now))
            return bytes
        }
        do throws(BackupError) {
            let expected = Array(digest.finalize())
            let saved = try await check(file) { offset, bytes in
                progress("reading the backup back", offset + bytes.count)
            }
            guard saved == expected else {
                throw BackupError(
                    "\(url)/\(name): the store returned different data than was saved")
            }
        } catch {
            try? await remove(name)
            throw error
        }
        return file
    }

    /// Reads a whole backup and compares it with its digest.
    ///
    /// - Parameter receive: called with all parts of the database in order, before the result is
    ///   known.
    /// - Returns: the digest.
    @discardableResult
    package func check(
        _ file: StoredFile, receive: (_ offset: Int, _ bytes: [UInt8]) throws -> Void = { _, _ in }
    ) async throws(BackupError) -> [UInt8] {
        let place = "\(url)/\(file.name)"
        func corruption(_ reason: String) -> BackupError {
            BackupError("\(place) is corrupted: \(reason)", kind: .corrupted)
        }
        let end = file.size - BackupTransfer.digestBytes
        guard end > 0, end % BackupTransfer.sectorBytes == 0 else {
            throw corruption("\(file.size) bytes are not a database with its SHA-256")
        }
        var digest = SHA256()
        var offset = 0
        while offset < end {
            if Task.isCancelled { throw BackupError("\(place): cancelled") }
            let count = min(BackupTransfer.partBytes, end - offset)
            let bytes = try await read(file.name, at: offset, count: count)
            guard bytes.count == count else {
                throw corruption("it ends at byte \(offset + bytes.count)")
            }
            digest.update(data: bytes)
            do {
                try receive(offset, bytes)
            } catch {
                throw BackupError(place, error)
            }
            offset += count
        }
        let computed = Array(digest.finalize())
        let stored = try await read(file.name, at: end, count: BackupTransfer.digestBytes)
        guard stored == computed else {
            throw corruption("its SHA-256 does not match")
        }
        return computed
    }
}
