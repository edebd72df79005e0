//  A leaf of the key index: keys without what they have in common, and their packed states.

import RuntimeCore

/// A handle to a leaf of the key index. A key is stored in three parts: the prefix that all keys of
/// the leaf share, the head (the next six bytes) in its slot, and the rest in its entry.
///
/// An entry begins with two bytes. The low ten bits are the length of the key after the prefix, and
/// the high bits are the `StateFlags`. Then come the rest of the key, and the packed state. A key
/// longer than `IndexNode.inlineKeyBytesMax` is external: it is in a separate allocation that
/// begins with its length, and the entry has the address of that allocation.
///
/// Leaves are saved to a file as they are, so a change of this layout needs a new `IndexFile.mark`.
struct IndexLeaf {
    /// The maximum length of the stored prefix, even if the keys have more in common.
    static let prefixBytesMax = 248
    /// The space that remains for changes when a leaf is rewritten.
    private static let slackBytes = IndexNode.capacity / 16
    private static let lengthBits: UInt16 = 10
    /// The value of the length field that marks an external key.
    private static let external = 1 << Int(lengthBits) - 1

    let node: IndexNode

    init(_ node: IndexNode) { self.node = node }

    // MARK: keys

    private var prefix: UnsafeMutableRawPointer { node.base + IndexNode.headerBytes }

    private func start(_ slot: Int) -> UnsafeMutableRawPointer { node.base + node.offset(slot) }

    private func word(_ slot: Int) -> UInt16 { start(slot).loadUnaligned(as: UInt16.self) }

    /// Returns the length of the key after the prefix, or `external`, from an entry's first word.
    private func suffixLength(_ word: UInt16) -> Int {
        Int(word & (1 << Self.lengthBits - 1))
    }

    /// Returns the number of bytes that an entry uses for a key with this length after the prefix.
    private static func storedKeyBytes(_ suffixLength: Int) -> Int {
        suffixLength == external ? 8 : max(0, suffixLength - IndexNode.headBytes)
    }

    /// Returns whether the key is stored in a separate allocation.
    func isExternal(_ slot: Int) -> Bool { suffixLength(word(slot)) == Self.external }

    /// Returns the memory of a key outside its leaf, which is 0 unless the key is external.
    func externalBytes(_ slot: Int) -> Int {
        isExternal(slot) ? Self.externalBytes(ofKeyWith: keyLength(slot)) : 0
    }

    static func externalBytes(ofKeyWith length: Int) -> Int {
        length > IndexNode.inlineKeyBytesMax ? MemoryShares.allocatedBytes(for: length) : 0
    }

    private func externalKey(_ slot: Int) -> UnsafeRawBufferPointer {
        let block = (start(slot) + 2).loadUnaligned(as: UnsafeMutableRawPointer.self)
        return UnsafeRawBufferPointer(start: block + 8, count: block.load(as: Int.self))
    }

    /// Returns the bytes of the key after its head, and the length of the key after the prefix.
    private func rest(_ slot: Int) -> (bytes: UnsafeRawBufferPointer, suffixLength: Int) {
        let length = suffixLength(word(slot))
        if length == Self.external {
            let key = externalKey(slot)
            let omitted = node.prefixLength + IndexNode.headBytes
            return (
                UnsafeRawBufferPointer(rebasing: key[omitted...]), key.count - node.prefixLength
            )
        }
        return (
            UnsafeRawBufferPointer(start: start(slot) + 2, count: Self.storedKeyBytes(length)),
            length
        )
    }

    func keyLength(_ slot: Int) -> Int { node.prefixLength + rest(slot).suffixLength }

    /// Calls `body` with the key, valid only during the call.
    func withKey<Result>(_ slot: Int, _ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        let (rest, suffixLength) = rest(slot)
        let prefixLength = node.prefixLength
        let count = prefixLength + suffixLength
        if count > IndexNode.inlineKeyBytesMax { return body(externalKey(slot)) }
        // The head is written as eight bytes.
        let space = IndexNode.inlineKeyBytesMax + 8
        return withUnsafeTemporaryAllocation(byteCount: space, alignment: 8) { buffer in
            let key = buffer.baseAddress!
            key.copyMemory(from: prefix, byteCount: prefixLength)
            (key + prefixLength).storeBytes(
                of: (node.slotWord(slot) & ~0xFFFF).bigEndian, as: UInt64.self)
            if rest.count > 0, let address = rest.baseAddress {
                (key + prefixLength + IndexNode.headBytes).copyMemory(
                    from: address, byteCount: rest.count)
            }
            return body(UnsafeRawBufferPointer(start: key, count: count))
        }
    }

