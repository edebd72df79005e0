//  Checks a committed state: checksums, key order, page ranges, and that each page is used once.

import RuntimeCore

extension ReadTransaction {
    /// Checks every page of this state. Slow for a large database. Can be called on any thread.
    /// - Returns: the errors by page; empty if the state is consistent.
    package func check() -> [String] {
        var checker = ConsistencyCheck(self)
        return checker.run()
    }
}

/// One run of the check. Reads pages with system calls; keeps one page per level of the tree.
struct ConsistencyCheck {
    /// The maximum number of problems that one check reports.
    private static let problemsMax = 100
    private let transaction: ReadTransaction
    private(set) var used: PageSet
    private var problems: [String] = []
    /// The depth of the leaves in the current tree.
    private var leafDepth: Int?

    init(_ transaction: ReadTransaction) {
        self.transaction = transaction
        used = PageSet(highWater: transaction.meta.highWater)
        _ = used.insert(PageRun(first: 0, count: 2))
    }

    mutating func run() -> [String] {
        var roots: [(name: String, value: [UInt8], checksum: UInt32)] = []
        checkTree(transaction.meta.root) { element in
            guard element.isBucket else { return "a value among the buckets" }
            roots.append(
                (
                    String(decoding: element.key, as: UTF8.self), Array(element.value),
                    element.storedChecksum
                ))
            return nil
        }
        for (name, value, checksum) in roots {
            value.withUnsafeBytes { checkBucket(name, BucketRoot($0, checksum: checksum)) }
        }
        return problems
    }

    private mutating func checkBucket(_ name: String, _ root: BucketRoot?) {
        guard let root else {
            return note(transaction.meta.rootPage, "the entry of bucket \(name) is truncated")
        }
        let check: ElementCheck = { $0.isBucket ? "a bucket in bucket \(name)" : nil }
        switch root {
        case .page(let page):
            checkTree(page, check)
        case .inline(let address, let count):
            guard let base = UnsafeRawPointer(bitPattern: address),
                let page = Page(base, extent: count, identity: 0), page.isLeaf
            else {
                return note(transaction.meta.rootPage, "inline bucket \(name) is invalid")
            }
            checkLeaf(page, transaction.meta.rootPage, lower: nil, upper: nil, check)
        }
    }

    /// A key in the copy of a page, which exists until all pages below it are checked.
    private typealias Key = UnsafeRawBufferPointer
    private typealias ElementCheck = (Page.Element) -> String?

    private mutating func note(_ page: UInt64, _ problem: String) {
        guard problems.count < ConsistencyCheck.problemsMax else { return }
        problems.append("page \(page): \(problem)")
    }

    private mutating func checkTree(_ root: PageReference, _ element: ElementCheck) {
        leafDepth = nil
        checkPage(root, depth: 0, lower: nil, upper: nil, element)
    }

    /// Checks a page and the subtree below it.
    ///
    /// - Parameters:
    ///   - lower: no key in the subtree may be smaller.
    ///   - upper: all keys in the subtree must be smaller.
    private mutating func checkPage(
        _ reference: PageReference, depth: Int, lower: Key?, upper: Key?,
        _ element: ElementCheck
    ) {
        let number = reference.number
        guard problems.count < ConsistencyCheck.problemsMax else { return }
        guard depth < Format.depthMax else { return note(number, "the tree is too deep") }
        guard let bytes = read(number) else { return }
        bytes.withUnsafeBytes { buffer in
            guard let page = Page(buffer.baseAddress!, extent: buffer.count, identity: number)
            else { return note(number, "not a page of a tree") }
            if !transaction.space.matches(page, reference) { note(number, "wrong checksum") }
            if page.isLeaf {
                if leafDepth ?? depth != depth { note(number, "a leaf at another depth") }
                leafDepth = depth
                if page.count == 0, depth > 0 { note(number, "an empty leaf") }
                checkLeaf(page, number, lower: lower, upper: upper, element)
            } else {
                checkBranch(page, number, depth: depth, lower: lower, upper: upper, element)
            }
        }
    }

    private mutating func checkLeaf(
        _ page: Page, _ number: UInt64, lower: Key?, upper: Key?, _ check: ElementCheck
    ) {
        var previous: Key?
        for index in 0..<page.count {
            guard let element = page.element(index) else {
                return note(number, "element \(index) reaches outside of the page")
            }
            let key = element.key
            checkKey(key, number, index, previous: previous, lower: lower, upper: upper)
            if let problem = check(element) { note(number, "element \(index): \(problem)") }
            previous = key
        }
    }

    private mutating func checkBranch(
        _ page: Page, _ number: UInt64, depth: Int, lower: Key?, upper: Key?,
        _ element: ElementCheck
    ) {
        if page.count == 0 { note(number, "a branch without children") }
        var keys: [Key] = []
        for index in 0..<page.count {
            guard let key = page.separator(index) else {
                return note(number, "element \(index) reaches outside of the page")
            }
            keys.append(key)
            checkKey(
                keys[index], number, index, previous: index > 0 ? keys[index - 1] : nil,
                lower: lower, upper: upper)
        }
        for index in 0..<page.count {
            checkPage(
                page.reference(index), depth: depth + 1, lower: keys[index],
                upper: index + 1 < keys.count ? keys[index + 1] : upper, element)
        }
    }

    private mutating func checkKey(
        _ key: Key, _ number: UInt64, _ index: Int, previous: Key?, lower: Key?,
        upper: Key?
    ) {
        if key.isEmpty || key.count > Format.keyBytesMax {
            note(number, "element \(index): a key of \(key.count) bytes")
        }
        if let previous, KeyOrder.compare(previous, key) >= 0 {
            note(number, "element \(index): not in order")
        }
        if let lower, KeyOrder.compare(key, lower) < 0 {
            note(number, "element \(index): before the key in its branch")
        }
        if let upper, KeyOrder.compare(key, upper) >= 0 {
            note(number, "element \(index): after the next key in its branch")
        }
    }

    /// Reads a whole page with its overflow pages, and marks it as used.
    private mutating func read(_ number: UInt64) -> [UInt8]? {
        let pageSize = transaction.meta.pageSize
        guard number >= Format.firstTreePage, number < transaction.meta.highWater else {
            note(number, "outside of the file")
            return nil
        }
        guard let head = bytes(at: number, count: pageSize) else { return nil }
        let overflow = head.withUnsafeBytes { UInt64($0.baseAddress!.word32(12)) }
        guard number + overflow < transaction.meta.highWater else {
            note(number, "reaches outside of the file")
            return nil
        }
        guard used.insert(PageRun(first: number, count: Int(overflow) + 1)) else {
            note(number, "used twice")
            return nil
        }
        let count = (Int(overflow) + 1) * pageSize
        ProcessedBytes.add(count)
        return overflow == 0 ? head : bytes(at: number, count: count)
    }

    private mutating func bytes(at number: UInt64, count: Int) -> [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: count)
        var failure: BoltError?
        bytes.withUnsafeMutableBytes { buffer in
            do throws(BoltError) {
                try transaction.readFile(at: Int(number) * transaction.meta.pageSize, into: buffer)
            } catch {
                failure = error
            }
        }
        if let failure {
            note(number, "\(failure)")
            return nil
        }
        return bytes
    }
}
