//  The parts of keys, paths and values.

import RuntimeCore

extension Bytes {
    func hasPrefix(_ start: Bytes) -> Bool { prefix(start.count) == start }

    func hasSuffix(_ end: Bytes) -> Bool {
        count >= end.count && dropFirst(count - end.count) == end
    }

    var withoutByteOrderMark: Bytes { dropFirst(hasPrefix([0xEF, 0xBB, 0xBF]) ? 3 : 0) }

    /// Returns where `part`, which must not be empty, first occurs at or after `start`.
    func firstIndex(of part: Bytes, from start: Int = 0) -> Int? {
        var next = start
        while let found = firstIndex(of: part[0], from: next) {
            if dropFirst(found).hasPrefix(part) { return found }
            next = found + 1
        }
        return nil
    }

    func contains(_ part: Bytes) -> Bool { firstIndex(of: part) != nil }

    /// Returns the parts between the separators, also the empty ones.
    func split(at separator: UInt8) -> [Bytes] {
        var parts: [Bytes] = []
        var start = 0
        while let end = firstIndex(of: separator, from: start) {
            parts.append(self[start..<end])
            start = end + 1
        }
        return parts + [dropFirst(start)]
    }

    static func + (left: Bytes, right: Bytes) -> Bytes {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(left.count + right.count)
        bytes.append(contentsOf: left)
        bytes.append(contentsOf: right)
        return Bytes(bytes)
    }
}
