//  The operating system's files.

import CLinux
import Glibc
package import RuntimeCore
import SystemPackage

package struct PosixFileSystem: FileSystem, Sendable {
    package init() {}

    package func open(_ path: String, _ mode: FileOpenMode, permissions: UInt32)
        throws(FileError) -> any File
    {
        var options: FileDescriptor.OpenOptions = .closeOnExec
        switch mode {
        case .read, .readWrite: break
        case .readWriteCreate: options.insert(.create)
        case .replace: options.formUnion([.create, .truncate])
        }
        let descriptor = try attempt("open", path) {
            try FileDescriptor.open(
                FilePath(path), mode == .read ? .readOnly : .readWrite, options: options,
                permissions: FilePermissions(rawValue: permissions))
        }
        return PosixFile(path: path, descriptor: descriptor, isReadOnly: mode == .read)
    }

    /// Reads a file that an operator has named, up to its end. Unlike `contents(of:)`, it also
    /// reads files that report no size: pipes, `/dev/stdin` and files below `/proc`.
    ///
    /// - Throws: also if the file has more than `bytesMax`, as an endless device does.
    package func readToEnd(_ path: String, bytesMax: Int = 16 << 20) throws(FileError) -> [UInt8] {
        try attempt("open", path) {
            let file = try FileDescriptor.open(FilePath(path), .readOnly, options: .closeOnExec)
            defer { try? file.close() }
            var content: [UInt8] = []
            var part = [UInt8](repeating: 0, count: 64 << 10)
            while content.count <= bytesMax {
                let count = try part.withUnsafeMutableBytes { try file.read(into: $0) }
                if count == 0 { return content }
                content += part[..<count]
            }
            throw Errno.fileTooLarge
        }
    }

    /// Throws if this process could not write to a file or into a directory, or could not create
    /// it. Changes nothing.
    ///
    /// - Parameter isDirectory: if true, its parents may be missing, too.
    package func checkWriting(_ path: String, isDirectory: Bool) throws(FileError) {
        let operation = isDirectory ? "mkdir" : "open"
        var place = path
        var found = try info(place)
        while found == nil, place == path || isDirectory, place != parentPath(of: place) {
            place = parentPath(of: place)
            found = try info(place)
        }
        guard let found else { throw fileError(.noSuchFileOrDirectory, operation, path) }
        let needsDirectory = isDirectory || place != path
        guard found.isDirectory == needsDirectory else {
            throw fileError(needsDirectory ? .notDirectory : .isDirectory, operation, path)
        }
        guard access(place, needsDirectory ? W_OK | X_OK : W_OK) == 0 else {
            throw lastError(place == path ? "open" : operation, path)
        }
    }

    package func createDirectory(_ path: String, permissions: UInt32) throws(FileError) {
        if try info(path)?.isDirectory == true { return }
        if let slash = path.lastIndex(of: "/"), slash > path.startIndex {
            try createDirectory(String(path[..<slash]), permissions: permissions)
        }
        if mkdir(path, permissions) != 0, errno != EEXIST { throw lastError("mkdir", path) }
        guard try info(path)?.isDirectory == true else {
            throw FileError(
                kind: .notDirectory, operation: "mkdir", path: path, reason: "Not a directory")
        }
    }

    package func list(_ path: String) throws(FileError) -> [String] { try list(path) { _ in true } }

    /// Returns the wanted names in a directory, sorted. The others take no memory.
    package func list(_ path: String, where isWanted: (String) -> Bool) throws(FileError)
        -> [String]
    {
        guard let directory = opendir(path) else { throw lastError("opendir", path) }
        defer { closedir(directory) }
        var names: [String] = []
        errno = 0
        while let entry = readdir(directory) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            if name != ".", name != "..", isWanted(name) { names.append(name) }
            errno = 0
        }
        if errno != 0 { throw lastError("readdir", path) }
        return names.sorted()
    }

    /// Returns the absolute path without symbolic links; `nil` if the file does not exist.
    package func resolved(_ path: String) -> String? {
        guard let real = realpath(path, nil) else { return nil }
        defer { free(real) }
        return String(cString: real)
    }

    package func rename(_ source: String, to destination: String) throws(FileError) {
        if Glibc.rename(source, destination) != 0 { throw lastError("rename", source) }
    }

    package func remove(_ path: String) throws(FileError) {
        if Glibc.remove(path) != 0 { throw lastError("remove", path) }
    }

    /// Deletes a directory with everything in it; a missing one is no error. Deletes symbolic links
    /// themselves, never their targets.
    package func removeTree(_ path: String) throws(FileError) {
        var status = stat()
        if lstat(path, &status) != 0 {
            if errno == ENOENT { return }
            throw lastError("stat", path)
        }
        if status.st_mode & S_IFMT == S_IFDIR {
            for name in try list(path) { try removeTree("\(path)/\(name)") }
        }
        try remove(path)
    }

    package func syncDirectory(_ path: String) throws(FileError) {
        let path = path.isEmpty ? "/" : path
        let descriptor = Glibc.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw lastError("open", path) }
        defer { Glibc.close(descriptor) }
        if fsync(descriptor) != 0 { throw lastError("fsync", path) }
    }

    /// Returns the size, kind and permissions of a file; `nil` if it does not exist. Follows
    /// symbolic links; a link without a target is an error.
    package func info(_ path: String) throws(FileError) -> FileInfo? {
        var status = stat()
        if lstat(path, &status) != 0 {
            if errno == ENOENT { return nil }
            throw lastError("stat", path)
        }
        if status.st_mode & S_IFMT == S_IFLNK, stat(path, &status) != 0 {
            throw lastError("stat", path)
        }
        return FileInfo(
            size: Int(status.st_size), isDirectory: status.st_mode & S_IFMT == S_IFDIR,
            permissions: status.st_mode & 0o7777)
    }

    package func availableBytes(at path: String) -> Int? {
        var status = statvfs()
        guard statvfs(path, &status) == 0, status.f_blocks > 0 else { return nil }
        return Int(clamping: status.f_bavail &* status.f_frsize)
    }

    /// Returns whether both paths are on one file system.
    package func shareSpace(_ path: String, _ other: String) -> Bool {
        var (first, second) = (statvfs(), statvfs())
        var (firstFile, secondFile) = (stat(), stat())
        guard statvfs(path, &first) == 0, statvfs(other, &second) == 0,
            stat(path, &firstFile) == 0, stat(other, &secondFile) == 0
        else { return false }
        // Subvolumes and overlays have their own device numbers, but the same size and free space.
        return firstFile.st_dev == secondFile.st_dev
            || first.f_blocks == second.f_blocks && first.f_bavail == second.f_bavail
    }
}

