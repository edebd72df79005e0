//  The index of all keys in order: a B-tree from keys to the revisions of their records. Reads:
//  TreeIndex+Reads.swift. Compaction: TreeIndex+Compaction.swift.

import RuntimeCore

/// The key index: an ordered map in memory from keys to their stored revisions. It is not
/// thread-safe; `StoreReader` guards it with a lock.
///
/// It contains every record of the bucket `key`, including deletions, so that a compaction finds
/// all records to delete. The only exception is in `MVCCStore.Compaction.earlier`.
///
/// The newest revision of a key is in a leaf, together with the key.
/// Older revisions are in a `KeyIndex`. A key of 32 bytes without older revisions takes 15 to 55
/// bytes, depending on how much it has in common with its neighbors.
///
/// It is `Sendable` although it holds pointers: it cannot be copied and no node belongs to two
/// trees, so the owner of the tree has exclusive access to its nodes. Readers share the lock, so
/// only `mutating` methods and their helpers may write to a node.
struct TreeIndex: ~Copyable, @unchecked Sendable {
    var root: IndexNode
    var pasts: KeyIndexTable
    /// The memory of the nodes and of the long keys outside them.
    var treeBytes: Int
    /// The number of leaves that may split when their keys are deleted.
    var fullLeaves: Int
    /// The changes that the current operation makes to the summaries of all nodes on its path.
    var liveChange = 0
    var compactableChange = 0
    /// Leaf and slot of the last inserted key, to detect insertions in ascending order.
    private var newestLeaf: UnsafeMutableRawPointer?
    private var newestSlot = 0
    private var isAscending = false

    init(root: IndexNode = IndexNode.make(level: 0), pasts: KeyIndexTable = KeyIndexTable()) {
        self.root = root
        self.pasts = pasts
        treeBytes = Self.bytes(below: root)
        fullLeaves = Self.fullLeaves(below: root)
    }

    deinit { Self.free(root) }

    /// The number of keys that exist now, which excludes deleted keys.
    var keyCount: Int { root.summary.live }

    /// About how much memory the index takes once all keys are deleted, but not yet compacted.
    ///
    /// A deletion adds a revision, so the index is largest just before it can shrink. Each key then
    /// needs a `KeyIndex`, and a longer entry, for which a full leaf splits. Short keys need more
    /// room for their events, in watch responses and in the rounds of the compaction.
    var memoryBytes: Int {
        // A split adds a leaf, and a separator in a branch.
        let splitBytes = IndexNode.byteCount + IndexNode.byteCount / 4
        let eventBytes = 48
        return treeBytes + pasts.memoryBytes + max(fullLeaves * splitBytes, keyCount * eventBytes)
            + max(0, keyCount - pasts.freeSlots) * KeyIndexTable.slotBytes
    }

    static func fullLeaves(below node: IndexNode) -> Int {
        if node.isLeaf { return IndexLeaf(node).lacksRoomForDeletions ? 1 : 0 }
        return (0..<node.count).reduce(0) { $0 + fullLeaves(below: node.child($1)) }
    }

    static func bytes(below node: IndexNode) -> Int {
        (0..<node.count).reduce(IndexNode.byteCount) { sum, slot in
            guard node.isLeaf else { return sum + bytes(below: node.child(slot)) }
            return sum + IndexLeaf(node).externalBytes(slot)
        }
    }

    private mutating func makeNode(level: Int) -> IndexNode {
        treeBytes += IndexNode.byteCount
        return IndexNode.make(level: level)
    }

    /// The state that a put replaced, and the new create revision and version.
    struct Written: Equatable {
        /// The state before the put; `nil` if the key did not exist.
        var previous: KeyState?
        var createRevision: Int64
        var version: Int64
    }

    /// The right half of a split node, and the least key that it may contain.
    struct Split {
        let node: IndexNode
        let separator: [UInt8]
    }

    // MARK: writing