    func key(_ slot: Int) -> [UInt8] { withKey(slot) { Array($0) } }

    /// Compares the start of `key` with the leaf's prefix. Returns 0 if `key` has that prefix.
    private func comparePrefix(_ key: UnsafeRawBufferPointer) -> Int {
        let length = node.prefixLength
        if length == 0 { return 0 }
        guard let address = key.baseAddress else { return -1 }
        return KeyOrder.compare(address, min(key.count, length), prefix, length)
    }

    func hasPrefix(_ key: UnsafeRawBufferPointer) -> Bool { comparePrefix(key) == 0 }

    /// Returns the first slot whose key is not below `key`, and whether it is equal.
    func search(_ key: UnsafeRawBufferPointer) -> (slot: Int, isFound: Bool) {
        let order = comparePrefix(key)
        if order != 0 { return (order < 0 ? 0 : node.count, false) }
        let suffixLength = key.count - node.prefixLength
        let headEnd = min(key.count, node.prefixLength + IndexNode.headBytes)
        let wanted = UnsafeRawBufferPointer(rebasing: key[headEnd...])
        return node.search(node.head(of: key)) { slot in
            let (rest, length) = rest(slot)
            let order = KeyOrder.compare(rest, wanted)
            // The head of a short key is padded with zeros, so two keys may differ only in their
            // length.
            return order != 0 ? order : length - suffixLength
        }
    }

    // MARK: states

    func flags(_ slot: Int) -> StateFlags {
        StateFlags(rawValue: word(slot) >> Self.lengthBits)
    }

    private func packedState(_ slot: Int) -> UnsafeMutableRawPointer {
        start(slot) + 2 + Self.storedKeyBytes(suffixLength(word(slot)))
    }

    func state(_ slot: Int) -> KeyState { KeyState(packed: packedState(slot), flags(slot)) }

    /// The key's newest main revision.
    func main(_ slot: Int) -> Int64 {
        var position = UnsafeRawPointer(packedState(slot))
        return Int64(bitPattern: Varint.read(&position))
    }

    private func entryBytes(_ slot: Int) -> Int {
        2 + Self.storedKeyBytes(suffixLength(word(slot))) + state(slot).packedBytes
    }

    /// Replaces the state of the key in `slot`. `before` must be its current state. Returns false,
    /// and changes nothing, if there is no room.
    func replace(_ slot: Int, _ before: KeyState, with state: KeyState) -> Bool {
        let word = word(slot)
        let keyBytes = 2 + Self.storedKeyBytes(suffixLength(word))
        let old = before.packedBytes
        let new = state.packedBytes
        if new > old {
            guard node.gapBytes >= keyBytes + new else { return false }
            let offset = node.entriesStart - keyBytes - new
            (node.base + offset).copyMemory(from: start(slot), byteCount: keyBytes)
            node.setSlot(slot, offset: offset, head: node.slotWord(slot) >> 16)
            node.entriesStart = offset
            node.droppedBytes += keyBytes + old
        } else {
            node.droppedBytes += old - new
        }
        let length = word & (1 << Self.lengthBits - 1)
        start(slot).storeBytes(
            of: state.flags.rawValue << Self.lengthBits | length, as: UInt16.self)
        state.pack(to: packedState(slot))
        return true
    }

    /// Whether the leaf may split if all its keys are deleted. A tombstone's entry is up to ten
    /// bytes longer: it has a sub revision and the number of a `KeyIndex`.
    var lacksRoomForDeletions: Bool {
        let live = node.summary.live
        return live > 0 && node.freeBytes < 10 * live + Self.slackBytes
    }

    // MARK: inserting

