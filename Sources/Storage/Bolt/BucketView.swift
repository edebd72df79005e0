//  A bucket of a read transaction: lookups and cursors.

package import RuntimeCore

/// The location of a bucket's tree.
enum BucketRoot: Sendable {
    case page(PageReference)
    /// A single leaf, stored in the bucket's entry itself.
    case inline(address: UInt, count: Int)

    /// Parses the value of a bucket's entry in the directory of buckets. Returns `nil` if it is too
    /// short.
    init?(_ value: UnsafeRawBufferPointer, checksum: UInt32) {
        guard value.count >= Format.bucketHeaderBytes, let base = value.baseAddress
        else { return nil }
        let root = base.word64(0)
        if root != 0 {
            self = .page(PageReference(number: root, checksum: checksum))
        } else {
            self = .inline(
                address: UInt(bitPattern: base) + UInt(Format.bucketHeaderBytes),
                count: value.count - Format.bucketHeaderBytes)
        }
    }

    /// The page number for error reports.
    var number: UInt64 {
        if case .page(let page) = self { page.number } else { 0 }
    }
}

/// The position at which the last lookup has found its key, which makes a lookup of the next key
/// faster. Use it with a single `BucketView` only.
package struct LookupHint {
    fileprivate var leaf: Page?
    fileprivate var index = 0
    fileprivate(set) var reference = PageReference.unwritten
    /// Whether the whole leaf has been verified.
    fileprivate var isVerified = false

    package init() {}

    /// Moves to the next element of the leaf if that has `key`.
    fileprivate mutating func advance(to key: UnsafeRawBufferPointer) -> Page.Element? {
        guard let leaf, index + 1 < leaf.count, let next = leaf.element(index + 1),
            KeyOrder.compare(next.key, key) == 0
        else { return nil }
        index += 1
        return next
    }
}

/// A bucket in one committed state. Retains its read transaction. Can be used on any thread.
package struct BucketView: Sendable {
    /// `prefetchLeaves` requests only the first page of a larger leaf, because the wanted record
    /// may be a small one beside a value of a megabyte.
    private static let prefetchedLeafBytesMax = 128 << 10

    package let transaction: ReadTransaction
    let root: BucketRoot
    /// The page that contains the bucket's entry in the directory of buckets. Its checksum also
    /// covers the content of an inline bucket.
    var entryPage = PageReference.unwritten

    /// Calls `body` with the value of `key` in place; the bytes are valid only inside it.
    /// - Returns: nil if the key does not exist.
    @inlinable
    package func withValue<Result>(
        _ key: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Result
    ) -> Result? {
        guard let value = value(of: key) else { return nil }
        return withExtendedLifetime(transaction) { body(value) }
    }

    /// Returns a copy of the value; nil if the key does not exist.
    package func get(_ key: Bytes) -> Bytes? {
        key.withUnsafeBytes { key in withValue(key) { Bytes(Array($0)) } }
    }

    /// Returns the value in place; it is valid while the read transaction exists.
    package func value(of key: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        var hint = LookupHint()
        guard let element = find(key, &hint), !element.isBucket else { return nil }
        return element.value
    }

    /// Returns the value in place, like `value(of:)` but faster. Use it only for a bucket in which
    /// the value of a key never changes.
    ///
    /// No search is needed if `key` directly follows the key of the previous lookup in the same
    /// leaf. Since the value never changes, a record with a valid checksum is correct however it
    /// was found. So the branch pages are verified only if no such record is found.
    package func value(of key: UnsafeRawBufferPointer, _ hint: inout LookupHint)
        -> UnsafeRawBufferPointer?
    {
        guard let element = hint.advance(to: key) ?? find(key, &hint, verifies: false),
            !element.isBucket, isIntact(element, &hint)
        else { return value(of: key) }
        return element.value
    }

    /// Verifies an element by its own checksum. Elements that bbolt has written have none, and are
    /// verified by the checksum of their leaf.
    private func isIntact(_ element: Page.Element, _ hint: inout LookupHint) -> Bool {
        guard let leaf = hint.leaf else { return false }
        if leaf.hasElementChecksums { return element.storedChecksum == element.computedChecksum }
        if !hint.isVerified { hint.isVerified = transaction.space.matches(leaf, hint.reference) }
        return hint.isVerified
    }

    /// Starts to read the leaves of `keys` from the disk, and returns their size in bytes. It waits
    /// only for branches and for the first pages of the leaves, which it requests together.
    ///
    /// Nothing is verified here. A corrupted page is skipped, and reported by its reader.
    package func prefetchLeaves(of keys: [Bytes]) -> Int {
        guard case .page(let top) = root else { return 0 }
        let space = transaction.space
        var pages = keys.map { _ in top.number }
        for _ in 0..<Format.depthMax {
            // All leaves have the same depth, so one page tells whether they have been reached.
            guard pages.first.flatMap(space.unverifiedPage)?.isLeaf == false else { break }
            for index in keys.indices {
                guard let branch = space.unverifiedPage(pages[index]), !branch.isLeaf,
                    let child = keys[index].withUnsafeBytes({ branch.childIndex($0) })
                else { continue }
                pages[index] = branch.child(child)
            }
        }
        let leaves = Set(pages).sorted()
        if leaves.count > 1 { transaction.prefetch(leaves) }
        var total = 0
        for leaf in leaves {
            let bytes = space.unverifiedPage(leaf)?.extent ?? 0
            if bytes > transaction.kernelPageSize, bytes <= Self.prefetchedLeafBytesMax {
                transaction.prefetch(CollectionOfOne(leaf), length: bytes / space.pageSize)
            }
            total += bytes
        }
        return total
    }

    package func makeCursor() -> Cursor { Cursor(self) }

    var rootPage: Page? {
        switch root {
        case .page(let page):
            return transaction.space.page(page)
        case .inline(let address, let count):
            guard transaction.space.page(entryPage) != nil,
                let base = UnsafeRawPointer(bitPattern: address),
                let page = Page(base, extent: count, identity: 0), page.isLeaf
            else { return nil }
            return page
        }
    }

    /// Searches the tree for `key`, and stores its position in `hint`. Returns `nil` if the key
    /// does not exist, or after reporting a corrupted page.
    ///
    /// - Parameter verifies: false to ignore the checksums of pages.
    func find(_ key: UnsafeRawBufferPointer, _ hint: inout LookupHint, verifies: Bool = true)
        -> Page.Element?
    {
        let space = transaction.space
        var reference = entryPage
        var page: Page?
        if case .page(let top) = root {
            reference = top
            page = verifies ? space.page(top) : space.unverifiedPage(top.number)
        } else {
            page = rootPage
        }
        for _ in 0..<Format.depthMax {
            guard let current = page else { break }
            if current.isLeaf {
                guard let place = current.lowerBound(key) else { break }
                guard place.isExact else { return nil }
                hint.leaf = current
                hint.index = place.index
                hint.reference = reference
                hint.isVerified = false
                return current.element(place.index)
            }
            guard let index = current.childIndex(key) else { break }
            reference = current.reference(index)
            page = verifies ? space.page(reference) : space.unverifiedPage(reference.number)
        }
        transaction.report(reference.number, Format.invalidPage)
        return nil
    }
}
