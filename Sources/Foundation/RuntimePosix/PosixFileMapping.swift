//  A read-only memory mapping of a file, with its own descriptor for reads by system call.

import Glibc
import RuntimeCore
import SystemPackage

/// A read-only `mmap` of a file. The object is immutable, so any thread may use it.
final class PosixFileMapping: FileMapping {
    let capacity: Int
    let kernelPageSize = Int(getpagesize())
    private let address: UInt
    private let path: String
    /// A duplicate of the file's descriptor, so that the mapping can outlive the file object that
    /// it was made from.
    private let descriptor: FileDescriptor

    var base: UnsafeRawPointer { UnsafeRawPointer(bitPattern: address)! }

    init(path: String, descriptor: FileDescriptor, capacity: Int) throws(FileError) {
        precondition(capacity > 0)
        // Address space alone: a shared read-only mapping reserves no memory.
        let pointer = mmap(nil, capacity, PROT_READ, MAP_SHARED, descriptor.rawValue, 0)
        guard let pointer, pointer != MAP_FAILED else { throw lastError("mmap", path) }
        let own = fcntl(descriptor.rawValue, F_DUPFD_CLOEXEC, 0)
        if own < 0 {
            let error = lastError("dup", path)
            munmap(pointer, capacity)
            throw error
        }
        // Access is random: read-ahead would only fill memory.
        madvise(pointer, capacity, MADV_RANDOM)
        self.path = path
        self.capacity = capacity
        self.descriptor = FileDescriptor(rawValue: own)
        address = UInt(bitPattern: pointer)
    }

    deinit {
        munmap(UnsafeMutableRawPointer(bitPattern: address), capacity)
        try? descriptor.close()
    }

    func read(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(FileError)
        -> Int
    {
        try attempt("read", path) {
            var filled = 0
            while filled < buffer.count {
                let rest = UnsafeMutableRawBufferPointer(rebasing: buffer[filled...])
                let count = try descriptor.read(
                    fromAbsoluteOffset: Int64(offset + filled), into: rest)
                if count == 0 { break }
                filled += count
            }
            return filled
        }
    }

    func readFromDevice(at offset: Int, count: Int) throws(FileError) -> [UInt8] {
        if let bytes = try descriptor.readDirectly(at: offset, count: count, path: path) {
            return bytes
        }
        return try read(at: offset, count: count)
    }

    func prefetch(at offset: Int, count: Int) {
        // For one call, Linux reads no more than the device's read-ahead, by default 128 KiB.
        let step = 128 << 10
        let end = min(offset + count, capacity)
        guard offset < end else { return }
        for start in stride(from: offset - offset % kernelPageSize, to: end, by: step) {
            // An error has no consequence: the access reads the page.
            madvise(.init(mutating: base + start), min(step, end - start), MADV_WILLNEED)
        }
    }

    func releaseResidentPages(at offset: Int, count: Int) {
        let start = offset - offset % kernelPageSize
        let end = min(offset + count, capacity)
        if start < end { madvise(.init(mutating: base + start), end - start, MADV_DONTNEED) }
    }
}
