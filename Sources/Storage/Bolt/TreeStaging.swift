//  Converts changed nodes to pages: merges small ones, splits large ones, and allocates pages in
//  the file.

import RuntimeCore

/// A page to be written: a part of a node with its location.
struct PlannedPage {
    let run: PageRun
    let node: Node
    let elements: Range<Int>
}

/// Allocates pages for the changed trees of one transaction. Writes nothing.
struct TreeStaging {
    /// The maximum number of siblings that are merged to save a page. In a measurement with values
    /// of 1 KB that were overwritten in random order, raising the limit to eight made the file less
    /// than 1 % smaller, but increased the writes by a sixth.
    private static let siblingsMax = 6
    /// A leaf of at least this many pages is not rewritten when entries are only appended to it.
    /// They go into a new leaf. This wastes the rest of its last page, which is at most 6 % of the
    /// leaf.
    private static let keptPagesMin = 16

    private let pageSize: Int
    private let workspace: Workspace
    /// Allocates adjacent pages and returns the first one.
    private let allocate: (Int) -> UInt64
    private(set) var pages: [PlannedPage] = []
    private(set) var freed: [PageRun] = []

    init(_ workspace: Workspace, allocate: @escaping (Int) -> UInt64) {
        self.workspace = workspace
        self.allocate = allocate
        pageSize = workspace.space.pageSize
    }

    /// Merges nodes of a changed tree that are too small. Call before `spill`.
    mutating func rebalance(_ tree: Tree) {
        if tree.hasShrunk { shrink(tree) }
    }

    /// Returns the only leaf of a changed tree if it is small enough to be stored in the bucket's
    /// entry: at most a quarter of a page, as in bbolt. `nil` for a tree that needs pages.
    mutating func inlineLeaf(_ tree: Tree) -> [UInt8]? {
        guard let node = tree.root.node, node.isLeaf, node.destination == nil,
            node.entries.count <= pageSize / 4 / Format.elementBytes
        else { return nil }
        let bytes = node.pageBytes
        guard bytes <= pageSize / 4 else { return nil }
        release(node)
        let page = PlannedPage(
            run: PageRun(first: 0, count: 1), node: node, elements: 0..<node.entries.count)
        return [UInt8](unsafeUninitializedCapacity: bytes) { buffer, filled in
            filled = PageWriter.encode(page, UnsafeMutableRawPointer(buffer.baseAddress!))
        }
    }

    /// Plans the pages of a changed tree.
    /// - Returns: its new root page.
    mutating func spill(_ tree: Tree) -> PageReference {
        guard let node = tree.root.node else { return tree.root.page }
        let fill = fill(of: tree)
        var top = spill(node, fill: fill)
        while top.count > 1 {
            let branch = Node(isLeaf: false)
            branch.children = top
            top = place(branch, fill: fill)
        }
        return top[0].page
    }

    /// Returns the number of bytes to which each page is filled when a node is split.
    private func fill(of tree: Tree) -> Int { pageSize * (tree.isSequential ? 9 : 5) / 10 }

    // MARK: Merging

    private mutating func shrink(_ tree: Tree) {
        guard let top = tree.root.node else { return }
        if !top.isLeaf { mergeChildren(of: top, fill: fill(of: tree)) }
        // Replace a root with one child by that child, and one without children by an empty leaf.
        while let node = tree.root.node, !node.isLeaf, node.children.count < 2 {
            release(node)
            tree.replaceRoot(
                node.children.first
                    ?? Child(key: tree.root.key, page: .unwritten, node: Node(isLeaf: true)))
        }
    }

    private mutating func mergeChildren(of branch: Node, fill: Int) {
        var kept: [Child] = []
        kept.reserveCapacity(branch.children.count)
        for child in branch.children {
            if let node = child.node {
                if !node.isLeaf { mergeChildren(of: node, fill: fill) }
                if node.isEmpty {
                    release(node)
                    continue
                }
            }
            kept.append(child)
            for _ in 1..<siblingsToMerge(kept, fill: fill) { mergeLast(of: &kept) }
        }
        if kept.count < branch.children.count { branch.hasShrunk = true }
        branch.children = ContiguousArray(kept)
    }

    /// Returns how many of the last children should become one node; 1 if they stay as they are.
    private func siblingsToMerge(_ children: [Child], fill: Int) -> Int {
        guard children.count > 1 else { return 1 }
        if children.suffix(2).contains(where: isSmall) { return 2 }
        let counts = 2...min(children.count, Self.siblingsMax)
        return counts.first { savePage(children.suffix($0), fill: fill) } ?? 1
    }

    private mutating func mergeLast(of children: inout [Child]) {
        let last = children.count - 1
        guard let target = Tree.load(&children[last - 1], workspace),
            let source = Tree.load(&children[last], workspace), target.isLeaf == source.isLeaf
        else {
            return workspace.fail(children[last].page.number, "adjacent nodes of different types")
        }
        target.append(contentsOf: source)
        // If both were small, the result may be, too: check it against the next sibling.
        target.hasShrunk = true
        release(source)
        children.removeLast()
    }

    /// Returns whether a child has lost so many elements that it should be merged with a sibling.
    /// That is so if it fills less than a quarter of a page or, as in bbolt, has a single element.
    private func isSmall(_ child: Child) -> Bool {
        guard let node = child.node, node.hasShrunk else { return false }
        if node.count < 2 { return true }
        return node.pageBytes < pageSize / 4
    }

