//  A write transaction and its commit.

package import RuntimeCore

/// The phases of a commit, in order.
package enum CommitPart: Sendable {
    /// Pages that are too small are merged.
    case merging
    /// Changed nodes get their pages in the file.
    case placing
    /// The pages and the meta page are written and fsynced.
    case writing
}

/// The write transaction of a database. Its changes stay in memory until `commit`.
///
/// Use it on the database's thread only. It sees its own changes; readers see them after `commit`
/// returns. If it is released without a commit, it is rolled back.
///
/// A change that meets a corrupted page has no effect, and the next `commit` fails.
package final class WriteTransaction {
    private enum Phase { case open, staged, ended }

    private let database: Database
    /// The state that this transaction changes, which keeps the unchanged pages valid; `nil` after
    /// the transaction has ended.
    private var base: ReadTransaction?
    private let workspace: Workspace
    private let directory: Tree
    private var trees: [Bytes: Tree] = [:]
    private var phase = Phase.open
    /// Pages to move towards the start of the file; nil without a call of `relocate`.
    private var tail: [TailPage]?

    // The results of `stage`, which are kept so that a failed write can be retried.
    private var pages: [PlannedPage] = []
    private var freed: [PageRun] = []
    private var taken: [PageRun] = []
    private var meta: Meta

    init(_ database: Database) {
        self.database = database
        let base = database.current
        self.base = base
        meta = base.meta
        workspace = Workspace(base: base, path: database.path)
        directory = Tree(workspace, rootPage: meta.root, sequence: meta.sequence)
    }

    deinit { rollback() }

    // MARK: Buckets

    package func createBucketIfMissing(_ name: Bytes) {
        precondition(phase == .open && !name.isEmpty && name.count <= Format.keyBytesMax)
        if tree(name) != nil { return }
        let tree = Tree(workspace, root: Node(isLeaf: true), sequence: 0)
        trees[name] = tree
        enter(name, tree, root: .unwritten)
    }

    // MARK: Keys

    /// Changes the keys of one bucket, while the transaction is open.
    package struct BucketWriter {
        fileprivate let transaction: WriteTransaction
        let tree: Tree

        /// From now on, fills pages of this bucket to 90 %, for keys that arrive in order.
        package func setSequentialFill() { tree.isSequential = true }

        /// Sets a key of 1 to 32 768 bytes.
        package func put(key: Bytes, value: Bytes) {
            key.withUnsafeBytes { key in value.withUnsafeBytes { put(key: key, value: $0) } }
        }

        /// Sets a key; copies both buffers.
        package func put(key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
            precondition(transaction.phase == .open)
            precondition(!key.isEmpty && key.count <= Format.keyBytesMax)
            precondition(value.count <= Format.valueBytesMax)
            tree.put(key, value)
        }

        /// Deletes a key. Returns false if it did not exist.
        package func delete(key: Bytes) -> Bool {
            precondition(transaction.phase == .open)
            return !key.isEmpty && key.withUnsafeBytes { tree.delete($0) }
        }
    }

    /// Returns a writer for a bucket. If the bucket does not exist, the next `commit` fails.
    package func writer(of bucket: Bytes) -> BucketWriter {
        precondition(phase == .open)
        return BucketWriter(transaction: self, tree: existing(bucket))
    }

    /// Makes the commit move these pages towards the start of the file, as far as there are free
    /// pages before them. Pages that have changed since they were found are ignored.
    ///
    /// The commit then writes a meta page even if there are no changes, so that free pages at the
    /// end of the file can be cut off.
    package func relocate(_ pages: [TailPage]) {
        precondition(phase == .open)
        tail = pages
    }

    // MARK: Commit and rollback

    /// Makes the changes durable and visible: writes and fsyncs the pages, and then the meta page.
    ///
    /// After an error, the previous state is still the committed one. If a page could not be
    /// written (a full disk), the transaction stays open: call `commit` again without further
    /// changes, or `rollback`. After a failed fsync, the database rejects all further commits.
    ///
    /// - Parameter finished: called at the end of each phase, to measure its duration. A commit
    ///   without changes has no phase `writing`, and a retry has only that phase.
    package func commit(finished: (CommitPart) -> Void = { _ in }) throws(BoltError) {
        guard let sync = try write(finished) else { return }
        try database.complete(sync)
        finished(.writing)
        phase = .ended
        database.publish(meta, written: pages.map(\.run), freed: freed)
        discard()
    }

    /// Makes the changes visible, and returns the fsyncs that make them durable. Until those have
    /// run, a crash may undo changes that readers have seen. So use it only if the writes are also
    /// stored elsewhere, such as in the WAL.
    ///
    /// - Returns: the fsyncs, which must be passed to `Database.finish` before the next
    ///   transaction; `nil` for a commit without changes.
    package func commitUnsynced(finished: (CommitPart) -> Void) throws(BoltError) -> PendingSync? {
        guard let sync = try write(finished) else { return nil }
        finished(.writing)
        phase = .ended
        database.publish(meta, written: pages.map(\.run), freed: freed, unfinished: sync)
        discard()
        return sync
    }

    /// Makes the changes visible and frees their memory, but does not commit them: it writes their
    /// pages without a meta page. The next commit makes them durable together with its own changes,
    /// and a crash before that undoes them. Errors are as for `commit`.
    package func flush() throws(BoltError) {
        // The next commit must not overwrite the meta page of the last one, so the parity stays.
        guard try writePages(idStep: 2, { _ in }) else { return }
        phase = .ended
        database.publish(meta, written: pages.map(\.run), freed: freed, isFlush: true)
        discard()
    }

    /// Drops all changes. Idempotent; no effect after a successful commit.
    package func rollback() {
        guard phase != .ended else { return }
        phase = .ended
        for run in taken { database.free.insert(run) }
        discard()
        database.endTransaction()
    }

    // MARK: Private steps

    private func tree(_ name: Bytes) -> Tree? {
        guard let tree = trees[name] ?? open(name) else { return nil }
        trees[name] = tree
        return tree
    }

    private func existing(_ name: Bytes) -> Tree {
        if let tree = tree(name) { return tree }
        // A search misses a bucket if the directory of buckets is corrupted, even if it is only out
        // of order.
        workspace.fail(meta.rootPage, "bucket \(name.text) is missing")
        return Tree(workspace, root: Node(isLeaf: true), sequence: 0)
    }

    private func open(_ name: Bytes) -> Tree? {
        guard !name.isEmpty, let entry = name.withUnsafeBytes({ directory.find($0) }),
            entry.isBucket
        else { return nil }
        guard let root = BucketRoot(entry.value, checksum: entry.checksum) else {
            workspace.fail(meta.rootPage, "a bucket entry is truncated")
            return nil
        }
        let sequence = entry.value.baseAddress!.word64(8)
        switch root {
        case .page(let page):
            return Tree(workspace, rootPage: page, sequence: sequence)
        case .inline(let address, let count):
            guard let start = UnsafeRawPointer(bitPattern: address),
                let page = Page(start, extent: count, identity: 0), page.isLeaf,
                let node = Node(page, number: 0, pageSize: meta.pageSize)
            else {
                workspace.fail(meta.rootPage, "an inline bucket is invalid")
                return nil
            }
            return Tree(workspace, root: node, sequence: sequence)
        }
    }

    /// Writes the entry of a bucket into the directory of buckets.
    ///
    /// - Parameter leaf: the content of an inline bucket, which has no page of its own.
    private func enter(_ name: Bytes, _ tree: Tree, root: PageReference, _ leaf: [UInt8] = []) {
        var value = [UInt8](repeating: 0, count: Format.bucketHeaderBytes) + leaf
        value.withUnsafeMutableBytes { buffer in
            buffer.baseAddress!.store64(root.number, 0)
            buffer.baseAddress!.store64(tree.sequence, 8)
        }
        name.withUnsafeBytes { name in
            value.withUnsafeBytes { directory.put(name, $0, bucketRoot: root) }
        }
    }

    /// Allocates pages for all changed nodes, which must not change afterwards.
    private func stage(idStep: UInt64, _ finished: (CommitPart) -> Void) throws(BoltError) {
        var staging = TreeStaging(workspace) { [self] count in allocate(count) }
        for (_, tree) in trees.sorted(by: { $0.key < $1.key }) where tree.isChanged {
            staging.rebalance(tree)
        }
        finished(.merging)
        for page in tail ?? [] { relocate(page) }
        try addMissingChecksums()
        for (name, tree) in trees.sorted(by: { $0.key < $1.key }) {
            // A new bucket has no page yet, even if it is unchanged.
            guard tree.isChanged || isNew(name) else { continue }
            if let leaf = staging.inlineLeaf(tree) {
                enter(name, tree, root: .unwritten, leaf)
            } else {
                enter(name, tree, root: staging.spill(tree))
            }
        }
        if let failure = workspace.failure { throw failure }
        guard directory.isChanged || tail != nil || database.isFlushed else {
            finished(.placing)
            return rollback()
        }
        // The directory is staged last, because it contains the new roots of the buckets.
        staging.rebalance(directory)
        let root = staging.spill(directory)
        meta.rootPage = root.number
        meta.rootChecksum = root.checksum
        workspace.verifyParsedPages()
        if meta.transactionID + idStep > Format.transactionIDMax {
            workspace.fail(meta.transactionID % 2, "the transaction ID is too large")
        }
        if let failure = workspace.failure { throw failure }
        meta.transactionID += idStep
        meta.freeListPage = Format.noFreeList
        freed += staging.freed
        if let list = database.storedList { freed.append(list) }
        if let unused = database.free.takeTail(before: meta.highWater) {
            taken.append(unused)
            meta.highWater = unused.first
        }
        pages = staging.pages.sorted { $0.run.first < $1.run.first }
        phase = .staged
        finished(.placing)
    }

    /// Reads all trees if the previous state has no checksums, so that the new one has them.
    private func addMissingChecksums() throws(BoltError) {
        guard let base, !base.hasChecksums else { return }
        for name in base.bucketNames { try existing(name).addChecksums(from: base) }
        try directory.addChecksums(from: base)
        if let corruption = database.readTransactions.corruption { throw corruption }
    }

    /// Whether the bucket has no root in the directory yet.
    private func isNew(_ name: Bytes) -> Bool {
        name.withUnsafeBytes { key in
            guard let entry = directory.find(key) else { return false }
            return entry.valueCount == Format.bucketHeaderBytes
                && entry.value.baseAddress!.word64(0) == 0
        }
    }

    private func relocate(_ page: TailPage) {
        page.key.withUnsafeBytes { key in
            guard let tree = tree(page.bucket), let old = tree.unchangedPage(page.number, on: key),
                let node = Node(old, number: page.number, pageSize: meta.pageSize)
            else { return }
            // A leaf that bbolt has written grows by the checksums of its elements.
            let count = (node.pageBytes + meta.pageSize - 1) / meta.pageSize
            guard let first = database.free.take(count, before: page.number) else { return }
            let run = PageRun(first: first, count: count)
            if old.isLeaf {
                taken.append(run)
                tree.relocate(page.number, on: key, to: run)
            } else {
                // A branch gets no fixed destination, because its size may change with its
                // children.
                database.free.insert(run)
                tree.relocate(page.number, on: key, to: nil)
            }
        }
    }

    private func allocate(_ count: Int) -> UInt64 {
        if let first = database.free.take(count) {
            taken.append(PageRun(first: first, count: count))
            return first
        }
        let first = meta.highWater
        meta.highWater += UInt64(count)
        return first
    }

    /// Writes the pages, and returns the remaining work of the commit: the fsyncs and the meta
    /// page. Returns `nil` if nothing has changed.
    private func write(_ finished: (CommitPart) -> Void) throws(BoltError) -> PendingSync? {
        guard try writePages(idStep: 1, finished) else { return nil }
        let slot = meta.transactionID % 2
        database.willStore(meta)
        return PendingSync(
            database.file, meta: meta.pageImage(slot: slot), at: Int(slot) * meta.pageSize,
            truncatingTo: database.excess(after: meta))
    }

    /// Returns false if nothing has changed.
    ///
    /// - Parameter idStep: how much the transaction ID grows.
    private func writePages(idStep: UInt64, _ finished: (CommitPart) -> Void) throws(BoltError)
        -> Bool
    {
        precondition(phase != .ended)
        if database.isAbandoned { throw .abandoned(path: database.path) }
        if phase == .open {
            do throws(BoltError) {
                try stage(idStep: idStep, finished)
            } catch {
                if case .corrupted = error { database.readTransactions.live.report(error) }
                rollback()
                throw error
            }
            if phase == .ended { return false }
        }
        try database.makeRoom(for: meta.highWater)
        try PageWriter(pageSize: meta.pageSize, file: database.file).write(pages)
        return true
    }

    private func discard() {
        base = nil
        workspace.arena.release()
        pages = []
        freed = []
        taken = []
        trees = [:]
    }
}

@available(*, unavailable)
extension WriteTransaction: Sendable {}