/// An open file of the operating system. One thread at a time may use it.
private final class PosixFile: File {
    let path: String
    private let descriptor: FileDescriptor
    private let isReadOnly: Bool
    private var isOpen = true

    init(path: String, descriptor: FileDescriptor, isReadOnly: Bool) {
        self.path = path
        self.descriptor = descriptor
        self.isReadOnly = isReadOnly
    }

    deinit { close() }

    func size() throws(FileError) -> Int {
        var status = stat()
        if fstat(descriptor.rawValue, &status) != 0 { throw lastError("stat", path) }
        return Int(status.st_size)
    }

    func read(at offset: Int, count: Int) throws(FileError) -> [UInt8] {
        var failure: Errno?
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
            filled = 0
            do {
                while filled < count {
                    let rest = UnsafeMutableRawBufferPointer(
                        rebasing: UnsafeMutableRawBufferPointer(buffer)[filled...])
                    let number = try descriptor.read(
                        fromAbsoluteOffset: Int64(offset + filled), into: rest)
                    if number == 0 { break }
                    filled += number
                }
            } catch {
                failure = error as? Errno ?? .ioError
            }
        }
        if let failure { throw fileError(failure, "read", path) }
        return bytes
    }

    func write(_ bytes: [UInt8], at offset: Int) throws(FileError) {
        // `writeAll` is not used, because its generic code adds half the time of a short write.
        try attempt("write", path) {
            try bytes.withUnsafeBytes { buffer in
                var written = 0
                while written < buffer.count {
                    written += try descriptor.write(
                        toAbsoluteOffset: Int64(offset + written),
                        UnsafeRawBufferPointer(rebasing: buffer[written...]))
                }
            }
        }
    }

    func sync() throws(FileError) {
        if fdatasync(descriptor.rawValue) != 0 { throw lastError("fdatasync", path) }
    }

    func readFromDevice(at offset: Int, count: Int) throws(FileError) -> [UInt8] {
        if let bytes = try descriptor.readDirectly(at: offset, count: count, path: path) {
            return bytes
        }
        return try read(at: offset, count: count)
    }

    func discardCache(count: Int) {
        // Linux caches files in groups of pages (folios), and drops only whole ones. The largest is
        // a huge page, but at most 2048 pages: 2 MiB with pages of 4 KiB, and 128 MiB with 64 KiB.
        let page = Int(getpagesize())
        let folio = page * min(page / 8, 2_048)
        let end = (min(count, .max - folio) + folio - 1) / folio * folio
        // Fails only for files that have no cache, such as pipes.
        _ = posix_fadvise(descriptor.rawValue, 0, end, POSIX_FADV_DONTNEED)
    }

    func startWriting(from offset: Int, count: Int) {
        // An error has no consequence, because callers fsync later.
        _ = sync_file_range(descriptor.rawValue, offset, count, 2)
    }

    func truncate(to size: Int) throws(FileError) {
        if ftruncate(descriptor.rawValue, size) != 0 { throw lastError("ftruncate", path) }
    }

    func preallocate(to size: Int) throws(FileError) {
        // Only the new part is reserved, because the kernel visits every block of the range.
        let end = try self.size()
        guard end < size else { return }
        let code = whileInterrupted { fallocate(descriptor.rawValue, 0, end, size - end) }
        if code == 0 { return }
        // Some file systems cannot reserve space, and on tmpfs any signal aborts the call. A full
        // disk is then reported by the write.
        guard code == EOPNOTSUPP || code == ENOSYS || code == EINTR else {
            throw fileError(Errno(rawValue: code), "fallocate", path)
        }
        try truncate(to: size)
    }

    func map(capacity: Int) throws(FileError) -> any FileMapping {
        try PosixFileMapping(path: path, descriptor: descriptor, capacity: capacity)
    }

    func lock(_ kind: FileLockKind) throws(FileError) {
        if kind == .fcntl, RecordLock.take(on: descriptor.rawValue, isShared: isReadOnly) { return }
        // On a kernel without such locks, etcd also uses `flock` instead.
        if kind == .flock || errno == EINVAL {
            // Network file systems reject exclusive locks on read-only descriptors.
            if flock(descriptor.rawValue, (isReadOnly ? LOCK_SH : LOCK_EX) | LOCK_NB) == 0 {
                return
            }
        }
        if errno == EWOULDBLOCK {
            throw FileError(
                kind: .locked, operation: "flock", path: path,
                reason: "another process holds the lock")
        }
        throw lastError("flock", path)
    }

    func close() {
        guard isOpen else { return }
        isOpen = false
        // A mapping has a duplicate of the descriptor, which would keep the lock.
        _ = flock(descriptor.rawValue, LOCK_UN)
        // An error has no consequence, because callers fsync what has to be durable.
        try? descriptor.close()
    }
}

