//  The scrub of the database: verifies the checksums of all pages in small steps. It reads from the
//  disk itself, not from the page cache.

import RuntimeCore

/// The progress of one pass that verifies all pages of a database. The position is a bucket and a
/// key, not a page. So each step can use the latest state, and the pass does not prevent the reuse
/// of pages.
package struct PageScrub: Sendable {
    /// The maximum size of adjacent leaves that are read together. With pages of 64 KiB, the leaves
    /// of one branch can have 100 MB.
    private static let adjacentBytesMax = 1 << 20

    /// The bytes that all steps have read.
    package private(set) var bytes = 0
    package private(set) var isComplete = false
    private var bucket = Bytes.empty
    /// The key at which the next step continues. The earlier leaves of `bucket` have been verified.
    private var key = Bytes.empty

    package init() {}

    /// Verifies the meta pages, the directory of buckets, and about `count` bytes of the buckets.
    /// Waits for the disk. Corruption is thrown, and also reported in
    /// `ReadTransactions.corruption`.
    package mutating func advance(by count: Int, in state: ReadTransaction) throws(BoltError) {
        try verifyMetaPages(state)
        var roots: [(name: Bytes, page: PageReference)] = []
        try collect(state.meta.root, into: &roots, depth: 0, state)
        let end = bytes + count
        for (name, root) in roots where name >= bucket {
            if name != bucket {
                bucket = name
                key = .empty
            }
            guard try visit(root, until: end, depth: 0, state) else { return }
        }
        isComplete = true
    }

    private func verifyMetaPages(_ state: ReadTransaction) throws(BoltError) {
        for slot in 0..<2 {
            guard let expected = state.live[storedMeta: slot] else { continue }
            let page = try state.bytes(of: PageRun(first: UInt64(slot), count: 1), fromDevice: true)
            // A commit may have begun to write it in the meantime.
            if page.withUnsafeBytes({ Meta(page: $0) }) != expected,
                state.live[storedMeta: slot] == expected
            {
                throw state.corrupted(UInt64(slot), "not the meta page that was written")
            }
        }
    }

    private mutating func read(_ reference: PageReference, depth: Int, _ state: ReadTransaction)
        throws(BoltError) -> PageSummary
    {
        guard depth < Format.depthMax else {
            throw state.corrupted(reference.number, "the tree is too deep")
        }
        let page = try state.read(reference, fromDevice: true, withKeys: true)
        bytes += page.bytes
        return page
    }

    private mutating func collect(
        _ directory: PageReference, into roots: inout [(name: Bytes, page: PageReference)],
        depth: Int, _ state: ReadTransaction
    ) throws(BoltError) {
        let page = try read(directory, depth: depth, state)
        for (name, child) in zip(page.keys, page.children) {
            if page.isLeaf {
                roots.append((name, child))
            } else {
                try collect(child, into: &roots, depth: depth + 1, state)
            }
        }
    }

    /// Verifies a subtree from `key` on, and at least one leaf of it.
    ///
    /// - Returns: false if `bytes` has reached `end` before the last leaf.
    private mutating func visit(
        _ reference: PageReference, until end: Int, depth: Int, _ state: ReadTransaction
    ) throws(BoltError) -> Bool {
        let page = try read(reference, depth: depth, state)
        if page.isLeaf { return true }
        var index = page.keys.lastIndex { $0 <= key } ?? 0
        while true {
            let leaves = try verifyAdjacentLeaves(page.children[index...], state)
            if leaves == 0, try !visit(page.children[index], until: end, depth: depth + 1, state) {
                return false
            }
            index += max(1, leaves)
            if index == page.children.count { return true }
            key = page.keys[index]
            if bytes >= end { return false }
        }
    }

    /// Verifies the leading elements of `pages` that are adjacent in the file, with a single read.
    ///
    /// - Returns: how many pages, counted from the first, were found to be intact leaves.
    private mutating func verifyAdjacentLeaves(
        _ pages: ArraySlice<PageReference>, _ state: ReadTransaction
    ) throws(BoltError) -> Int {
        let pages = pages.prefix(Self.adjacentBytesMax / state.pageSize)
        let count = 1 + zip(pages, pages.dropFirst()).prefix { $0.number &+ 1 == $1.number }.count
        guard count > 1, let first = pages.first else { return 0 }
        let content = try state.bytes(
            of: PageRun(first: first.number, count: count), fromDevice: true)
        bytes += content.count
        return content.withUnsafeBytes { buffer in
            pages.prefix(count).prefix { page in
                let start = Int(page.number - first.number) * state.meta.pageSize
                return PageSummary(page, in: buffer[start...], of: state.space)?.isLeaf == true
            }.count
        }
    }
}
