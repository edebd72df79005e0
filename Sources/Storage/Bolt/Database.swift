//  The writer of a database file: opening, free pages, and the single write transaction.

package import RuntimeCore

/// How a database is opened.
package struct BoltOptions: Sendable {
    /// The page size of a new file; an existing one keeps its own. Unlike in bbolt, the default
    /// does not depend on the host (StorageEngine.md, "Page sizes").
    package var pageSize: Int
    /// The address space reserved for the file. A larger file gets a new mapping.
    package var mappingBytes = 64 << 30
    package var permissions: UInt32 = 0o600
    /// The file must exist and is not changed: `beginWrite` may not be called.
    package var isReadOnly = false
    /// Whether `open` reads the header of every page in use. That is slower, but detects more
    /// corruption.
    package var readsAllHeaders = false

    package init(pageSize: Int = 4_096) { self.pageSize = pageSize }
}

/// A database file in bbolt's format, opened by its only writer.
///
/// One thread owns this object; readers on any thread use `readTransactions`. At most one write
/// transaction is open at a time. The file is locked against other processes until `close`.
package final class Database {
    /// The maximum length of a key in the file format. Passing a longer key is a programming error.
    package static let keyBytesMax = Format.keyBytesMax
    /// The maximum number of bytes by which one commit truncates the file. A larger truncation
    /// would take too long.
    private static let truncationBytesMax = 64 << 20
    /// The number of bytes by which a large file grows at a time. bbolt uses 16 MiB.
    private static let growthBytes = 4 << 20

    /// The path of the file, used only in messages. The owner updates it after renaming the file.
    package var path: String
    package let readTransactions: ReadTransactions

    let file: any File
    /// The latest committed state.
    private(set) var current: ReadTransaction
    private var mapping: any FileMapping
    private(set) var fileBytes: Int
    /// The pages that the next transaction may use.
    var free: FreePages
    /// The pages in which bbolt has stored its free list, if any. The first commit frees them.
    private(set) var storedList: PageRun?
    private var pending = PendingPages()
    /// Whether an fsync has failed. The content of the disk is then unknown, and all commits fail.
    private(set) var isAbandoned = false
    private(set) var isWriting = false
    /// The fsyncs of the latest commit, until `finish` has completed them.
    private var unfinished: PendingSync?
    /// The state whose meta page the latest commit writes.
    private var storing: Meta?
    /// The state of the last commit while flushes have followed it. A crash returns to this state,
    /// so its pages must not be reused.
    private var beforeFlushes: ReadTransaction?
    private var isClosed = false
    /// Whether the file was opened read-only. Its free pages are then not searched for, because
    /// they are not needed, and the search would fail in a corrupted file.
    private let isReadOnly: Bool

    private init(
        path: String, file: any File, fileBytes: Int, mapping: any FileMapping,
        current: ReadTransaction, live: OpenReadTransactions, free: FreePages, storedList: PageRun?,
        isReadOnly: Bool
    ) {
        self.isReadOnly = isReadOnly
        self.path = path
        self.file = file
        self.fileBytes = fileBytes
        self.mapping = mapping
        self.current = current
        self.free = free
        self.storedList = storedList
        readTransactions = ReadTransactions(newest: current, live: live)
    }

    deinit { close() }

    // MARK: Opening

    /// Opens and locks the file. Creates an empty database if the file is missing or empty.
    package static func open(
        path: String, in fileSystem: any FileSystem, options: BoltOptions = BoltOptions()
    ) throws(BoltError) -> Database {
        if !options.isReadOnly {
            try createIfMissing(path: path, in: fileSystem, options: options)
        }
        let file = try withFileErrors { () throws(FileError) in
            try fileSystem.open(
                path, options.isReadOnly ? .read : .readWrite, permissions: options.permissions)
        }
        do throws(BoltError) {
            try withFileErrors { () throws(FileError) in
                try file.lock(.flock)
                // If the previous process was killed, its last meta page may exist only in the page
                // cache. Without an fsync, the pages that its commit has freed could be overwritten
                // before that meta page is durable.
                if !options.isReadOnly { try file.sync() }
                // If an earlier fsync of the meta page has failed, the cached copy will never
                // become durable. So read the page from the disk.
                file.discardCache(count: metaCacheBytes)
            }
            return try open(file, path: path, options: options)
        } catch {
            file.close()
            throw error
        }
    }

    /// The number of bytes at the beginning of the file that `open` drops from the page cache. It
    /// covers both meta pages, whatever their size.
    private static let metaCacheBytes = 2 * Format.pageSizes.upperBound

    private static func open(_ file: any File, path: String, options: BoltOptions)
        throws(BoltError) -> Database
    {
        let fileBytes = try withFileErrors { () throws(FileError) in try file.size() }
        let meta = try newestMeta(of: file, path: path)
        let contentBytes = Int(meta.highWater) * meta.pageSize
        guard contentBytes <= fileBytes else {
            throw .notDatabase(
                path: path, reason: "\(fileBytes) bytes long instead of \(contentBytes)")
        }
        let mapping = try map(file, bytes: contentBytes, wanted: options.mappingBytes)
        let live = OpenReadTransactions()
        for slot in 0..<2 {
            live[storedMeta: slot] = try readMeta(of: file, at: slot * meta.pageSize)
        }
        let current = ReadTransaction(meta: meta, path: path, mapping: mapping, live: live)
        let (free, storedList) =
            options.isReadOnly
            ? (FreePages(), nil)
            : try FreeListLoader.load(current, readsAllHeaders: options.readsAllHeaders)
        return Database(
            path: path, file: file, fileBytes: fileBytes, mapping: mapping, current: current,
            live: live, free: free, storedList: storedList, isReadOnly: options.isReadOnly)
    }

    /// Creates an empty database atomically: a crash must not leave a part of the header.
    private static func createIfMissing(
        path: String, in fileSystem: any FileSystem, options: BoltOptions
    ) throws(BoltError) {
        precondition(Format.pageSizes.contains(options.pageSize))
        precondition(options.pageSize & (options.pageSize - 1) == 0)
        try withFileErrors { () throws(FileError) in
            if let info = try fileSystem.info(path), info.size > 0 || info.isDirectory { return }
            try fileSystem.replaceAtomically(
                path, temporary: path + ".new", with: emptyImage(pageSize: options.pageSize),
                permissions: options.permissions)
        }
    }

    /// Returns the content of an empty database, as bbolt creates it: two meta pages, an empty free
    /// list and an empty root leaf.
    private static func emptyImage(pageSize: Int) -> [UInt8] {
        func emptyPage(_ page: UInt64, flags: UInt16) -> [UInt8] {
            var bytes = [UInt8](repeating: 0, count: pageSize)
            bytes.withUnsafeMutableBytes {
                $0.baseAddress!.storeHeader(page: page, flags: flags, count: 0, overflow: 0)
            }
            return bytes
        }
        let root = emptyPage(3, flags: Format.leafFlag)
        var image: [UInt8] = []
        for slot: UInt64 in 0..<2 {
            var meta = Meta(pageSize: pageSize, rootPage: 3, highWater: 4, transactionID: slot)
            meta.freeListPage = 2
            meta.rootChecksum = CRC32C.checksum(Bytes(Array(root[..<Format.pageHeaderBytes])))
            image += meta.pageImage(slot: slot)
        }
        return image + emptyPage(2, flags: Format.freeListFlag) + root
    }

    /// Returns the valid meta page with the higher transaction ID. The offset of the second meta
    /// page is the page size, so all page sizes are tried if the first meta page is invalid.
    static func newestMeta(of file: any File, path: String) throws(BoltError) -> Meta {
        let first = try readMeta(of: file, at: 0)
        if let first {
            guard let second = try readMeta(of: file, at: first.pageSize),
                second.pageSize == first.pageSize,
                second.transactionID > first.transactionID
            else { return first }
            return second
        }
        var size = Format.pageSizes.lowerBound
        while size <= Format.pageSizes.upperBound {
            if let second = try readMeta(of: file, at: size), second.pageSize == size {
                return second
            }
            size *= 2
        }
        throw .notDatabase(path: path, reason: "no valid meta page")
    }

    private static func readMeta(of file: any File, at offset: Int) throws(BoltError) -> Meta? {
        let bytes = try withFileErrors { () throws(FileError) in
            try file.read(at: offset, count: Format.stampOffset + Format.stampBytes)
        }
        return bytes.withUnsafeBytes { Meta(page: $0) }
    }

    /// Marks a closed file as having no checksums, so that its present content is accepted as
    /// correct.
    package static func removeChecksums(path: String, in fileSystem: any FileSystem)
        throws(BoltError)
    {
        let file = try withFileErrors { () throws(FileError) in
            try fileSystem.open(path, .readWrite, permissions: 0o600)
        }
        defer { file.close() }
        let pageSize = try newestMeta(of: file, path: path).pageSize
        try withFileErrors { () throws(FileError) in
            let zeros = [UInt8](repeating: 0, count: Format.stampBytes)
            for start in [0, pageSize] { try file.write(zeros, at: start + Format.stampOffset) }
            try file.sync()
        }
    }

    /// Maps the file with `wanted` bytes of address space, or as many as possible.
    private static func map(_ file: any File, bytes: Int, wanted: Int) throws(BoltError)
        -> any FileMapping
    {
        var capacity = max(wanted, bytes)
        while true {
            do throws(FileError) {
                return try file.map(capacity: capacity)
            } catch {
                if capacity == bytes { throw .file(error) }
                capacity = max(bytes, capacity / 2)
            }
        }
    }

    // MARK: Writing

    /// Whether the current state has changes that `WriteTransaction.flush` has written, and that no
    /// commit has followed yet.
    package var isFlushed: Bool { beforeFlushes != nil }

    /// Begins the only write transaction. It ends with `commit`, `rollback` or its release.
    package func beginWrite() -> WriteTransaction {
        precondition(!isClosed && !isWriting && !isReadOnly && unfinished == nil)
        isWriting = true
        pending.release(readers: readTransactions.live.ids, to: &free)
        readTransactions.live.keep(pending.countsByReader.mapValues { $0 * current.meta.pageSize })
        free.rewind()
        return WriteTransaction(self)
    }

    /// Computes and commits the checksums if the file has none, which reads all pages. If the disk
    /// is full, it returns without an error, and the next commit adds the checksums.
    package func addChecksums() throws(BoltError) {
        if current.hasChecksums { return }
        let transaction = beginWrite()
        do throws(BoltError) {
            try transaction.commit()
        } catch {
            transaction.rollback()
            guard case .file(let cause) = error, cause.kind == .noSpace else { throw error }
        }
    }

    /// Completes a commit that `WriteTransaction.commitUnsynced` has begun. Runs its fsyncs if they
    /// have not run yet.
    ///
    /// - Throws: if an fsync has failed. The database then rejects all further commits.
    package func finish(_ sync: PendingSync) throws(BoltError) {
        precondition(sync === unfinished)
        unfinished = nil
        try complete(sync)
    }

    /// Closes the file and releases its lock. Read transactions stay readable. Pending fsyncs are
    /// not run.
    package func close() {
        unfinished?.cancel()
        unfinished = nil
        isClosed = true
        file.close()
    }

    /// The size of all pages that are or were in use: etcd's database size.
    package var highWaterBytes: Int { current.imageBytes }

    /// The part of `highWaterBytes` that is free, or will be free when old read transactions are
    /// released.
    package var freeBytes: Int { (free.count + pending.count) * current.meta.pageSize }

    /// Whether the next commit will truncate the file, provided that it does not need the space at
    /// the end itself.
    package var isTruncatable: Bool { excess(after: current.meta) != nil }

    /// Whether one of the two meta pages was invalid when the file was opened. The last commit may
    /// then be lost. The value is meaningful only until the first commit.
    package var hasInvalidMeta: Bool {
        (0..<2).contains { readTransactions.live[storedMeta: $0] == nil }
    }

    /// Whether a commit without changes makes the file or its content smaller.
    package var canShrink: Bool {
        isTruncatable
            || pending.releasable(readers: readTransactions.live.ids).contains {
                $0.end == current.meta.highWater
            }
    }

    /// Returns the errors in the file, including its free pages; empty if it is consistent.
    package func check() -> [String] {
        precondition(!isWriting)
        var checker = ConsistencyCheck(current)
        var problems = checker.run()
        guard problems.isEmpty else { return problems }
        if isReadOnly {
            do throws(BoltError) {
                (free, storedList) = try FreeListLoader.load(current, readsAllHeaders: true)
            } catch {
                return ["\(error)"]
            }
        }
        var waiting = PageSet(highWater: current.meta.highWater)
        let otherwise = pending.runs + (storedList.map { [$0] } ?? [])
        for run in otherwise where !waiting.insert(run) {
            problems.append("page \(run.first): freed twice")
        }
        for page in Format.firstTreePage..<current.meta.highWater {
            let places =
                (checker.used.contains(page) ? 1 : 0) + (free.contains(page) ? 1 : 0)
                + (waiting.contains(page) ? 1 : 0)
            if places != 1 { problems.append("page \(page): in \(places) places instead of one") }
        }
        return problems
    }

    // MARK: For the transaction

    /// Extends the file and its mapping to `highWater` pages.
    func makeRoom(for highWater: UInt64) throws(BoltError) {
        let needed = Int(highWater) * current.meta.pageSize
        if needed > fileBytes {
            // Each commit reads pages of the previous one, and the system maps those around them,
            // too. They would stay resident, although few records are ever read again.
            let recent = min(fileBytes, 2 * Database.growthBytes)
            mapping.releaseResidentPages(at: fileBytes - recent, count: recent)
            let size = Database.grownSize(for: needed)
            do throws(FileError) {
                try file.preallocate(to: size)
                fileBytes = size
            } catch {
                guard error.kind == .noSpace, size > needed else { throw .file(error) }
                // The disk is nearly full, so allocate only as much as needed.
                try withFileErrors { () throws(FileError) in try file.preallocate(to: needed) }
                fileBytes = needed
            }
        }
        if needed > mapping.capacity {
            mapping = try Database.map(file, bytes: needed, wanted: mapping.capacity * 2)
        }
    }

    /// Returns the size to which the file can be truncated once `meta` is durable, or `nil` if it
    /// must keep its size.
    ///
    /// The size includes all pages that readers use. It also includes the pages of the previous
    /// commit, because the database falls back to that commit if the new meta page is corrupted. It
    /// leaves room for the next commits, because writing to newly allocated space is slower.
    func excess(after meta: Meta) -> Int? {
        let highWater = max(meta.highWater, readTransactions.live.highWater)
        let bytes = Int(highWater) * meta.pageSize
        let needed = Database.grownSize(for: bytes + min(bytes / 4, Database.growthBytes))
        return needed < fileBytes ? max(needed, fileBytes - Database.truncationBytesMax) : nil
    }

    /// Like bbolt, doubles small files and extends large ones in steps.
    private static func grownSize(for needed: Int) -> Int {
        if needed > growthBytes { return (needed + growthBytes - 1) / growthBytes * growthBytes }
        var size = 32 << 10
        while size < needed { size *= 2 }
        return size
    }

    /// Notes that a commit is about to write `meta`. The scrub (the background check of checksums)
    /// skips that meta page until the commit is complete.
    func willStore(_ meta: Meta) {
        storing = meta
        readTransactions.live[storedMeta: Int(meta.transactionID % 2)] = nil
    }

    /// Runs the fsyncs of a commit if they have not run yet.
    ///
    /// - Throws: if an fsync has failed. The new meta page may or may not be on disk then. The
    ///   pages that it refers to must stay unchanged, so nothing more is written.
    func complete(_ sync: PendingSync) throws(BoltError) {
        if case .failure(let error) = sync.outcome() {
            isAbandoned = true
            throw .file(error)
        }
        if let storing {
            readTransactions.live[storedMeta: Int(storing.transactionID % 2)] = storing
        }
        if sync.truncatedBytes != nil { fileBytes = (try? file.size()) ?? fileBytes }
    }

    func endTransaction() { isWriting = false }

    /// Makes a committed state visible to readers. Its meta page is durable, or will be when
    /// `unfinished` has run. The pages in `freed` may be reused only by later transactions.
    ///
    /// - Parameter isFlush: whether the state has no meta page at all.
    func publish(
        _ meta: Meta, written: [PageRun], freed: [PageRun], unfinished: PendingSync? = nil,
        isFlush: Bool = false
    ) {
        self.unfinished = unfinished
        beforeFlushes = isFlush ? beforeFlushes ?? current : nil
        // Unwritten pages count against the memory limit, and would all delay one fsync.
        if isFlush { file.startWriting(from: 0, count: fileBytes) }
        let transaction = ReadTransaction(
            meta: meta, path: path, mapping: mapping, live: readTransactions.live)
        pending.committed(meta.transactionID, written: written, freed: freed)
        current = transaction
        storedList = nil
        readTransactions.publish(transaction)
        isWriting = false
    }
}

@available(*, unavailable)
extension Database: Sendable {}
