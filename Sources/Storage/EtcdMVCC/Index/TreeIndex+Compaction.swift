//  Compaction: removes revisions that no read needs, and keys without revisions.

import RuntimeCore

extension TreeIndex {
    /// The result of compacting one leaf.
    private enum Progress {
        /// The subtree has nothing to remove, from the starting key on.
        case nothing
        /// A leaf was compacted; continue at this key. `nil` means to continue after this subtree.
        case upTo([UInt8]?)
    }

    /// Compacts the next leaf, at or after `position`, that may have something to remove. Removes
    /// up to `limit` revisions that no read at `main` or later needs, and appends them to
    /// `removed`.
    ///
    /// Each key keeps all revisions after `main`. It also keeps its newest revision as of `main`,
    /// unless that is a deletion older than `main`. A key that was deleted at `main` leaves the
    /// index, but its tombstone is not in `removed`: watchers that start at `main` need the record.
    /// - Returns: whether all keys are done. Otherwise `position` is set to the key to continue
    ///   with.
    mutating func compactNext(
        at main: Int64, from position: inout Bytes, limit: Int,
        into removed: inout [RevisionKey]
    ) -> Bool {
        liveChange = 0
        compactableChange = 0
        let most = removed.count + limit
        let progress = position.withUnsafeBytes {
            compact(root, from: $0, at: main, until: most, into: &removed)
        }
        while !root.isLeaf, root.count == 1 {
            let old = root
            root = old.child(0)
            release(old)
        }
        guard case .upTo(let next?) = progress else { return true }
        position = Bytes(next)
        return false
    }

    private mutating func compact(
        _ node: IndexNode, from lower: UnsafeRawBufferPointer?, at main: Int64, until most: Int,
        into removed: inout [RevisionKey]
    ) -> Progress {
        if node.summary.compactable == 0 { return .nothing }
        if node.isLeaf {
            let leaf = IndexLeaf(node)
            let first = lower.map { leaf.search($0).slot } ?? 0
            fullLeaves -= Self.fullLeaves(below: node)
            let next = compactLeaf(leaf, from: first, at: main, until: most, into: &removed)
            updateSummary(of: node, maxMain: 0)
            fullLeaves += Self.fullLeaves(below: node)
            return .upTo(next)
        }
        let first = lower.map { node.childSlot(for: $0) } ?? 0
        for slot in first..<node.count {
            let child = node.child(slot)
            let progress = compact(
                child, from: slot == first ? lower : nil, at: main, until: most, into: &removed)
            guard case .upTo(let inside) = progress else { continue }
            let next = inside ?? (slot + 1 < node.count ? Array(node.key(slot + 1)) : nil)
            updateSummary(of: node, maxMain: 0)
            if child.usedBytes < IndexNode.capacity / 4 { merge(slot, of: node) }
            return .upTo(next)
        }
        return .nothing
    }

    /// Compacts the keys of a leaf from the slot `first` on, until `removed` has `most` elements.
    /// Returns the key to continue with, or `nil` if the leaf is done.
    private mutating func compactLeaf(
        _ leaf: IndexLeaf, from first: Int, at main: Int64, until most: Int,
        into removed: inout [RevisionKey]
    ) -> [UInt8]? {
        var slot = first
        while slot < leaf.node.count {
            if !leaf.flags(slot).isCompactable {
                slot += 1
                continue
            }
            let state = leaf.state(slot)
            let isDone = compactPast(
                of: state, leaf, slot, at: main, limit: most - removed.count, into: &removed)
            if !isDone || removed.count >= most { return leaf.key(slot) }
            if state.isTombstone, state.revision.main <= main {
                if state.revision.main < main {
                    removed.append(RevisionKey(state.revision, isTombstone: true))
                }
                compactableChange -= 1
                treeBytes -= leaf.externalBytes(slot)
                leaf.remove(slot)
            } else {
                slot += 1
            }
        }
        return nil
    }

    private mutating func compactPast(
        of state: KeyState, _ leaf: IndexLeaf, _ slot: Int, at main: Int64, limit: Int,
        into removed: inout [RevisionKey]
    ) -> Bool {
        guard state.past != KeyIndexTable.none else { return true }
        let isDone = pasts[state.past].compact(
            at: main, isReplaced: state.revision.main <= main, limit: limit, into: &removed)
        if isDone, pasts[state.past].isEmpty {
            pasts.remove(state.past)
            var rest = state
            rest.past = KeyIndexTable.none
            let isReplaced = leaf.replace(slot, state, with: rest)
            precondition(isReplaced)
            if !state.isTombstone { compactableChange -= 1 }
        }
        return isDone
    }

    // MARK: merging

    private mutating func release(_ node: IndexNode) {
        treeBytes -= IndexNode.byteCount
        node.deallocate()
    }

    /// Merges a child that has become small with an adjacent one, if one node can hold both. An
    /// empty child can always be merged, unless it is the only one.
    private mutating func merge(_ slot: Int, of branch: IndexNode) {
        if slot > 0, join(slot - 1, of: branch) { return }
        if slot + 1 < branch.count { _ = join(slot, of: branch) }
    }

    /// Moves the child after `slot` into the one at `slot`; `false` if there is no room.
    private mutating func join(_ slot: Int, of branch: IndexNode) -> Bool {
        let left = branch.child(slot)
        let right = branch.child(slot + 1)
        if left.isLeaf {
            let before = Self.fullLeaves(below: left) + Self.fullLeaves(below: right)
            guard IndexLeaf(left).join(IndexLeaf(right)) else { return false }
            left.summary = IndexLeaf(left).computeSummary()
            fullLeaves += Self.fullLeaves(below: left) - before
        } else {
            guard join(left, right, separator: branch.key(slot + 1)) else { return false }
            left.summary = left.computeSummary()
        }
        release(right)
        branch.removeChild(slot + 1)
        branch.improvePrefixes(first: slot, last: slot)
        return true
    }

    private func join(
        _ left: IndexNode, _ right: IndexNode, separator: UnsafeRawBufferPointer
    ) -> Bool {
        precondition(left.count > 0 && right.count > 0)
        // Leaves some room, so that the next insertion does not split the node again.
        let bytes =
            left.usedBytes + right.usedBytes
            + IndexNode.branchEntryBytes(keyBytes: separator.count)
        guard bytes <= IndexNode.capacity * 7 / 8 else { return false }
        // Both prefixes are prefixes of the separator between the nodes, so the shorter one is
        // common to all their keys.
        left.setPrefixLength(min(left.prefixLength, right.prefixLength))
        left.insertChild(right.child(0), key: separator, at: left.count)
        right.removeChild(0)
        right.moveChildren(from: 0, to: left)
        return true
    }
}
