//  The tree of the v2 store. It is a value, so a copy of a node is a consistent state of everything
//  below it, and costs nothing until the original changes (V2Keys.md, "The tree").

import Glibc
import JSON
import RuntimeCore

/// A file or directory of the v2 store, with everything below it.
///
/// The children of a directory form a B-tree of arrays, sorted by name. Swift copies an array when
/// it is changed while another reference exists. So a write to a tree of which a copy exists copies
/// only the few short arrays on the way to its node, and the two trees share all others.
struct V2Node: Sendable {
    enum Kind {
        case file, directory
        /// An inner node of the B-tree: consecutive children of a directory, or groups of them. It
        /// has the path of its first item.
        case group
    }

    /// Sums over a node and all nodes below it. They answer questions about a whole directory
    /// without a visit to its nodes.
    struct Totals {
        var count: Int32 = 0
        /// The sum of the checksums of paths and values; see `V2Store.checksum`.
        var checksum: UInt32 = 0
        /// The approximate size in etcd's saved format.
        var bytes = 0
        /// The earliest expiration, in nanoseconds of Unix time; `never` if there is none.
        var expiration = never
        /// How many of the `count` nodes are files.
        var files: Int32 = 0
        /// The sum for `V2Store.meaningChecksum`.
        var meaning: UInt32 = 0

        static let never = Int64.max

        mutating func add(_ other: Totals) {
            count += other.count
            files += other.files
            checksum &+= other.checksum
            meaning &+= other.meaning
            bytes += other.bytes
            expiration = min(expiration, other.expiration)
        }
    }

    /// An array of items is split when it reaches this length.
    private static let itemsMax = 32

    /// The full path, such as `/1/message`.
    private(set) var path: Bytes
    /// The value of a file; empty for a directory.
    let value: Bytes
    /// The children, or only groups of them.
    private(set) var items: [V2Node] = []
    var createdIndex: UInt64
    var modifiedIndex: UInt64
    private(set) var totals = Totals()
    /// When the node expires; `nil` for a permanent node.
    var expiration: WallTime? {
        didSet { findEarliestExpiration() }
    }
    let kind: Kind
    /// The position of the last component in `path`.
    private let nameStart: Int32

    /// Creates a file, or an empty directory if `value` is `nil`.
    init(path: Bytes, value: Bytes?, index: UInt64) {
        self.path = path
        self.value = value ?? .empty
        kind = value == nil ? .directory : .file
        createdIndex = index
        modifiedIndex = index
        nameStart = Int32(path.withBuffer { $0.lastIndex(of: V2Path.slash) ?? 0 } + 1)
        var isASCII: Bool = true
        let ofPath: UInt32 = Self.extend(0, with: path, &isASCII)
        let checksum: UInt32 = Self.extend(ofPath, with: self.value, &isASCII)
        // The length and the kind tell `/a` with the value `b` from the directory `/ab`.
        let shape: UInt32 = UInt32(truncatingIfNeeded: 2 * path.count + (value == nil ? 1 : 0))
        let text: UInt32? = isASCII ? checksum : Self.checksumOfText(path, self.value)
        totals = Totals(
            count: 1, checksum: checksum,
            bytes: V2Store.nodeBytes + path.escapedCount + name.bytes.escapedCount
                + self.value.escapedCount, files: value == nil ? 0 : 1,
            meaning: text.map { $0 ^ (shape &* 0x9E37_79B1) } ?? 0)
    }

    private init(group items: [V2Node]) {
        self.items = items
        path = items[0].path
        nameStart = items[0].nameStart
        value = .empty
        kind = .group
        createdIndex = 0
        modifiedIndex = 0
        for item in items { totals.add(item.totals) }
    }

    /// Returns the checksum of a path and a value as a snapshot of etcd has them, which replaces
    /// each byte that is not UTF-8 by U+FFFD. Returns `nil` if that may rename the node: a later
    /// request then finds it on some healthy members, and not on others.
    private static func checksumOfText(_ path: Bytes, _ value: Bytes) -> UInt32? {
        guard path.isUTF8, !path.hasReplacementCharacter else { return nil }
        var checksum: UInt32 = CRC32C.checksum(path)
        value.withUnsafeBytes { value in
            UTF8Text.split(value, isSpecial: { _ in false }) { run, invalid in
                checksum = CRC32C.extend(checksum, with: run)
                if invalid != nil { checksum = CRC32C.extend(checksum, with: Bytes.replacement) }
            }
        }
        return checksum
    }