    /// Inserts a key. Returns false, and changes nothing, if the leaf should be split instead.
    ///
    /// - Parameter isAscending: whether the next keys are expected after this one. Then the leaf is
    ///   filled completely; otherwise some space remains for changes.
    func insert(
        _ key: UnsafeRawBufferPointer, _ state: KeyState, at slot: Int, isAscending: Bool
    ) -> Bool {
        let isExternal = key.count > IndexNode.inlineKeyBytesMax
        var suffixLength = isExternal ? Self.external : key.count - node.prefixLength
        let stateBytes = state.packedBytes
        let size = 2 + Self.storedKeyBytes(suffixLength) + stateBytes
        if comparePrefix(key) != 0 || node.gapBytes < size + IndexNode.slotBytes {
            let slack = isAscending || node.count < 8 ? 0 : Self.slackBytes
            guard makeRoom(for: key, stateBytes: stateBytes, slack: slack) else { return false }
            if !isExternal { suffixLength = key.count - node.prefixLength }
        }
        let keyBytes = Self.storedKeyBytes(suffixLength)
        let start =
            node.base
            + node.insertSlot(
                slot, head: node.head(of: key), entryBytes: 2 + keyBytes + stateBytes)
        start.storeBytes(
            of: state.flags.rawValue << Self.lengthBits | UInt16(suffixLength), as: UInt16.self)
        if isExternal {
            storeExternal(key, at: slot)
        } else if keyBytes > 0, let address = key.baseAddress {
            (start + 2).copyMemory(
                from: address + node.prefixLength + IndexNode.headBytes, byteCount: keyBytes)
        }
        state.pack(to: start + 2 + keyBytes)
        return true
    }

    /// Copies a long key to a separate allocation, and stores its address in the entry. Does not
    /// free an allocation that the entry had before.
    func storeExternal(_ key: UnsafeRawBufferPointer, at slot: Int) {
        let block = UnsafeMutableRawPointer.allocate(byteCount: 8 + key.count, alignment: 8)
        block.storeBytes(of: key.count, as: Int.self)
        (block + 8).copyMemory(from: key.baseAddress!, byteCount: key.count)
        (start(slot) + 2).storeBytes(of: block, as: UnsafeMutableRawPointer.self)
    }

    /// Removes a key.
    func remove(_ slot: Int) {
        let size = entryBytes(slot)
        freeKey(slot)
        node.removeSlot(slot, entryBytes: size)
    }

    func freeKey(_ slot: Int) {
        guard isExternal(slot) else { return }
        (start(slot) + 2).loadUnaligned(as: UnsafeMutableRawPointer.self).deallocate()
    }

    // MARK: moving

    /// Returns the length of the prefix that the keys in the slots `first` through `last` share
    /// with `key`.
    private func commonPrefix(_ first: Int, _ last: Int, with key: UnsafeRawBufferPointer) -> Int {
        let length = withKey(first) { KeyOrder.common($0, key) }
        return min(length, withKey(last) { KeyOrder.common($0, key) }, Self.prefixBytesMax)
    }

    /// The bytes that entries and slots would take with a prefix of another length.
    private func usedBytes(withPrefixOf length: Int) -> Int {
        var bytes = Self.capacity(withPrefixOf: node.prefixLength) - node.freeBytes
        if length == node.prefixLength { return bytes }
        for slot in 0..<node.count {
            let suffix = suffixLength(word(slot))
            if suffix == Self.external { continue }
            bytes +=
                Self.storedKeyBytes(suffix + node.prefixLength - length)
                - Self.storedKeyBytes(suffix)
        }
        return bytes
    }

    private static func capacity(withPrefixOf length: Int) -> Int {
        IndexNode.capacity - (length + 7) / 8 * 8
    }

    /// Rewrites the leaf with the longest prefix that its keys and `key` share. Returns false, and
    /// changes nothing, if `key` and `slack` more bytes would not fit.
    private func makeRoom(for key: UnsafeRawBufferPointer, stateBytes: Int, slack: Int) -> Bool {
        let count = node.count
        let length =
            count == 0
            ? min(key.count, Self.prefixBytesMax) : commonPrefix(0, count - 1, with: key)
        let keyBytes =
            key.count > IndexNode.inlineKeyBytesMax
            ? 8 : Self.storedKeyBytes(key.count - length)
        let wanted = IndexNode.slotBytes + 2 + keyBytes + stateBytes + slack
        guard usedBytes(withPrefixOf: length) + wanted <= Self.capacity(withPrefixOf: length)
        else { return false }
        withCopy { $0.moveEntries(0..<count, to: self, prefix: key, length) }
        return true
    }

