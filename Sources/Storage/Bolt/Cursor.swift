//  A position in a bucket of a read transaction.

import RuntimeCore

/// A position in a bucket, for iterating over its keys in order. A copy moves independently.
///
/// `key` and `value` point into the file's pages and are valid while the read transaction exists,
/// so the caller must retain that transaction. A corrupted page ends the iteration as if the bucket
/// ended there, and is reported in `ReadTransactions.corruption`.
@usableFromInline
package struct Cursor: Sendable {
    /// A branch page on the path to the leaf. It is stored by its number and not by a pointer,
    /// because a cursor is `Sendable`.
    private struct Step {
        let page: UInt64
        var index: Int
        /// The number of elements that the branch had when it was verified.
        let count: Int
    }

    /// The maximum number of bytes that an iteration reads ahead: in total, and for a single leaf.
    /// The second limit exists because the size of a leaf is only an estimate.
    private static let readAheadBytes = 1 << 20
    private static let readAheadLeafBytes = 128 << 10
    /// An iteration begins to read ahead only after this many leaves.
    private static let shortScanLeaves = 8

    private let bucket: BucketView
    /// The path from the root to the leaf, without the leaf. Empty if the root is a leaf.
    private var steps: [Step] = []
    private var leafAddress: UInt = 0
    private var leafExtent = 0
    private var leafCount = 0
    /// The position of the current element in its leaf. It is in `0..<leafCount` while there is
    /// one.
    private var index = 0
    @usableFromInline var keyAddress: UInt = 0
    @usableFromInline var keyCount = 0
    @usableFromInline var valueCount = 0
    /// How many more leaves the cursor enters before it reads ahead.
    private var leavesUntilReadAhead = Cursor.shortScanLeaves
    /// How many bytes of each leaf the cursor has last read ahead.
    private var requestedBytes = 0
    /// Whether the current element is a bucket and not a value.
    package private(set) var isBucket = false

    init(_ bucket: BucketView) { self.bucket = bucket }

    /// The key of the current element; empty if there is none.
    @inlinable
    package var key: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: UnsafeRawPointer(bitPattern: keyAddress), count: keyCount)
    }

    /// The value of the current element; empty if there is none.
    @inlinable
    package var value: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(
            start: UnsafeRawPointer(bitPattern: keyAddress + UInt(keyCount)), count: valueCount)
    }

    // Every move returns whether there is a current element. After a move has returned false, only
    // `first` and `seek` can return true.

    package mutating func first() -> Bool {
        steps.removeAll(keepingCapacity: true)
        guard let root = bucket.rootPage else { return fail(bucket.root.number) }
        return descend(from: root, number: bucket.root.number) && load()
    }

    /// Moves to the first key that is not less than `key`.
    package mutating func seek(_ key: UnsafeRawBufferPointer) -> Bool {
        steps.removeAll(keepingCapacity: true)
        var number = bucket.root.number
        var page = bucket.rootPage
        for _ in 0..<Format.depthMax {
            guard let current = page else { break }
            if current.isLeaf {
                guard let place = current.lowerBound(key) else { break }
                enter(current)
                index = place.index
                return index < leafCount ? load() : cross()
            }
            guard let child = current.childIndex(key) else { break }
            steps.append(Step(page: number, index: child, count: current.count))
            number = current.child(child)
            page = bucket.transaction.wholePage(current.reference(child))
        }
        return fail(number)
    }

    package mutating func next() -> Bool {
        index += 1
        return index < leafCount ? load() : cross()
    }

    // MARK: Private steps

    private mutating func enter(_ leaf: Page) {
        leafAddress = UInt(bitPattern: leaf.base)
        leafExtent = leaf.extent
        leafCount = leaf.count
    }

    private mutating func load() -> Bool {
        let base = UnsafeRawPointer(bitPattern: leafAddress)!
        guard let element = Page(leaf: base, extent: leafExtent, count: leafCount).element(index),
            element.keyCount > 0, element.keyCount <= Format.keyBytesMax
        else { return fail(bucket.root.number) }
        keyAddress = UInt(bitPattern: element.address)
        keyCount = element.keyCount
        valueCount = element.valueCount
        isBucket = element.isBucket
        return true
    }

    /// Descends to the first element of the first leaf below `page`.
    private mutating func descend(from page: Page, number: UInt64) -> Bool {
        var number = number
        var page = page
        while !page.isLeaf {
            guard page.count > 0, steps.count < Format.depthMax else { return fail(number) }
            steps.append(Step(page: number, index: 0, count: page.count))
            number = page.child(0)
            guard let next = bucket.transaction.wholePage(page.reference(0)) else {
                return fail(number)
            }
            page = next
        }
        enter(page)
        index = 0
        // Only the root of an empty bucket may be an empty leaf.
        if leafCount == 0 { return steps.isEmpty ? stop() : fail(number) }
        return true
    }

    /// Moves to the next leaf.
    private mutating func cross() -> Bool {
        guard leafCount > 0 else { return stop() }
        let left = Page(
            leaf: UnsafeRawPointer(bitPattern: leafAddress)!, extent: leafExtent,
            count: leafCount)
        while let step = steps.popLast() {
            // The branch was verified during the descent. If it has been corrupted since then, the
            // child does not match the checksum that the branch stores for it.
            guard let branch = bucket.transaction.space.unverifiedPage(step.page), !branch.isLeaf,
                branch.count == step.count
            else {
                return fail(step.page)
            }
            let child = step.index + 1
            guard child < branch.count else { continue }
            steps.append(Step(page: step.page, index: child, count: step.count))
            let number = branch.child(child)
            let reference = branch.reference(child)
            guard let page = bucket.transaction.wholePage(reference, requestedBytes: requestedBytes)
            else {
                return fail(number)
            }
            guard descend(from: page, number: number) else { return false }
            // The first keys of leaves must ascend. Without this check, the iteration would never
            // end if corrupted pages formed a cycle.
            guard isAhead(of: left) else { return fail(number) }
            leavesUntilReadAhead -= 1
            if leavesUntilReadAhead == 0 { readAhead() }
            return load()
        }
        return stop()
    }

    /// Starts to read the next leaves of the current branch from the disk.
    private mutating func readAhead() {
        leavesUntilReadAhead = 1
        let space = bucket.transaction.space
        guard let step = steps.last, let branch = space.unverifiedPage(step.page) else { return }
        // A branch does not record the sizes of its leaves, so allow for somewhat larger ones.
        let pages = min(leafExtent * 3 / 2, Cursor.readAheadLeafBytes) / space.pageSize
        requestedBytes = pages * space.pageSize
        let next = (0..<branch.count).dropFirst(step.index + 1).prefix(
            Cursor.readAheadBytes / requestedBytes)
        bucket.transaction.prefetch(next.lazy.map { branch.child($0) }, length: pages)
        leavesUntilReadAhead = max(1, next.count)
    }

    private func isAhead(of left: Page) -> Bool {
        let entered = Page(
            leaf: UnsafeRawPointer(bitPattern: leafAddress)!, extent: leafExtent,
            count: leafCount)
        guard let old = left.element(0), let new = entered.element(0) else { return false }
        return KeyOrder.compare(old.address, old.keyCount, new.address, new.keyCount) < 0
    }

    private mutating func fail(_ page: UInt64) -> Bool {
        bucket.transaction.report(page, Format.invalidPage)
        return stop()
    }

    private mutating func stop() -> Bool {
        steps.removeAll(keepingCapacity: true)
        leafCount = 0
        index = 0
        keyAddress = 0
        keyCount = 0
        valueCount = 0
        isBucket = false
        return false
    }
}
