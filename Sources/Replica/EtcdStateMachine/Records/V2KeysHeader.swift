//  The format of the bucket `v2_keys` (V2Keys.md, "The copy in the database").

import EtcdV2Store
import Protobuf
import Raft
import RuntimeCore

/// The record that describes the copy of the v2 keys: an image of the store, and the changes since.
/// Other records of the bucket are not part of the copy.
struct V2KeysHeader: Equatable {
    /// A sequence of bytes in records with consecutive numbers, which wrap around.
    struct Chunks: Equatable {
        /// What precedes the number in each key.
        let prefix: [UInt8]
        var first: UInt32 = 0
        var count: UInt32 = 0
        var bytes = 0
        var checksum: UInt32 = 0

        var keys: some Collection<Bytes> { (0..<count).lazy.map(key) }
        /// An empty sequence that begins after this one.
        var next: Chunks { Chunks(prefix: prefix, first: first &+ count) }

        func contains(_ key: Bytes) -> Bool {
            key.count == prefix.count + 4 && key.array.starts(with: prefix)
                && key.array.suffix(4).reduce(0) { $0 << 8 | UInt32($1) } &- first < count
        }

        /// Adds a chunk at the end, and returns its key.
        mutating func append(_ chunk: Bytes) -> Bytes {
            count += 1
            bytes += chunk.count
            checksum = CRC32C.extend(checksum, with: chunk)
            return key(count - 1)
        }

        /// Returns a function that returns the chunks in order. After the last one it returns
        /// `nil`, or throws if they are not the ones that were appended.
        func makeReader(_ value: @escaping (Bytes) -> Bytes?)
            -> () throws(V2KeysCorruption) -> Bytes?
        {
            var found = Chunks(prefix: prefix, first: first)
            return { () throws(V2KeysCorruption) -> Bytes? in
                if found.count < count, let chunk = value(key(found.count)) {
                    _ = found.append(chunk)
                    return chunk
                }
                if found == self { return nil }
                throw V2KeysCorruption(
                    description: "the saved v2 keys have \(found.bytes) bytes of \(bytes), "
                        + "or a wrong checksum")
            }
        }

        private func key(_ position: UInt32) -> Bytes {
            withUnsafeBytes(of: (first &+ position).bigEndian) { Bytes(prefix + $0) }
        }
    }

    static let key = Bytes("status")
    /// The usual size of a chunk. It is small, so that the database easily finds enough consecutive
    /// free pages.
    static let chunkBytes = 1 << 16

    var status = V2KeysStatus()
    /// The store in etcd's format. Without it, the bucket has no copy.
    var image = Chunks(prefix: [])
    /// The encoded changes. Each chunk ends with a whole change.
    var changes = Chunks(prefix: Array("c".utf8))
    /// The sum of `V2Change.bytes`.
    var changedBytes = 0
    /// `V2Statistics.counters`; empty if those of the image apply.
    var counters: [UInt64] = []

    func contains(_ key: Bytes) -> Bool {
        key == Self.key || image.contains(key) || changes.contains(key)
    }

    var encoded: Bytes {
        var fields: [UInt8] = []
        fields.appendField(1, status.index.rawValue)
        fields.appendField(2, status.term.rawValue)
        if let suspension = status.suspension { fields.appendField(3, suspension) }
        fields.appendField(4, status.isCurrent)
        fields.appendField(5, status.lastChange.rawValue)
        fields.appendField(6, status.lastBareRequest.rawValue)
        // A reader of format 1 would ignore the changes. With this size of an image, it
        // reports a corrupted copy instead.
        fields.appendField(7, UInt64(1))
        for (field, chunks) in [(9, image), (10, changes)] {
            for number in [chunks.first, chunks.count, chunks.checksum] {
                fields.appendField(field, UInt64(number))
            }
            fields.appendField(field, UInt64(chunks.bytes))
        }
        fields.appendField(11, UInt64(changedBytes))
        for counter in counters { fields.appendField(12, counter) }
        var record: [UInt8] = []
        record.appendField(1, UInt64(CRC32C.checksum(Bytes(fields))))
        record.appendField(2, Bytes(fields))
        return Bytes(record)
    }
}

