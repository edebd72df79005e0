//  A bucket in a write transaction: unchanged pages and changed nodes.

import RuntimeCore

/// The shared state of all trees in a transaction.
final class Workspace {
    let space: PageSpace
    let arena = Arena()
    /// The transaction retains this state, and releases it when it ends.
    fileprivate unowned let base: ReadTransaction
    private let path: String
    /// The error for the first corrupted page. Once it is set, the transaction cannot be committed.
    private(set) var failure: BoltError?
    /// The pages that nodes refer to.
    private var parsed: [PageReference] = []

    init(base: ReadTransaction, path: String) {
        space = base.space
        self.base = base
        self.path = path
    }

    func fail(_ page: UInt64, _ reason: String) {
        if failure == nil { failure = .corrupted(path: path, page: page, reason: reason) }
    }

    /// Parses a page of the file. If it is corrupted, fails the transaction and returns `nil`.
    func node(_ reference: PageReference) -> Node? {
        guard let page = base.wholePage(reference), !page.isOversized(pageSize: space.pageSize),
            let node = Node(page, number: reference.number, pageSize: space.pageSize)
        else {
            fail(reference.number, Format.invalidPage)
            return nil
        }
        parsed.append(reference)
        return node
    }

    /// Verifies the parsed pages once more. Call it after the checksums of the new pages have been
    /// computed. Otherwise data that was corrupted during the transaction would be written with a
    /// valid checksum.
    func verifyParsedPages() {
        for page in parsed where space.page(page) == nil { fail(page.number, Format.invalidPage) }
    }
}

/// The mutable tree of one bucket, or of the bucket directory.
final class Tree {
    /// A leaf with this many entries is split during the transaction, to limit the memory that an
    /// insertion moves. A leaf that only grows at its end is not split.
    private static let leafEntriesMax = 4_096

    let workspace: Workspace
    /// The root, as a child without a key.
    private(set) var root: Child
    var sequence: UInt64
    /// Whether most keys arrive in order. Pages are then filled to 90 % instead of 50 %.
    var isSequential = false
    private(set) var isChanged = false
    /// Whether an element was removed, so that pages may need merging.
    private(set) var hasShrunk = false

    /// The leaf that was changed last. `recentLower` and `recentUpper` are the bounds of its keys.
    /// A bound is `nil` at either end of the tree.
    private var recent: Node?
    private var recentLower: KeyReference?
    private var recentUpper: KeyReference?

    /// Creates a tree that exists in the file.
    init(_ workspace: Workspace, rootPage: PageReference, sequence: UInt64) {
        self.workspace = workspace
        self.sequence = sequence
        root = Child(key: KeyReference(address: 1, count: 0), page: rootPage, node: nil)
    }

    /// Creates an empty or inline tree, whose root has no page yet.
    init(_ workspace: Workspace, root node: Node, sequence: UInt64) {
        self.workspace = workspace
        self.sequence = sequence
        root = Child(key: KeyReference(address: 1, count: 0), page: .unwritten, node: node)
    }

    // MARK: Reading

    /// Finds a key in a changed leaf or in a page of the file.
    func find(_ key: UnsafeRawBufferPointer) -> LeafEntry? {
        var node = root.node
        var reference = root.page
        for _ in 0..<Format.depthMax {
            if let current = node {
                if current.isLeaf {
                    let place = current.lowerBound(key)
                    return place.isExact ? current.entries[place.index] : nil
                }
                let child = current.children[current.childIndex(key)]
                node = child.node
                reference = child.page
            } else {
                guard let page = workspace.base.wholePage(reference) else { break }
                if page.isLeaf {
                    guard let place = page.lowerBound(key) else { break }
                    if !place.isExact { return nil }
                    guard let element = page.element(place.index) else { break }
                    return LeafEntry(element, checksum: element.storedChecksum)
                }
                guard let index = page.childIndex(key) else { break }
                reference = page.reference(index)
            }
        }
        workspace.fail(reference.number, Format.invalidPage)
        return nil
    }

    // MARK: Changing

    /// Sets the value of a key; copies both.
    ///
    /// - Parameter bucketRoot: given if the value is a bucket.
    func put(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer,
        bucketRoot: PageReference? = nil
    ) {
        let isBucket = bucketRoot != nil
        guard let leaf = leafForChange(key) else { return }
        let place = leaf.lowerBound(key)
        if place.isExact, leaf.entries[place.index].isBucket != isBucket {
            workspace.fail(leaf.origin?.first ?? 0, "a bucket instead of a value")
            return
        }
        let element = Page.Element(
            address: workspace.arena.copy(key, value), keyCount: key.count, valueCount: value.count,
            isBucket: isBucket)
        let entry = LeafEntry(element, checksum: bucketRoot?.checksum ?? element.computedChecksum)
        isChanged = true
        if place.isExact {
            leaf.entries[place.index] = entry
        } else if place.index == leaf.entries.count {
            leaf.entries.append(entry)
        } else {
            leaf.entries.insert(entry, at: place.index)
            if leaf.entries.count > Tree.leafEntriesMax { cut(at: key) }
        }
    }

