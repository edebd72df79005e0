//  Open files and mappings of a simulated disk.

import RuntimeCore
import Synchronization

/// An open file of a `SimulatedDisk`; invalid after a crash.
final class SimulatedFile: File {
    let path: String
    private let inode: SimulatedDisk.Inode
    private let disk: SimulatedDisk
    private let generation: Int
    private var holdsLock = false
    private var isClosed = false

    init(path: String, inode: SimulatedDisk.Inode, disk: SimulatedDisk, generation: Int) {
        self.path = path
        self.inode = inode
        self.disk = disk
        self.generation = generation
    }

    private func checkAlive(_ operation: String) throws(FileError) {
        guard !isClosed, generation == disk.generation else {
            throw FileError(
                kind: .other, operation: operation, path: path, reason: "Bad file descriptor")
        }
    }

    func size() throws(FileError) -> Int {
        try checkAlive("fstat")
        return inode.current.count
    }

    func read(at offset: Int, count: Int) throws(FileError) -> [UInt8] {
        try checkAlive("pread")
        if let kind = disk.interceptRead?(path) {
            throw FileError(
                kind: kind, operation: "pread", path: path, reason: SimulatedDisk.rejection)
        }
        try checkReadable(offset..<offset + count, unreadable: inode.unreadable, path: path)
        let start = min(offset, inode.current.count)
        return Array(inode.current[start..<min(start + count, inode.current.count)])
    }

    func write(_ bytes: [UInt8], at offset: Int) throws(FileError) {
        try checkAlive("pwrite")
        try disk.write(bytes, to: inode, at: offset, path: path)
    }

    func sync() throws(FileError) {
        try checkAlive("fdatasync")
        try disk.sync(inode, path: path)
    }

    func discardCache(count: Int) { disk.discardCache(of: inode) }

    func truncate(to size: Int) throws(FileError) {
        try checkAlive("ftruncate")
        try disk.resize(inode, to: size, path: path)
    }

    func preallocate(to size: Int) throws(FileError) {
        try checkAlive("fallocate")
        if size > inode.current.count { try disk.resize(inode, to: size, path: path) }
    }

    func map(capacity: Int) throws(FileError) -> any FileMapping {
        try checkAlive("mmap")
        return disk.map(inode, capacity: capacity)
    }

    func lock(_: FileLockKind) throws(FileError) {
        try checkAlive("flock")
        if inode.isLocked, !holdsLock {
            throw FileError(
                kind: .locked, operation: "flock", path: path,
                reason: "Resource temporarily unavailable")
        }
        inode.isLocked = true
        holdsLock = true
    }

    func close() {
        guard !isClosed else { return }
        // Closing cannot fail.
        try? disk.check(DiskOperation(kind: .close, path: path))
        isClosed = true
        if holdsLock, generation == disk.generation { inode.isLocked = false }
    }
}

/// A mapping of a simulated file: memory of its own that follows the file's changes. It has garbage
/// where the file was truncated, because a real access would end the process.
final class SimulatedMapping: FileMapping {
    let capacity: Int
    let kernelPageSize: Int
    private let address: UInt
    private let fileBytes: Atomic<Int>
    private let unreadable = Locked<[Range<Int>]>([])
    let prefetched = Locked<[Range<Int>]>([])

    var base: UnsafeRawPointer { UnsafeRawPointer(bitPattern: address)! }
    private var memory: UnsafeMutableRawPointer {
        UnsafeMutableRawPointer(bitPattern: address)!
    }

    init(capacity: Int, of inode: SimulatedDisk.Inode, kernelPageSize: Int) {
        self.capacity = capacity
        self.kernelPageSize = kernelPageSize
        // Untouched pages take no memory.
        address = UInt(
            bitPattern: UnsafeMutableRawPointer.allocate(byteCount: capacity, alignment: 4_096))
        fileBytes = Atomic(0)
        update(inode.current, at: 0, of: inode)
    }

    deinit { memory.deallocate() }

    /// Shows a change of the file, as far as the mapping extends.
    func update(_ bytes: [UInt8], at offset: Int, of inode: SimulatedDisk.Inode) {
        let size = inode.current.count
        let sectors = inode.unreadable
        unreadable.withLock { $0 = sectors }
        precondition(size <= SimulatedDisk.mappingBytesMax, "a simulated file is too large")
        let end = min(size, capacity)
        let old = fileBytes.exchange(end, ordering: .sequentiallyConsistent)
        if end < old {
            (memory + end).initializeMemory(as: UInt8.self, repeating: 0xFF, count: old - end)
        }
        bytes.prefix(max(0, capacity - offset)).withUnsafeBytes { source in
            guard let start = source.baseAddress else { return }
            (memory + offset).copyMemory(from: start, byteCount: source.count)
        }
    }

    func read(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(FileError)
        -> Int
    {
        let count = min(
            buffer.count, max(0, fileBytes.load(ordering: .sequentiallyConsistent) - offset))
        try checkReadable(offset..<offset + count, unreadable: unreadable.withLock { $0 }, path: "")
        buffer.copyMemory(from: UnsafeRawBufferPointer(start: base + offset, count: count))
        return count
    }

    func prefetch(at offset: Int, count: Int) {
        if count > 0 { prefetched.withLock { $0.append(offset..<offset + count) } }
    }

    func releaseResidentPages(at offset: Int, count: Int) {}
}

private func checkReadable(_ range: Range<Int>, unreadable: [Range<Int>], path: String)
    throws(FileError)
{
    guard unreadable.contains(where: { $0.overlaps(range) }) else { return }
    throw FileError(
        kind: .inputOutput, operation: "pread", path: path, reason: "Input/output error")
}
