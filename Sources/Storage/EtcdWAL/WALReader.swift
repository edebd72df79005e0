//  Reads the records of consecutive WAL segments and verifies their checksums. Tells a torn write
//  (the incomplete last write before a power failure) from corruption.

import EtcdProto
import Raft
import RuntimeCore

/// A reader of the records of consecutive WAL segments. It can begin at any segment.
struct WALReader {
    /// An incomplete write at the end of the last segment.
    struct Tear {
        let offset: Int
        let reason: String
        /// Whether the write contains wrong bytes. A power failure only leaves zeros in place of
        /// the missing bytes.
        var isInvalid = false
    }

    /// The running checksum after the last record. The checksum of the next record continues it.
    private(set) var checksum: UInt32 = 0
    /// The incomplete write after the last valid record, if any. It is final only after `checkEnd`.
    private(set) var tear: Tear?
    private let files: [(path: String, file: any File)]
    private var position = 0
    private var reader: SegmentReader
    /// The offset of the record that `next` returned or rejected last.
    private var lastOffset = 0
    /// The reason for the last corruption error that the reader has thrown.
    private(set) var corruption: String?
    /// Whether that error means that the first checksum of a segment does not continue the previous
    /// segment.
    private(set) var isChainBroken = false
    /// Whether `checksum` is known. A reader that begins in the middle of the WAL cannot verify the
    /// first checksum record.
    private var hasChain = false

    /// - Parameter files: consecutive segments, at least one.
    init(_ files: [(path: String, file: any File)]) throws(WALError) {
        self.files = files
        reader = try WALReader.reader(files[0])
    }

    private static func reader(_ segment: (path: String, file: any File)) throws(WALError)
        -> SegmentReader
    {
        try withFileErrors(path: segment.path) { () throws(FileError) in
            try SegmentReader(path: segment.path, file: segment.file)
        }
    }

    /// The offset of the next record in the current segment.
    var offset: Int { reader.offset }

    /// The index of the current segment in the list of files.
    var segment: Int { position }

    var path: String { reader.path }
    var recordOffset: Int { lastOffset }

    private var isInLastSegment: Bool { position == files.count - 1 }

    /// Returns an error for the record that `next` returned last.
    func corrupt(_ reason: String) -> WALError { .corrupt(reader.path, at: lastOffset, reason) }

    private mutating func corrupted(_ reason: String) -> WALError {
        corruption = reason
        return corrupt(reason)
    }

    /// Returns the next record, or `nil` at the end of the last segment's used part.
    mutating func next() throws(WALError) -> WALRecord? {
        while tear == nil {
            lastOffset = reader.offset
            let step: SegmentReader.Step
            do throws(FileError) {
                step = try reader.step()
            } catch {
                throw WALError(error, path: reader.path)
            }
            switch step {
            case .end:
                // The head of a segment is durable before the file gets its name.
                if lastOffset == 0 { throw corrupted("the segment does not begin with a record") }
                if isInLastSegment { return nil }
                position += 1
                reader = try WALReader.reader(files[position])
            case .cutShort(let reason):
                guard isInLastSegment, lastOffset > 0 else { throw corrupted(reason) }
                tear = Tear(offset: lastOffset, reason: reason)
            case .invalid(let reason):
                try endAtInvalidBytes(reason)
            case .frame(let frame, let size):
                if let record = try checked(frame, size) {
                    reader.accept(frame)
                    return record
                }
            }
        }
        return nil
    }

    /// Examines the rest of the last segment after `next` has returned `nil`. Throws if the rest
    /// proves that durable records have been lost. Sets `tear` if it contains any other data.
    ///
    /// - Parameters:
    ///   - hardState: the last hard state that `next` has returned.
    ///   - lastIndex: the index of the last entry or snapshot that `next` has returned.
    mutating func checkEnd(hardState: HardState, lastIndex: LogIndex) throws(WALError) {
        let (path, file) = files[position]
        let end = reader.offset
        let later: Int?
        do throws(FileError) {
            var rest = reader
            guard try rest.skipZeros() else { return }
            rest = reader
            var remainder = WALRemainder(after: hardState, lastIndex: lastIndex)
            later = try remainder.laterWrite(in: &rest)
            // Tools read the WAL of a running member, which may have appended in the meantime.
            var again = try SegmentReader(path: path, file: file, at: end)
            if let (record, _) = try again.record(),
                record.crc == CRC32C.extend(checksum, with: record.data)
            {
                return
            }
        } catch {
            throw WALError(error, path: path)
        }
        let reason = tear?.reason ?? "a record has a length of zero"
        if let later {
            throw corrupted(
                "\(reason), but the record at byte \(later) was written after this one had become "
                    + "durable")
        }
        tear = Tear(offset: end, reason: reason, isInvalid: tear?.isInvalid ?? false)
    }

    /// Decodes a frame and verifies its checksum. If the frame is a torn write, sets `tear` and
    /// returns `nil`. Throws if it is corrupted.
    private mutating func checked(_ frame: Bytes, _ size: Int) throws(WALError) -> WALRecord? {
        let reason: String
        switch decoded(frame[0..<size]) {
        case .success(let record) where record.kind == .crc:
            // The head of a segment is durable before the file gets its name, so it is never torn.
            guard record.crc == checksum || !hasChain else {
                isChainBroken = position > 0 && lastOffset == 0
                throw corrupted("the WAL before it has checksum \(checksum), not \(record.crc)")
            }
            checksum = record.crc
            hasChain = true
            return record
        case .success(let record):
            let expected = CRC32C.extend(checksum, with: record.data)
            if record.crc == expected {
                checksum = expected
                hasChain = true
                return record
            }
            reason = "checksum \(record.crc), but the content has \(expected)"
        case .failure(let error):
            reason = "\(error)"
        }
        if isInLastSegment, Frame.isTorn(frame, at: lastOffset + Frame.headerBytes) {
            tear = Tear(offset: lastOffset, reason: reason)
        } else {
            try endAtInvalidBytes(reason)
        }
        return nil
    }

    /// Handles an invalid record. Sets `tear` if no record follows it in the whole WAL, and throws
    /// otherwise.
    private mutating func endAtInvalidBytes(_ reason: String) throws(WALError) {
        guard isInLastSegment, lastOffset > 0 else { throw corrupted(reason) }
        var rest = reader
        var isFollowed = false
        do throws(FileError) {
            rest.skipWord()
            while !isFollowed, try rest.skipZeros() {
                isFollowed = try rest.record() != nil
                rest.skipWord()
            }
        } catch {
            throw WALError(error, path: reader.path)
        }
        if isFollowed { throw corrupted(reason) }
        tear = Tear(offset: lastOffset, reason: reason, isInvalid: true)
    }

    /// An error that describes `tear` if it has wrong bytes; otherwise `nil`. Such bytes may have
    /// overwritten durable records, which a power failure never does.
    var invalidEnd: WALError? {
        tear.flatMap { $0.isInvalid ? .corrupt(reader.path, at: $0.offset, $0.reason) : nil }
    }

    private func decoded(_ bytes: Bytes) -> Result<WALRecord, any Error> {
        Result { try WALRecord(decoding: bytes) }
    }
}
