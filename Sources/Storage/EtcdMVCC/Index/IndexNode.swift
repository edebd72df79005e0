//  A node of the key index: a block of memory with a sorted array of slots that grows upwards, and
//  the entries they point to, which grow downwards. Keys are stored in the block itself, so that a
//  search touches one block per level and a key needs no allocation. Leaves: IndexLeaf.swift.

import RuntimeCore

/// Totals of the keys below a node, stored in its header.
struct IndexSummary: Equatable {
    /// The number of keys whose newest revision is not a deletion.
    var live = 0
    /// The number of keys that may have something for a compaction to remove: older revisions, or a
    /// deletion as the newest revision.
    var compactable = 0
    /// An upper bound of the main revisions of these keys. It may be too high, but never too low.
    var maxMain: Int64 = 0
}

/// A handle to the memory of one node, which the tree allocates and frees.
///
/// The layout is: count, start of the entries, bytes of removed entries, level (2 bytes each);
/// summary (24 bytes); prefix length, start of the slots (4 bytes each); the prefix, in a leaf
/// only; the slots (8 bytes each); free space; the entries.
///
/// An entry of a branch consists of the length of its key (4 bytes), the pointer to the child, and
/// the key. That key is a separator: it is greater than all keys of the previous children, and not
/// greater than any key of its own child. The first separator is empty.
///
/// A slot holds the offset of its entry in the low 16 bits, and above them the head of the key: the
/// first six bytes after the prefix that all keys below this node share. A search compares heads,
/// and reads an entry only if its head is equal to the wanted one.
struct IndexNode: Equatable {
    static let byteCount = 4096
    static let headerBytes = 40
    static let slotBytes = 8
    static let headBytes = 6
    /// A search first compares one slot out of every this many.
    static let sampleSlots = 16
    static let capacity = byteCount - headerBytes
    /// The maximum length of a key that is stored inside the node. Longer keys are external: they
    /// have a separate allocation. So half a node always has room for an entry.
    static let inlineKeyBytesMax = 512

    let base: UnsafeMutableRawPointer

    static func make(level: Int) -> IndexNode {
        let base = UnsafeMutableRawPointer.allocate(byteCount: byteCount, alignment: 16)
        let node = IndexNode(base: base)
        node.level = level
        node.reset()
        return node
    }

    /// Frees the node, but no children and no external keys.
    func deallocate() { base.deallocate() }

    /// Makes the node empty, with room for a prefix before its slots.
    func reset(storedPrefixBytes: Int = 0) {
        count = 0
        entriesStart = Self.byteCount
        droppedBytes = 0
        summary = IndexSummary()
        base.storeBytes(of: UInt32(storedPrefixBytes), toByteOffset: 32, as: UInt32.self)
        let slotsStart = Self.headerBytes + (storedPrefixBytes + 7) / 8 * 8
        base.storeBytes(of: UInt32(slotsStart), toByteOffset: 36, as: UInt32.self)
    }

    // MARK: header

    var count: Int {
        get { small(at: 0) }
        nonmutating set { setSmall(newValue, at: 0) }
    }
    var entriesStart: Int {
        get { small(at: 2) }
        nonmutating set { setSmall(newValue, at: 2) }
    }
    var droppedBytes: Int {
        get { small(at: 4) }
        nonmutating set { setSmall(newValue, at: 4) }
    }
    /// The height of the node in the tree; 0 for a leaf.
    var level: Int {
        get { small(at: 6) }
        nonmutating set { setSmall(newValue, at: 6) }
    }
    var isLeaf: Bool { level == 0 }
    var summary: IndexSummary {
        get {
            IndexSummary(
                live: base.load(fromByteOffset: 8, as: Int.self),
                compactable: base.load(fromByteOffset: 16, as: Int.self),
                maxMain: base.load(fromByteOffset: 24, as: Int64.self))
        }
        nonmutating set {
            base.storeBytes(of: newValue.live, toByteOffset: 8, as: Int.self)
            base.storeBytes(of: newValue.compactable, toByteOffset: 16, as: Int.self)
            base.storeBytes(of: newValue.maxMain, toByteOffset: 24, as: Int64.self)
        }
    }

    private func small(at offset: Int) -> Int {
        Int(base.load(fromByteOffset: offset, as: UInt16.self))
    }

    private func setSmall(_ value: Int, at offset: Int) {
        base.storeBytes(of: UInt16(value), toByteOffset: offset, as: UInt16.self)
    }

    // MARK: slots

    /// The length of the prefix that all keys below this node share, and that the heads omit.
    ///
    /// A leaf stores the prefix itself. For a branch it follows from the two separators in the
    /// parent that enclose the branch, so every key that is ever inserted below it has the prefix
    /// and needs no check. Splits only narrow that range. Code that widens it must set the length
    /// again.
    var prefixLength: Int { Int(base.load(fromByteOffset: 32, as: UInt32.self)) }

    var slotsStart: Int { Int(base.load(fromByteOffset: 36, as: UInt32.self)) }