    /// Calls `body` with a copy of this leaf, whose entries it must move to other leaves.
    private func withCopy(_ body: (IndexLeaf) -> Void) {
        withUnsafeTemporaryAllocation(byteCount: IndexNode.byteCount, alignment: 16) { copy in
            copy.baseAddress!.copyMemory(from: node.base, byteCount: IndexNode.byteCount)
            body(IndexLeaf(IndexNode(base: copy.baseAddress!)))
        }
    }

    /// Replaces the content of `other` by the entries in `range`. `other` must have room for them,
    /// and gets the first `length` bytes of `key` as its prefix.
    private func moveEntries(
        _ range: Range<Int>, to other: IndexLeaf, prefix key: UnsafeRawBufferPointer, _ length: Int
    ) {
        other.reset(prefix: key, length)
        for slot in range { append(slot, to: other) }
    }

    /// Drops all entries, and makes the first `length` bytes of `key` the prefix.
    private func reset(prefix key: UnsafeRawBufferPointer, _ length: Int) {
        let summary = node.summary
        node.reset(storedPrefixBytes: length)
        node.summary = summary
        if length > 0 { prefix.copyMemory(from: key.baseAddress!, byteCount: length) }
        // Clear the padding, because it is written to the file when the leaf is saved.
        let padding = node.slotsStart - IndexNode.headerBytes - length
        (prefix + length).initializeMemory(as: UInt8.self, repeating: 0, count: padding)
    }

    /// Appends an entry to `other`, which must have room for it.
    private func append(_ slot: Int, to other: IndexLeaf) {
        let word = word(slot)
        let isSame = node.prefixLength == other.node.prefixLength
        if isSame || suffixLength(word) == Self.external {
            let size = entryBytes(slot)
            let head = isSame ? node.slotWord(slot) >> 16 : other.node.head(of: externalKey(slot))
            let offset = other.node.insertSlot(other.node.count, head: head, entryBytes: size)
            (other.node.base + offset).copyMemory(from: start(slot), byteCount: size)
            return
        }
        let state = state(slot)
        let isInserted = withKey(slot) {
            other.insert($0, state, at: other.node.count, isAscending: true)
        }
        precondition(isInserted)
    }

    /// Moves all entries to the empty leaf `other`.
    func moveAll(to other: IndexLeaf) {
        other.node.base.copyMemory(from: node.base, byteCount: IndexNode.byteCount)
        node.reset()
    }

    /// Moves the upper half of the entries to the empty leaf `right`.
    func split(to right: IndexLeaf) {
        let middle = middleSlot
        let count = node.count
        withCopy { copy in
            for (first, end, leaf) in [(0, middle, self), (middle, count, right)] {
                copy.withKey(first) { key in
                    let length = copy.commonPrefix(first, end - 1, with: key)
                    copy.moveEntries(first..<end, to: leaf, prefix: key, length)
                }
            }
        }
    }

    /// The slot that divides the entries into halves of similar size; each half has at least one
    /// entry.
    private var middleSlot: Int {
        var bytes = 0
        let half = usedBytes(withPrefixOf: node.prefixLength) / 2
        for slot in 0..<node.count - 1 {
            bytes += entryBytes(slot) + IndexNode.slotBytes
            if bytes >= half { return slot + 1 }
        }
        return node.count - 1
    }

    /// Moves the entries of `right`, the next leaf, to this one. Returns false, and changes
    /// nothing, if they do not fit or would leave less than an eighth of the space.
    func join(_ right: IndexLeaf) -> Bool {
        if right.node.count == 0 { return true }
        let last = right.node.count - 1
        return right.withKey(last) { key in
            let length =
                node.count == 0
                ? right.commonPrefix(0, 0, with: key) : commonPrefix(0, 0, with: key)
            let bytes =
                usedBytes(withPrefixOf: length) + right.usedBytes(withPrefixOf: length)
            let capacity = Self.capacity(withPrefixOf: length)
            guard bytes <= (node.count == 0 ? capacity : capacity * 7 / 8) else { return false }
            withCopy { $0.moveEntries(0..<node.count, to: self, prefix: key, length) }
            for slot in 0...last { right.append(slot, to: self) }
            return true
        }
    }

