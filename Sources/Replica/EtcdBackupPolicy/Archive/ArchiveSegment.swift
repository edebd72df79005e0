//  The content of an archive segment: consecutive Raft entries, with their times and results.

import EtcdProto
import Protobuf
package import Raft
package import RuntimeCore

/// A committed Raft entry, and what a member has observed when it applied that entry.
package struct ArchivedEntry: Sendable, Hashable {
    package var entry: Entry
    /// When the member applied the entry, by its own clock.
    package var time: WallTime
    /// Whether the member may have been catching up, so that the cluster may have committed the
    /// entry long before `time`.
    package var isLate: Bool
    /// The revision after the entry. It can be higher if `hash` is 0.
    package var revision: Int64
    /// The `EffectHash` of the entry; 0 if the member could not compute it.
    package var hash: UInt32

    package init(_ entry: Entry, time: WallTime, isLate: Bool, revision: Int64, hash: UInt32) {
        self.entry = entry
        self.time = time
        self.isLate = isLate
        self.revision = revision
        self.hash = hash
    }
}

/// Tells apart the entries that a cluster and its copy have at the same index. It covers the term
/// and the request ID, but not the request, which may contain a password.
package struct EntryMark: Sendable, Hashable {
    let rawValue: UInt64

    init(rawValue: UInt64) { self.rawValue = rawValue }

    package init(_ entry: Entry) {
        let id: UInt64 =
            switch entry.kind == .normal ? try? EntryPayload.decode(entry.data) : nil {
            case .internalRequest(let request)?: request.id
            case .v2(let request)?: request.id
            default: 0
            }
        rawValue = entry.term.rawValue << 32 | UInt64(CRC32C.checksum(Bytes("\(id)")))
    }

    package func isOf(_ term: Term) -> Bool { rawValue >> 32 == term.rawValue & 0xFFFF_FFFF }
}

/// One file of the archive, before its encryption. The format is a protobuf message, compressed
/// with gzip (Backups.md).
package struct ArchiveSegment: Sendable, Hashable {
    /// The settings of a member that influence how it applies an entry.
    package struct Rules: Sendable, Hashable {
        package var minimumLeaseSeconds: Int64 = 2
        package var persistsLeaseCheckpoints = false
        package var maxLearners = 1

        package init() {}
    }

    /// No segment is larger, compressed or not, because its entries come from an `ArchiveBuffer`.
    package static let bytesMax = 2 * ArchiveBuffer.standardBytes
    private static let version: UInt64 = 1

    /// The ID of the backup line.
    package var line = ""
    package var rules = Rules()
    /// The mark of the entry before the first one; `nil` if the member did not have that entry.
    package var previous: EntryMark?
    /// At least one entry. Their indexes are consecutive, and their times never decrease.
    package var entries: [ArchivedEntry] = []

    package func encoded() -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(entries.reduce(64) { $0 + $1.entry.data.count + 32 })
        bytes.appendField(1, Self.version)
        bytes.appendField(2, line)
        bytes.appendField(3, signed: rules.minimumLeaseSeconds)
        bytes.appendField(4, rules.persistsLeaseCheckpoints)
        bytes.appendField(5, signed: Int64(rules.maxLearners))
        if let previous { bytes.appendField(6, previous.rawValue) }
        // The fields 7 to 10 describe the entries that follow, until they are set again.
        var last: ArchivedEntry?
        for each in entries {
            if each.time != last?.time { bytes.appendField(7, signed: each.time.unixNanoseconds) }
            if each.isLate != last?.isLate { bytes.appendField(8, each.isLate) }
            bytes.appendField(9, signed: each.revision)
            bytes.appendField(10, UInt64(each.hash))
            bytes.appendHeader(11, count: each.entry.encodedSize)
            each.entry.encode(into: &bytes)
            last = each
        }
        return Gzip.compressed(Bytes(bytes))
    }
}

extension ArchiveSegment {
    /// Decodes the result of `encoded`.
    ///
    /// - Throws: an error of the kind `corrupted`, whose text does not name the file.
    package init(decoding file: [UInt8]) throws(BackupError) {
        self.init()
        do {
            try read(Bytes(Gzip.decompressed(Bytes(file), bytesMax: Self.bytesMax)))
        } catch {
            throw BackupError("\(error)", kind: .corrupted)
        }
    }

    private mutating func read(_ bytes: Bytes) throws {
        var reader = ProtobufReader(bytes)
        guard try reader.next() == 1, try reader.unsigned() == Self.version else {
            throw BackupError("its format is unknown; a later release may have written it")
        }
        var next = ArchivedEntry(
            Entry(term: 0, index: 0), time: WallTime(unixNanoseconds: 0), isLate: false,
            revision: 0, hash: 0)
        while let field = try reader.next() {
            switch field {
            case 2: line = try reader.text()
            case 3: rules.minimumLeaseSeconds = try reader.signed()
            case 4: rules.persistsLeaseCheckpoints = try reader.bool()
            case 5: rules.maxLearners = Int(try reader.signed())
            case 6: previous = EntryMark(rawValue: try reader.unsigned())
            case 7: next.time = WallTime(unixNanoseconds: try reader.signed())
            case 8: next.isLate = try reader.bool()
            case 9: next.revision = try reader.signed()
            case 10: next.hash = UInt32(truncatingIfNeeded: try reader.unsigned())
            case 11:
                next.entry = try Entry(decoding: reader.bytes())
                let index = next.entry.index.rawValue
                guard index > 0, entries.last.map({ $0.entry.index.rawValue == index - 1 }) ?? true
                else { throw BackupError("its entry \(index) is out of order") }
                entries.append(next)
            default: try reader.skip()
            }
        }
        if entries.isEmpty { throw BackupError("it has no entries") }
    }
}