    func slotWord(_ slot: Int) -> UInt64 {
        base.load(fromByteOffset: slotsStart + slot * Self.slotBytes, as: UInt64.self)
    }

    func setSlot(_ slot: Int, offset: Int, head: UInt64) {
        base.storeBytes(
            of: head << 16 | UInt64(offset), toByteOffset: slotsStart + slot * Self.slotBytes,
            as: UInt64.self)
    }

    /// The offset of the slot's entry.
    func offset(_ slot: Int) -> Int { Int(slotWord(slot) & 0xFFFF) }

    /// Returns the head of `key`: its six bytes after the prefix as a number, padded with zeros.
    func head(of key: UnsafeRawBufferPointer) -> UInt64 {
        KeyOrder.prefix(key, from: prefixLength) >> 16
    }

    /// Returns the first slot whose key is not below the wanted key, and whether it is equal.
    ///
    /// - Parameters:
    ///   - wanted: the head of the wanted key.
    ///   - order: compares the whole key of a slot with the wanted key. It is called only for slots
    ///     with the same head.
    func search(_ wanted: UInt64, _ order: (Int) -> Int) -> (slot: Int, isFound: Bool) {
        // Narrow the range by samples first. In a large index the node is not in the CPU's caches,
        // and the CPU loads these samples in parallel, but the slots of a binary search one after
        // the other.
        var low = 0
        var high = Self.sampleSlots - 1
        for slot in stride(from: high, to: count, by: Self.sampleSlots) {
            let head = slotWord(slot) >> 16
            low &+= head < wanted ? Self.sampleSlots : 0
            high &+= head <= wanted ? Self.sampleSlots : 0
        }
        high = min(high, count)
        while low < high {
            let middle = (low + high) / 2
            let head = slotWord(middle) >> 16
            if head == wanted {
                let order = order(middle)
                if order == 0 { return (middle, true) }
                if order < 0 { low = middle + 1 } else { high = middle }
            } else if head < wanted {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return (low, false)
    }

    /// Inserts a slot at position `slot` for a new entry of `entryBytes`, and returns the offset of
    /// that entry. `gapBytes` must suffice for both.
    func insertSlot(_ slot: Int, head: UInt64, entryBytes: Int) -> Int {
        precondition(gapBytes >= entryBytes + Self.slotBytes && slot <= count)
        entriesStart -= entryBytes
        let slots = base + slotsStart
        (slots + (slot + 1) * Self.slotBytes).copyMemory(
            from: slots + slot * Self.slotBytes, byteCount: (count - slot) * Self.slotBytes)
        setSlot(slot, offset: entriesStart, head: head)
        count += 1
        return entriesStart
    }

    /// Removes the slot and its entry of `entryBytes`.
    func removeSlot(_ slot: Int, entryBytes: Int) {
        droppedBytes += entryBytes
        let slots = base + slotsStart
        (slots + slot * Self.slotBytes).copyMemory(
            from: slots + (slot + 1) * Self.slotBytes,
            byteCount: (count - slot - 1) * Self.slotBytes)
        count -= 1
    }

    // MARK: free space

    /// The space between slots and entries.
    var gapBytes: Int { entriesStart - slotsEnd }
    var slotsEnd: Int { slotsStart + count * Self.slotBytes }
    var freeBytes: Int { gapBytes + droppedBytes }
    var usedBytes: Int { Self.capacity - freeBytes }
}

// MARK: branches

extension IndexNode {
    private static let keyOffset = 12
    /// The value of the length field that marks an external key. Such an entry has the address and
    /// the length of the key's allocation in place of the key.
    private static let externalKey = UInt32.max
    private static let externalKeyBytes = 16

    func key(_ slot: Int) -> UnsafeRawBufferPointer {
        let start = base + offset(slot)
        let length = start.loadUnaligned(as: UInt32.self)
        if length != Self.externalKey {
            return UnsafeRawBufferPointer(start: start + Self.keyOffset, count: Int(length))
        }
        return UnsafeRawBufferPointer(
            start: start.loadUnaligned(
                fromByteOffset: Self.keyOffset, as: UnsafeMutableRawPointer.self),
            count: start.loadUnaligned(fromByteOffset: Self.keyOffset + 8, as: Int.self))
    }

    func child(_ slot: Int) -> IndexNode {
        IndexNode(
            base: base.loadUnaligned(
                fromByteOffset: offset(slot) + 4, as: UnsafeMutableRawPointer.self))
    }

    /// Returns the slot of the child that may contain `key`, which must be in the range of this
    /// branch.
    func childSlot(for key: UnsafeRawBufferPointer) -> Int {
        let (slot, isFound) = search(head(of: key)) { KeyOrder.compare(self.key($0), key) }
        return isFound ? slot : slot - 1
    }

    static func branchEntryBytes(keyBytes: Int) -> Int {
        keyOffset + (keyBytes > inlineKeyBytesMax ? externalKeyBytes : keyBytes)
    }

    private func branchEntryBytes(_ slot: Int) -> Int {
        Self.branchEntryBytes(keyBytes: key(slot).count)
    }

    func hasRoom(forChildWithKeyOf keyBytes: Int) -> Bool {
        freeBytes >= Self.branchEntryBytes(keyBytes: keyBytes) + Self.slotBytes
    }

    /// Inserts a child with the separator `key`. The branch must have room for it.
    func insertChild(_ child: IndexNode, key: UnsafeRawBufferPointer, at slot: Int) {
        precondition(!isLeaf)
        let size = Self.branchEntryBytes(keyBytes: key.count)
        if gapBytes < size + Self.slotBytes { closeGaps() }
        let start = base + insertSlot(slot, head: head(of: key), entryBytes: size)
        start.storeBytes(of: child.base, toByteOffset: 4, as: UnsafeMutableRawPointer.self)
        let isExternal = key.count > Self.inlineKeyBytesMax
        start.storeBytes(of: isExternal ? Self.externalKey : UInt32(key.count), as: UInt32.self)
        guard let address = key.baseAddress else { return }
        if isExternal {
            let block = UnsafeMutableRawPointer.allocate(byteCount: key.count, alignment: 1)
            block.copyMemory(from: address, byteCount: key.count)
            start.storeBytes(
                of: block, toByteOffset: Self.keyOffset, as: UnsafeMutableRawPointer.self)
            start.storeBytes(of: key.count, toByteOffset: Self.keyOffset + 8, as: Int.self)
        } else {
            (start + Self.keyOffset).copyMemory(from: address, byteCount: key.count)
        }
    }

    /// Removes the slot, but does not free the child.
    func removeChild(_ slot: Int) {
        let size = branchEntryBytes(slot)
        freeKey(slot)
        removeSlot(slot, entryBytes: size)
    }

    /// Frees an external key. The caller must then remove or overwrite the entry.
    func freeKey(_ slot: Int) {
        let key = key(slot)
        if key.count > Self.inlineKeyBytesMax { key.deallocate() }
    }

    /// Moves the entries together to reclaim the space of removed ones.
    private func closeGaps() {
        withUnsafeTemporaryAllocation(byteCount: Self.byteCount, alignment: 16) { copy in
            copy.baseAddress!.copyMemory(from: base, byteCount: Self.byteCount)
            // Reads from the copy, because the block is overwritten.
            let old = IndexNode(base: copy.baseAddress!)
            var position = Self.byteCount
            for slot in 0..<old.count {
                let size = old.branchEntryBytes(slot)
                position -= size
                (base + position).copyMemory(from: old.base + old.offset(slot), byteCount: size)
                setSlot(slot, offset: position, head: old.slotWord(slot) >> 16)
            }
            entriesStart = position
            droppedBytes = 0
        }
    }

    /// Moves the children from `first` on to the end of `other`.
    func moveChildren(from first: Int, to other: IndexNode) {
        for slot in first..<count {
            let key = other.count == 0 ? UnsafeRawBufferPointer(start: nil, count: 0) : key(slot)
            other.insertChild(child(slot), key: key, at: other.count)
        }
        for slot in stride(from: count - 1, through: first, by: -1) { removeChild(slot) }
    }

    /// The slot that divides the entries into halves of similar size; each half has at least one
    /// entry.
    var middleSlot: Int {
        var bytes = 0
        let half = usedBytes / 2
        for slot in 0..<count - 1 {
            bytes += branchEntryBytes(slot) + Self.slotBytes
            if bytes >= half { return slot + 1 }
        }
        return count - 1
    }

    func setPrefixLength(_ length: Int) {
        if length == prefixLength { return }
        base.storeBytes(of: UInt32(length), toByteOffset: 32, as: UInt32.self)
        for slot in 0..<count { setSlot(slot, offset: offset(slot), head: head(of: key(slot))) }
    }

    /// Lengthens the prefixes of the children from `first` through `last`, as far as the separators
    /// in this branch allow. The first and the last child of a branch have only one separator here,
    /// so they get only this branch's prefix length. Leaves are skipped, because they choose their
    /// own prefix.
    func improvePrefixes(first: Int, last: Int) {
        if level == 1 { return }
        for slot in max(first, 0)...min(last, count - 1) {
            let isInner = slot > 0 && slot + 1 < count
            let length = isInner ? KeyOrder.common(key(slot), key(slot + 1)) : prefixLength
            child(slot).setPrefixLength(max(length, child(slot).prefixLength))
        }
    }

    /// Returns the sum of the children's summaries.
    func computeSummary() -> IndexSummary {
        var sum = IndexSummary()
        for slot in 0..<count { sum.add(child(slot).summary) }
        return sum
    }
}

extension IndexSummary {
    mutating func add(_ other: IndexSummary) {
        live += other.live
        compactable += other.compactable
        maxMain = max(maxMain, other.maxMain)
    }
}

extension KeyOrder {
    /// Length of the longest common prefix.
    static func common(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Int {
        let end = min(left.count, right.count)
        var position = 0
        while position < end, left[position] == right[position] { position += 1 }
        return position
    }
}
