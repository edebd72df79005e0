//  An open directory, for files whose names are not trusted.

import CLinux
import Glibc
package import RuntimeCore
import SystemPackage

/// Access to the entries of one directory. Names are any bytes, and no call follows a symbolic
/// link, even if it appears meanwhile.
package final class PosixDirectory {
    package enum Kind: Sendable { case file, directory, link, other }

    /// The path for error messages.
    private let path: String
    private let descriptor: CInt

    /// Opens the directory that the user has named, which may be a link.
    package convenience init(_ path: String) throws(FileError) {
        try self.init(path: path, Glibc.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC))
    }

    private init(path: String, _ descriptor: CInt) throws(FileError) {
        if descriptor < 0 { throw lastError("open", path) }
        self.path = path
        self.descriptor = descriptor
    }

    deinit { close(descriptor) }

    /// Opens a directory in this one.
    ///
    /// - Parameter permissions: those of the directory if it is to be created when it is missing.
    package func directory(_ name: Bytes, creating permissions: UInt32? = nil) throws(FileError)
        -> PosixDirectory
    {
        if let permissions {
            _ = try call("mkdir", name) {
                mkdirat(descriptor, $0, permissions) == 0 || errno == EEXIST ? 0 : -1
            }
        }
        let opened = try open(name, O_RDONLY | O_DIRECTORY).rawValue
        return try PosixDirectory(path: path(of: name), opened)
    }

    /// Returns the entries in any order.
    package func entries() throws(FileError) -> [(name: Bytes, kind: Kind)] {
        guard let stream = fdopendir(try open(Bytes("."), O_RDONLY | O_DIRECTORY).rawValue) else {
            throw lastError("opendir", path)
        }
        defer { closedir(stream) }
        var entries: [(name: Bytes, kind: Kind)] = []
        while true {
            errno = 0
            guard let entry = readdir(stream) else { break }
            let start = UnsafeRawPointer(entry.pointer(to: \.d_name)!)
            let length = strlen(start.assumingMemoryBound(to: CChar.self))
            let name = Bytes(Array(UnsafeRawBufferPointer(start: start, count: length)))
            if name.equals(".") || name.equals("..") { continue }
            // Some file systems do not list the types.
            let type = mode_t(entry.pointee.d_type) << 12
            switch type != 0 ? type : try status(of: name).st_mode & S_IFMT {
            case S_IFREG: entries.append((name, .file))
            case S_IFDIR: entries.append((name, .directory))
            case S_IFLNK: entries.append((name, .link))
            default: entries.append((name, .other))
            }
        }
        if errno != 0 { throw lastError("readdir", path) }
        return entries
    }

    /// Returns the content of a regular file; `nil` if it has more than `bytesMax`.
    package func read(_ name: Bytes, bytesMax: Int) throws(FileError) -> Bytes? {
        try withFile(name, "read", O_RDONLY) { file in
            var status = stat()
            guard fstat(file.rawValue, &status) == 0 else { throw Errno(rawValue: errno) }
            guard status.st_mode & S_IFMT == S_IFREG else { throw Errno.invalidArgument }
            if status.st_size > bytesMax { return nil }
            var content = [UInt8](repeating: 0, count: status.st_size + 1)
            var count = 0
            while count <= bytesMax {
                if count == content.count { content += repeatElement(0, count: count) }
                let added = try content[count...].withUnsafeMutableBytes { try file.read(into: $0) }
                if added == 0 { return Bytes(content).prefix(count) }
                count += added
            }
            return nil
        }
    }

    /// Writes a new file, so that no other name of an existing file gets the content.
    ///
    /// - Parameters:
    ///   - replacing: whether the file exists. It then keeps its permissions, and if possible its
    ///     owner. Otherwise, only this user can read it.
    ///   - mark: see `setMark`.
    package func write(_ name: Bytes, _ content: Bytes, replacing: Bool, mark: UInt64)
        throws(FileError)
    {
        let old: stat? = replacing ? try status(of: name) : nil
        if replacing { try remove(name, isDirectory: false) }
        try withFile(name, "write", O_WRONLY | O_CREAT | O_EXCL) { file in
            if let old {
                _ = fchown(file.rawValue, old.st_uid, old.st_gid)
                _ = fchmod(file.rawValue, old.st_mode & 0o777)
            }
            _ = try content.withUnsafeBytes { try file.writeAll($0) }
            Self.set(mark, of: file)
        }
    }

    /// Deletes a file, or an empty directory.
    package func remove(_ name: Bytes, isDirectory: Bool) throws(FileError) {
        _ = try call("remove", name) { unlinkat(descriptor, $0, isDirectory ? AT_REMOVEDIR : 0) }
    }

    // MARK: Marks

    private static let markName = "user.etcd-swift"

    /// Keeps a number in an extended attribute of a file, if the file system has those.
    package func setMark(_ mark: UInt64, of name: Bytes) throws(FileError) {
        try withFile(name, "setxattr", O_RDONLY) {
            if Self.mark(of: $0) != mark { Self.set(mark, of: $0) }
        }
    }

    package func mark(of name: Bytes) throws(FileError) -> UInt64? {
        try withFile(name, "getxattr", O_RDONLY, Self.mark)
    }

    private static func set(_ mark: UInt64, of file: FileDescriptor) {
        _ = withUnsafeBytes(of: mark) { fsetxattr(file.rawValue, markName, $0.baseAddress, 8, 0) }
    }

    private static func mark(of file: FileDescriptor) -> UInt64? {
        var mark: UInt64 = 0
        return fgetxattr(file.rawValue, markName, &mark, 8) == 8 ? mark : nil
    }

    // MARK: System calls

    private func path(of name: Bytes) -> String { "\(path)/\(name.text)" }

    private func status(of name: Bytes) throws(FileError) -> stat {
        var status = stat()
        _ = try call("stat", name) { fstatat(descriptor, $0, &status, AT_SYMLINK_NOFOLLOW) }
        return status
    }

    private func open(_ name: Bytes, _ flags: CInt) throws(FileError) -> FileDescriptor {
        let all = flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC
        return FileDescriptor(
            rawValue: try call("open", name) { openat(descriptor, $0, all, 0o600) })
    }

    private func withFile<Result>(
        _ name: Bytes, _ operation: String, _ flags: CInt, _ body: (FileDescriptor) throws -> Result
    ) throws(FileError) -> Result {
        let file = try open(name, flags)
        do {
            return try file.closeAfter { try body(file) }
        } catch {
            throw fileError(error as? Errno ?? .ioError, operation, path(of: name))
        }
    }

    /// Passes the name of an entry to a system call, and returns its result unless that is -1.
    private func call(_ operation: String, _ name: Bytes, _ body: (UnsafePointer<CChar>) -> CInt)
        throws(FileError) -> CInt
    {
        precondition(name.firstIndex(of: UInt8(ascii: "/")) == nil && !name.equals(".."))
        var code: CInt = 0
        let result = (name.array + [0]).withUnsafeBytes { text -> CInt in
            defer { code = errno }
            return body(text.baseAddress!.assumingMemoryBound(to: CChar.self))
        }
        if result < 0 { throw fileError(Errno(rawValue: code), operation, path(of: name)) }
        return result
    }
}
