//  Reads and verifies single pages by system calls, for passes over whole trees.

import RuntimeCore

/// The facts about a verified page that a walk over a tree needs: its kind, size and children.
struct PageSummary {
    let isLeaf: Bool
    /// The size of the page in bytes, including its overflow pages.
    let bytes: Int
    let checksum: UInt32
    /// The children of a branch, or the root pages of the buckets in a leaf.
    private(set) var children: [PageReference] = []
    /// The key of each child, if keys were requested.
    private(set) var keys: [Bytes] = []

    /// Parses and verifies the page at the beginning of `buffer`. Returns `nil` if the page is
    /// incomplete or corrupted.
    init?(
        _ reference: PageReference, in buffer: Slice<UnsafeRawBufferPointer>, of space: PageSpace,
        withKeys: Bool = false
    ) {
        guard buffer.count >= space.pageSize,
            let base = UnsafeRawBufferPointer(rebasing: buffer).baseAddress
        else { return nil }
        bytes = (Int(base.word32(12)) + 1) * space.pageSize
        guard bytes <= buffer.count,
            let page = Page(base, extent: bytes, identity: reference.number),
            page.isLeaf || page.count > 0
        else { return nil }
        isLeaf = page.isLeaf
        checksum = page.checksum
        if space.hasChecksums, checksum != reference.checksum { return nil }
        for index in 0..<page.count {
            if page.isLeaf {
                guard let element = page.element(index) else { return nil }
                guard element.isBucket else { continue }
                guard let root = BucketRoot(element.value, checksum: element.storedChecksum) else {
                    return nil
                }
                guard case .page(let child) = root else { continue }
                children.append(child)
                if withKeys { keys.append(Bytes(Array(element.key))) }
            } else {
                guard let key = page.separator(index) else { return nil }
                children.append(page.reference(index))
                if withKeys { keys.append(Bytes(Array(key))) }
            }
        }
    }
}

extension ReadTransaction {
    /// Reads and verifies a page with its overflow pages. If it is corrupted, reports that and
    /// throws.
    func read(_ reference: PageReference, fromDevice: Bool = false, withKeys: Bool = false)
        throws(BoltError) -> PageSummary
    {
        let number = reference.number
        var content = try bytes(of: PageRun(first: number, count: 1), fromDevice: fromDevice)
        let overflow = content.withUnsafeBytes { Int($0.baseAddress!.word32(12)) }
        if overflow > 0 {
            content = try bytes(
                of: PageRun(first: number, count: overflow + 1), fromDevice: fromDevice)
        }
        let page = content.withUnsafeBytes {
            PageSummary(reference, in: $0[...], of: space, withKeys: withKeys)
        }
        guard let page else { throw corrupted(number, Format.invalidPage) }
        return page
    }
}
