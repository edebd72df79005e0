//  The revisions that compactions have removed since the index was saved.

import RuntimeCore

/// A set of revisions, optimised for lookups of revisions that it does not contain.
struct RemovedRevisions {
    private static let filterBits = 1 << 24

    private var revisions: [Revision] = []
    /// A bit map for fast rejections. If the bit of a main revision is clear, `revisions` does not
    /// contain it.
    private var filter: [UInt64] = []

    init() {}

    init(_ revisions: [Revision]) {
        if revisions.isEmpty { return }
        self.revisions = revisions.sorted()
        filter = Array(repeating: 0, count: Self.filterBits / 64)
        for revision in revisions {
            let bit = Self.bit(revision)
            filter[bit / 64] |= 1 << (bit % 64)
        }
    }

    var isEmpty: Bool { revisions.isEmpty }

    private static func bit(_ revision: Revision) -> Int { Int(revision.main) & (filterBits - 1) }

    func contains(_ revision: Revision) -> Bool {
        if revisions.isEmpty { return false }
        let bit = Self.bit(revision)
        if filter[bit / 64] & (1 << (bit % 64)) == 0 { return false }
        var low = 0
        var high = revisions.count
        while low < high {
            let middle = (low + high) / 2
            if revisions[middle] == revision { return true }
            if revisions[middle] < revision { low = middle + 1 } else { high = middle }
        }
        return false
    }

    // MARK: records

    /// Encodes revisions, which must be in ascending order, as a database record. Each is two
    /// varints: the distance of its main revision from the previous one, and its sub revision.
    static func encode(_ revisions: [Revision]) -> Bytes {
        var previous: Int64 = 0
        return Bytes(
            [UInt8](unsafeUninitializedCapacity: revisions.count * 20) { buffer, count in
                let start = UnsafeMutableRawPointer(buffer.baseAddress!)
                var end = start
                for revision in revisions {
                    end = Varint.write(UInt64(revision.main - previous), to: end)
                    end = Varint.write(UInt64(revision.sub), to: end)
                    previous = revision.main
                }
                count = end - start
            })
    }

    /// Appends the revisions of a record to `revisions`.
    static func decode(_ record: UnsafeRawBufferPointer, into revisions: inout [Revision]) {
        // The extra zero ends any varint that would otherwise extend beyond the record.
        let bytes = Array(record) + [0]
        bytes.withUnsafeBytes { buffer in
            var position = buffer.baseAddress!
            let end = position + record.count
            var main: Int64 = 0
            while position < end {
                main &+= Int64(bitPattern: Varint.read(&position))
                guard position < end else { return }
                let sub = Int64(bitPattern: Varint.read(&position))
                revisions.append(Revision(main: main, sub: sub))
            }
        }
    }
}