    func computeSummary() -> IndexSummary {
        var sum = IndexSummary()
        for slot in 0..<node.count {
            let flags = flags(slot)
            sum.add(
                IndexSummary(
                    live: flags.contains(.tombstone) ? 0 : 1,
                    compactable: flags.isCompactable ? 1 : 0, maxMain: main(slot)))
        }
        return sum
    }
}

// MARK: checks of a saved leaf

extension IndexLeaf {
    /// Validates a leaf that was read from a file. Returns whether its entries are inside the leaf,
    /// do not overlap, and have valid states with main revisions up to `last`. The caller must have
    /// checked that the slots end before the entries. External keys are not accessed.
    func hasValidLayout(upTo last: Int64) -> Bool {
        guard node.prefixLength <= Self.prefixBytesMax,
            node.slotsStart == IndexNode.byteCount - Self.capacity(withPrefixOf: node.prefixLength)
        else { return false }
        // One bit for each byte of the leaf.
        var taken = [UInt64](repeating: 0, count: IndexNode.byteCount / 64)
        var bytes = node.droppedBytes
        for slot in 0..<node.count {
            guard let entry = checkedEntry(slot, upTo: last) else { return false }
            for word in entry.lowerBound / 64...(entry.upperBound - 1) / 64 {
                let part = entry.clamped(to: word * 64..<word * 64 + 64)
                let bits = (UInt64.max >> (64 - part.count)) << (part.lowerBound % 64)
                guard taken[word] & bits == 0 else { return false }
                taken[word] |= bits
            }
            bytes += entry.count
        }
        return bytes == IndexNode.byteCount - node.entriesStart
    }

    /// Returns the offsets of an entry's bytes; `nil` if it is invalid.
    private func checkedEntry(_ slot: Int, upTo last: Int64) -> Range<Int>? {
        let memory = UnsafeRawBufferPointer(start: node.base, count: IndexNode.byteCount)
        let offset = node.offset(slot)
        guard offset >= node.entriesStart, offset + 2 <= memory.count else { return nil }
        let length = suffixLength(word(slot))
        let flags = flags(slot)
        if length != Self.external {
            // The head of a short key is padded with zeros.
            let padding = (node.slotWord(slot) & ~0xFFFF) << (8 * length)
            guard node.prefixLength + length <= IndexNode.inlineKeyBytesMax, padding == 0 else {
                return nil
            }
        }
        let stateStart = offset + 2 + Self.storedKeyBytes(length)
        var end = stateStart
        for _ in 0..<(flags.contains(.first) ? 1 : 3) + (flags.contains(.sub) ? 1 : 0) {
            while end < memory.count, memory[end] >= 0x80 { end += 1 }
            end += 1
        }
        end += (flags.contains(.past) ? 4 : 0) + (flags.contains(.lease) ? 8 : 0)
        guard end <= memory.count else { return nil }
        let state = state(slot)
        guard 0 <= state.revision.main, state.revision.main <= last,
            UInt32(exactly: state.revision.sub) != nil, state.version < StoreContent.versionBound,
            state.flags == flags, state.packedBytes == end - stateStart
        else { return nil }
        return offset..<end
    }

    /// Returns whether `key` is long enough to be external, and matches the prefix and the slot's
    /// head.
    func fits(external key: UnsafeRawBufferPointer, at slot: Int) -> Bool {
        key.count > IndexNode.inlineKeyBytesMax && hasPrefix(key)
            && node.head(of: key) == node.slotWord(slot) >> 16
    }

    /// Whether the keys ascend strictly.
    var isSorted: Bool {
        (0..<node.count).dropFirst().allSatisfy { slot in
            let before = node.slotWord(slot - 1) >> 16
            let head = node.slotWord(slot) >> 16
            if before != head { return before < head }
            let left = rest(slot - 1)
            let right = rest(slot)
            let order = KeyOrder.compare(left.bytes, right.bytes)
            return order != 0 ? order < 0 : left.suffixLength < right.suffixLength
        }
    }
}
