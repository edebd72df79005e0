//  Files in memory whose mappings end where the files end. The address sanitizer cannot see an
//  access beyond a file's end inside a mapping of 64 GiB.

import RuntimeCore
import TestSupport

/// A simulated disk that maps files without spare address space.
struct ExactDisk: FileSystem, Sendable {
    let files = SimulatedDisk()

    func open(_ path: String, _ mode: FileOpenMode, permissions: UInt32) throws(FileError)
        -> any File
    {
        ExactFile(try files.open(path, mode, permissions: permissions))
    }

    func createDirectory(_ path: String, permissions: UInt32) throws(FileError) {
        try files.createDirectory(path, permissions: permissions)
    }

    func rename(_ source: String, to destination: String) throws(FileError) {
        try files.rename(source, to: destination)
    }

    func list(_ path: String) throws(FileError) -> [String] { try files.list(path) }
    func remove(_ path: String) throws(FileError) { try files.remove(path) }
    func syncDirectory(_ path: String) throws(FileError) { try files.syncDirectory(path) }
    func info(_ path: String) throws(FileError) -> FileInfo? { try files.info(path) }
    func availableBytes(at path: String) -> Int? { files.availableBytes(at: path) }

    /// Stores a durable file, and creates its directory.
    func store(_ content: [UInt8], at path: String) {
        succeeding { try files.createDirectory(parentPath(of: path), permissions: 0o700) }
        files[path] = content
    }
}

private final class ExactFile: File {
    /// Readers may ask for a chunk of this size without regard to the size of the file.
    private static let chunkBytesMax = 1 << 20

    private let file: any File

    init(_ file: any File) { self.file = file }

    func map(capacity: Int) throws(FileError) -> any FileMapping {
        try file.map(capacity: min(capacity, try file.size()))
    }

    /// A real file allocates `count` bytes before it reads.
    func read(at offset: Int, count: Int) throws(FileError) -> [UInt8] {
        let size = try file.size()
        promise(count <= size + Self.chunkBytesMax, "\(count) bytes are read of a file of \(size)")
        return try file.read(at: offset, count: count)
    }

    func write(_ bytes: [UInt8], at offset: Int) throws(FileError) {
        try file.write(bytes, at: offset)
    }

    var path: String { file.path }
    func size() throws(FileError) -> Int { try file.size() }
    func sync() throws(FileError) { try file.sync() }
    func truncate(to size: Int) throws(FileError) { try file.truncate(to: size) }
    func preallocate(to size: Int) throws(FileError) { try file.preallocate(to: size) }
    func discardCache(count: Int) { file.discardCache(count: count) }
    func lock(_ kind: FileLockKind) throws(FileError) { try file.lock(kind) }
    func close() { file.close() }
}
