//  Contents to compare, random changes, and corruption.

import RuntimeCore
import TestSupport

@testable import Bolt

extension Bytes: ExpressibleByStringLiteral {
    package init(stringLiteral value: String) { self.init(value) }
}

/// The expected content of a database: buckets by name.
typealias Model = [Bytes: [Bytes: Bytes]]

/// The content of a read transaction, read by its cursors.
func contents(of reader: ReadTransaction) -> Model {
    var model: Model = [:]
    for name in reader.bucketNames {
        var bucket: [Bytes: Bytes] = [:]
        var cursor = reader.bucket(name)!.makeCursor()
        var isThere = cursor.first()
        while isThere {
            bucket[Bytes(Array(cursor.key))] = Bytes(Array(cursor.value))
            isThere = cursor.next()
        }
        model[name] = bucket
    }
    return model
}

/// etcd's checksum of a database file: bucket names, keys and values in order.
func goHash(of reader: ReadTransaction) -> (hash: UInt32, keys: Int) {
    var hash: UInt32 = 0
    var keys = 0
    for name in reader.bucketNames {
        hash = CRC32C.extend(hash, with: name)
        reader.bucket(name)!.scan(from: .empty) { key, value in
            hash = CRC32C.extend(CRC32C.extend(hash, with: key), with: value)
            keys += 1
            return true
        }
    }
    return (hash, keys)
}

/// Reads the whole file of a read transaction, in pieces of an unusual size.
func image(of reader: ReadTransaction, piece: Int = 5_000) throws -> [UInt8] {
    var image: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: piece)
    while true {
        let count = try buffer.withUnsafeMutableBytes { part throws(BoltError) in
            try reader.readImage(at: image.count, into: part)
        }
        if count == 0 { return image }
        image += buffer.prefix(count)
    }
}

/// Draws random changes and applies them to a transaction and to a model.
struct Changes {
    static let buckets: [Bytes] = ["alpha", "key", "omega"]
    var random: RandomSource
    /// The number of different keys.
    var keySpace = 800
    var ascending = 0

    init(seed: UInt64) { random = RandomSource(seed: seed) }

    mutating func key() -> Bytes {
        let number = String(random.below(keySpace))
        // Some keys are long, so that branches split as well. Similar keys share prefixes.
        return Bytes(number.count == 2 ? number + String(repeating: "k", count: 90) : number)
    }

    mutating func value() -> Bytes {
        let count =
            random.oneIn(60) ? random.below(9_000) : random.below(random.oneIn(4) ? 300 : 40)
        return Bytes((0..<count).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ count) })
    }

    mutating func apply(_ number: Int, to transaction: WriteTransaction, _ model: inout Model)
        -> [String]
    {
        var problems: [String] = []
        for _ in 0..<number {
            let name = Changes.buckets[random.below(Changes.buckets.count)]
            if model[name] == nil {
                transaction.createBucketIfMissing(name)
                model[name] = [:]
            }
            switch random.below(20) {
            case 0..<9:
                let (key, value) = (key(), value())
                transaction.put(name, key: key, value: value)
                model[name]![key] = value
            case 9..<12:
                ascending += 1
                let key = Bytes("z\(1_000_000 + ascending)")
                transaction.setSequentialFill(name)
                transaction.put(name, key: key, value: key)
                model[name]![key] = key
            case 12..<19:
                let key = random.oneIn(3) ? model[name]!.keys.min() ?? key() : key()
                let wasThere = transaction.delete(name, key: key)
                if wasThere != (model[name]!.removeValue(forKey: key) != nil) {
                    problems.append("delete of \(key.text) said \(wasThere)")
                }
            default:
                let key = key()
                if transaction.get(name, key: key) != model[name]![key] {
                    problems.append("get of \(key.text)")
                }
            }
        }
        return problems
    }

    /// Draws pages at the end of the file to move.
    mutating func tail(of database: Database) -> [TailPage] {
        let offset = random.below(database.highWaterBytes)
        return database.readTransactions.pin().findTail(from: offset, count: 1 + random.below(20))
    }

    /// Deletes nearly everything from a bucket, so that trees shrink.
    mutating func empty(_ transaction: WriteTransaction, _ model: inout Model) {
        for name in model.keys.sorted() where random.oneIn(2) {
            for key in model[name]!.keys.sorted() where !random.oneIn(30) {
                _ = transaction.delete(name, key: key)
                model[name]![key] = nil
            }
        }
    }
}

extension SimulatedDisk {
    /// Overwrites a little-endian number in the database.
    func store(_ number: some FixedWidthInteger, at offset: Int) {
        withUnsafeBytes(of: number.littleEndian) { bytes in
            self["/db"]?.replaceSubrange(offset..<offset + bytes.count, with: bytes)
        }
    }
}

/// Single changes, by the name of the bucket.
extension WriteTransaction {
    func setSequentialFill(_ bucket: Bytes) { writer(of: bucket).setSequentialFill() }

    func put(_ bucket: Bytes, key: Bytes, value: Bytes) {
        writer(of: bucket).put(key: key, value: value)
    }

    func delete(_ bucket: Bytes, key: Bytes) -> Bool { writer(of: bucket).delete(key: key) }

    /// Returns the value, including changes of this transaction.
    func get(_ bucket: Bytes, key: Bytes) -> Bytes? {
        let tree = writer(of: bucket).tree
        return key.withUnsafeBytes { key -> Bytes? in
            guard let entry = tree.find(key) else { return nil }
            return Bytes(Array(entry.value))
        }
    }
}

extension BucketView {
    /// Calls `body` with keys and values in order, from `start` until it returns false or the key
    /// `end` is reached.
    func scan(
        from start: Bytes, to end: Bytes? = nil,
        _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) {
        var cursor = makeCursor()
        var isThere = start.withUnsafeBytes { cursor.seek($0) }
        while isThere {
            if let end, Bytes(Array(cursor.key)) >= end { return }
            if !cursor.isBucket, !body(cursor.key, cursor.value) { return }
            isThere = cursor.next()
        }
    }
}
