//  The file system protocols that the WAL and the stores use. The simulator implements them with
//  torn writes, lost data and errors at the points where a real disk has them.

/// A file system error with the failed operation and the path.
package struct FileError: AdvisableError, Sendable, Equatable, CustomStringConvertible {
    package enum Kind: Sendable, Equatable {
        case notFound, exists, notDirectory, isDirectory, permissionDenied, noSpace
        /// Another process holds the lock.
        case locked
        /// The device has failed. After a failed fsync, the content of the file is undefined.
        case inputOutput
        case other
    }

    package let kind: Kind
    /// The name of the failed call, such as `open`, `write` or `fdatasync`.
    package let operation: String
    package let path: String
    /// The operating system's error text.
    package let reason: String
    package let adviceTopic: AdviceTopic?

    package init(
        kind: Kind, operation: String, path: String, reason: String,
        adviceTopic: AdviceTopic? = nil
    ) {
        self.kind = kind
        self.operation = operation
        self.path = path
        self.reason = reason
        self.adviceTopic = adviceTopic
    }

    package var description: String { "\(operation) \(path): \(reason)" }
}

package enum FileOpenMode: Sendable {
    /// Opens an existing file for reading.
    case read
    /// Opens an existing file for reading and writing.
    case readWrite
    /// Opens a file for reading and writing, and creates it if it is missing. Keeps existing
    /// content.
    case readWriteCreate
    /// Opens an empty file for reading and writing: creates it, or truncates an existing one.
    case replace
}

package struct FileInfo: Sendable, Equatable {
    package let size: Int
    package let isDirectory: Bool
    /// Permission bits, such as 0o700.
    package let permissions: UInt32

    package init(size: Int, isDirectory: Bool, permissions: UInt32) {
        self.size = size
        self.isDirectory = isDirectory
        self.permissions = permissions
    }
}

/// An open file, owned by one role. Offsets are explicit; there is no file position.
package protocol File: AnyObject {
    var path: String { get }
    func size() throws(FileError) -> Int
    /// Returns up to `count` bytes from `offset`; fewer only at the end of the file.
    func read(at offset: Int, count: Int) throws(FileError) -> [UInt8]
    /// Like `read`, but bypasses the page cache if the file system permits that. The system first
    /// passes pending writes to the device.
    func readFromDevice(at offset: Int, count: Int) throws(FileError) -> [UInt8]
    /// Writes all of `bytes` or throws; what was written before a failure is undefined.
    func write(_ bytes: [UInt8], at offset: Int) throws(FileError)
    /// Makes the content and the length of the file durable (fsync). After a failure, the caller
    /// must stop using the file.
    func sync() throws(FileError)
    /// Drops at least the first `count` bytes from the page cache, so that later reads return what
    /// the device has, or will have after the next `sync`. It has no effect on mapped pages.
    ///
    /// This is needed after a failed fsync: Linux keeps the data in its cache and considers it
    /// written. Even another process would read it, although no later fsync stores it.
    func discardCache(count: Int)
    /// Starts to write a part of the file to the device, without waiting for it. This spreads the
    /// writing of a long file over time; otherwise its fsync would delay those of other files.
    func startWriting(from offset: Int, count: Int)
    func truncate(to size: Int) throws(FileError)
    /// Extends a shorter file to `size`, and reserves space for the new bytes, which read as zero.
    func preallocate(to size: Int) throws(FileError)
    /// Maps the file from its start, with `capacity` bytes of address space. Data appended later
    /// becomes visible in the mapping, which stays valid after `close`.
    func map(capacity: Int) throws(FileError) -> any FileMapping
    /// Takes an advisory lock until `close`, or throws `.locked` at once. The lock is shared if the
    /// file was opened read-only, otherwise exclusive.
    func lock(_ kind: FileLockKind) throws(FileError)
    /// Closes the file; further calls have no effect. It reports no error, so callers must `sync`
    /// what has to be durable.
    func close()
}

extension File {
    package func startWriting(from offset: Int, count: Int) {}

    package func readFromDevice(at offset: Int, count: Int) throws(FileError) -> [UInt8] {
        try read(at: offset, count: count)
    }
}

