//  A committed state for readers: immutable, shared by any number of threads, without locks.

package import RuntimeCore

/// One committed state of a database, which can be read on any thread.
///
/// It stays readable after later commits, after the database gets a new memory mapping, and after
/// the database is closed. Its pages are not reused while it exists, so the file may grow. A read
/// of a corrupted page returns no data, and reports the page in `ReadTransactions.corruption`.
///
/// Pages are read without a lock. The writer has written them before it publishes this object under
/// a lock, and reuses them only after `deinit` has taken and released the lock of `live`.
package final class ReadTransaction: Sendable {
    /// The ID of the transaction that committed this state.
    package let transactionID: UInt64
    let meta: Meta
    let space: PageSpace
    private let path: String
    private let mapping: any FileMapping
    let live: OpenReadTransactions

    init(meta: Meta, path: String, mapping: any FileMapping, live: OpenReadTransactions) {
        precondition(Int(meta.highWater) * meta.pageSize <= mapping.capacity)
        transactionID = meta.transactionID
        self.meta = meta
        self.path = path
        self.mapping = mapping
        self.live = live
        space = PageSpace(
            address: UInt(bitPattern: mapping.base), pageSize: meta.pageSize,
            highWater: meta.highWater, hasChecksums: meta.rootChecksum != nil)
        live.add(meta)
    }

    deinit { live.remove(transactionID) }

    /// The size of one page of the file, in bytes.
    package var pageSize: Int { meta.pageSize }

    /// Whether the pages have checksums. False if another program, such as etcd, has committed this
    /// state. The next commit then computes the checksums.
    package var hasChecksums: Bool { space.hasChecksums }

    /// Returns the bucket with this name, or `nil` if there is none.
    package func bucket(_ name: Bytes) -> BucketView? {
        let directory = BucketView(transaction: self, root: .page(meta.root))
        return name.withUnsafeBytes { key in
            var hint = LookupHint()
            guard let element = directory.find(key, &hint), element.isBucket else { return nil }
            return view(element, in: hint.reference)
        }
    }

    /// The names of all buckets, in ascending order.
    package var bucketNames: [Bytes] {
        var names: [Bytes] = []
        var cursor = BucketView(transaction: self, root: .page(meta.root)).makeCursor()
        var isThere = cursor.first()
        while isThere {
            if cursor.isBucket { names.append(Bytes(Array(cursor.key))) }
            isThere = cursor.next()
        }
        return names
    }

    private func view(_ entry: Page.Element, in page: PageReference) -> BucketView? {
        guard let root = BucketRoot(entry.value, checksum: entry.storedChecksum) else {
            report(meta.rootPage, "a bucket entry is truncated")
            return nil
        }
        return BucketView(transaction: self, root: root, entryPage: page)
    }

    /// Reports corruption whose page is unknown. The error names the root page.
    package func report(_ reason: String) { report(meta.rootPage, reason) }

    func report(_ page: UInt64, _ reason: String) {
        live.report(.corrupted(path: path, page: page, reason: reason))
    }

    /// Reports a corrupted page, and returns the error for it.
    func corrupted(_ page: UInt64, _ reason: String) -> BoltError {
        report(page, reason)
        return .corrupted(path: path, page: page, reason: reason)
    }

    // MARK: File image

    /// The size of the image that `readImage` returns.
    package var imageBytes: Int { Int(meta.highWater) * meta.pageSize }

    /// Reads a file image of this state: a complete database without a stored free list. The
    /// content of its free pages is undefined.
    ///
    /// Uses system calls, so that sending a large database does not fill memory.
    /// - Parameter isFree: whether a page is free. Called only after the disk has failed to read.
    /// - Returns: the number of bytes; smaller than the buffer only at the end of the image.
    package func readImage(
        at offset: Int, into buffer: UnsafeMutableRawBufferPointer,
        isFree: (UInt64) -> Bool = { _ in false }
    ) throws(BoltError) -> Int {
        let count = min(buffer.count, max(0, imageBytes - offset))
        guard count > 0 else { return 0 }
        let target = UnsafeMutableRawBufferPointer(rebasing: buffer[..<count])
        try readFile(at: offset, into: target, isFree: isFree)
        // Both meta pages describe this state, the second one with the previous transaction ID, as
        // in a copy by bbolt.
        for slot in 0..<2 where offset < (slot + 1) * meta.pageSize {
            let start = slot * meta.pageSize
            let end = min(start + meta.pageSize, offset + count)
            guard max(start, offset) < end else { continue }
            let image = imageMeta(slot)
            let part = image[max(0, offset - start)..<end - start]
            UnsafeMutableRawBufferPointer(
                rebasing: target[max(start, offset) - offset..<end - offset]
            ).copyBytes(from: part)
        }
        return count
    }

    private func imageMeta(_ slot: Int) -> [UInt8] {
        var copy = meta
        copy.freeListPage = Format.noFreeList
        copy.transactionID = slot == 0 ? transactionID : max(1, transactionID) - 1
        return copy.pageImage(slot: UInt64(slot))
    }

    /// Like `readFile`, but an unreadable sector in a free page is no corruption: nothing needs
    /// that page, and the next write to it repairs the sector.
    private func readFile(
        at offset: Int, into buffer: UnsafeMutableRawBufferPointer, isFree: (UInt64) -> Bool
    ) throws(BoltError) {
        do throws(FileError) {
            if try mapping.read(at: offset, into: buffer) == buffer.count { return }
        } catch {
            guard error.kind == .inputOutput else { throw .file(error) }
        }
        var start = 0
        while start < buffer.count {
            let page = (offset + start) / meta.pageSize
            let end = min(buffer.count, (page + 1) * meta.pageSize - offset)
            let part = UnsafeMutableRawBufferPointer(rebasing: buffer[start..<end])
            if isFree(UInt64(page)) {
                part.initializeMemory(as: UInt8.self, repeating: 0)
            } else {
                try readFile(at: offset + start, into: part)
            }
            start = end
        }
    }

    /// Fills `buffer` from the file, or fails if the file ends before that.
    func readFile(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(BoltError) {
        try requireBytes(buffer.count, at: offset) { () throws(FileError) in
            try mapping.read(at: offset, into: buffer)
        }
    }

    /// Returns a copy of pages.
    ///
    /// - Parameter fromDevice: whether to bypass the system's page cache.
    func bytes(of run: PageRun, fromDevice: Bool = false) throws(BoltError) -> [UInt8] {
        guard run.first < meta.highWater, run.end <= meta.highWater else {
            throw corrupted(run.first, "reaches outside of the file")
        }
        let offset = Int(run.first) * meta.pageSize
        let count = run.count * meta.pageSize
        var bytes: [UInt8] = []
        try requireBytes(count, at: offset) { () throws(FileError) in
            bytes =
                try fromDevice
                ? mapping.readFromDevice(at: offset, count: count)
                : mapping.read(at: offset, count: count)
            return bytes.count
        }
        return bytes
    }

    /// Runs a read that must return `count` bytes. A file that is too short and an unreadable
    /// sector both count as corruption.
    private func requireBytes(_ count: Int, at offset: Int, _ read: () throws(FileError) -> Int)
        throws(BoltError)
    {
        let filled: Int
        do throws(FileError) {
            filled = try read()
        } catch {
            guard error.kind == .inputOutput else { throw .file(error) }
            throw corrupted(UInt64(offset / meta.pageSize), "unreadable: \(error.reason)")
        }
        guard filled == count else {
            throw corrupted(
                UInt64((offset + filled) / meta.pageSize), "the file ends before this page")
        }
    }

    // MARK: Page cache

    /// The bytes that a page fault reads from the disk. A page of the database can be larger, and
    /// then needs several faults unless it is prefetched.
    package var kernelPageSize: Int { mapping.kernelPageSize }

    /// Starts to read pages from the disk, adjacent ones together. Ignores invalid numbers.
    ///
    /// - Parameter length: how many pages to read from each number on.
    func prefetch(_ numbers: some Sequence<UInt64>, length: Int = 1) {
        var run = 0..<0
        for number in numbers where number < meta.highWater {
            let start = Int(number) * meta.pageSize
            let end = start + length * meta.pageSize
            if start >= run.lowerBound, start <= run.upperBound {
                run = run.lowerBound..<end
            } else {
                mapping.prefetch(at: run.lowerBound, count: run.count)
                run = start..<end
            }
        }
        mapping.prefetch(at: run.lowerBound, count: run.count)
    }

    /// Returns a verified page like `PageSpace.page`, but first requests all of it from the disk at
    /// once. The checksum would otherwise wait for one page fault after the other.
    ///
    /// - Parameter requestedBytes: the number of its bytes that need no further request.
    func wholePage(_ reference: PageReference, requestedBytes: Int = 0) -> Page? {
        guard let page = space.unverifiedPage(reference.number) else { return nil }
        if page.extent > requestedBytes, page.extent > kernelPageSize {
            mapping.prefetch(at: Int(reference.number) * meta.pageSize, count: page.extent)
        }
        return space.matches(page, reference) ? page : nil
    }

    /// Reads a part of the file into the system's page cache, and waits for the disk.
    package func preload(_ bytes: Range<Int>) {
        mapping.prefetch(at: bytes.lowerBound, count: bytes.count)
        withUnsafeTemporaryAllocation(byteCount: 1, alignment: 1) { last in
            // Ignore an error: the reader that needs the page will report it.
            _ = try? mapping.read(at: bytes.upperBound - 1, into: last)
        }
    }

    /// Releases resident memory that reads through the mapping have used.
    package func releaseResidentPages() {
        mapping.releaseResidentPages(at: 0, count: mapping.capacity)
    }
}
