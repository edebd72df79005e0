//  Builds an index from sorted leaves.

import RuntimeCore

/// Builds a `TreeIndex` from complete leaves in key order. It creates the branches at the end, so
/// that no key needs a search.
struct TreeIndexBuilder: ~Copyable {
    /// A node, and the least key that it may contain.
    private typealias Part = (node: IndexNode, separator: [UInt8])

    private var parts: [Part] = []
    /// The replaced revisions that the leaves refer to.
    var pasts = KeyIndexTable()

    init() {}

    deinit { for part in parts { TreeIndex.free(part.node) } }

    /// Appends a leaf and takes ownership of it. If its keys are not above all previous keys,
    /// returns false, and the caller keeps the leaf.
    mutating func append(_ leaf: IndexLeaf) -> Bool {
        guard leaf.node.count > 0 else {
            leaf.node.deallocate()
            return true
        }
        var separator: [UInt8]? = []
        if let previous = parts.last?.node {
            separator = IndexLeaf(previous).withKey(previous.count - 1) { last in
                leaf.withKey(0) { first -> [UInt8]? in
                    guard KeyOrder.compare(last, first) < 0 else { return nil }
                    return TreeIndex.separator(between: last, and: first)
                }
            }
        }
        guard let separator else { return false }
        parts.append((leaf.node, separator))
        return true
    }

    /// Returns the index. Call once.
    mutating func finish() -> TreeIndex {
        if parts.isEmpty { return TreeIndex() }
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