    /// Adds a put at `revision`, which must be newer than all revisions of the key.
    mutating func put(_ key: UnsafeRawBufferPointer, at revision: Revision, lease: Int64)
        -> Written
    {
        var written = Written(previous: nil, createRevision: revision.main, version: 1)
        write(key) { before in
            if let before, !before.isTombstone {
                written.previous = before
                written.createRevision = before.createRevision
                written.version = before.version + 1
            }
            return KeyState(
                revision: revision, createRevision: written.createRevision,
                version: written.version, lease: lease)
        }
        return written
    }

    /// Adds a deletion at `revision`, which must be newer than all revisions of the key.
    mutating func delete(_ key: UnsafeRawBufferPointer, at revision: Revision) {
        write(key) { _ in KeyState(revision: revision, isTombstone: true) }
    }

    /// Adds a record that was read from the database. Records must be added in the order of their
    /// revisions.
    mutating func restore(_ key: UnsafeRawBufferPointer, _ state: KeyState) {
        write(key) { _ in state }
    }

    /// Sets the newest state of `key` to the result of `change`, which receives the previous state.
    private mutating func write(
        _ key: UnsafeRawBufferPointer, _ change: (KeyState?) -> KeyState
    ) {
        liveChange = 0
        compactableChange = 0
        guard let split = write(key, in: root, change) else { return }
        let grown = makeNode(level: root.level + 1)
        grown.insertChild(root, key: UnsafeRawBufferPointer(start: nil, count: 0), at: 0)
        split.separator.withUnsafeBytes { grown.insertChild(split.node, key: $0, at: 1) }
        grown.summary = grown.computeSummary()
        root = grown
    }

    private mutating func write(
        _ key: UnsafeRawBufferPointer, in node: IndexNode, _ change: (KeyState?) -> KeyState
    ) -> Split? {
        if node.isLeaf {
            fullLeaves -= Self.fullLeaves(below: node)
            let split = writeLeaf(key, in: node, change)
            fullLeaves += Self.fullLeaves(below: node)
            if let split { fullLeaves += Self.fullLeaves(below: split.node) }
            return split
        }
        let slot = node.childSlot(for: key)
        let split = write(key, in: node.child(slot), change)
        guard let split else {
            let main = node.child(slot).summary.maxMain
            updateSummary(of: node, maxMain: main)
            return nil
        }
        return insertChild(split, at: slot + 1, of: node)
    }

    func updateSummary(of node: IndexNode, maxMain: Int64) {
        var summary = node.summary
        summary.live += liveChange
        summary.compactable += compactableChange
        summary.maxMain = max(summary.maxMain, maxMain)
        node.summary = summary
    }

    private mutating func writeLeaf(
        _ key: UnsafeRawBufferPointer, in node: IndexNode, _ change: (KeyState?) -> KeyState
    ) -> Split? {
        let leaf = IndexLeaf(node)
        let (slot, isFound) = leaf.search(key)
        var state: KeyState
        if isFound {
            let before = leaf.state(slot)
            state = change(before)
            precondition(before.revision < state.revision)
            state.past = before.past == KeyIndexTable.none ? pasts.make() : before.past
            pasts[state.past].append(
                PastRevision(
                    main: before.revision.main, sub: UInt32(before.revision.sub),
                    isTombstone: before.isTombstone))
            liveChange = (state.isTombstone ? 0 : 1) - (before.isTombstone ? 0 : 1)
            compactableChange = before.isCompactable ? 0 : 1
            if leaf.replace(slot, before, with: state) {
                updateSummary(of: node, maxMain: state.revision.main)
                return nil
            }
            leaf.remove(slot)
            isAscending = false
        } else {
            state = change(nil)
            treeBytes += IndexLeaf.externalBytes(ofKeyWith: key.count)
            liveChange = state.isTombstone ? 0 : 1
            compactableChange = state.isTombstone ? 1 : 0
            isAscending =
                newestLeaf == node.base && slot == newestSlot + 1 && slot == node.count
            newestLeaf = node.base
            newestSlot = slot
        }
        guard leaf.insert(key, state, at: slot, isAscending: isAscending) else {
            return splitLeaf(leaf, toInsert: state, key, at: slot)
        }
        updateSummary(of: node, maxMain: state.revision.main)
        return nil
    }

