//  A page of a tree in memory, and the set of all mapped pages. Every number in a page is checked
//  before it is used. For a corrupted page the result is `nil`, and no memory outside the page is
//  accessed.

import RuntimeCore

/// A branch or leaf page. Valid as long as the memory it points to.
struct Page {
    let base: UnsafeRawPointer
    /// The size of the page in bytes, including overflow pages.
    let extent: Int
    /// The number of elements. Their headers are known to fit into `extent`.
    let count: Int
    let isLeaf: Bool

    /// Parses and checks a page header.
    /// - Parameter identity: the page number that the header must contain. It is 0 for an inline
    ///   page, which is stored in the value of a bucket's entry.
    init?(_ base: UnsafeRawPointer, extent: Int, identity: UInt64) {
        guard extent >= Format.pageHeaderBytes, base.word64(0) == identity else { return nil }
        let flags = base.word16(8)
        guard flags == Format.leafFlag || flags == Format.branchFlag else { return nil }
        self.base = base
        self.extent = extent
        count = Int(base.word16(10))
        isLeaf = flags == Format.leafFlag
        guard Format.pageHeaderBytes + count * Format.elementBytes <= extent else { return nil }
    }

    /// Creates a leaf whose header was checked before.
    init(leaf base: UnsafeRawPointer, extent: Int, count: Int) {
        self.base = base
        self.extent = extent
        self.count = count
        isLeaf = true
    }

    /// An element of a leaf. The value follows the key directly.
    struct Element {
        let address: UnsafeRawPointer
        let keyCount: Int
        let valueCount: Int
        let isBucket: Bool

        var key: UnsafeRawBufferPointer {
            UnsafeRawBufferPointer(start: address, count: keyCount)
        }
        var value: UnsafeRawBufferPointer {
            UnsafeRawBufferPointer(start: address + keyCount, count: valueCount)
        }

        /// The checksum before the key, which is meaningful only if the leaf `hasElementChecksums`.
        /// It covers the key and the value or, for a bucket, its root page.
        var storedChecksum: UInt32 { address.word32(-Format.checksumBytes) }
        var computedChecksum: UInt32 { address.checksum(count: keyCount + valueCount) }
    }

    /// Returns an element of a leaf; nil if it is not completely in the page. This and `separator`
    /// are always inlined, because they are the inner loop of every search and scan.
    @inline(__always)
    func element(_ index: Int) -> Element? {
        let offset = Format.pageHeaderBytes + index * Format.elementBytes
        let start = offset + Int(base.word32(offset + 4))
        let keyCount = Int(base.word32(offset + 8))
        let valueCount = Int(base.word32(offset + 12))
        guard start + keyCount + valueCount <= extent else { return nil }
        return Element(
            address: base + start, keyCount: keyCount, valueCount: valueCount,
            isBucket: base.word32(offset) & Format.bucketFlag != 0)
    }

    /// Returns the key of a branch's element.
    @inline(__always)
    func separator(_ index: Int) -> UnsafeRawBufferPointer? {
        let offset = Format.pageHeaderBytes + index * Format.elementBytes
        let start = offset + Int(base.word32(offset))
        let keyCount = Int(base.word32(offset + 4))
        guard start + keyCount <= extent else { return nil }
        return UnsafeRawBufferPointer(start: base + start, count: keyCount)
    }

    /// Returns the page number of a branch's element.
    func child(_ index: Int) -> UInt64 {
        base.word64(Format.pageHeaderBytes + index * Format.elementBytes + 8)
    }

    /// Returns the page number of a branch's element, with the checksum of that page.
    func reference(_ index: Int) -> PageReference {
        PageReference(
            number: child(index),
            checksum: separator(index)?.baseAddress?.word32(-Format.checksumBytes) ?? 0)
    }

    /// The checksum of the used bytes.
    var checksum: UInt32 { base.checksum(count: usedBytes ?? extent) }

    /// Whether the elements of a leaf have checksums. bbolt leaves no room before the first key.
    var hasElementChecksums: Bool {
        let headers = Format.pageHeaderBytes + count * Format.elementBytes
        return count > 0 && element(0)?.address == base + headers + Format.checksumBytes
    }

    /// The bytes up to the end of the last element; nil if that is not completely in the page.
    var usedBytes: Int? {
        guard count > 0 else { return Format.pageHeaderBytes }
        if isLeaf {
            return element(count - 1).map { $0.address - base + $0.keyCount + $0.valueCount }
        }
        guard let last = separator(count - 1), let address = last.baseAddress else { return nil }
        return address - base + last.count
    }

    /// Returns whether the header of a leaf claims too many pages. No writer allocates more than
    /// one page beyond the end of the leaf's elements. Freeing such a leaf would free pages of
    /// other nodes.
    func isOversized(pageSize: Int) -> Bool { isLeaf && extent > (usedBytes ?? 0) + pageSize }

    /// Returns the first element of a leaf whose key is not less than `key`; `count` if there is
    /// none.
    func lowerBound(_ key: UnsafeRawBufferPointer) -> (index: Int, isExact: Bool)? {
        guard let wanted = key.baseAddress else { return (0, false) }
        var low = 0
        var high = count
        while low < high {
            let middle = (low + high) >> 1
            guard let element = element(middle) else { return nil }
            let order = KeyOrder.compare(element.address, element.keyCount, wanted, key.count)
            if order == 0 { return (middle, true) }
            if order < 0 { low = middle + 1 } else { high = middle }
        }
        return (low, false)
    }

    /// Returns the index of the branch element that leads to `key`: the last one whose key is not
    /// greater, or else the first. Returns `nil` if the page is corrupted.
    func childIndex(_ key: UnsafeRawBufferPointer) -> Int? {
        guard count > 0 else { return nil }
        guard let wanted = key.baseAddress else { return 0 }
        var low = 0
        var high = count
        while low < high {
            let middle = (low + high) >> 1
            guard let separator = separator(middle), let address = separator.baseAddress
            else { return nil }
            if KeyOrder.compare(address, separator.count, wanted, key.count) <= 0 {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return max(0, low - 1)
    }
}

/// The mapped pages of one committed state. The mapping must be kept alive.
struct PageSpace: Sendable {
    let address: UInt
    let pageSize: Int
    let highWater: UInt64
    let hasChecksums: Bool

    /// Returns whether a page has the checksum that its parent expects. Always true in a state
    /// without checksums.
    func matches(_ page: Page, _ reference: PageReference) -> Bool {
        !hasChecksums || page.checksum == reference.checksum
    }

    /// Returns the page that `reference` points to, or `nil` if it is invalid or has a wrong
    /// checksum.
    func page(_ reference: PageReference) -> Page? {
        unverifiedPage(reference.number).flatMap { matches($0, reference) ? $0 : nil }
    }

    /// Returns a page without verifying its checksum, or `nil` if there is no valid tree page with
    /// that number.
    func unverifiedPage(_ number: UInt64) -> Page? {
        guard number >= Format.firstTreePage, number < highWater else { return nil }
        let base = UnsafeRawPointer(bitPattern: address)! + Int(number) * pageSize
        let overflow = UInt64(base.word32(12))
        guard number + overflow < highWater else { return nil }
        return Page(base, extent: (Int(overflow) + 1) * pageSize, identity: number)
    }
}