/// A read-only memory mapping of a file, usable from any thread.
///
/// Access only bytes within the file's current size; beyond it the process receives SIGBUS. Bytes
/// that are being overwritten are undefined, so a writer must never overwrite pages that a reader
/// may access.
package protocol FileMapping: AnyObject, Sendable {
    /// The address of the file's first byte. It is valid as long as this object lives.
    var base: UnsafeRawPointer { get }
    /// The size of the mapping in bytes. A file that outgrows it needs a new mapping.
    var capacity: Int { get }
    /// The kernel's page size in bytes, which is what one page fault reads from the device.
    var kernelPageSize: Int { get }
    /// Reads by a system call instead of the mapping, so that a long scan does not add to this
    /// process's resident memory. Returns fewer bytes only at the end of the file.
    func read(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(FileError) -> Int
    /// Reads from the device, bypassing the page cache if the file system permits that.
    func readFromDevice(at offset: Int, count: Int) throws(FileError) -> [UInt8]
    /// Starts to read a part of the file from the device, without waiting for it. Otherwise the
    /// system reads one page at a time, when it is accessed.
    func prefetch(at offset: Int, count: Int)
    /// Removes a part of the file from this process's resident memory; it stays readable.
    func releaseResidentPages(at offset: Int, count: Int)
}

extension FileMapping {
    /// Returns up to `count` bytes, read by a system call.
    package func read(at offset: Int, count: Int) throws(FileError) -> [UInt8] {
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: count, alignment: 8)
        defer { buffer.deallocate() }
        return Array(
            UnsafeRawBufferPointer(rebasing: buffer[..<(try read(at: offset, into: buffer))]))
    }

    package func readFromDevice(at offset: Int, count: Int) throws(FileError) -> [UInt8] {
        try read(at: offset, count: count)
    }
}

/// Operations on paths. A directory's entries are durable only after `syncDirectory`.
package protocol FileSystem {
    func open(_ path: String, _ mode: FileOpenMode, permissions: UInt32) throws(FileError)
        -> any File
    /// Creates the directory and its missing parents.
    func createDirectory(_ path: String, permissions: UInt32) throws(FileError)
    /// Returns the names in the directory, sorted, without `.` and `..`.
    func list(_ path: String) throws(FileError) -> [String]
    /// Renames `source`. An existing `destination` is replaced atomically.
    func rename(_ source: String, to destination: String) throws(FileError)
    func remove(_ path: String) throws(FileError)
    func syncDirectory(_ path: String) throws(FileError)
    /// Returns the size, kind and permissions of a file; `nil` if the path does not exist.
    func info(_ path: String) throws(FileError) -> FileInfo?
    /// The free space on the volume of `path`; `nil` if it is not known.
    func availableBytes(at path: String) -> Int?
}

extension FileSystem {
    /// The whole content of a file.
    package func contents(of path: String) throws(FileError) -> [UInt8] {
        let file = try open(path, .read, permissions: 0o600)
        defer { file.close() }
        return try file.read(at: 0, count: try file.size())
    }

    /// Replaces a file's content atomically: after a crash it has either the old or the new
    /// content.
    ///
    /// The steps are: write a temporary file, fsync it, rename it, and fsync the directory.
    package func replaceAtomically(
        _ path: String, temporary: String, with bytes: [UInt8], permissions: UInt32
    ) throws(FileError) {
        try replaceAtomically(path, temporary: temporary, permissions: permissions) {
            file throws(FileError) in try file.write(bytes, at: 0)
        }
    }

    /// Like the function above, but `write` gives the empty temporary file its content.
    package func replaceAtomically(
        _ path: String, temporary: String, permissions: UInt32,
        _ write: (any File) throws(FileError) -> Void
    ) throws(FileError) {
        let file = try open(temporary, .replace, permissions: permissions)
        do throws(FileError) {
            try write(file)
            try file.sync()
        } catch {
            file.close()
            throw error
        }
        file.close()
        try rename(temporary, to: path)
        try syncDirectory(parentPath(of: path))
    }
}

/// Returns the path of the directory that contains `path`: `.` for a name alone.
package func parentPath(of path: String) -> String {
    guard let slash = path.lastIndex(of: "/") else { return "." }
    return slash == path.startIndex ? "/" : String(path[..<slash])
}

/// The two kinds of advisory locks of Linux, which do not exclude each other. A file must get the
/// kind that etcd uses for it, or both programs could write to it at once.
package enum FileLockKind: Sendable {
    /// flock(2), for databases.
    case flock
    /// An open file description lock of fcntl(2), for WAL segments.
    case fcntl
}
