//  Bytes that may be too many for the memory, such as an encoded v2 store.

/// An immutable run of bytes that is read in parts. A short one is in memory. A long one is in a
/// file, which stays open as long as any slice of it exists, even if its name is removed.
package struct LongBytes: Sendable {
    private enum Storage {
        case memory(Bytes)
        case file(any FileMapping, path: String, fromDevice: Bool)
    }

    /// The size of the parts in which long bytes are read.
    package static let partBytes = 256 << 10
    package static var empty: LongBytes { LongBytes(Bytes.empty) }

    private let storage: Storage
    private let start: Int
    package let count: Int

    private init(_ storage: Storage, start: Int, count: Int) {
        self.storage = storage
        self.start = start
        self.count = count
    }

    package init(_ bytes: Bytes) { self.init(.memory(bytes), start: 0, count: bytes.count) }

    /// Takes the content of a file, which must not change any more. The caller may close it.
    ///
    /// - Parameter fromDevice: whether reads bypass the page cache.
    package init(_ file: any File, fromDevice: Bool = false) throws(FileError) {
        let size = try file.size()
        if size > Self.partBytes {
            let mapping = try file.map(capacity: size)
            self.init(
                .file(mapping, path: file.path, fromDevice: fromDevice), start: 0, count: size)
        } else if fromDevice {
            self.init(Bytes(try file.readFromDevice(at: 0, count: size)))
        } else {
            self.init(Bytes(try file.read(at: 0, count: size)))
        }
    }

    package init(contentsOf path: String, in files: any FileSystem) throws(FileError) {
        let file = try files.open(path, .read, permissions: 0o600)
        defer { file.close() }
        try self.init(file)
    }

    /// Joins parts, of which it holds two at a time. More than one go to a file, which has the
    /// path `temporary` only during the call.
    package init(
        joining parts: inout some IteratorProtocol<[UInt8]>, temporary: String,
        in files: any FileSystem
    ) throws(FileError) {
        var part = parts.next()
        guard let second = parts.next() else {
            self.init(Bytes(part ?? []))
            return
        }
        let file = try files.open(temporary, .replace, permissions: 0o600)
        defer {
            file.close()
            try? files.remove(temporary)
        }
        var (offset, following) = (0, Optional(second))
        while let bytes = part {
            try file.write(bytes, at: offset)
            offset += bytes.count
            part = following.take() ?? parts.next()
        }
        try self.init(file)
    }

    package var isEmpty: Bool { count == 0 }

    /// The bytes of `range`, without reading them.
    package subscript(range: Range<Int>) -> LongBytes {
        precondition(range.lowerBound >= 0 && range.upperBound <= count)
        return LongBytes(storage, start: start + range.lowerBound, count: range.count)
    }

    /// Returns `limit` bytes from `offset` on; fewer only at the end.
    package func read(at offset: Int = 0, limit: Int = partBytes) throws(FileError) -> Bytes {
        let (first, size) = (start + offset, min(limit, count - offset))
        switch storage {
        case .memory(let bytes): return bytes[first..<first + size]
        case .file(let mapping, let path, let fromDevice):
            let bytes =
                fromDevice
                ? try mapping.readFromDevice(at: first, count: size)
                : try mapping.read(at: first, count: size)
            guard bytes.count == size else {
                throw FileError(
                    kind: .other, operation: "read", path: path, reason: "the file has shrunk")
            }
            return Bytes(bytes)
        }
    }

    /// Returns a function that returns the parts in order, and then `nil`.
    package func makeReader() -> () throws(FileError) -> Bytes? {
        var offset = 0
        return { () throws(FileError) -> Bytes? in
            guard offset < count else { return nil }
            let part = try read(at: offset)
            offset += part.count
            return part
        }
    }

    /// Returns the CRC-32C of these bytes, after earlier ones that have the checksum `crc`.
    package func checksum(after crc: UInt32 = 0) throws(FileError) -> UInt32 {
        var crc = crc
        let next = makeReader()
        while let part = try next() { crc = CRC32C.extend(crc, with: part) }
        return crc
    }
}

extension LongBytes: Equatable {
    /// Bytes that cannot be read are equal to none.
    package static func == (left: LongBytes, right: LongBytes) -> Bool {
        left.count == right.count
            && stride(from: 0, to: left.count, by: partBytes).allSatisfy { offset in
                guard let part = try? left.read(at: offset) else { return false }
                return part == (try? right.read(at: offset))
            }
    }
}
