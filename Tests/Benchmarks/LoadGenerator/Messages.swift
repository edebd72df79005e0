//  Encodes the requests that the scenarios make themselves, and takes responses apart.

enum Messages {
    static func watch(_ key: String) -> [UInt8] { prefixed(field(1, field(1, Array(key.utf8)))) }

    static func watch(_ key: String, end: String, from revision: Int) -> [UInt8] {
        let range = field(1, Array(key.utf8)) + field(2, Array(end.utf8))
        return prefixed(field(1, range + field(3, revision)))
    }

    static func put(_ key: String, _ value: [UInt8]) -> [UInt8] {
        prefixed(field(1, Array(key.utf8)) + field(2, value))
    }

    /// A transaction that puts all of `pairs`, without a condition.
    static func txn(_ pairs: [(key: String, value: [UInt8])]) -> [UInt8] {
        var message: [UInt8] = []
        for pair in pairs {
            let put = field(1, Array(pair.key.utf8)) + field(2, pair.value)
            message += field(2, field(2, put))
        }
        return prefixed(message)
    }

    static func grant(_ id: Int, ttl: Int) -> [UInt8] { prefixed(field(1, ttl) + field(2, id)) }

    static func keepAlive(_ id: Int) -> [UInt8] { prefixed(field(1, id)) }

    /// Passes each complete message with its prefix to `handle`, and returns their total size.
    static func split(_ bytes: ArraySlice<UInt8>, _ handle: (ArraySlice<UInt8>) throws -> Void)
        rethrows -> Int
    {
        var rest = bytes
        while rest.count >= 5 {
            let size = 5 + rest.withUnsafeBytes { number($0, 1) }
            guard size <= rest.count else { break }
            try handle(rest.prefix(size))
            rest = rest.dropFirst(size)
        }
        return bytes.count - rest.count
    }

    /// Passes the number of each field of a message without its prefix to `handle`, with its value
    /// or its bytes. The fields must be varints or have a length, as all of etcd's responses do.
    static func forEachField(
        of message: ArraySlice<UInt8>, _ handle: (Int, Int, ArraySlice<UInt8>) throws -> Void
    ) rethrows {
        var rest = message
        func varint() -> Int {
            var value = 0
            var shift = 0
            while let byte = rest.popFirst() {
                value |= Int(byte & 127) << shift
                shift += 7
                if byte < 128 { break }
            }
            return value
        }
        while !rest.isEmpty {
            let tag = varint()
            let value = varint()
            let length = tag & 7 == 2 ? value : 0
            try handle(tag >> 3, value, rest.prefix(length))
            rest = rest.dropFirst(length)
        }
    }

    /// Returns the integer that the field numbers of `path` lead to, or 0 if it is absent.
    static func integer(at path: ArraySlice<Int>, of message: ArraySlice<UInt8>) -> Int {
        var found = 0
        forEachField(of: message) { field, value, bytes in
            guard field == path.first else { return }
            found = path.count == 1 ? value : integer(at: path.dropFirst(), of: bytes)
        }
        return found
    }

    private static func prefixed(_ message: [UInt8]) -> [UInt8] {
        var bytes: [UInt8] = [0]
        appendNumber(message.count, bytes: 4, to: &bytes)
        return bytes + message
    }

    private static func field(_ number: UInt8, _ value: [UInt8]) -> [UInt8] {
        [number << 3 | 2] + variable(value.count) + value
    }

    private static func field(_ number: UInt8, _ value: Int) -> [UInt8] {
        [number << 3] + variable(value)
    }

    private static func variable(_ value: Int) -> [UInt8] {
        var bytes: [UInt8] = []
        var rest = value
        while rest > 127 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 128)
            rest >>= 7
        }
        return bytes + [UInt8(rest)]
    }
}
