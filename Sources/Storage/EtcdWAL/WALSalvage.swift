//  Reads the intact records of a corrupted WAL, for a restore. A member never starts from them.

import EtcdProto
package import Raft
package import RuntimeCore

/// The records of a WAL that have valid checksums, both before and after any corruption.
package struct WALSalvage: WALRecordReceiver {
    var metadata: Bytes?
    package var hardState = HardState.initial
    /// The intact entries in ascending order. The index of a lost entry is missing.
    package private(set) var entries: [Entry] = []
    /// The number of entries with a wrong checksum since the last intact one.
    private var corruptedCount: UInt64 = 0
    private let keepsRequests: Bool

    /// The member that wrote the WAL; `nil` if the metadata record is lost.
    package var localID: MemberID? {
        metadata.flatMap { try? WALMetadata(decoding: $0) }.map { MemberID($0.nodeID) }
    }

    /// The cluster ID of the member that wrote the WAL; `nil` if the metadata record is lost.
    package var clusterID: UInt64? {
        metadata.flatMap { try? WALMetadata(decoding: $0) }?.clusterID
    }

    /// Reads the WAL in `directory`, and skips what cannot be read. Changes nothing. The result is
    /// empty if there is no WAL.
    ///
    /// - Parameters:
    ///   - start: the entries up to this index are omitted.
    ///   - keepsRequests: if false, normal entries lose their data, and only the first and the last
    ///     of consecutive ones in a term are kept. The result then takes little memory.
    package init(
        fileSystem: any FileSystem, directory: String, after start: LogIndex,
        keepsRequests: Bool = true
    ) {
        self.keepsRequests = keepsRequests
        let place = WALDirectory(fileSystem: fileSystem, path: directory)
        let names = (try? place.segments()) ?? []
        var first = names.lastIndex { $0.firstIndex <= start } ?? 0
        // Each segment begins with the metadata. If that is lost, an earlier segment still has it.
        repeat {
            entries = []
            corruptedCount = 0
            for name in names.dropFirst(first) { try? read(place.path(of: name), in: fileSystem) }
            first -= 1
        } while metadata == nil && first >= 0
        entries.removeAll { $0.index <= start }
    }

    private mutating func read(_ path: String, in fileSystem: any FileSystem) throws(FileError) {
        let file = try fileSystem.open(path, .read, permissions: WALDirectory.filePermissions)
        defer { file.close() }
        var reader = try SegmentReader(path: path, file: file)
        // The checksum of a record continues that of the previous record. Either the content or the
        // stored checksum of that record may be corrupted, so keep both ways to continue.
        var chain: (stored: UInt32, computed: UInt32) = (0, 0)
        while try reader.skipZeros() {
            guard let (record, frame) = try reader.record() else {
                reader.skipWord()
                continue
            }
            let computed = CRC32C.extend(chain.stored, with: record.data)
            // The metadata begins the chain of a segment.
            if record.kind == .metadata || record.crc == computed
                || record.crc == CRC32C.extend(chain.computed, with: record.data)
            {
                _ = take(record)
            } else if record.kind == .entry {
                corruptedCount += 1
            }
            chain = (record.crc, computed)
            reader.accept(frame)
        }
    }

    mutating func take(_ entry: Entry) -> String? {
        while let last = entries.last, last.index >= entry.index { entries.removeLast() }
        // The corrupted entries came directly before this one. An intact entry with one of their
        // indexes and an earlier term is from a former leader, and they have replaced it.
        while let last = entries.last, last.term < entry.term,
            entry.index.rawValue - last.index.rawValue <= corruptedCount
        {
            entries.removeLast()
        }
        corruptedCount = 0
        var entry = entry
        if !keepsRequests {
            entry.data = entry.kind == .normal ? .empty : Bytes(entry.data.array)
            let alike = entries.suffix(2).count { $0.kind == .normal && $0.term == entry.term }
            if entry.kind == .normal, alike == 2 { entries.removeLast() }
        }
        entries.append(entry)
        return nil
    }

    mutating func take(_ snapshot: WALSnapshot) -> String? { nil }
}
