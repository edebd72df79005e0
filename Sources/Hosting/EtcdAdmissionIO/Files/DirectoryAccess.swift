//  Checks whether a member can use the data directory.

package import EtcdDataDirectory
package import Logging
import RuntimeCore
package import RuntimePosix

/// The check at startup that the process can write to its data directory.
package enum DirectoryAccess {
    /// Throws if a member could not use the directory. Changes nothing.
    package static func check(_ directory: DataDirectory, in files: PosixFileSystem)
        throws(BootstrapError)
    {
        try describing(directory) { () throws(FileError) in
            if try files.info(directory.root) == nil { return }
            let names = try files.list(directory.root)
            if names.contains("member"), names.contains("proxy") {
                throw FileError(
                    kind: .other, operation: "check", path: directory.root,
                    reason: "invalid datadir; both member and proxy directories exist. Delete the "
                        + "directory named proxy, which holds only the URLs of members, and no "
                        + "keys")
            }
            // The member would bootstrap an empty cluster in place of the restored one.
            if try files.info(directory.restoreDownload) != nil,
                try files.info(directory.database) == nil
            {
                throw FileError(
                    kind: .other, operation: "check", path: directory.restoreDownload,
                    reason: "a restore has not finished; wait for it, or see "
                        + "troubleshooting.md#a-restore-has-not-finished")
            }
        }
    }

    /// Creates the directory if it is missing, and warns about permissions and unknown files.
    package static func create(
        _ directory: DataDirectory, in files: PosixFileSystem, logger: Logger
    )
        throws(BootstrapError)
    {
        try describing(directory) { () throws(FileError) in
            try files.createDirectory(directory.root, permissions: 0o700)
            if let info = try files.info(directory.root), info.permissions & 0o077 != 0 {
                logger.warning(
                    "check file permission: other users can access the data directory",
                    metadata: [
                        "dir": "\(directory.root)", "recommended": "chmod 700 \(directory.root)",
                    ])
            }
            let known = ["member", "proxy", "fixtures", "lost+found", DirectoryLock.fileName]
            for name in try files.list(directory.root) where !known.contains(name) {
                if name.hasPrefix(DataDirectory.beforeRestorePrefix) { continue }
                logger.warning(
                    "found invalid file under data directory",
                    metadata: ["filename": "\(name)", "data-dir": "\(directory.root)"])
            }
            let probe = "\(directory.root)/.touch"
            try files.open(probe, .replace, permissions: 0o600).close()
            // Another process that starts on this directory may have deleted it already.
            try? files.remove(probe)
        }
    }

    private static func describing(_ directory: DataDirectory, _ body: () throws(FileError) -> Void)
        throws(BootstrapError)
    {
        do {
            try body()
        } catch {
            throw BootstrapError("cannot access data directory \(directory.root)", cause: error)
        }
    }
}
