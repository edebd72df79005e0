//  Constants of bbolt's file format, and its meta page (Protocol/peer-and-disk.md 5).
//  Little-endian.

import RuntimeCore

/// Constants of the format.
enum Format {
    static let pageHeaderBytes = 16
    static let elementBytes = 16
    /// The size of the checksum that we store before the key of each element. bbolt ignores those
    /// bytes.
    static let checksumBytes = 4
    static let branchFlag: UInt16 = 0x01
    static let leafFlag: UInt16 = 0x02
    static let metaFlag: UInt16 = 0x04
    static let freeListFlag: UInt16 = 0x10
    /// Marks a leaf element whose value is a bucket.
    static let bucketFlag: UInt32 = 0x01
    static let bucketHeaderBytes = 16
    static let metaBytes = 64
    /// The offset of the stamp, our addition after bbolt's data in a meta page. The stamp holds the
    /// transaction ID, the checksum of the root page, and a checksum of these two. bbolt overwrites
    /// it with zeros.
    static let stampOffset = pageHeaderBytes + metaBytes
    static let stampBytes = 16
    static let magic: UInt32 = 0xED0C_DAED
    static let version: UInt32 = 2
    /// The free list page number in a file without a stored free list.
    static let noFreeList = UInt64.max
    /// The highest valid transaction ID of a meta page.
    static let transactionIDMax: UInt64 = 1 << 62 - 1
    static let keyBytesMax = 32_768
    static let valueBytesMax = Int(Int32.max) - 1
    /// Pages 0 and 1 are meta pages; trees do not use them.
    static let firstTreePage: UInt64 = 2
    static let pageSizes = 1_024...65_536
    /// The maximum depth that a reader descends to. No valid tree is this deep, but a corrupted
    /// tree may contain a cycle.
    static let depthMax = 64
    /// The reason in errors about a page that cannot be used.
    static let invalidPage = "invalid tree page, or wrong checksum"
}

/// A range of adjacent pages.
struct PageRun: Sendable, Hashable {
    var first: UInt64
    var count: Int

    var end: UInt64 { first + UInt64(count) }
}

/// A reference from a parent to a child page: the child's number and its expected checksum
/// (StorageEngine.md, "Checksums").
struct PageReference: Sendable {
    /// The reference to a node that has no page in the file.
    static let unwritten = PageReference(number: 0, checksum: 0)

    let number: UInt64
    /// The checksum of the page's used bytes. It has no meaning in a state without checksums.
    let checksum: UInt32
}

/// One committed state, as described by a meta page.
struct Meta: Sendable, Equatable {
    var pageSize: Int
    var rootPage: UInt64
    /// bbolt's sequence counter of the root bucket. We do not use it, but preserve it.
    var sequence: UInt64
    var freeListPage: UInt64
    /// The high-water mark: this page and all later ones are not part of the state.
    var highWater: UInt64
    var transactionID: UInt64
    /// The checksum of the root page; `nil` if a program that writes no checksums, such as etcd,
    /// has committed this state.
    var rootChecksum: UInt32?

    var root: PageReference { PageReference(number: rootPage, checksum: rootChecksum ?? 0) }

    /// Parses the meta data after the page header at the start of `page`.
    /// - Returns: nil if the checksum, a constant or a number is invalid.
    init?(page: UnsafeRawBufferPointer) {
        guard page.count >= Format.stampOffset + Format.stampBytes, let base = page.baseAddress
        else { return nil }
        let meta = base + Format.pageHeaderBytes
        let size = Int(meta.word32(8))
        guard meta.word32(0) == Format.magic, meta.word32(4) == Format.version,
            meta.word64(56) == FNV1a.hash(UnsafeRawBufferPointer(start: meta, count: 56)),
            Format.pageSizes.contains(size), size & (size - 1) == 0
        else { return nil }
        pageSize = size
        rootPage = meta.word64(16)
        sequence = meta.word64(24)
        freeListPage = meta.word64(32)
        highWater = meta.word64(40)
        transactionID = meta.word64(48)
        guard highWater > Format.firstTreePage, highWater < 1 << 44,
            transactionID <= Format.transactionIDMax,
            rootPage >= Format.firstTreePage, rootPage < highWater
        else { return nil }
        let stamp = base + Format.stampOffset
        if stamp.word64(0) == 0, stamp.word64(8) == 0 { return }
        guard stamp.word32(12) == stamp.checksum(count: 12) else { return nil }
        if stamp.word64(0) == transactionID { rootChecksum = stamp.word32(8) }
    }

    init(pageSize: Int, rootPage: UInt64, highWater: UInt64, transactionID: UInt64) {
        self.pageSize = pageSize
        self.rootPage = rootPage
        self.highWater = highWater
        self.transactionID = transactionID
        sequence = 0
        freeListPage = Format.noFreeList
    }

    /// Returns the whole meta page with number `slot`.
    func pageImage(slot: UInt64) -> [UInt8] {
        var image = [UInt8](repeating: 0, count: pageSize)
        image.withUnsafeMutableBytes { buffer in
            let base = buffer.baseAddress!
            base.storeHeader(page: slot, flags: Format.metaFlag, count: 0, overflow: 0)
            let meta = base + Format.pageHeaderBytes
            meta.store32(Format.magic, 0)
            meta.store32(Format.version, 4)
            meta.store32(UInt32(pageSize), 8)
            meta.store64(rootPage, 16)
            meta.store64(sequence, 24)
            meta.store64(freeListPage, 32)
            meta.store64(highWater, 40)
            meta.store64(transactionID, 48)
            meta.store64(FNV1a.hash(UnsafeRawBufferPointer(start: meta, count: 56)), 56)
            guard let rootChecksum else { return }
            let stamp = base + Format.stampOffset
            stamp.store64(transactionID, 0)
            stamp.store32(rootChecksum, 8)
            stamp.store32(UnsafeRawPointer(stamp).checksum(count: 12), 12)
        }
        return image
    }
}

extension UnsafeRawPointer {
    func checksum(count: Int) -> UInt32 {
        CRC32C.extend(0, with: UnsafeRawBufferPointer(start: self, count: count))
    }

    func word16(_ offset: Int) -> UInt16 {
        UInt16(littleEndian: loadUnaligned(fromByteOffset: offset, as: UInt16.self))
    }

    func word32(_ offset: Int) -> UInt32 {
        UInt32(littleEndian: loadUnaligned(fromByteOffset: offset, as: UInt32.self))
    }

    func word64(_ offset: Int) -> UInt64 {
        UInt64(littleEndian: loadUnaligned(fromByteOffset: offset, as: UInt64.self))
    }
}

extension UnsafeMutableRawPointer {
    func store16(_ value: UInt16, _ offset: Int) {
        storeBytes(of: value.littleEndian, toByteOffset: offset, as: UInt16.self)
    }

    func store32(_ value: UInt32, _ offset: Int) {
        storeBytes(of: value.littleEndian, toByteOffset: offset, as: UInt32.self)
    }

    func store64(_ value: UInt64, _ offset: Int) {
        storeBytes(of: value.littleEndian, toByteOffset: offset, as: UInt64.self)
    }

    func storeHeader(page: UInt64, flags: UInt16, count: Int, overflow: Int) {
        store64(page, 0)
        store16(flags, 8)
        store16(UInt16(count), 10)
        store32(UInt32(overflow), 12)
    }
}
