//  Ranges and prefixes of keys, with the values of `range_end` in requests.

package enum RangeEnd {
    /// The end of a range that includes all keys from its start on.
    package static let unbounded: Bytes = [0]

    /// Returns the first key after all keys with a prefix, or `unbounded` if there is none.
    package static func of(prefix: Bytes) -> Bytes {
        var end = prefix.array
        while let last = end.popLast() {
            if last < .max { return Bytes(end + [last + 1]) }
        }
        return unbounded
    }

    /// Returns whether a key that begins with `prefix` could lie in a range.
    package static func overlaps(_ key: Bytes, end: Bytes, prefix: Bytes) -> Bool {
        if end.isEmpty { return key.prefix(prefix.count) == prefix }
        // `key` must not come after all keys with the prefix.
        return (end == unbounded || end > prefix)
            && (key < prefix || key.prefix(prefix.count) == prefix)
    }

    /// Returns the length of the prefix under which a key is counted: the key up to the first slash
    /// after `base` bytes, or up to the first digit if there is no such slash. A leading slash is
    /// ignored. For example, `/registry/pods/x` has `/registry/`, and `user17` has `user`.
    package static func prefixLength(in key: UnsafeRawBufferPointer, after base: Int) -> Int {
        let slash = UInt8(ascii: "/")
        let start = min(key.count, base == 0 && key.first == slash ? 1 : base)
        var digit: Int?
        for place in start..<key.count {
            if key[place] == slash { return place + 1 }
            if digit == nil, (0x30...0x39).contains(key[place]) { digit = place }
        }
        return min(key.count, max(start + 1, digit ?? key.count))
    }
}
