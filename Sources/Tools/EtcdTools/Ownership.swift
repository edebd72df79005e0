//  Makes files that a tool has created as root accessible to the member, which runs as another
//  user.

import EtcdCommandLine
import EtcdDataDirectory
import Glibc
import RuntimeCore
import RuntimePosix

enum Ownership {
    /// Changes the owner of all files in the member's directories to that of the data directory.
    /// Does nothing unless this process runs as root, because other users create files with the
    /// right owner.
    static func restore(_ directory: DataDirectory) throws(ToolError) {
        guard geteuid() == 0 else { return }
        var status = stat()
        guard stat(directory.root, &status) == 0 else { return }
        let user = status.st_uid
        let group = status.st_gid
        do throws(FileError) {
            for path in [directory.member, directory.wal] {
                // The WAL is often on another disk, behind a symbolic link.
                guard let place = realpath(path, nil) else { continue }
                defer { free(place) }
                try changeOwner(of: String(cString: place), to: user, group, PosixFileSystem())
            }
        } catch {
            throw ToolError(error)
        }
    }

    private static func changeOwner(
        of path: String, to user: uid_t, _ group: gid_t, _ files: PosixFileSystem
    ) throws(FileError) {
        var status = stat()
        guard lstat(path, &status) == 0 else { return }
        if status.st_uid != user || status.st_gid != group {
            guard lchown(path, user, group) == 0 else {
                throw FileError(
                    kind: .permissionDenied, operation: "chown", path: path,
                    reason: String(cString: strerror(errno)))
            }
        }
        guard status.st_mode & S_IFMT == S_IFDIR else { return }
        for name in try files.list(path) {
            try changeOwner(of: "\(path)/\(name)", to: user, group, files)
        }
    }
}
