//  Reads one bucket of a database file that another process may be writing.

package import RuntimeCore

/// A reader of a database file that another process may be writing. It takes no lock, so it cannot
/// delay the writer. It copies pages instead of mapping them, so the writer cannot crash it.
package struct UnlockedReader {
    /// The values of a bucket. It keeps the file open, and the values of the last keys in memory.
    /// The others are read again when they are needed.
    package final class Contents {
        /// The most bytes of values in memory.
        private static let keptBytesMax = 4 << 20

        /// Whether all pages were valid. The keys of the other pages are missing.
        package fileprivate(set) var isComplete = true
        fileprivate var reader: UnlockedReader?
        private var kept: [Bytes: Bytes] = [:]
        private var keptBytes = 0
        private var leaves: [Bytes: UInt64] = [:]

        deinit { reader?.file.close() }

        package var isEmpty: Bool { kept.isEmpty && leaves.isEmpty }

        /// The value of a key; `nil` also if its page has been reused meanwhile.
        package subscript(key: Bytes) -> Bytes? {
            guard let number = leaves[key], let reader else { return kept[key] }
            return try? reader.contents(of: reader.page(number), number: number, keepsAll: true)
                .kept[key]
        }

        /// - Parameter leaf: the page from which the value can be read again, if it may be dropped.
        fileprivate func add(_ key: Bytes, _ value: UnsafeRawBufferPointer, leaf: UInt64?) {
            if let leaf, keptBytes >= Self.keptBytesMax {
                leaves[key] = leaf
            } else {
                kept[key] = Bytes(Array(value))
                keptBytes += value.count
            }
        }
    }

    private let file: any File
    private let meta: Meta

    /// Returns the keys and values of a bucket; none if it does not exist.
    ///
    /// If the writer changes the bucket meanwhile, it may reuse the bucket's pages. The caller must
    /// therefore verify the values that it needs by checksums of its own, and retry if they are
    /// wrong or the call throws. The last keys are read first.
    package static func contents(
        ofBucket name: Bytes, path: String, in fileSystem: any FileSystem
    ) throws(BoltError) -> Contents {
        let file = try withFileErrors { () throws(FileError) in
            try fileSystem.open(path, .read, permissions: 0o600)
        }
        var isKept = false
        defer { if !isKept { file.close() } }
        let reader = UnlockedReader(file: file, meta: try Database.newestMeta(of: file, path: path))
        let root = reader.meta.rootPage
        let fileBytes = try withFileErrors { () throws(FileError) in try file.size() }
        guard Int(reader.meta.highWater) * reader.meta.pageSize <= fileBytes else {
            throw reader.invalid(root)
        }
        let buckets = try reader.contents(of: reader.page(root), number: root, keepsAll: true)
        // The pages of the latest state are never overwritten, so the list of buckets is valid if
        // no commit has happened since.
        guard buckets.isComplete, try Database.newestMeta(of: file, path: path) == reader.meta
        else {
            throw reader.invalid(root)
        }
        guard let bucket = buckets[name] else { return Contents() }
        guard bucket.count >= Format.bucketHeaderBytes else { throw reader.invalid(root) }
        let number = bucket.withUnsafeBytes { $0.baseAddress!.word64(0) }
        // Without a root page, the bucket's only leaf follows its header.
        let inline = bucket.dropFirst(Format.bucketHeaderBytes).array
        let contents = try reader.contents(
            of: number == 0 ? inline : reader.page(number), number: number, keepsAll: number == 0)
        contents.reader = reader
        isKept = true
        return contents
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
    private func contents(of root: [UInt8], number: UInt64, keepsAll: Bool) throws(BoltError)
        -> Contents
    {
        let contents = Contents()
        var pending: [UInt64] = []
        func add(_ page: [UInt8], _ number: UInt64) -> Bool {
            page.withUnsafeBytes { bytes -> Bool in
                guard let base = bytes.baseAddress,
                    let page = Page(base, extent: bytes.count, identity: number)
                else { return false }
                for index in (0..<page.count).reversed() {
                    if page.isLeaf {
                        guard let element = page.element(index) else { return false }
                        contents.add(
                            Bytes(Array(element.key)), element.value, leaf: keepsAll ? nil : number)
                    } else {
                        pending.append(page.child(index))
                    }
                }
                return true
            }
        }
        guard add(root, number) else { throw invalid(number) }
        var seen: Set<UInt64> = [number]
        var position = 0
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
                contents.isComplete = false
            }
        }
        return contents
    }
}

@available(*, unavailable)
extension UnlockedReader.Contents: Sendable {}
