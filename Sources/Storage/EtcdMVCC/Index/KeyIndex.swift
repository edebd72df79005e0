//  The replaced revisions of one key that are still stored.

/// A revision of a key that a newer one replaced.
struct PastRevision: Equatable {
    var main: Int64
    var sub: UInt32
    /// Whether the key was deleted at this revision.
    var isTombstone: Bool

    var revision: Revision { Revision(main: main, sub: Int64(sub)) }
    var key: RevisionKey { RevisionKey(revision, isTombstone: isTombstone) }
}

/// The older revisions of one key, which newer ones have replaced.
///
/// The key's newest revision is not here, but in its entry in the `TreeIndex`. Deletions
/// (tombstones) are elements of the list. So etcd's generations, the lifetimes of a key between two
/// deletions, need no structure of their own.
struct KeyIndex {
    /// All revisions of the list except the last. For most keys it is empty, and needs no
    /// allocation.
    private var older = PackedRevisions()
    private var newest: PastRevision?

    var isEmpty: Bool { newest == nil }

    /// The memory of the list outside its table. The packed bytes count four times: their array
    /// grows by doubling, and a save of the index encodes them with twice their size.
    var memoryBytes: Int { older.isEmpty ? 0 : 48 + 4 * older.bytes.count }

    /// The number of revisions in the list. Computing it takes linear time.
    var count: Int {
        var count = 0
        forEach { _ in count += 1 }
        return count
    }

    /// Calls `body` with all revisions, oldest first.
    func forEach(_ body: (PastRevision) -> Void) {
        older.forEach(body)
        if let newest { body(newest) }
    }

    mutating func append(_ revision: PastRevision) {
        if let newest {
            precondition(newest.revision < revision.revision)
            older.append(newest)
        }
        newest = revision
    }

    /// The newest revision with a main revision of at most `main`.
    func newest(at main: Int64) -> PastRevision? {
        if let newest, newest.main <= main { return newest }
        return older.newest(at: main)
    }

    /// Removes up to `limit` revisions that no read at `main` or later needs, oldest first, and
    /// appends them to `removed`.
    ///
    /// Reads never need a tombstone, but a tombstone exactly at `main` stays, because watchers that
    /// start there must receive the deletion.
    ///
    /// - Parameter isReplaced: whether the key's newest revision, which follows this list, is at
    ///   most `main`. Reads then need nothing from the list.
    /// - Returns: whether everything removable has been removed.
    mutating func compact(
        at main: Int64, isReplaced: Bool, limit: Int, into removed: inout [RevisionKey]
    ) -> Bool {
        var kept = isReplaced ? nil : newest(at: main)
        if let last = kept, last.isTombstone, last.main < main { kept = nil }
        var left = limit
        while let oldest = older.first ?? newest, oldest.main <= main, oldest != kept {
            guard left > 0 else { return false }
            left -= 1
            removed.append(oldest.key)
            if older.isEmpty { newest = nil } else { older.removeFirst() }
        }
        return true
    }
}

/// A table with the `KeyIndex` of each key that has older revisions. Each is identified by a 32-bit
/// number, which the key's entry in the tree stores.
struct KeyIndexTable {
    /// The number that stands for "no older revisions".
    static let none: UInt32 = 0

    /// The memory of one `KeyIndex` in the table.
    static let slotBytes = MemoryLayout<KeyIndex>.stride
    private static let blockSlots = 1_024

    /// The table in blocks, so that it is not copied when it grows.
    private var blocks: [ContiguousArray<KeyIndex>] = [[KeyIndex()]]
    private var count = 1
    private var free: [UInt32] = []
    private var listBytes = 0

    var memoryBytes: Int { count * Self.slotBytes + free.capacity * 4 + listBytes }
    /// The number of keys that can get a `KeyIndex` before the table grows.
    var freeSlots: Int { free.count }

    mutating func make() -> UInt32 {
        if let number = free.popLast() { return number }
        precondition(count < UInt32.max)
        if count.isMultiple(of: Self.blockSlots) { blocks.append([]) }
        blocks[blocks.count - 1].append(KeyIndex())
        count += 1
        return UInt32(count - 1)
    }

    mutating func remove(_ number: UInt32) {
        self[number] = KeyIndex()
        free.append(number)
        // Releases the memory after a compaction of everything.
        if free.count == count - 1 { self = KeyIndexTable() }
    }

    subscript(_ number: UInt32) -> KeyIndex {
        _read { yield blocks[Int(number) / Self.blockSlots][Int(number) % Self.blockSlots] }
        _modify {
            let (block, slot) = Int(number).quotientAndRemainder(dividingBy: Self.blockSlots)
            listBytes -= blocks[block][slot].memoryBytes
            yield &blocks[block][slot]
            listBytes += blocks[block][slot].memoryBytes
        }
    }
}
