//  Lets one process of this program at a time use a directory.

import Glibc

/// A claim on a directory, which ends with this object, with the process, or at `execve`.
///
/// It is an open file description lock (fcntl(2)) on the directory itself. So it needs no file, and
/// is independent of `flock`, which the scripts of operators use on the same directory.
package final class DirectoryLock: Sendable {
    /// A path that another process has locked.
    package struct InUse: Error, CustomStringConvertible {
        package let path: String
        package var description: String { "\(path) is in use by another process" }
    }

    /// `F_OFD_GETLK` and `F_OFD_SETLK`, which Swift's Glibc lacks.
    private static let getLock: CInt = 36
    private static let setLock: CInt = 37

    private let descriptor: CInt

    /// Claims the directory, without waiting. If it cannot be opened, or if the system has no such
    /// locks, as before Linux 3.15, the claim succeeds and excludes nobody.
    package init(_ path: String) throws(InUse) {
        descriptor = open(path, O_RDONLY | O_CLOEXEC)
        // A directory can only have shared locks. So take one, and then look for a second one. Of
        // two processes that do so at once, at least one sees the other.
        var shared = Glibc.flock()
        shared.l_type = Int16(F_RDLCK)
        _ = fcntl(descriptor, Self.setLock, &shared)
        if Self.hasOtherRecordLock(descriptor) { throw InUse(path: path) }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    /// Throws if a process has locked one of these files in any way. etcd does not claim its
    /// directory, but locks its database with `flock`, and its WAL with `fcntl`. Files that cannot
    /// be opened are skipped.
    package static func checkUnlocked(_ paths: [String]) throws(InUse) {
        for path in paths {
            // Network file systems reject exclusive locks on read-only descriptors.
            let file = open(path, (access(path, W_OK) == 0 ? O_RDWR : O_RDONLY) | O_CLOEXEC)
            if file < 0 { continue }
            defer { close(file) }
            if hasOtherRecordLock(file)
                || flock(file, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK
            {
                throw InUse(path: path)
            }
        }
    }

    private static func hasOtherRecordLock(_ descriptor: CInt) -> Bool {
        var exclusive = Glibc.flock()
        exclusive.l_type = Int16(F_WRLCK)
        return fcntl(descriptor, getLock, &exclusive) == 0 && exclusive.l_type != F_UNLCK
    }
}
