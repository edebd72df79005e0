//  Writes, reads and deletes the segments of an archive.

package import EtcdBackupPolicy
package import EtcdConfig
import RuntimeCore

/// A segment as it is stored: compressed, and encrypted if there are recipients.
package struct SegmentFile: Sendable {
    let name: SegmentName
    package let bytes: [UInt8]

    package init(_ segment: ArchiveSegment, recipients: [AgeKey]) throws {
        var bytes = segment.encoded()
        if !recipients.isEmpty {
            let age = try AgeFile(plaintextBytes: bytes.count, recipients: recipients)
            var sealed = age.head
            try age.seal(bytes, at: 0, into: &sealed)
            bytes = sealed
        }
        self.bytes = bytes
        name = SegmentName(
            segment, checksum: CRC32C.checksum(Bytes(bytes)), isEncrypted: !recipients.isEmpty)
    }
}

extension BackupStore {
    /// Returns the files of a line's archive, without the segments that end before `index`.
    package func archive(of line: String, from index: UInt64 = 0) async throws(BackupError)
        -> [StoredFile]
    {
        try await list(
            prefix: SegmentName.folder(line), after: SegmentName.prefix(line, last: index),
            before: nil)
    }

    /// Returns the end of what the store has of a line, from its newest backup on at most.
    package func lastPeriod(of line: BackupLine) async throws(BackupError) -> ArchivePeriod {
        let files = try await archive(of: line.id, from: line.newest.name.index)
        let periods = ArchivePeriod.all([line.newest], files.compactMap(StoredSegment.init))
        return periods[periods.count - 1]
    }

    /// Saves a segment, and reads it back. Deletes the file and throws if it differs.
    package func save(_ segment: SegmentFile) async throws(BackupError) -> StoredFile {
        let file = StoredFile(name: segment.name.description, size: segment.bytes.count)
        try await write(file.name, size: file.size) { Array(segment.bytes[$0..<$0 + $1]) }
        do {
            _ = try await content(of: file, checksum: segment.name.checksum)
        } catch {
            if error.kind == .corrupted { try? await remove(file.name) }
            throw error
        }
        return file
    }

    /// Returns the bytes of a segment's file, verified by the checksum in its name.
    package func content(of file: StoredFile, checksum: UInt32) async throws(BackupError) -> [UInt8]
    {
        try await naming(file) {
            var bytes: [UInt8] = []
            for part in parts(of: min(file.size, ArchiveSegment.bytesMax)) {
                bytes += try await read(file, part)
            }
            if CRC32C.checksum(Bytes(bytes)) == checksum { return bytes }
            throw BackupError("its checksum does not match", kind: .corrupted)
        }
    }

    /// Reads and decrypts a segment, and verifies that it is the one that its name describes.
    package func read(_ stored: StoredSegment, identities: [AgeKey]) async throws(BackupError)
        -> ArchiveSegment
    {
        let name = stored.name
        var bytes = try await content(of: stored.file, checksum: name.checksum)
        return try await naming(stored.file) {
            if name.isEncrypted {
                let age = try AgeFile(start: bytes, size: bytes.count, identities: identities)
                bytes = try age.open(Array(bytes[age.head.count...]), at: 0)
            }
            let segment = try ArchiveSegment(decoding: bytes)
            let own = SegmentName(segment, checksum: name.checksum, isEncrypted: name.isEncrypted)
            if own == name { return segment }
            throw BackupError("it has the content of \(own)", kind: .corrupted)
        }
    }

    /// Deletes the segments of a line that have no entry after `index`, oldest first.
    ///
    /// - Parameter kept: the segments that end at or before this index stay.
    package func removeSegments(of line: String, after kept: UInt64 = 0, through index: UInt64)
        async throws(BackupError)
    {
        let end = index < .max ? SegmentName.prefix(line, last: index + 1) : nil
        for file in try await list(prefix: SegmentName.folder(line), after: nil, before: end)
        where SegmentName(file.name)?.last ?? 0 > kept {
            try await remove(file.name)
        }
    }
}
