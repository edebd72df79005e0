//  Finds the pages at the end of a file, so that a transaction can move them and the file can
//  shrink.

import RuntimeCore

/// A page of a tree that `WriteTransaction.relocate` is to move.
package struct TailPage: Sendable {
    let bucket: Bytes
    /// The first key in the page, by which the page is found again.
    let key: Bytes
    let number: UInt64
}

extension ReadTransaction {
    /// Returns the last tree pages of the file, highest first. It also reads them into the page
    /// cache, so that moving them is fast. Slow for a large database. Can be called on any thread.
    ///
    /// - Parameters:
    ///   - offset: pages that begin before this byte offset are not returned.
    ///   - count: the maximum number of pages, including overflow pages. The result exceeds this
    ///     limit only if it consists of a single, larger leaf.
    package func findTail(from offset: Int, count: Int) -> [TailPage] {
        var search = TailSearch(
            transaction: self, countMax: count,
            first: UInt64((offset + meta.pageSize - 1) / meta.pageSize))
        return search.run()
    }
}

/// A search for the tree pages with the highest numbers. It walks over the branches of all trees,
/// which contain the page numbers of the leaves.
private struct TailSearch {
    let transaction: ReadTransaction
    let countMax: Int
    /// The lowest page number of interest. It rises once `countMax` higher pages have been found.
    var first: UInt64
    private var found: [(number: UInt64, bucket: Int)] = []

    init(transaction: ReadTransaction, countMax: Int, first: UInt64) {
        self.transaction = transaction
        self.countMax = countMax
        self.first = first
    }

    mutating func run() -> [TailPage] {
        guard first < transaction.meta.highWater else { return [] }
        let names = transaction.bucketNames
        for (index, name) in names.enumerated() {
            guard case .page(let root)? = transaction.bucket(name)?.root else { continue }
            visit(root.number, height: height(of: root.number), bucket: index)
        }
        keepHighest()
        var pages: [TailPage] = []
        var count = 0
        for (number, bucket) in found {
            guard let page = load(number), let key = page.firstKey, read(page, number) else {
                continue
            }
            count += page.extent / transaction.meta.pageSize
            if count > countMax, !pages.isEmpty { break }
            pages.append(
                TailPage(bucket: names[bucket], key: Bytes(Array(key)), number: number))
        }
        return pages
    }

    /// The number of branches above each leaf, which is the same for all leaves of a tree.
    private func height(of root: UInt64) -> Int {
        var height = 0
        var page = load(root)
        while let branch = page, !branch.isLeaf, branch.count > 0, height < Format.depthMax {
            height += 1
            page = load(branch.child(0))
        }
        return height
    }

    private mutating func visit(_ number: UInt64, height: Int, bucket: Int) {
        if number >= first {
            found.append((number, bucket))
            if found.count >= 4 * countMax { keepHighest() }
        }
        guard height > 0, let branch = load(number), !branch.isLeaf else { return }
        for index in 0..<branch.count {
            visit(branch.child(index), height: height - 1, bucket: bucket)
        }
    }

    private mutating func keepHighest() {
        found.sort { $0.number > $1.number }
        guard found.count > countMax else { return }
        found.removeLast(found.count - countMax)
        first = found[countMax - 1].number
    }

    /// Reads a whole page by system call, which is faster than through the mapping.
    private func read(_ page: Page, _ number: UInt64) -> Bool {
        var bytes = [UInt8](repeating: 0, count: page.extent)
        return bytes.withUnsafeMutableBytes { buffer in
            let offset = Int(number) * transaction.meta.pageSize
            return (try? transaction.readFile(at: offset, into: buffer)) != nil
        }
    }

    private func load(_ number: UInt64) -> Page? {
        let page = transaction.space.unverifiedPage(number)
        if page == nil { transaction.report(number, Format.invalidPage) }
        return page
    }
}

extension Page {
    fileprivate var firstKey: UnsafeRawBufferPointer? {
        let key = count == 0 ? nil : isLeaf ? element(0)?.key : separator(0)
        return key?.isEmpty == false ? key : nil
    }
}
