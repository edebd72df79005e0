//  Finds the key ranges that contain a key.

import RuntimeCore

/// A set of distinct key ranges, each with a number that the caller assigns. Finds all ranges that
/// contain a key in O(log n + hits).
///
/// A treap: a search tree by (start, end), and a heap by random priorities. Each node also has the
/// greatest end in its subtree, which prunes the search.
struct WatchIntervalTree {
    struct Node {
        var start: Bytes
        /// The exclusive end of the range; `nil` if it has no upper bound.
        var end: Bytes?
        var value: Int32
        var priority: UInt64
        var left = none
        var right = none
        /// The greatest end in the subtree of this node.
        var farthest: Bytes?
    }

    static let none: Int32 = -1

    private(set) var nodes: [Node] = []
    private var free: [Int32] = []
    private(set) var root = none
    private var random: RandomSource

    init(random: RandomSource) { self.random = random }

    var isEmpty: Bool { root == Self.none }

    /// Adds a range, and returns the number of its node, which is valid until the range is removed.
    /// `range` must not be a single key, and must not be in the tree yet.
    mutating func insert(_ range: KeyRange, value: Int32) -> Int32 {
        let index = makeNode(range, value: value)
        let (left, right) = split(root, before: index)
        root = merge(merge(left, index), right)
        return index
    }

    /// Removes the range of `node`.
    mutating func remove(at node: Int32) {
        root = removing(node, from: root)
        release(node)
    }

    func range(at node: Int32) -> KeyRange {
        let end = nodes[Int(node)].end
        return KeyRange(
            start: nodes[Int(node)].start, end: end.map { .before($0) } ?? .unbounded)
    }

    /// Returns the value that was inserted with exactly this range, or `nil` if there is none.
    func value(of range: KeyRange) -> Int32? {
        let start = range.start
        let end = Self.bound(of: range)
        var index = root
        while index != Self.none {
            let node = Int(index)
            if nodes[node].start == start, nodes[node].end == end { return nodes[node].value }
            let isBehind = Self.isOrdered(nodes[node].start, nodes[node].end, before: start, end)
            index = isBehind ? nodes[node].right : nodes[node].left
        }
        return nil
    }

    /// Calls `body` with the value of every range that contains `key`, ordered by start, then end.
    func forEach(containing key: Bytes, _ body: (Int32) -> Void) {
        nodes.withUnsafeBufferPointer { nodes in
            key.withUnsafeBytes { Self.visit(nodes, root, $0, body) }
        }
    }

    private static func visit(
        _ nodes: UnsafeBufferPointer<Node>, _ index: Int32, _ key: UnsafeRawBufferPointer,
        _ body: (Int32) -> Void
    ) {
        var index = index
        // Recurses only to the left; the loop continues to the right.
        while index != none {
            let node = Int(index)
            if !isBelow(key, nodes[node].farthest) { return }
            visit(nodes, nodes[node].left, key, body)
            let isBefore = nodes[node].start.withUnsafeBytes { KeyOrder.compare(key, $0) < 0 }
            if isBefore { return }
            if isBelow(key, nodes[node].end) { body(nodes[node].value) }
            index = nodes[node].right
        }
    }

    private static func isBelow(_ key: UnsafeRawBufferPointer, _ end: Bytes?) -> Bool {
        guard let end else { return true }
        return end.withUnsafeBytes { KeyOrder.compare(key, $0) < 0 }
    }

    // MARK: nodes

    private mutating func makeNode(_ range: KeyRange, value: Int32) -> Int32 {
        let end = Self.bound(of: range)
        let index = free.popLast() ?? Int32(nodes.count)
        let node = Node(
            start: range.start, end: end, value: value, priority: random.next(), farthest: end)
        if Int(index) == nodes.count {
            nodes.append(node)
        } else {
            nodes[Int(index)] = node
        }
        return index
    }

    /// Returns the exclusive end of a range, or `nil` if it has no upper bound.
    private static func bound(of range: KeyRange) -> Bytes? {
        switch range.end {
        case .single: preconditionFailure("a single key is no interval")
        case .before(let bound): bound
        case .unbounded: nil
        }
    }

    private mutating func release(_ index: Int32) {
        nodes[Int(index)] = Node(
            start: .empty, end: .empty, value: 0, priority: 0, farthest: .empty)
        free.append(index)
    }

    /// Compares two ends of ranges. `nil` means unbounded, and is the greatest.
    private static func isLess(_ left: Bytes?, _ right: Bytes?) -> Bool {
        guard let left else { return false }
        guard let right else { return true }
        return left < right
    }

    private func isOrdered(_ left: Int32, before right: Int32) -> Bool {
        Self.isOrdered(
            nodes[Int(left)].start, nodes[Int(left)].end,
            before: nodes[Int(right)].start, nodes[Int(right)].end)
    }

    private static func isOrdered(
        _ start: Bytes, _ end: Bytes?, before otherStart: Bytes, _ otherEnd: Bytes?
    ) -> Bool {
        start == otherStart ? isLess(end, otherEnd) : start < otherStart
    }

    private mutating func updateFarthest(_ index: Int32) {
        var farthest = nodes[Int(index)].end
        for child in [nodes[Int(index)].left, nodes[Int(index)].right] where child != Self.none {
            if Self.isLess(farthest, nodes[Int(child)].farthest) {
                farthest = nodes[Int(child)].farthest
            }
        }
        nodes[Int(index)].farthest = farthest
    }

    // MARK: treap

    /// Splits `tree` into the nodes before `pivot` and the others.
    private mutating func split(
        _ tree: Int32, before pivot: Int32
    ) -> (left: Int32, right: Int32) {
        if tree == Self.none { return (Self.none, Self.none) }
        if isOrdered(tree, before: pivot) {
            let (left, right) = split(nodes[Int(tree)].right, before: pivot)
            nodes[Int(tree)].right = left
            updateFarthest(tree)
            return (tree, right)
        }
        let (left, right) = split(nodes[Int(tree)].left, before: pivot)
        nodes[Int(tree)].left = right
        updateFarthest(tree)
        return (left, tree)
    }

    /// Merges two trees. All nodes of `left` must be before all nodes of `right`.
    private mutating func merge(_ left: Int32, _ right: Int32) -> Int32 {
        if left == Self.none { return right }
        if right == Self.none { return left }
        if nodes[Int(left)].priority > nodes[Int(right)].priority {
            let below = merge(nodes[Int(left)].right, right)
            nodes[Int(left)].right = below
            updateFarthest(left)
            return left
        }
        let below = merge(left, nodes[Int(right)].left)
        nodes[Int(right)].left = below
        updateFarthest(right)
        return right
    }

    /// Returns `tree` without `node`.
    private mutating func removing(_ node: Int32, from tree: Int32) -> Int32 {
        precondition(tree != Self.none, "a range that is not in the tree")
        let left = nodes[Int(tree)].left
        let right = nodes[Int(tree)].right
        if tree == node { return merge(left, right) }
        if isOrdered(tree, before: node) {
            let below = removing(node, from: right)
            nodes[Int(tree)].right = below
        } else {
            let below = removing(node, from: left)
            nodes[Int(tree)].left = below
        }
        updateFarthest(tree)
        return tree
    }
}