    /// Deletes a key. Returns false if it did not exist.
    func delete(_ key: UnsafeRawBufferPointer) -> Bool {
        // Search first, so that a page is not rewritten without a change.
        guard covers(key) || find(key) != nil, let leaf = leafForChange(key) else { return false }
        let place = leaf.lowerBound(key)
        guard place.isExact else { return false }
        leaf.entries.remove(at: place.index)
        leaf.hasShrunk = true
        hasShrunk = true
        isChanged = true
        return true
    }

    private func covers(_ key: UnsafeRawBufferPointer) -> Bool {
        guard recent != nil else { return false }
        let wanted = KeyReference(key)
        if let recentLower, KeyReference.compare(wanted, recentLower) < 0 { return false }
        if let recentUpper, KeyReference.compare(wanted, recentUpper) >= 0 { return false }
        return true
    }

    private func leafForChange(_ key: UnsafeRawBufferPointer) -> Node? {
        covers(key) ? recent : descend(key)
    }

    /// Creates nodes for the pages on the path to the leaf of `key`.
    private func descend(_ key: UnsafeRawBufferPointer) -> Node? {
        recent = nil
        var lower: KeyReference?
        var upper: KeyReference?
        guard var node = Tree.load(&root, workspace) else { return nil }
        for _ in 0..<Format.depthMax {
            if node.isLeaf {
                recent = node
                recentLower = lower
                recentUpper = upper
                return node
            }
            let index = node.childIndex(key)
            if index > 0 { lower = node.children[index].key }
            if index + 1 < node.children.count { upper = node.children[index + 1].key }
            guard let next = Tree.load(&node.children[index], workspace) else { return nil }
            node = next
        }
        workspace.fail(root.page.number, "the tree is too deep")
        return nil
    }

    /// Returns the node of a child; parses its page the first time.
    static func load(_ child: inout Child, _ workspace: Workspace) -> Node? {
        if child.node == nil { child.node = workspace.node(child.page) }
        return child.node
    }

    /// Splits the leaf of `key`. The parts get separate pages later, so nothing else changes.
    private func cut(at key: UnsafeRawBufferPointer) {
        recent = nil
        guard let top = root.node else { return }
        if top.isLeaf {
            let branch = Node(isLeaf: false)
            branch.children = [Child(key: top.entries[0].key, page: root.page, node: top)]
            root.node = branch
            root.page = .unwritten
        }
        var parent = root.node!
        while true {
            let index = parent.childIndex(key)
            guard let node = parent.children[index].node else { return }
            guard node.isLeaf else {
                parent = node
                continue
            }
            let half = node.entries.count / 2
            let right = Node(isLeaf: true)
            right.entries = ContiguousArray(node.entries[half...])
            node.entries.removeLast(node.entries.count - half)
            parent.children.insert(
                Child(key: right.entries[0].key, page: .unwritten, node: right), at: index + 1)
            return
        }
    }

    // MARK: Moving

    /// Returns the page with this number if it is on the path to `key`, and this transaction has
    /// not changed it. Otherwise returns `nil`.
    func unchangedPage(_ number: UInt64, on key: UnsafeRawBufferPointer) -> Page? {
        var node = root.node
        var current = root.page.number
        for _ in 0..<Format.depthMax {
            if let branch = node {
                if branch.isLeaf { return nil }
                let child = branch.children[branch.childIndex(key)]
                node = child.node
                current = child.page.number
            } else {
                guard let page = workspace.space.unverifiedPage(current) else { return nil }
                if current == number { return page }
                guard !page.isLeaf, let index = page.childIndex(key) else { return nil }
                current = page.child(index)
            }
        }
        return nil
    }

    /// Makes the commit move a page that `unchangedPage` has returned. It moves to `destination`,
    /// or to any free pages if that is `nil`.
    func relocate(
        _ number: UInt64, on key: UnsafeRawBufferPointer, to destination: PageRun?
    ) {
        var next = Tree.load(&root, workspace)
        while let node = next {
            if node.origin?.first == number {
                node.destination = destination
                isChanged = true
                return
            }
            if node.isLeaf { return }
            next = Tree.load(&node.children[node.childIndex(key)], workspace)
        }
    }

    // MARK: Staging

    /// Computes the checksums for a tree that was written without them. Unchanged leaves are only
    /// read, and stay where they are. All branches are loaded as nodes, so that the commit writes
    /// them again, with the checksums of their children.
    func addChecksums(from base: ReadTransaction) throws(BoltError) {
        func visit(_ child: inout Child, depth: Int) throws(BoltError) {
            let number = child.page.number
            guard depth < Format.depthMax else {
                throw base.corrupted(number, "the tree is too deep")
            }
            if child.node == nil {
                let page = try base.read(child.page)
                ProcessedBytes.add(page.bytes)
                child.page = PageReference(number: number, checksum: page.checksum)
                if page.isLeaf { return }
            }
            guard let node = Tree.load(&child, workspace) else { return }
            base.prefetch(node.children.map(\.page.number))
            for index in node.children.indices {
                try visit(&node.children[index], depth: depth + 1)
            }
        }
        var top = root
        try visit(&top, depth: 0)
        replaceRoot(top)
        isChanged = true
    }

    /// Replaces the root, for which staging has created a new node.
    func replaceRoot(_ child: Child) {
        recent = nil
        root = child
    }
}
