//  The file image of a state, verified in the order in which it is read.

import RuntimeCore

/// A committed state as a database file (an image), whose reads throw instead of returning a
/// corrupted page. Can be used on any thread.
package final class VerifiedImage: Sendable {
    private static let partBytes = 1 << 20

    private let state: ReadTransaction
    /// The pages in use, ascending; nil until the first read.
    private let pages = Locked<[PageReference]?>(nil)
    /// All pages of the trees; `nil` until a read has failed.
    private let used = Locked<(pages: PageSet, isComplete: Bool)?>(nil)

    package init(_ state: ReadTransaction) { self.state = state }

    /// Reads a part of the image like `ReadTransaction.readImage`, and verifies the pages that
    /// begin in this part. The first call also reads all branches, to find the pages in use.
    package func read(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(BoltError)
        -> Int
    {
        let count = try state.readImage(at: offset, into: buffer, isFree: isFree)
        guard state.hasChecksums else { return count }
        let all = try pagesInUse()
        func start(_ page: PageReference) -> Int { Int(page.number) * state.meta.pageSize - offset }
        var low = 0
        var high = all.count
        while low < high {
            let middle = (low + high) >> 1
            if start(all[middle]) < 0 { low = middle + 1 } else { high = middle }
        }
        for page in all[low...].prefix(while: { start($0) < count }) {
            let rest = UnsafeRawBufferPointer(buffer)[start(page)..<count]
            if PageSummary(page, in: rest, of: state.space) != nil { continue }
            // Unless the page continues in the next part, this copy of it is corrupted.
            guard try state.read(page).bytes > rest.count else {
                throw state.corrupted(page.number, Format.invalidPage)
            }
        }
        return count
    }

    /// Reads the whole image if it has checksums, and throws at the first corrupted page.
    package func verify() throws(BoltError) {
        guard state.hasChecksums else { return }
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: Self.partBytes, alignment: 8)
        defer { buffer.deallocate() }
        for offset in stride(from: 0, to: state.imageBytes, by: Self.partBytes) {
            ProcessedBytes.add(try read(at: offset, into: buffer))
        }
    }

    /// Returns whether no tree uses the page. The first call reads all pages that are in use.
    private func isFree(_ page: UInt64) -> Bool {
        used.withLock { used in
            if used == nil {
                var check = ConsistencyCheck(state)
                let isComplete = check.run().isEmpty
                used = (check.used, isComplete)
            }
            return used.map { $0.isComplete && !$0.pages.contains(page) } ?? false
        }
    }

    private func pagesInUse() throws(BoltError) -> [PageReference] {
        if let known = pages.withLock({ $0 }) { return known }
        var found: [PageReference] = []
        for root in try collect(state.meta.root, isDirectory: true, into: &found) {
            _ = try collect(root, isDirectory: false, into: &found)
        }
        let sorted = found.sorted { $0.number < $1.number }
        pages.withLock { $0 = sorted }
        return sorted
    }

    /// Appends the pages of one tree to `found`.
    ///
    /// - Returns: for the directory, the roots of the buckets.
    private func collect(
        _ root: PageReference, isDirectory: Bool, into found: inout [PageReference]
    ) throws(BoltError) -> [PageReference] {
        let highWater = state.meta.highWater
        var level = [root]
        while true {
            guard level.allSatisfy({ $0.number < highWater }) else {
                throw state.corrupted(root.number, "its tree reaches outside of the file")
            }
            found += level
            // All leaves of a tree have the same depth.
            let isLast = try state.read(level[0]).isLeaf
            if isLast, !isDirectory { return [] }
            state.prefetch(level.lazy.map { $0.number })
            var below: [PageReference] = []
            for page in level {
                below += try state.read(page).children
                guard found.count + below.count < highWater else {
                    throw state.corrupted(root.number, "its tree uses pages twice")
                }
            }
            if isLast { return below }
            level = below
        }
    }
}