extension FileDescriptor {
    /// Reads with `O_DIRECT`, bypassing the page cache. It opens a second descriptor through
    /// `/proc`, so it also works if the file has been renamed.
    ///
    /// - Returns: `nil` if that is not possible here, as in some file systems or without `/proc`.
    func readDirectly(at offset: Int, count: Int, path: String) throws(FileError) -> [UInt8]? {
        let direct = Glibc.open("/proc/self/fd/\(rawValue)", O_RDONLY | O_CLOEXEC | __O_DIRECT)
        guard direct >= 0 else { return nil }
        defer { _ = Glibc.close(direct) }
        // Some file systems, such as Btrfs and ZFS, can require alignment to the kernel's pages.
        let block = Int(getpagesize())
        let skipped = offset % block
        let buffer = UnsafeMutableRawBufferPointer.allocate(
            byteCount: (skipped + count + block - 1) / block * block, alignment: block)
        defer { buffer.deallocate() }
        var filled = 0
        // Only the end of the file is not aligned.
        while filled < buffer.count, filled % block == 0 {
            let number = Glibc.pread(
                direct, buffer.baseAddress! + filled, buffer.count - filled,
                offset - skipped + filled)
            if number < 0, errno == EIO { throw lastError("read", path) }
            if number < 0 { return nil }
            if number == 0 { break }
            filled += number
        }
        return Array(
            UnsafeRawBufferPointer(rebasing: buffer[..<filled].dropFirst(skipped).prefix(count)))
    }
}

func attempt<Result>(
    _ operation: String, _ path: String, _ body: () throws -> Result
) throws(FileError) -> Result {
    do {
        return try body()
    } catch {
        throw fileError(error as? Errno ?? .ioError, operation, path)
    }
}

/// Retries a system call up to 16 times if signals interrupt it.
///
/// - Returns: the error number of the last attempt, 0 after success.
func whileInterrupted(_ call: () -> CInt) -> CInt {
    var code = EINTR
    for _ in 0..<16 where code == EINTR {
        code = call() == 0 ? 0 : errno
    }
    return code
}

func lastError(_ operation: String, _ path: String) -> FileError {
    fileError(Errno(rawValue: errno), operation, path)
}

func fileError(_ code: Errno, _ operation: String, _ path: String) -> FileError {
    let kind: FileError.Kind =
        switch code {
        case .noSuchFileOrDirectory: .notFound
        case .fileExists, .directoryNotEmpty: .exists
        case .notDirectory: .notDirectory
        case .isDirectory: .isDirectory
        case .permissionDenied, .notPermitted, .readOnlyFileSystem: .permissionDenied
        case .noSpace, .diskQuotaExceeded: .noSpace
        case .ioError: .inputOutput
        default: .other
        }
    var disk = statvfs()
    let lacksInodes =
        code == .noSpace && statvfs(parentPath(of: path), &disk) == 0 && disk.f_files > 0
        && disk.f_favail == 0
    return FileError(
        kind: kind, operation: operation, path: path,
        reason: code.description + (lacksInodes ? " (no inodes are free; see df -i)" : ""),
        adviceTopic: AdviceTopic(errno: code.rawValue, path: path))
}
