//  Memory for the keys and values that a transaction writes, released all at once.

/// A bump allocator. Its allocations do not move until the arena is released.
final class Arena {
    /// The size of a chunk: large enough that few chunks are needed, and small enough not to waste
    /// memory on the commit of a single key.
    private static let chunkBytes = 64 << 10
    private var chunks: [UnsafeMutableRawPointer] = []
    private var next = UnsafeMutableRawPointer(bitPattern: 1)!
    private var remaining = 0

    deinit { release() }

    /// Releases all memory, which invalidates all allocations.
    func release() {
        for chunk in chunks { chunk.deallocate() }
        chunks = []
        remaining = 0
    }

    func take(_ count: Int) -> UnsafeMutableRawPointer {
        if count > remaining { return takeSlowly(count) }
        let pointer = next
        next += count
        remaining -= count
        return pointer
    }

    private func takeSlowly(_ count: Int) -> UnsafeMutableRawPointer {
        // A large allocation gets its own chunk, so that the current one stays in use.
        let size = max(Arena.chunkBytes, count)
        let chunk = UnsafeMutableRawPointer.allocate(byteCount: size, alignment: 16)
        chunks.append(chunk)
        if count < Arena.chunkBytes {
            next = chunk + count
            remaining = size - count
        }
        return chunk
    }

    /// Copies a key and its value, which follows the key directly.
    func copy(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer)
        -> UnsafeMutableRawPointer
    {
        let target = take(key.count + value.count)
        if let base = key.baseAddress { target.copyMemory(from: base, byteCount: key.count) }
        if let base = value.baseAddress {
            (target + key.count).copyMemory(from: base, byteCount: value.count)
        }
        return target
    }
}