    /// Whether a path or a value at or below this node has the character U+FFFD.
    var hasReplacementCharacter: Bool {
        var rest: [V2Node] = [self]
        while let node = rest.popLast() {
            if node.path.hasReplacementCharacter || node.value.hasReplacementCharacter {
                return true
            }
            rest += node.items
        }
        return false
    }

    /// Extends a checksum by the ASCII bytes of `text`, and clears `isASCII` if it has others.
    private static func extend(_ checksum: UInt32, with text: Bytes, _ isASCII: inout Bool)
        -> UInt32
    {
        text.withUnsafeBytes { text in
            let end = UTF8Text.endOfASCII(in: text)
            let start = CRC32C.extend(
                checksum, with: UnsafeRawBufferPointer(rebasing: text[..<end]))
            if end == text.count { return start }
            isASCII = false
            return withUnsafeTemporaryAllocation(of: UInt8.self, capacity: text.count - end) {
                kept in
                var (position, count) = (end, 0)
                while position < text.count {
                    let byte = text[position]
                    kept[count] = byte
                    count &+= Int(~byte >> 7)
                    position &+= 1
                }
                return CRC32C.extend(
                    start, with: UnsafeRawBufferPointer(start: kept.baseAddress, count: count))
            }
        }
    }

    /// The size of the node in a saved event. It is known for a file, whose value may be long.
    var eventBytes: Int {
        kind == .file
            ? totals.bytes - name.bytes.escapedCount : V2Store.nodeBytes + path.escapedCount
    }

    var isDirectory: Bool { kind == .directory }
    var name: V2Name { V2Name(path.dropFirst(Int(nameStart))) }
    /// Whether the name begins with `_`; see `V2Name.isHidden`.
    var isHidden: Bool { path[Int(nameStart)] == UInt8(ascii: "_") }

    // MARK: Reading

    func child(_ name: V2Name) -> V2Node? {
        let (position, isFound) = search(name)
        // A copy of a group would count its references, on every thread that passes it.
        return items.withUnsafeBufferPointer { items in
            guard hasGroups else { return isFound ? items[position] : nil }
            return items[max(0, isFound ? position : position - 1)].child(name)
        }
    }

    var nextExpiration: WallTime? {
        totals.expiration < Totals.never ? WallTime(unixNanoseconds: totals.expiration) : nil
    }

    /// Returns the node that expires first, unless that is after `time`. Of several with the same
    /// time, it is the first one in a recursive list, so that all members agree on the order.
    func firstExpired(at time: WallTime) -> V2Node? {
        guard totals.expiration <= min(time.unixNanoseconds, Totals.never - 1) else { return nil }
        if expiration?.unixNanoseconds == totals.expiration { return self }
        return items.first { $0.totals.expiration == totals.expiration }?.firstExpired(at: time)
    }

    var hasGroups: Bool { !items.isEmpty && items[0].kind == .group }

    /// Returns the position of the item with this name, or else of the first item after it.
    private func search(_ name: V2Name) -> (position: Int, isFound: Bool) {
        name.bytes.withBuffer { name in
            items.withUnsafeBufferPointer { items in
                var (low, high) = (0, items.count)
                while low < high {
                    let middle = (low + high) / 2
                    let start = Int(items[middle].nameStart)
                    let order = items[middle].path.withBuffer { path in
                        let count = path.count - start
                        let order = memcmp(
                            path.baseAddress! + start, name.baseAddress!, min(count, name.count))
                        return order == 0 ? count - name.count : Int(order)
                    }
                    if order == 0 { return (middle, true) }
                    if order < 0 { low = middle + 1 } else { high = middle }
                }
                return (low, false)
            }
        }
    }

    // MARK: Writing

    /// Adds or replaces the node at `path` below this directory, or deletes it if `node` is `nil`.
    /// Creates missing parent directories with the node's created index. No parent may be a file.
    mutating func put(_ node: V2Node?, at path: Bytes) {
        var components = V2PathComponents(path, from: self.path.count == 1 ? 0 : self.path.count)
        let name = components.next()!
        put(node, at: path, name, end: components.end)
    }

