//  Lets one process of this program at a time use a directory.

import Glibc
package import RuntimeCore

/// A claim on a directory, which ends with this object, with the process, or at `execve`.
///
/// It is a `RecordLock` on the directory itself. So it needs no file, and is independent of
/// `flock`, which the scripts of operators use on the same directory.
///
/// Every user who can read a directory can lock it, too. So if some users may read it but not write
/// to it, as with mode 0755, the lock of a file that they cannot open decides instead.
package final class DirectoryLock: Sendable {
    /// The name of that file in the directory. It is empty, and means nothing without its lock. It
    /// is deleted with this object, and remains if the process ends first.
    package static let fileName = "etcd-swift.lock"

    private let directory: CInt
    /// The descriptor of the locked file; `nil` if the lock of the directory decides.
    private let file: CInt?

    /// Claims the directory, or throws `.locked` at once. If the directory cannot be opened, or if
    /// the system has no such locks, the claim succeeds and excludes nobody.
    package init(_ path: String) throws(FileError) {
        let directory = open(path, O_RDONLY | O_CLOEXEC)
        var file: CInt?
        // A directory can only have shared locks. So take one, and then look for a second one. Of
        // two processes that do so at once, at least one sees the other.
        if RecordLock.take(on: directory, isShared: true) {
            file = Self.openFile(in: directory)
            let isAlone =
                file.map { Self.lock($0, in: directory) } ?? !RecordLock.hasOther(on: directory)
            guard isAlone else {
                if let file { close(file) }
                close(directory)
                throw FileError(
                    kind: .locked, operation: "lock", path: path,
                    reason: "another process holds the lock")
            }
        }
        self.directory = directory
        self.file = file
    }

    deinit {
        if let file {
            if Self.isCurrent(file, in: directory) { unlinkat(directory, Self.fileName, 0) }
            close(file)
        }
        if directory >= 0 { close(directory) }
    }

    /// Opens or creates the file. Returns `nil` if the directory needs none, or after an error.
    private static func openFile(in directory: CInt) -> CInt? {
        var status = stat()
        guard fstat(directory, &status) == 0,
            status.st_mode & 0o060 == 0o040 || status.st_mode & 0o006 == 0o004
        else { return nil }
        let flags = O_RDWR | O_CLOEXEC | O_NOFOLLOW
        let created = openat(directory, fileName, flags | O_CREAT | O_EXCL, 0o600)
        if created >= 0 {
            // The member must be able to open a file that a tool has created as root.
            if geteuid() == 0, status.st_uid != 0 {
                _ = fchown(created, status.st_uid, status.st_gid)
            }
            return created
        }
        // The previous holder may have deleted the file since the first attempt.
        let existing = openat(directory, fileName, flags | O_CREAT, 0o600)
        return existing >= 0 ? existing : nil
    }

    /// Returns false if another process has locked the file, or has just deleted it.
    private static func lock(_ file: CInt, in directory: CInt) -> Bool {
        if RecordLock.take(on: file, isShared: false) { return isCurrent(file, in: directory) }
        // Some network file systems can lock only directories.
        return errno != EAGAIN && errno != EACCES && !RecordLock.hasOther(on: directory)
    }

    /// Returns whether the open file is the one that the directory contains now.
    private static func isCurrent(_ file: CInt, in directory: CInt) -> Bool {
        var opened = stat()
        var named = stat()
        return fstat(file, &opened) == 0 && fstatat(directory, fileName, &named, 0) == 0
            && opened.st_ino == named.st_ino
    }
}
