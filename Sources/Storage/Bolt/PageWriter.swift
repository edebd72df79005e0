//  Encodes planned pages, and writes adjacent ones together.

import RuntimeCore

/// Writes the planned pages of a commit to the file. The write can be retried after an error,
/// because it does not change the plan.
struct PageWriter {
    /// The size of one write: large enough for low overhead, small enough for the cache of the
    /// processor.
    private static let writeBytes = 256 << 10
    let pageSize: Int
    let file: any File

    /// Writes the pages, which must be in ascending order.
    func write(_ pages: [PlannedPage]) throws(BoltError) {
        var start = 0
        while start < pages.count {
            var end = start + 1
            var count = pages[start].run.count
            while end < pages.count, pages[end].run.first == pages[end - 1].run.end,
                (count + pages[end].run.count) * pageSize <= PageWriter.writeBytes
            {
                count += pages[end].run.count
                end += 1
            }
            let bytes = image(pages[start..<end], bytes: count * pageSize)
            try withFileErrors { () throws(FileError) in
                try file.write(bytes, at: Int(pages[start].run.first) * pageSize)
            }
            start = end
        }
    }

    private func image(_ pages: ArraySlice<PlannedPage>, bytes: Int) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: bytes) { buffer, filled in
            var target = UnsafeMutableRawPointer(buffer.baseAddress!)
            for page in pages {
                let bytes = page.run.count * pageSize
                let used = Self.encode(page, target)
                precondition(used <= bytes)
                // Clear the rest, so that no memory of this process is written to disk.
                (target + used).initializeMemory(as: UInt8.self, repeating: 0, count: bytes - used)
                target += bytes
            }
            filled = bytes
        }
    }

    /// Encodes a page at `base`, and returns the number of bytes used.
    static func encode(_ page: PlannedPage, _ base: UnsafeMutableRawPointer) -> Int {
        var used = storeHeaders(of: page, base)
        for index in page.elements {
            let (checksum, bytes) = page.node.content(at: index)
            base.store32(checksum, used)
            used += Format.checksumBytes
            (base + used).copyMemory(from: bytes.baseAddress!, byteCount: bytes.count)
            used += bytes.count
        }
        return used
    }

    /// Returns the checksum of the bytes that `encode` writes, without copying the values.
    static func checksum(of page: PlannedPage) -> UInt32 {
        let headers = Format.pageHeaderBytes + page.elements.count * Format.elementBytes
        var sum = withUnsafeTemporaryAllocation(byteCount: headers, alignment: 8) { buffer in
            let base = buffer.baseAddress!
            return UnsafeRawPointer(base).checksum(count: storeHeaders(of: page, base))
        }
        for index in page.elements {
            let (checksum, bytes) = page.node.content(at: index)
            sum = withUnsafeBytes(of: checksum.littleEndian) { CRC32C.extend(sum, with: $0) }
            sum = CRC32C.extend(sum, with: bytes)
        }
        return sum
    }

    /// Stores the header of the page and those of its elements, and returns their size.
    private static func storeHeaders(of page: PlannedPage, _ base: UnsafeMutableRawPointer) -> Int {
        let node = page.node
        base.storeHeader(
            page: page.run.first, flags: node.isLeaf ? Format.leafFlag : Format.branchFlag,
            count: page.elements.count, overflow: page.run.count - 1)
        var header = Format.pageHeaderBytes
        var data = header + page.elements.count * Format.elementBytes
        for index in page.elements {
            data += Format.checksumBytes
            if node.isLeaf {
                let entry = node.entries[index]
                base.store32(entry.isBucket ? Format.bucketFlag : 0, header)
                base.store32(UInt32(data - header), header + 4)
                base.store32(UInt32(entry.keyCount), header + 8)
                base.store32(UInt32(entry.valueCount), header + 12)
                data += entry.keyCount + entry.valueCount
            } else {
                let child = node.children[index]
                base.store32(UInt32(data - header), header)
                base.store32(UInt32(child.key.count), header + 4)
                base.store64(child.page.number, header + 8)
                data += child.key.count
            }
            header += Format.elementBytes
        }
        return header
    }
}
