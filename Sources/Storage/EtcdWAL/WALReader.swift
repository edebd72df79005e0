//  Reads the records of consecutive segments, verifies the checksum chain, and distinguishes a torn
//  tail from damage.

import EtcdProto
import Raft
import RuntimeCore

/// Reads segments in order, starting with any of them.
struct WALReader {
    /// An incomplete write at the end of the last segment.
    struct Tear {
        let offset: Int
        let reason: String
        /// Whether it has bytes that no write has had, instead of zeros for those that are missing.
        var isInvalid = false
    }

    /// The checksum chain after the last record.
    private(set) var checksum: UInt32 = 0
    /// Set if data follows the last valid record. Final after `checkEnd`.
    private(set) var tear: Tear?
    private let files: [(path: String, file: any File)]
    private var position = 0
    private var reader: SegmentReader
    /// The offset of the record that `next` returned or rejected last.
    private var lastOffset = 0
    /// The reason of the last content error that `next` has thrown.
    private(set) var corruption: String?
    /// Whether that error is a segment that does not continue the one before it.
    private(set) var isChainBroken = false
    /// A reader that starts in the middle of a log cannot verify the first checksum.
    private var hasChain = false

    /// - Parameter files: at least one, without gaps.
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

    /// Examines the rest of the last segment after `next` has returned `nil`. Throws if it shows
    /// that the log continued, and sets `tear` if it contains other data.
    ///
    /// - Parameters:
    ///   - hardState: the last one that `next` has returned.
    ///   - lastIndex: the last entry or snapshot that `next` has returned.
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
            // Tools read the log of a running member, which may have appended in the meantime.
            var again = try SegmentReader(path: path, file: file, at: end)
            if let (record, _) = try again.record(),
                record.crc == CRC32C.extend(checksum, with: record.data)
            {
                return
            }
        } catch {
            throw WALError(error, path: path)
        }
        let reason = tear?.reason ?? "a length of zero"
        if let later {
            throw corrupted(
                "\(reason), but the record at byte \(later) was written after this one had been "
                    + "synced")
        }
        tear = Tear(offset: end, reason: reason, isInvalid: tear?.isInvalid ?? false)
    }

    /// Returns the record of a frame, or `nil` after setting `tear`.
    private mutating func checked(_ frame: Bytes, _ size: Int) throws(WALError) -> WALRecord? {
        let reason: String
        switch decoded(frame[0..<size]) {
        case .success(let record) where record.kind == .crc:
            // The head of a segment is durable before the file gets its name, so it is never torn.
            guard record.crc == checksum || !hasChain else {
                isChainBroken = position > 0 && lastOffset == 0
                throw corrupted("the log before it has checksum \(checksum), not \(record.crc)")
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

    /// Sets `tear` if no record follows the invalid one in the whole log, and throws otherwise.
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

    /// The error for a `tear` with invalid bytes, which may also have replaced synced records.
    var invalidEnd: WALError? {
        tear.flatMap { $0.isInvalid ? .corrupt(reader.path, at: $0.offset, $0.reason) : nil }
    }

    private func decoded(_ bytes: Bytes) -> Result<WALRecord, any Error> {
        Result { try WALRecord(decoding: bytes) }
    }
}
