//  Makes files that a tool has created as root accessible to the member, which runs as another
//  user.

import EtcdConfig
import EtcdDataDirectory
import EtcdToolSupport
import Glibc
import RuntimeCore
import RuntimePosix

/// The user and the group that own a file.
package struct Ownership {
    /// The places of packaged configuration files, with the user of each package's service.
    private static let packages = [
        "/etc/etcd-swift/": "etcd-swift", "/etc/default/etcd": "etcd", "/etc/etcd/": "etcd",
    ]

    package let user: UInt32
    package let group: UInt32

    /// Returns the owner for a restored data directory: the first candidate that is not root, who
    /// owns every new disk. Returns `nil` unless this process runs as root.
    static func ofMember(in directory: DataDirectory, _ settings: MemberSettings?) -> Ownership? {
        guard geteuid() == 0 else { return nil }
        let serviceUser =
            settings?.service?.user
            ?? packages.first { settings?.file?.hasPrefix($0.key) == true }?.value
        let current = Ownership(of: directory.root)
        var candidates = [
            current, Ownership(of: directory.member), serviceUser.flatMap(Ownership.init(user:)),
        ]
        if current == nil { candidates.append(Ownership(of: parentPath(of: directory.root))) }
        return candidates.compactMap(\.self).first { $0.user != 0 }
    }

    package init?(user name: String) {
        // The static program cannot load the modules that `getpwnam` needs.
        let table = String(
            decoding: (try? PosixFileSystem().readToEnd("/etc/passwd")) ?? [], as: UTF8.self)
        let rows = table.split(separator: "\n").map {
            $0.split(separator: ":", omittingEmptySubsequences: false)
        }
        guard let row = rows.first(where: { $0.count > 3 && String($0[0]) == name }),
            let user = uid_t(row[2]), let group = gid_t(row[3])
        else { return nil }
        self.user = user
        self.group = group
    }

    package init?(of path: String) {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        user = status.st_uid
        group = status.st_gid
    }

    /// Changes the owner of all files in the member's directories to that of the data directory.
    /// Does nothing unless this process runs as root, because other users create files with the
    /// right owner.
    static func restore(_ directory: DataDirectory) throws(ToolError) {
        guard geteuid() == 0, let owner = Ownership(of: directory.root) else { return }
        do throws(FileError) {
            for path in [directory.member, directory.wal] {
                // The WAL is often on another disk, behind a symbolic link.
                try owner.assign(PosixFileSystem().resolved(path) ?? path, recursively: true)
            }
        } catch {
            throw ToolError(error)
        }
    }

    /// Makes this the owner of a file, if it exists. Follows no symbolic link.
    func assign(_ path: String, recursively: Bool = false) throws(FileError) {
        var status = stat()
        guard lstat(path, &status) == 0 else { return }
        if status.st_uid != user || status.st_gid != group {
            guard lchown(path, user, group) == 0 else {
                throw FileError(
                    kind: .permissionDenied, operation: "chown", path: path,
                    reason: String(cString: strerror(errno)))
            }
        }
        guard recursively, status.st_mode & S_IFMT == S_IFDIR else { return }
        for name in try PosixFileSystem().list(path) {
            try assign("\(path)/\(name)", recursively: true)
        }
    }
}
