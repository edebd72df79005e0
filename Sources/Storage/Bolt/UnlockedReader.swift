//  Reads one bucket of a database file that another process may be writing.

package import RuntimeCore

/// A reader of a database file that another process may be writing. It takes no lock, so it cannot
/// delay the writer. It copies pages instead of mapping them, so the writer cannot crash it.
package struct UnlockedReader {
    private let file: any File
    private let meta: Meta

    /// Returns the keys and values of a bucket; none if it does not exist.
    ///
    /// If the writer changes the bucket meanwhile, it may reuse the bucket's pages. The caller must
    /// therefore verify the values that it needs by checksums of its own, and retry if they are
    /// wrong or the call throws. The last keys are read first.
    ///
    /// - Returns: also whether all pages were valid. The keys of the other pages are missing.
    package static func contents(
        ofBucket name: Bytes, path: String, in fileSystem: any FileSystem
    ) throws(BoltError) -> (values: [Bytes: Bytes], isComplete: Bool) {
        let file = try withFileErrors { () throws(FileError) in
            try fileSystem.open(path, .read, permissions: 0o600)
        }
        defer { file.close() }
        let reader = UnlockedReader(file: file, meta: try Database.newestMeta(of: file, path: path))
        let root = reader.meta.rootPage
        let fileBytes = try withFileErrors { () throws(FileError) in try file.size() }
        guard Int(reader.meta.highWater) * reader.meta.pageSize <= fileBytes else {
            throw reader.invalid(root)
        }
        let (buckets, isComplete) = try reader.contents(of: reader.page(root), number: root)
        // The pages of the latest state are never overwritten, so the list of buckets is valid if
        // no commit has happened since.
        guard isComplete, try Database.newestMeta(of: file, path: path) == reader.meta else {
            throw reader.invalid(root)
        }
        guard let bucket = buckets[name] else { return ([:], true) }
        guard bucket.count >= Format.bucketHeaderBytes else { throw reader.invalid(root) }
        let number = bucket.withUnsafeBytes { $0.baseAddress!.word64(0) }
        // Without a root page, the bucket's only leaf follows its header.
        let inline = bucket.dropFirst(Format.bucketHeaderBytes).array
        return try reader.contents(of: number == 0 ? inline : reader.page(number), number: number)
    }

    private func invalid(_ page: UInt64) -> BoltError {
        .corrupted(path: file.path, page: page, reason: "invalid, or changed while it was read")
    }

    /// Returns a page with its overflow pages.
    private func page(_ number: UInt64) throws(BoltError) -> [UInt8] {
        func read(pages: Int) throws(BoltError) -> [UInt8] {
            guard number + UInt64(pages) <= meta.highWater else { throw invalid(number) }
            return try withFileErrors { () throws(FileError) in
                try file.read(at: Int(number) * meta.pageSize, count: pages * meta.pageSize)
            }
        }
        guard number >= Format.firstTreePage, number < meta.highWater else { throw invalid(number) }
        let first = try read(pages: 1)
        let overflow = first.withUnsafeBytes { bytes -> Int? in
            guard let base = bytes.baseAddress,
                Page(base, extent: bytes.count, identity: number) != nil
            else { return nil }
            return Int(base.word32(12))
        }
        guard let overflow else { throw invalid(number) }
        return try overflow == 0 ? first : read(pages: overflow + 1)
    }

    /// Returns the elements of all leaves of the tree with the given root page.
    private func contents(of root: [UInt8], number: UInt64) throws(BoltError) -> (
        values: [Bytes: Bytes], isComplete: Bool
    ) {
        var contents: [Bytes: Bytes] = [:]
        var pending: [UInt64] = []
        func add(_ page: [UInt8], _ number: UInt64) -> Bool {
            page.withUnsafeBytes { bytes -> Bool in
                guard let base = bytes.baseAddress,
                    let page = Page(base, extent: bytes.count, identity: number)
                else { return false }
                for index in (0..<page.count).reversed() {
                    if page.isLeaf {
                        guard let element = page.element(index) else { return false }
                        contents[Bytes(Array(element.key))] = Bytes(Array(element.value))
                    } else {
                        pending.append(page.child(index))
                    }
                }
                return true
            }
        }
        guard add(root, number) else { throw invalid(number) }
        var seen: Set<UInt64> = [number]
        var (position, isComplete) = (0, true)
        // Level by level, because every commit replaces branch pages, but few leaves.
        while position < pending.count {
            let next = pending[position]
            position += 1
            do throws(BoltError) {
                guard seen.insert(next).inserted, add(try page(next), next) else {
                    throw invalid(next)
                }
            } catch {
                guard case .corrupted = error else { throw error }
                isComplete = false
            }
        }
        return (contents, isComplete)
    }
}
