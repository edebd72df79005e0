//  A page that a transaction has changed or created, in memory. Keys and values are not copied:
//  elements refer to the old page or the arena.

import RuntimeCore

/// An element of a changed leaf. It only points to its key and value, so its size is fixed.
struct LeafEntry {
    /// The address of the key; the value follows it.
    let address: UInt
    /// The highest bit marks a bucket; key lengths do not need it.
    private let keyCountAndKind: UInt32
    private let valueCount32: UInt32
    /// The checksum of the key and the value. For a bucket, it is the checksum of its root page.
    let checksum: UInt32

    init(_ element: Page.Element, checksum: UInt32) {
        address = UInt(bitPattern: element.address)
        keyCountAndKind =
            UInt32(truncatingIfNeeded: element.keyCount) | (element.isBucket ? 1 << 31 : 0)
        valueCount32 = UInt32(truncatingIfNeeded: element.valueCount)
        self.checksum = checksum
    }

    var keyCount: Int { Int(keyCountAndKind & 0x7FFF_FFFF) }
    var valueCount: Int { Int(valueCount32) }
    var isBucket: Bool { keyCountAndKind >> 31 == 1 }
    var key: KeyReference { KeyReference(address: address, count: keyCount) }
    /// The element's size in a page.
    var pageBytes: Int { Format.elementBytes + Format.checksumBytes + keyCount + valueCount }

    var value: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(
            start: UnsafeRawPointer(bitPattern: address + UInt(keyCount)), count: valueCount)
    }
}

/// An element of a changed branch.
struct Child {
    /// A lower bound of the keys in the child's subtree. Once the child has a page, it is the
    /// child's first key.
    var key: KeyReference
    /// The page of an unchanged child.
    var page: PageReference
    /// The node of a changed child.
    var node: Node?

    var pageBytes: Int { Format.elementBytes + Format.checksumBytes + key.count }
}

/// A changed leaf or branch. Belongs to one tree of one transaction.
final class Node {
    let isLeaf: Bool
    /// The elements of a leaf, ascending.
    var entries: ContiguousArray<LeafEntry> = []
    /// The elements of a branch, ascending.
    var children: ContiguousArray<Child> = []
    /// The pages that this node replaces.
    var origin: PageRun?
    /// The pages to write this leaf to, if it is only being moved to shrink the file.
    var destination: PageRun?
    /// Whether an element was removed, so that the node may be too small for a page of its own.
    var hasShrunk = false

    init(isLeaf: Bool) { self.isLeaf = isLeaf }

    /// Parses a page. Returns `nil` if it is corrupted.
    init?(_ page: Page, number: UInt64, pageSize: Int) {
        isLeaf = page.isLeaf
        if number != 0 { origin = PageRun(first: number, count: page.extent / pageSize) }
        if page.isLeaf {
            let hasChecksums = page.hasElementChecksums
            entries.reserveCapacity(page.count + 8)
            for index in 0..<page.count {
                guard let element = page.element(index), element.keyCount > 0,
                    element.keyCount <= Format.keyBytesMax
                else { return nil }
                let checksum = hasChecksums ? element.storedChecksum : element.computedChecksum
                entries.append(LeafEntry(element, checksum: checksum))
            }
        } else {
            guard page.count > 0 else { return nil }
            children.reserveCapacity(page.count + 8)
            for index in 0..<page.count {
                guard let key = page.separator(index), key.count > 0,
                    key.count <= Format.keyBytesMax
                else { return nil }
                children.append(
                    Child(key: KeyReference(key), page: page.reference(index), node: nil))
            }
        }
        // Elements that overlap would not fit into a page of the same size.
        guard pageBytes - count * Format.checksumBytes <= page.extent else { return nil }
    }

    /// Adds the elements of the next sibling.
    func append(contentsOf other: Node) {
        entries += other.entries
        children += other.children
    }

    var isEmpty: Bool { count == 0 }
    var count: Int { isLeaf ? entries.count : children.count }

    func key(at index: Int) -> KeyReference {
        isLeaf ? entries[index].key : children[index].key
    }

    /// Returns the data of an element as a page stores it after the headers: the checksum, and then
    /// the key followed, in a leaf, by the value.
    func content(at index: Int) -> (checksum: UInt32, bytes: UnsafeRawBufferPointer) {
        let key = key(at: index)
        let (checksum, valueCount) =
            isLeaf
            ? (entries[index].checksum, entries[index].valueCount)
            : (children[index].page.checksum, 0)
        return (checksum, UnsafeRawBufferPointer(start: key.pointer, count: key.count + valueCount))
    }

    /// The size of an element in a page.
    func pageBytes(at index: Int) -> Int {
        isLeaf ? entries[index].pageBytes : children[index].pageBytes
    }

    /// The size of this node as one page, including the header.
    var pageBytes: Int {
        entries.reduce(Format.pageHeaderBytes) { $0 + $1.pageBytes }
            + children.reduce(0) { $0 + $1.pageBytes }
    }

    /// For a leaf: returns the first entry that is not less than `key`.
    func lowerBound(_ key: UnsafeRawBufferPointer) -> (index: Int, isExact: Bool) {
        let wanted = KeyReference(key)
        var high = entries.count
        guard high > 0 else { return (0, false) }
        // In the large buckets, most keys are appended.
        var order = KeyReference.compare(entries[high - 1].key, wanted)
        if order < 0 { return (high, false) }
        if order == 0 { return (high - 1, true) }
        high -= 1
        var low = 0
        while low < high {
            let middle = (low + high) >> 1
            order = KeyReference.compare(entries[middle].key, wanted)
            if order == 0 { return (middle, true) }
            if order < 0 { low = middle + 1 } else { high = middle }
        }
        return (low, false)
    }

    /// For a branch: returns the index of the child for `key`.
    func childIndex(_ key: UnsafeRawBufferPointer) -> Int {
        let wanted = KeyReference(key)
        var low = 0
        var high = children.count
        while low < high {
            let middle = (low + high) >> 1
            if KeyReference.compare(children[middle].key, wanted) <= 0 {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return max(0, low - 1)
    }
}
