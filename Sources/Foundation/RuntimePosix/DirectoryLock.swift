//  Lets one process of this program at a time use a directory.

import Glibc
package import RuntimeCore

/// A claim on a directory, which ends with this object, with the process, or at `execve`.
///
/// It is a `RecordLock` on the directory itself. So it needs no file, and is independent of
/// `flock`, which the scripts of operators use on the same directory.
package final class DirectoryLock: Sendable {
    private let descriptor: CInt

    /// Claims the directory, or throws `.locked` at once. If the directory cannot be opened, or if
    /// the system has no such locks, the claim succeeds and excludes nobody.
    package init(_ path: String) throws(FileError) {
        descriptor = open(path, O_RDONLY | O_CLOEXEC)
        // A directory can only have shared locks. So take one, and then look for a second one. Of
        // two processes that do so at once, at least one sees the other.
        if RecordLock.take(on: descriptor, isShared: true), RecordLock.hasOther(on: descriptor) {
            throw FileError(
                kind: .locked, operation: "lock", path: path,
                reason: "another process holds the lock")
        }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }
}
