//  Access to a backup directory from machines on which the member's user has different numbers.

import CFileUser
import Glibc
import RuntimeCore
import RuntimePosix

/// The owners and permissions of the files in a backup directory.
///
/// NFS knows users only by their numbers, so the members share their files through a group. A
/// directory is *shared* if its group may write to it, and it either passes that group on (setgid)
/// or is closed to all others, as with the mode 2770. Other users never get access to a new file.
enum SharedFiles {
    /// Gives the group of a shared `directory` access to `path`, if `path` has that group. Errors
    /// are ignored, because only the owner can do that, and some file systems have fixed modes.
    static func share(_ path: String, like directory: String) {
        guard let parent = status(of: directory), parent.st_mode & S_IRWXG == S_IRWXG,
            parent.st_mode & S_ISGID != 0 || parent.st_mode & S_IRWXO == 0
        else { return }
        let descriptor = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        var own = stat()
        guard fstat(descriptor, &own) == 0, own.st_gid == parent.st_gid else { return }
        let mode: mode_t = own.st_mode & S_IFMT == S_IFDIR ? 0o770 : 0o640
        if own.st_mode & mode == mode { return }
        // The packaged service may not set the setgid bit, not even to keep it.
        if fchmod(descriptor, mode | own.st_mode & S_ISGID) != 0 { _ = fchmod(descriptor, mode) }
    }

    /// Creates a directory and its parents. Each new one is shared if its parent is.
    static func createDirectory(_ path: String) throws(FileError) {
        let (files, parent) = (PosixFileSystem(), parentPath(of: path))
        if try files.info(path)?.isDirectory == true { return }
        if !parent.isEmpty, parent != path { try createDirectory(parent) }
        try files.createDirectory(path, permissions: 0o700)
        share(path, like: parent)
    }

    /// Runs `body`. If root is denied, as by an NFS server that maps it to nobody, runs `body`
    /// again as the owner of `path`. That affects only the calling thread.
    static func withAccess<Value>(to path: String, _ body: () throws -> Value) throws -> Value {
        do {
            return try body()
        } catch let error as FileError where error.kind == .permissionDenied && geteuid() == 0 {
            defer {
                _ = setfsuid(0)
                _ = setfsgid(getegid())
            }
            // Only the owner of a directory may be able to see who owns its files.
            for step in steps(to: path) {
                guard let owner = status(of: step) else { break }
                _ = setfsuid(owner.st_uid)
                _ = setfsgid(owner.st_gid)
            }
            return try body()
        }
    }

    /// Returns the cause of a denied access to `path`, if that is a file or a directory of another
    /// user.
    static func foreignOwner(of path: String) -> String? {
        for step in steps(to: path).reversed() {
            guard let owner = status(of: step) else { continue }
            if owner.st_uid == geteuid() { return nil }
            // The owner's number is left out, because a user namespace shows it as nobody.
            return "\(step) belongs to another user and has the mode "
                + "\(String(owner.st_mode & 0o7777, radix: 8)), but this process has the user ID "
                + "\(geteuid()) and the group ID \(getegid())"
        }
        return nil
    }

    /// Returns the directories above `path`, outermost first, and `path` itself.
    private static func steps(to path: String) -> [String] {
        path.indices.dropFirst().filter { path[$0] == "/" }.map { String(path[..<$0]) } + [path]
    }

    private static func status(of path: String) -> stat? {
        var status = stat()
        return stat(path, &status) == 0 ? status : nil
    }
}