    // MARK: splitting

    private mutating func splitLeaf(
        _ leaf: IndexLeaf, toInsert state: KeyState, _ key: UnsafeRawBufferPointer, at slot: Int
    ) -> Split {
        let right = IndexLeaf(makeNode(level: 0))
        let separator: [UInt8]
        if isAscending || !leaf.hasPrefix(key) {
            // Give the new key a leaf of its own instead of splitting in the middle. For ascending
            // insertions, that avoids half-empty leaves. A key without the leaf's prefix is before
            // or after all its keys, and adding it would shorten the prefix, so that they would
            // take much more space.
            let isLast = slot > 0
            if !isLast { leaf.moveAll(to: right) }
            let alone = isLast ? right : leaf
            separator =
                isLast
                ? leaf.withKey(slot - 1) { Self.separator(between: $0, and: key) }
                : right.withKey(0) { Self.separator(between: key, and: $0) }
            let isInserted = alone.insert(key, state, at: 0, isAscending: true)
            precondition(isInserted)
            newestLeaf = alone.node.base
            newestSlot = 0
        } else {
            leaf.split(to: right)
            let middle = leaf.node.count
            separator = leaf.withKey(middle - 1) { last in
                right.withKey(0) { Self.separator(between: last, and: $0) }
            }
            let goesLeft = separator.withUnsafeBytes { KeyOrder.compare(key, $0) < 0 }
            let isInserted = (goesLeft ? leaf : right).insert(
                key, state, at: goesLeft ? slot : slot - middle, isAscending: false)
            precondition(isInserted)
            newestLeaf = nil
        }
        leaf.node.summary = leaf.computeSummary()
        right.node.summary = right.computeSummary()
        return Split(node: right.node, separator: separator)
    }

    /// The shortest key above `left` that is not above `right`.
    static func separator(
        between left: UnsafeRawBufferPointer, and right: UnsafeRawBufferPointer
    ) -> [UInt8] {
        Array(right[...KeyOrder.common(left, right)])
    }

    /// Inserts the new right half of a child that was split into `branch` at `slot`, and updates
    /// the branch's summary. If `branch` had to be split as well, returns its right half.
    private mutating func insertChild(_ split: Split, at slot: Int, of branch: IndexNode) -> Split?
    {
        if branch.hasRoom(forChildWithKeyOf: split.separator.count) {
            split.separator.withUnsafeBytes {
                branch.insertChild(split.node, key: $0, at: slot)
            }
            branch.improvePrefixes(first: slot - 1, last: slot)
            let maxMain = max(
                branch.child(slot - 1).summary.maxMain, split.node.summary.maxMain)
            updateSummary(of: branch, maxMain: maxMain)
            return nil
        }
        let right = makeNode(level: branch.level)
        right.setPrefixLength(branch.prefixLength)
        let middle = branch.middleSlot
        let separator = Array(branch.key(middle))
        branch.moveChildren(from: middle, to: right)
        let (half, position) = slot <= middle ? (branch, slot) : (right, slot - middle)
        split.separator.withUnsafeBytes {
            half.insertChild(split.node, key: $0, at: position)
        }
        half.improvePrefixes(first: position - 1, last: position)
        branch.summary = branch.computeSummary()
        right.summary = right.computeSummary()
        return Split(node: right, separator: separator)
    }

    // MARK: freeing

    static func free(_ node: IndexNode) {
        for slot in 0..<node.count {
            if node.isLeaf {
                IndexLeaf(node).freeKey(slot)
            } else {
                free(node.child(slot))
                node.freeKey(slot)
            }
        }
        node.deallocate()
    }
}
