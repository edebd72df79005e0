//  Key lookups in the index as of any revision.

import RuntimeCore

extension TreeIndex {
    /// The bounds of a traversal: `lower` is inclusive, `upper` exclusive, `nil` means unbounded.
    struct Bounds {
        var lower: UnsafeRawBufferPointer?
        var upper: UnsafeRawBufferPointer?
    }

    /// A key found by a traversal, valid until the index changes.
    struct Found {
        fileprivate let leaf: IndexLeaf
        fileprivate let slot: Int
        /// The key's newest revision as of the requested one.
        let revision: Revision
        /// Whether `revision` is the key's newest revision of all, so that `state` describes it.
        let isNewest: Bool

        /// The newest state of the key.
        var state: KeyState { leaf.state(slot) }
        var key: [UInt8] { leaf.key(slot) }

        /// Calls `body` with the key, valid only during the call.
        func withKey<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
            leaf.withKey(slot, body)
        }
    }

    /// Returns the newest state of `key`, even if that is a deletion; `nil` if the index lacks the
    /// key.
    func state(of key: UnsafeRawBufferPointer) -> KeyState? {
        let (leaf, slot, isFound) = position(of: key)
        return isFound ? leaf.state(slot) : nil
    }

    /// The key as of main revision `main`; `nil` if it did not exist.
    func find(_ key: UnsafeRawBufferPointer, at main: Int64) -> Found? {
        let (leaf, slot, isFound) = position(of: key)
        return isFound ? find(leaf, slot, at: main) : nil
    }

    private func position(of key: UnsafeRawBufferPointer)
        -> (leaf: IndexLeaf, slot: Int, isFound: Bool)
    {
        var node = root
        while !node.isLeaf { node = node.child(node.childSlot(for: key)) }
        let leaf = IndexLeaf(node)
        let (slot, isFound) = leaf.search(key)
        return (leaf, slot, isFound)
    }

    private func find(_ leaf: IndexLeaf, _ slot: Int, at main: Int64) -> Found? {
        let state = leaf.state(slot)
        if state.revision.main <= main {
            if state.isTombstone { return nil }
            return Found(leaf: leaf, slot: slot, revision: state.revision, isNewest: true)
        }
        guard state.past != KeyIndexTable.none,
            let past = pasts[state.past].newest(at: main), !past.isTombstone
        else { return nil }
        return Found(leaf: leaf, slot: slot, revision: past.revision, isNewest: false)
    }

    /// Calls `body` with every key that existed at `main`, in ascending or descending order, until
    /// it returns `false`.
    func visit(
        _ bounds: Bounds, at main: Int64, isDescending: Bool = false, _ body: (Found) -> Bool
    ) {
        _ = visit(root, bounds, at: main, isDescending, body)
    }

    private func visit(
        _ node: IndexNode, _ bounds: Bounds, at main: Int64, _ isDescending: Bool,
        _ body: (Found) -> Bool
    ) -> Bool {
        let summary = node.summary
        if summary.live == 0, summary.maxMain <= main { return true }
        if node.isLeaf {
            let leaf = IndexLeaf(node)
            let first = bounds.lower.map { leaf.search($0).slot } ?? 0
            let end = bounds.upper.map { leaf.search($0).slot } ?? node.count
            var step = 0
            while step < end - first {
                let slot = isDescending ? end - 1 - step : first + step
                if let found = find(leaf, slot, at: main), !body(found) { return false }
                step += 1
            }
            return true
        }
        let (first, last) = childSlots(of: node, bounds)
        var step = 0
        while step <= last - first {
            let slot = isDescending ? last - step : first + step
            let inner = bounds.inner(isFirst: slot == first, isLast: slot == last)
            if !visit(node.child(slot), inner, at: main, isDescending, body) { return false }
            step += 1
        }
        return true
    }

    /// Returns the leaf in which `lower` belongs, and the smallest key that the next leaf may
    /// contain (`nil` after the last leaf). That boundary between the leaves stays valid until a
    /// compaction.
    func leaf(for lower: UnsafeRawBufferPointer) -> (leaf: IndexLeaf, next: [UInt8]?) {
        var next: [UInt8]?
        var node = root
        while !node.isLeaf {
            let slot = node.childSlot(for: lower)
            if slot + 1 < node.count { next = Array(node.key(slot + 1)) }
            node = node.child(slot)
        }
        return (IndexLeaf(node), next)
    }

    /// A partial count.
    struct Count {
        var keys = 0
        /// The key to continue with; `nil` if the count is complete.
        var resume: [UInt8]?
    }

    /// Counts the keys that existed at `main`, from the lower bound on.
    ///
    /// A subtree without changes after `main` is counted from its summary, which is as fast as a
    /// lookup. In other subtrees every entry is visited, and the count stops after about `most`
    /// nodes and entries. The result then says where to resume.
    func count(_ bounds: Bounds, at main: Int64, most: Int) -> Count {
        var part = Count()
        if let lower = bounds.lower, let upper = bounds.upper,
            KeyOrder.compare(lower, upper) >= 0
        {
            return part
        }
        var left = most
        count(root, bounds, at: main, most: &left, into: &part)
        return part
    }

    private func count(
        _ node: IndexNode, _ bounds: Bounds, at main: Int64, most left: inout Int,
        into part: inout Count
    ) {
        left -= 1
        let summary = node.summary
        if summary.maxMain <= main {
            if summary.live == 0 { return }
            if bounds.lower == nil, bounds.upper == nil {
                part.keys += summary.live
                return
            }
        }
        if node.isLeaf {
            let leaf = IndexLeaf(node)
            let first = bounds.lower.map { leaf.search($0).slot } ?? 0
            let end = max(first, bounds.upper.map { leaf.search($0).slot } ?? node.count)
            for slot in first..<end where find(leaf, slot, at: main) != nil {
                part.keys += 1
            }
            left -= end - first
            return
        }
        let (first, last) = childSlots(of: node, bounds)
        for slot in first..<max(first, last + 1) {
            let inner = bounds.inner(isFirst: slot == first, isLast: slot == last)
            count(node.child(slot), inner, at: main, most: &left, into: &part)
            if left > 0 { continue }
            if part.resume == nil, slot < last { part.resume = Array(node.key(slot + 1)) }
            return
        }
    }

    private func childSlots(of node: IndexNode, _ bounds: Bounds) -> (first: Int, last: Int) {
        (
            bounds.lower.map { node.childSlot(for: $0) } ?? 0,
            bounds.upper.map { node.childSlot(for: $0) } ?? node.count - 1
        )
    }
}

extension TreeIndex.Bounds {
    /// The bounds for one of the children that a traversal visits.
    func inner(isFirst: Bool, isLast: Bool) -> TreeIndex.Bounds {
        TreeIndex.Bounds(lower: isFirst ? lower : nil, upper: isLast ? upper : nil)
    }
}

extension KeyRange {
    /// Calls `body` with the bounds of this range, which must not be a single key.
    func withBounds<Result>(_ body: (TreeIndex.Bounds) -> Result) -> Result {
        start.withUnsafeBytes { lower in
            guard case .before(let end) = end else {
                precondition(!isSingle)
                return body(TreeIndex.Bounds(lower: lower, upper: nil))
            }
            return end.withUnsafeBytes { body(TreeIndex.Bounds(lower: lower, upper: $0)) }
        }
    }
}