    /// - Parameters:
    ///   - name: the child on the way to `path`.
    ///   - end: the length of that child's path.
    private mutating func put(_ node: V2Node?, at path: Bytes, _ name: V2Name, end: Int) {
        var (position, isFound) = search(name)
        let hasGroups = hasGroups
        if hasGroups, !isFound { position = max(0, position - 1) }
        let before = isFound || hasGroups ? items[position].totals : Totals()
        var after = node?.totals ?? Totals()
        if hasGroups {
            items[position].put(node, at: path, name, end: end)
            after = items[position].totals
            balance(at: position)
        } else if end < path.count {
            if !isFound {
                guard let index = node?.createdIndex else { return }
                items.insert(V2Node(path: path.prefix(end), value: nil, index: index), at: position)
            }
            items[position].put(node, at: path)
            after = items[position].totals
        } else if let node {
            if isFound { items[position] = node } else { items.insert(node, at: position) }
        } else if isFound {
            items.remove(at: position)
        }
        replace(before, by: after)
        if kind == .group {
            if position == 0, !items.isEmpty { self.path = items[0].path }
        } else if items.count == Self.itemsMax {
            items = halves
        } else if hasGroups, items.count == 1 {
            items = items[0].items
        }
    }

    /// Splits the group at `position` if it is full, and joins it with a neighbor if both are
    /// small.
    private mutating func balance(at position: Int) {
        if items[position].items.count == Self.itemsMax {
            items.replaceSubrange(position...position, with: items[position].halves)
        } else if items[position].items.isEmpty {
            items.remove(at: position)
        } else if case let left = max(0, position - 1), left + 1 < items.count,
            items[left].items.count + items[left + 1].items.count <= Self.itemsMax / 2
        {
            items[left] = V2Node(group: items[left].items + items[left + 1].items)
            items.remove(at: left + 1)
        }
    }

    private var halves: [V2Node] {
        [items.prefix(Self.itemsMax / 2), items.suffix(Self.itemsMax / 2)]
            .map { V2Node(group: Array($0)) }
    }

    /// Updates the totals after a change of one item.
    private mutating func replace(_ before: Totals, by after: Totals) {
        let wasEarliest = before.expiration == totals.expiration
        totals.count -= before.count
        totals.files -= before.files
        totals.checksum &-= before.checksum
        totals.meaning &-= before.meaning
        totals.bytes -= before.bytes
        totals.add(after)
        if wasEarliest, after.expiration > before.expiration { findEarliestExpiration() }
    }

    private mutating func findEarliestExpiration() {
        var earliest = expiration?.unixNanoseconds ?? Totals.never
        for position in items.indices {
            earliest = min(earliest, items[position].totals.expiration)
        }
        totals.expiration = earliest
    }
}

extension V2Node {
    /// Returns the node with its value and `levels` levels of visible children.
    ///
    /// - Parameter ttlMin: the TTL of a node whose expiry is late or held. Responses omit a TTL of
    ///   0, so reads show 1; otherwise a client would take the node for a permanent one.
    func view(now: WallTime, levels: Int = 0, showsHidden: Bool = false, ttlMin: Int64 = 1)
        -> V2NodeView
    {
        var view = V2NodeView(
            key: path, value: isDirectory ? nil : value, isDirectory: isDirectory,
            expiration: expiration,
            ttl: expiration.map { max(ttlMin, V2Store.secondsLeft(until: $0, from: now)) } ?? 0,
            modifiedIndex: modifiedIndex, createdIndex: createdIndex)
        if levels > 0, !items.isEmpty {
            view.nodes.reserveCapacity(childCount)
            appendChildren(to: &view.nodes, now: now, levels: levels - 1, showsHidden: showsHidden)
        }
        return view
    }

    private var childCount: Int { hasGroups ? items.reduce(0) { $0 + $1.childCount } : items.count }

    private func appendChildren(
        to views: inout [V2NodeView], now: WallTime, levels: Int, showsHidden: Bool
    ) {
        items.withUnsafeBufferPointer { items in
            for position in items.indices {
                if items[position].kind == .group {
                    items[position].appendChildren(
                        to: &views, now: now, levels: levels, showsHidden: showsHidden)
                } else if showsHidden || !items[position].isHidden {
                    views.append(
                        items[position].view(now: now, levels: levels, showsHidden: showsHidden))
                }
            }
        }
    }
}
