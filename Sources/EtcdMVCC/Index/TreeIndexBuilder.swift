//  Builds an index from sorted keys.

import RuntimeCore

/// Fills one leaf after the other, and creates the branches at the end, so that no key needs a
/// search.
struct TreeIndexBuilder: ~Copyable {
    /// A node, and the least key that it may contain.
    private typealias Part = (node: IndexNode, separator: [UInt8])

    private var parts: [Part] = []
    /// The node of the last part.
    private var leaf: IndexLeaf?
    private var pasts = KeyIndexTable()

    init() {}

    deinit { for part in parts { TreeIndex.free(part.node) } }

    /// Adds a key, which must be above all previous ones. `past` contains its replaced revisions,
    /// oldest first.
    mutating func append(
        _ key: UnsafeRawBufferPointer, _ state: KeyState, past: [PastRevision]
    ) {
        var state = state
        state.past = KeyIndexTable.none
        if !past.isEmpty {
            state.past = pasts.make()
            for revision in past { pasts[state.past].append(revision) }
        }
        if let leaf, leaf.insert(key, state, at: leaf.node.count, isAscending: true) { return }
        let next = IndexLeaf(IndexNode.make(level: 0))
        var separator: [UInt8] = []
        if let leaf {
            leaf.node.summary = leaf.computeSummary()
            separator = leaf.withKey(leaf.node.count - 1) {
                TreeIndex.separator(between: $0, and: key)
            }
            // Each change of the prefix rewrites a leaf, and adjacent ones have similar keys.
            next.reset(prefix: key, min(leaf.node.prefixLength, key.count))
        }
        leaf = next
        let isInserted = next.insert(key, state, at: 0, isAscending: true)
        precondition(isInserted)
        parts.append((next.node, separator))
    }

    /// Returns the index. Call once.
    mutating func finish() -> TreeIndex {
        guard let last = parts.last else { return TreeIndex() }
        last.node.summary = IndexLeaf(last.node).computeSummary()
        while parts.count > 1 { parts = Self.branches(over: parts) }
        Self.improvePrefixes(below: parts[0].node)
        let index = TreeIndex(root: parts[0].node, pasts: pasts)
        parts = []
        return index
    }

    private static func branches(over children: [Part]) -> [Part] {
        var branches: [Part] = []
        for (child, separator) in children {
            if let last = branches.last?.node, last.hasRoom(forChildWithKeyOf: separator.count) {
                separator.withUnsafeBytes { last.insertChild(child, key: $0, at: last.count) }
                continue
            }
            let next = IndexNode.make(level: child.level + 1)
            next.insertChild(child, key: UnsafeRawBufferPointer(start: nil, count: 0), at: 0)
            branches.append((next, separator))
        }
        for branch in branches { branch.node.summary = branch.node.computeSummary() }
        return branches
    }

    private static func improvePrefixes(below node: IndexNode) {
        if node.level < 2 { return }
        node.improvePrefixes(first: 0, last: node.count - 1)
        for slot in 0..<node.count { improvePrefixes(below: node.child(slot)) }
    }
}
