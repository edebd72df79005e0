//  Finds the free pages of an opened file by a walk over the pages in use. Unlike etcd by default,
//  this program never stores a free list.

import RuntimeCore

/// Finds the free pages of a committed state. It reads by system calls, so that opening a large
/// file needs little memory. In a large tree it reads the branches, and only few of the leaves.
struct FreeListLoader {
    /// The number of pages that are examined at the beginning of each level of a tree. If all of
    /// them are leaves, the other pages of that level are assumed to be leaves, too, because all
    /// leaves have the same depth. A few leaves would not prove that, because corrupted references
    /// might point to them.
    static let leavesRead = 1_024
    /// The number of pages that are requested from the disk at the same time.
    private static let batchPages = 256

    private let transaction: ReadTransaction
    private let readsAllHeaders: Bool
    private var used: PageSet

    private var pageSize: Int { transaction.meta.pageSize }
    private var highWater: UInt64 { transaction.meta.highWater }

    /// Returns the free pages, and separately the pages that hold bbolt's stored free list, which
    /// are still in use.
    static func load(_ transaction: ReadTransaction, readsAllHeaders: Bool) throws(BoltError) -> (
        FreePages, list: PageRun?
    ) {
        var loader = FreeListLoader(transaction: transaction, readsAllHeaders: readsAllHeaders)
        try loader.visitTrees()
        let list = try loader.storedList()
        return (loader.unused(), list)
    }

    private init(transaction: ReadTransaction, readsAllHeaders: Bool) {
        self.readsAllHeaders = readsAllHeaders
        self.transaction = transaction
        used = PageSet(highWater: transaction.meta.highWater)
    }

    /// Returns the pages in which bbolt has stored its free list. They must not be overwritten
    /// before our first commit, because bbolt would still read them. Their content is ignored: it
    /// has no checksum, and a wrong page number in it would make us overwrite a page of a tree.
    private mutating func storedList() throws(BoltError) -> PageRun? {
        let number = transaction.meta.freeListPage
        guard number >= Format.firstTreePage, number < highWater else { return nil }
        let (identity, flags, overflow) = try header(of: number)
        guard identity == number, flags == Format.freeListFlag, number + overflow < highWater
        else { return nil }
        let run = PageRun(first: number, count: Int(overflow) + 1)
        guard (run.first..<run.end).allSatisfy({ !used.contains($0) }) else { return nil }
        _ = used.insert(run)
        return run
    }

    private func unused() -> FreePages {
        var free = FreePages()
        var run: PageRun?
        for page in Format.firstTreePage..<highWater {
            if used.contains(page) {
                if let run { free.insert(run) }
                run = nil
            } else {
                run = PageRun(first: run?.first ?? page, count: (run?.count ?? 0) + 1)
            }
        }
        if let run { free.insert(run) }
        return free
    }

    // MARK: Trees

    private mutating func visitTrees() throws(BoltError) {
        for root in try walk(from: transaction.meta.root, isDirectory: true) {
            _ = try walk(from: root, isDirectory: false)
        }
    }

    /// Marks the pages of one tree as used, level by level in ascending order, which is fastest on
    /// disks.
    ///
    /// - Parameter isDirectory: false to read only the headers of leaves; buckets inside a bucket
    ///   are then not found, but etcd has none.
    /// - Returns: the roots of the buckets in the tree.
    private mutating func walk(from root: PageReference, isDirectory: Bool) throws(BoltError)
        -> [PageReference]
    {
        var level = [root]
        var buckets: [PageReference] = []
        for _ in 0..<Format.depthMax where !level.isEmpty {
            var below: [PageReference] = []
            func take(_ page: PageSummary) {
                if page.isLeaf { buckets += page.children } else { below += page.children }
            }
            level.sort { $0.number < $1.number }
            var rest = level.dropFirst(Self.leavesRead)
            try visit(level.prefix(Self.leavesRead), readsLeaves: isDirectory, take)
            if below.isEmpty, !isDirectory, !readsAllHeaders { rest = try markSinglePages(rest) }
            try visit(rest, readsLeaves: isDirectory, take)
            level = below
        }
        if !level.isEmpty { throw transaction.corrupted(level[0].number, "the tree is too deep") }
        return buckets
    }

    /// Marks as used each leaf that is directly followed by another leaf in the file. Such a leaf
    /// must consist of a single page, so its header need not be read.
    ///
    /// - Parameter leaves: in ascending order.
    /// - Returns: the remaining leaves, whose length must be read from their headers.
    private mutating func markSinglePages(_ leaves: ArraySlice<PageReference>) throws(BoltError)
        -> ArraySlice<PageReference>
    {
        var others: ArraySlice<PageReference> = []
        for (leaf, next) in zip(leaves, leaves.dropFirst()) {
            if next.number - leaf.number == 1, next.number < highWater {
                try mark(PageRun(first: leaf.number, count: 1))
            } else {
                others.append(leaf)
            }
        }
        return others + leaves.suffix(1)
    }

    private mutating func visit(
        _ pages: ArraySlice<PageReference>, readsLeaves: Bool, _ take: (PageSummary) -> Void
    ) throws(BoltError) {
        for start in stride(from: pages.startIndex, to: pages.endIndex, by: Self.batchPages) {
            let batch = pages[start...].prefix(Self.batchPages)
            transaction.prefetch(batch.lazy.map { $0.number })
            for page in batch {
                let isLeaf = try mark(treePage: page.number)
                if readsLeaves || !isLeaf { take(try transaction.read(page)) }
            }
        }
    }

    private mutating func mark(_ run: PageRun) throws(BoltError) {
        guard used.insert(run) else { throw transaction.corrupted(run.first, "used twice") }
    }

    /// Checks the header of a tree page, and marks it and its overflow pages as used. Returns
    /// whether it is a leaf.
    private mutating func mark(treePage number: UInt64) throws(BoltError) -> Bool {
        guard number >= Format.firstTreePage, number < highWater else {
            throw transaction.corrupted(number, "outside of the file")
        }
        let (identity, flags, overflow) = try header(of: number)
        guard identity == number, flags == Format.leafFlag || flags == Format.branchFlag else {
            throw transaction.corrupted(number, "not a page of a tree")
        }
        guard number + overflow < highWater else {
            throw transaction.corrupted(number, "reaches outside of the file")
        }
        try mark(PageRun(first: number, count: Int(overflow) + 1))
        return flags == Format.leafFlag
    }

    private func header(of number: UInt64)
        throws(BoltError) -> (number: UInt64, flags: UInt16, overflow: UInt64)
    {
        var words: (UInt64, UInt64) = (0, 0)
        var outcome: Result<Void, BoltError> = .success(())
        withUnsafeMutableBytes(of: &words) { buffer in
            do throws(BoltError) {
                try transaction.readFile(at: Int(number) * pageSize, into: buffer)
            } catch {
                outcome = .failure(error)
            }
        }
        try outcome.get()
        let second = UInt64(littleEndian: words.1)
        return (
            UInt64(littleEndian: words.0), UInt16(truncatingIfNeeded: second), second >> 32
        )
    }
}
