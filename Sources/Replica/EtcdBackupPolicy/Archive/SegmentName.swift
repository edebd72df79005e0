//  The file names of archive segments, which say what each segment contains.

import Raft
package import RuntimeCore

/// The name of a segment in a store: `archive-LINE/LAST-FIRST-REVISION-START-END-MARK-CRC.seg`,
/// followed by `.age` if it is encrypted. The names of a line sort by their last index.
package struct SegmentName: Sendable, Hashable, CustomStringConvertible {
    let line: String
    /// The Raft indexes of the first and the last entry.
    package let first: UInt64
    package let last: UInt64
    /// The revision after the last entry.
    package let revision: Int64
    /// The times of the first and the last entry.
    package let start: WallTime
    package let end: WallTime
    /// The mark of the last entry.
    package let mark: EntryMark
    /// The CRC-32C of the whole file, with which it can be verified without a key.
    package let checksum: UInt32
    package let isEncrypted: Bool

    package var description: String {
        "\(Self.prefix(line, last: last))-\(first)-\(revision)-\(start.unixNanoseconds)-"
            + "\(end.unixNanoseconds)-\(String(mark.rawValue, radix: 16))-"
            + "\(String(checksum, radix: 16)).seg\(isEncrypted ? BackupName.encryptedSuffix : "")"
    }

    /// Returns the folder of a line's archive, with a slash at its end.
    package static func folder(_ line: String) -> String { "archive-\(line)/" }

    /// Returns how the names of the segments that end at this index begin.
    package static func prefix(_ line: String, last: UInt64) -> String {
        folder(line) + String(last, radix: 10, width: 20)
    }

    /// Returns the name of the file that tells all members to leave a line. It sorts after all
    /// segments.
    package static func closure(_ line: String) -> String { folder(line) + "closed" }
}

extension SegmentName {
    package init(_ segment: ArchiveSegment, checksum: UInt32, isEncrypted: Bool) {
        let (first, last) = (segment.entries[0], segment.entries[segment.entries.count - 1])
        self.init(
            line: segment.line, first: first.entry.index.rawValue, last: last.entry.index.rawValue,
            revision: last.revision, start: first.time, end: last.time, mark: EntryMark(last.entry),
            checksum: checksum, isEncrypted: isEncrypted)
    }

    /// Parses a file name. Returns `nil` unless `text` is exactly the name of a segment.
    package init?(_ text: String) {
        let parts = text.split { $0 == "-" || $0 == "/" || $0 == "." }
        guard parts.count >= 10, let last = UInt64(parts[2]), let first = UInt64(parts[3]),
            let revision = Int64(parts[4]), let start = Int64(parts[5]), let end = Int64(parts[6]),
            let mark = UInt64(parts[7], radix: 16), let checksum = UInt32(parts[8], radix: 16),
            0 < first, first <= last, last < 1 << 62, revision < 1 << 62
        else { return nil }
        self.init(
            line: String(parts[1]), first: first, last: last, revision: revision,
            start: WallTime(unixNanoseconds: start), end: WallTime(unixNanoseconds: end),
            mark: EntryMark(rawValue: mark), checksum: checksum, isEncrypted: parts.count > 10)
        if description != text { return nil }
    }
}

/// A segment in a store.
package struct StoredSegment: Sendable, Hashable {
    package let file: StoredFile
    package let name: SegmentName

    package init?(_ file: StoredFile) {
        guard let name = SegmentName(file.name) else { return nil }
        self.file = file
        self.name = name
    }
}
