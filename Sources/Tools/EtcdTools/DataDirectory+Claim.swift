//  Keeps members away from a data directory while a tool changes it.

import EtcdDataDirectory
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

extension DataDirectory {
    /// Returns a lock during whose lifetime a starting member waits. Throws if another process uses
    /// the directory. A member of ours claims it even while it has no open files.
    ///
    /// - Parameter held: the result of an earlier call, to check the files again. etcd ignores the
    ///   lock, and may have started since.
    func claim(held: DirectoryLock? = nil) throws(ToolError) -> DirectoryLock {
        do throws(FileError) {
            let lock = if let held { held } else { try DirectoryLock(root) }
            try checkUnlocked(in: PosixFileSystem())
            return lock
        } catch {
            throw ToolError(error)
        }
    }
}
