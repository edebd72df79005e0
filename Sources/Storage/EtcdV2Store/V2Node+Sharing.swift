//  Finds the memory that an old state of the tree does not share with the present one.

import RuntimeCore

/// Memory of the tree: a large file, an array of nodes, or everything below a deleted directory.
package struct V2Block: Sendable, Hashable {
    /// Equal for all states of the tree that share the block.
    package let address: UInt
    package let bytes: Int
}

extension V2Listing {
    /// At least the size of the response, unless the nodes have TTLs.
    package var bytesMax: Int { node.totals.bytes }
}

extension V2Node {
    /// A smaller file counts with the array that has its node.
    private static let blockBytesMin = 512

    private var fileBytes: Int { kind == .file ? path.count + value.count : 0 }
    private var itemsAddress: UInt { items.withUnsafeBytes { UInt(bitPattern: $0.baseAddress) } }
    private var fileAddress: UInt {
        (value.count > path.count ? value : path).withUnsafeBytes {
            UInt(bitPattern: $0.baseAddress)
        }
    }

    /// Returns the directory below this root that would contain `path`; `nil` if there is none.
    func parent(of path: Bytes) -> V2Node? {
        var node = self
        var components = V2PathComponents(path)
        while let name = components.next(), components.end < path.count {
            guard let child = node.child(name) else { return nil }
            node = child
        }
        return node
    }

    /// Appends the blocks of this old node or group that the present tree lacks.
    ///
    /// - Parameter parent: the present state of the directory that has contained it.
    func addOldBlocks(beside parent: V2Node?, to blocks: inout [V2Block]) {
        if fileBytes >= Self.blockBytesMin, parent?.child(name)?.fileAddress != fileAddress {
            blocks.append(V2Block(address: fileAddress, bytes: fileBytes))
        }
        if items.isEmpty { return }
        guard let present = kind == .group ? parent : parent?.child(name), !present.items.isEmpty
        else {
            let bytes = totals.bytes + Int(totals.count) * MemoryLayout<V2Node>.stride
            return blocks.append(V2Block(address: itemsAddress, bytes: bytes))
        }
        if present.shares(itemsOf: self) { return }
        var bytes = items.capacity * MemoryLayout<V2Node>.stride
        for item in items {
            if item.fileBytes < Self.blockBytesMin { bytes += item.fileBytes }
            item.addOldBlocks(beside: present, to: &blocks)
        }
        blocks.append(V2Block(address: itemsAddress, bytes: bytes))
    }

    /// Returns whether this directory, or one of its groups, has the very array of `old`.
    private func shares(itemsOf old: V2Node) -> Bool {
        if itemsAddress == old.itemsAddress { return true }
        guard hasGroups else { return false }
        let first = old.items[0].name.bytes
        return items.last { $0.name.bytes <= first }?.shares(itemsOf: old) == true
    }
}