extension V2KeysHeader {
    init(decoding record: Bytes) throws(ProtobufError) {
        var checksum: UInt64 = 0
        var fields = Bytes.empty
        var reader = ProtobufReader(record)
        while let field = try reader.next() {
            switch field {
            case 1: checksum = try reader.unsigned()
            case 2: fields = try reader.bytes()
            default: try reader.skip()
            }
        }
        guard !fields.isEmpty, checksum == UInt64(CRC32C.checksum(fields)) else {
            throw .invalidValue(field: 1, checksum)
        }
        self.init()
        var numbers: [Int: [UInt64]] = [:]
        reader = ProtobufReader(fields)
        while let field = try reader.next() {
            switch field {
            case 1: status.index = LogIndex(try reader.unsigned())
            case 2: status.term = Term(try reader.unsigned())
            case 3: status.suspension = try reader.text()
            case 4: status.isCurrent = try reader.bool()
            case 5: status.lastChange = LogIndex(try reader.unsigned())
            case 6: status.lastBareRequest = LogIndex(try reader.unsigned())
            case 7...10: numbers[field, default: []].append(try reader.unsigned())
            case 11: changedBytes = Int(min(try reader.unsigned(), 1 << 60))
            case 12: counters.append(min(try reader.unsigned(), 1 << 63))
            default: try reader.skip()
            }
        }
        // The earlier format has only the size and the checksum of an image, in equal chunks.
        if let bytes = numbers[7]?.first, let checksum = numbers[8]?.first, bytes > 0 {
            numbers[9] = [0, (bytes - 1) / UInt64(Self.chunkBytes) + 1, checksum, bytes]
        }
        for (field, path) in [(9, \Self.image), (10, \Self.changes)] {
            guard let numbers = numbers[field] else { continue }
            guard numbers.count == 4, numbers[3] < 1 << 60, numbers[1] < 1 << 30 else {
                throw .invalidValue(field: field, numbers[0])
            }
            self[keyPath: path].first = UInt32(truncatingIfNeeded: numbers[0])
            self[keyPath: path].count = UInt32(numbers[1])
            self[keyPath: path].checksum = UInt32(truncatingIfNeeded: numbers[2])
            self[keyPath: path].bytes = Int(numbers[3])
        }
    }
}

extension V2Change {
    /// The actions by their saved numbers.
    private static let actions: [V2Event.Action] = [
        .get, .set, .create, .update, .compareAndSwap, .delete, .compareAndDelete, .expire,
    ]

    /// Appends the fields of the change. Field 7 ends it.
    func encode(into output: inout [UInt8]) {
        output.appendField(1, path)
        if !value.isEmpty { output.appendField(2, value) }
        if isDirectory { output.appendField(3, true) }
        if isRefresh { output.appendField(4, true) }
        if let expiration { output.appendField(5, signed: expiration.unixNanoseconds) }
        output.appendField(6, signed: time.unixNanoseconds)
        output.appendField(7, UInt64(Self.actions.firstIndex(of: action)!))
    }

    /// Reads the next change; `nil` at the end.
    init?(from reader: inout ProtobufReader) throws(ProtobufError) {
        self.init(.get, .empty, time: WallTime(unixNanoseconds: 0))
        while action == .get {
            switch try reader.next() {
            case nil: return nil
            case 1: path = try reader.bytes()
            case 2: value = Bytes(try reader.bytes().array)
            case 3: isDirectory = try reader.bool()
            case 4: isRefresh = try reader.bool()
            case 5: expiration = WallTime(unixNanoseconds: try reader.signed())
            case 6: time = WallTime(unixNanoseconds: try reader.signed())
            case 7:
                let number = try reader.unsigned()
                guard number < Self.actions.count else { throw .invalidValue(field: 7, number) }
                action = Self.actions[Int(number)]
            default: try reader.skip()
            }
        }
    }
}
