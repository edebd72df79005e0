//  The content of a snapshot file: an encoded Raft snapshot with a checksum. Its data may be a
//  large v2 store, so it is written and read in parts.

import EtcdProto
import Protobuf
package import Raft
package import RuntimeCore

/// A snapshot with its checksum, ready to be written.
package struct EncodedSnapshot: Sendable {
    /// Why a snapshot file cannot be used.
    package struct Corruption: Error, Sendable, CustomStringConvertible {
        package let description: String
    }

    /// The bytes between two fsyncs, because one of the whole file would delay those of the WAL.
    private static let syncBytes = 4 << 20

    let metadata: SnapshotMetadata
    private var head: [UInt8] = []
    private let data: LongBytes
    private var tail: [UInt8] = []

    package init(_ snapshot: Snapshot) throws(WALError) {
        metadata = snapshot.metadata
        data = snapshot.data
        var start: [UInt8] = []
        snapshot.encode(into: &tail) { bytes, _ in start = exchange(&bytes, with: []) }
        let crc = try withFileErrors { [start] () throws(FileError) in
            try snapshot.data.checksum(after: CRC32C.checksum(Bytes(start)))
        }
        head.appendField(1, UInt64(CRC32C.extend(crc, with: Bytes(tail))))
        head.appendHeader(2, count: snapshot.encodedSize)
        head += start
    }

    func write(to file: any File) throws(FileError) {
        var (part, offset) = (head, 0)
        let next = data.makeReader()
        while let bytes = try next() {
            part.append(contentsOf: bytes)
            guard part.count >= LongBytes.partBytes else { continue }
            try file.write(part, at: offset)
            if offset % Self.syncBytes + part.count >= Self.syncBytes { try file.sync() }
            offset += part.count
            part.removeAll(keepingCapacity: true)
        }
        try file.write(part + tail, at: offset)
    }

    /// Verifies the content of a snapshot file. The data of the result is a slice of `file`.
    package static func decode(_ file: LongBytes) throws(FileError) -> Result<Snapshot, Corruption>
    {
        var problem = "the file is truncated, or is not a snapshot file"
        do {
            if file.isEmpty { throw Corruption(description: "the file is empty") }
            let (content, others) = try file.split(field: 2)
            if content.isEmpty { throw Corruption(description: problem) }
            let (stated, crc) = (try SnapshotEnvelope(decoding: others).crc, try content.checksum())
            guard stated == crc else {
                throw Corruption(description: "checksum \(stated), but the content has \(crc)")
            }
            problem = "the content is not a snapshot"
            if crc == 0 { throw Corruption(description: problem) }
            return .success(try Snapshot.decode(content))
        } catch {
            if let unreadable = error as? FileError { throw unreadable }
            return .failure(error as? Corruption ?? Corruption(description: problem))
        }
    }
}
