//  The size of the saved store, which is what counts towards the quota. It can be far more than the
//  keys and values: etcd's format repeats the whole path in every node, and escapes take six bytes.

import JSON
package import RuntimeCore

extension V2Store {
    /// The approximate size of a saved node or event, without its path, name and value.
    static let nodeBytes = 128
    /// The parent directories that one request creates may take this many bytes in the saved store,
    /// plus twice the size of the request's path. This allows about 130 levels with short names, or
    /// 60 with names of twelve letters.
    private static let parentsBytesMax = 32 << 10

    /// The approximate size of the saved store.
    package var savedBytes: Int { Self.savedBytes(of: root, history) }

    /// The number of the clients' keys, without directories, and their approximate saved size.
    package var keyTotals: (count: Int, bytes: Int) {
        guard let keys = root.child(V2Name(Bytes("1"))), !keys.items.isEmpty else { return (0, 0) }
        return (Int(keys.totals.files), keys.totals.bytes)
    }

    /// The number of the clients' keys and directories.
    package var nodeCount: Int { Int(root.child(V2Name(Bytes("1")))?.totals.count ?? 1) - 1 }

    /// About how much memory the nodes take. Each node counts once more than in its saved size,
    /// because the arrays of the tree may be half empty.
    package var memoryBytes: Int {
        MemoryShares.allocatedBytes(for: root.totals.bytes)
            + Int(root.totals.count) * MemoryLayout<V2Node>.stride
    }

    /// Returns whether setting the file at `path` to `value` may need more memory.
    package func grows(by value: Bytes, at path: Bytes) -> Bool {
        lookUp(V2Path(path)).node.map { $0.value.escapedCount < value.escapedCount } ?? true
    }

    static func savedBytes(of root: V2Node, _ history: V2History) -> Int {
        root.totals.bytes + min(history.bytes, savedHistoryBytesMax(of: root))
    }

    /// Returns the maximum size of the events in a saved store. Older events are left out, so that
    /// deleting keys really frees their space.
    static func savedHistoryBytesMax(of root: V2Node) -> Int { max(1 << 20, root.totals.bytes / 4) }

    /// Returns what a new file and its event add to `savedBytes`.
    package static func cost(of path: Bytes, value: Bytes) -> Int {
        2 * (nodeBytes + path.escapedCount + value.escapedCount)
    }

    /// Returns an upper bound of `cost`, without reading the bytes.
    package static func costMax(of path: Bytes, value: Bytes) -> Int {
        2 * (nodeBytes + Bytes.escapeBytesMax * (path.count + value.count))
    }

    /// Returns whether creating the missing parent directories of `path` would take far more space
    /// than the path itself. Each saved directory repeats its whole path.
    ///
    /// The member that receives a request checks this before it proposes the request. The store
    /// itself accepts such paths, as etcd does.
    package func hasCostlyParents(_ path: Bytes) -> Bool {
        let path = V2Path(path)
        let end = lookUp(path).end
        var pathBytes = path.bytes.prefix(end).escapedCount
        var left = Self.parentsBytesMax + 2 * path.bytes.escapedCount
        var missing = V2PathComponents(path.bytes, from: end)
        while left >= 0, let name = missing.next(), missing.end < path.bytes.count {
            let nameBytes = name.bytes.escapedCount
            pathBytes += 1 + nameBytes
            left -= Self.nodeBytes + nameBytes + pathBytes
        }
        return left < 0
    }
}

extension V2Event {
    /// The approximate size in a saved history.
    var savedBytes: Int { node.savedBytes + (previous?.savedBytes ?? 0) }
}

extension V2NodeView {
    var savedBytes: Int {
        V2Store.nodeBytes + key.escapedCount + (value?.escapedCount ?? 0)
    }
}