    /// Returns whether merging these siblings, of which one has lost elements, would save a page.
    ///
    /// bbolt does not merge in this case. If keys are overwritten in random order, its file
    /// therefore needs up to twice the space after compactions.
    private func savePage(_ siblings: ArraySlice<Child>, fill: Int) -> Bool {
        // Unchanged siblings may have to be read from the disk, so this is tried only for a node
        // with much free space.
        let isSparse = { (node: Node) in node.hasShrunk && node.pageBytes < pageSize * 7 / 10 }
        guard let sparse = siblings.lazy.compactMap(\.node).first(where: isSparse) else {
            return false
        }
        let sizes = siblings.map { bytes(of: $0) }
        let pages = sizes.reduce(0) { $0 + pageCount($1) }
        guard sizes.reduce(0, +) <= (pages - 1) * pageSize * 9 / 10 else { return false }
        let merged = Node(isLeaf: sparse.isLeaf)
        for child in siblings {
            guard let node = child.node ?? workspace.node(child.page) else { return false }
            merged.append(contentsOf: node)
        }
        return split(merged, fill: fill).reduce(0) { $0 + $1.pages } < pages
    }

    private func pageCount(_ bytes: Int) -> Int { (bytes + pageSize - 1) / pageSize }

    /// The size of a child in its page.
    private func bytes(of child: Child) -> Int {
        child.node?.pageBytes ?? workspace.space.unverifiedPage(child.page.number)?.usedBytes
            ?? pageSize
    }

    private mutating func release(_ node: Node) {
        if let origin = node.origin { freed.append(origin) }
        node.origin = nil
    }

    // MARK: Splitting

    /// Plans the pages of a node and of all changed nodes below it.
    /// - Returns: its replacement in the parent: one child per page.
    private mutating func spill(_ node: Node, fill: Int) -> ContiguousArray<Child> {
        if let kept = keepLargePage(of: node) { return [kept] + place(node, fill: fill) }
        release(node)
        if node.isLeaf { return place(node, fill: fill) }
        var children: ContiguousArray<Child> = []
        children.reserveCapacity(node.children.count)
        for child in node.children {
            if let below = child.node {
                children += spill(below, fill: fill)
            } else {
                children.append(child)
            }
        }
        node.children = children
        return place(node, fill: fill)
    }

    /// Keeps the pages of a large leaf if entries have only been appended to it, and leaves only
    /// the new entries in `node`. bbolt instead rewrites up to four earlier values for each
    /// appended one.
    ///
    /// - Returns: the child for the kept pages, or `nil` if the whole node must be written.
    private func keepLargePage(of node: Node) -> Child? {
        guard node.isLeaf, let origin = node.origin, origin.count >= Self.keptPagesMin,
            let page = workspace.space.unverifiedPage(origin.first),
            page.count > 0, page.count < node.count
        else { return nil }
        // Entries that were written in this transaction are in the arena.
        let stored = UInt(bitPattern: page.base)..<UInt(bitPattern: page.base + page.extent)
        guard node.entries.prefix(page.count).allSatisfy({ stored.contains($0.address) }) else {
            return nil
        }
        let reference = PageReference(number: origin.first, checksum: page.checksum)
        let kept = Child(key: node.key(at: 0), page: reference, node: nil)
        node.entries.removeFirst(page.count)
        node.origin = nil
        return kept
    }

    /// Plans pages for the elements of a node.
    private mutating func place(_ node: Node, fill: Int) -> ContiguousArray<Child> {
        var children: ContiguousArray<Child> = []
        for (elements, count) in node.isEmpty ? [(0..<0, 1)] : split(node, fill: fill) {
            let run = node.destination ?? PageRun(first: allocate(count), count: count)
            let page = PlannedPage(run: run, node: node, elements: elements)
            pages.append(page)
            let reference = PageReference(
                number: run.first, checksum: PageWriter.checksum(of: page))
            let key =
                node.isEmpty
                ? KeyReference(address: 1, count: 0) : node.key(at: elements.lowerBound)
            children.append(Child(key: key, page: reference, node: nil))
        }
        return children
    }

    /// Divides the elements of a node into parts, and returns each with the number of pages it
    /// needs.
    ///
    /// As in bbolt, each part has at least two elements, and four or fewer elements are never
    /// split. Otherwise a branch with long keys would get a single child, and a value of half a
    /// page would take a whole page.
    private func split(_ node: Node, fill: Int) -> [(elements: Range<Int>, pages: Int)] {
        let count = node.count
        var parts: [(elements: Range<Int>, pages: Int)] = []
        var rest = node.pageBytes
        var start = 0
        while start < count {
            var end = start
            var bytes = Format.pageHeaderBytes
            if rest <= pageSize || count - start <= 4 || node.destination != nil {
                end = count
                bytes = rest
            } else {
                while end < count - 2,
                    end < start + 2 || bytes + node.pageBytes(at: end) <= fill
                {
                    bytes += node.pageBytes(at: end)
                    end += 1
                }
            }
            parts.append((start..<end, pageCount(bytes)))
            rest -= bytes - Format.pageHeaderBytes
            start = end
        }
        return parts
    }
}
