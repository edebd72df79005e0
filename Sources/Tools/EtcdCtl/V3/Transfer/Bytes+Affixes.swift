//  The starts and ends of keys and paths.

import RuntimeCore

extension Bytes {
    func hasPrefix(_ start: Bytes) -> Bool { prefix(start.count) == start }

    func hasSuffix(_ end: Bytes) -> Bool {
        count >= end.count && dropFirst(count - end.count) == end
    }

    static func + (left: Bytes, right: Bytes) -> Bytes {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(left.count + right.count)
        bytes.append(contentsOf: left)
        bytes.append(contentsOf: right)
        return Bytes(bytes)
    }
}
