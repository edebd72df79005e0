//  The file systems that are mounted where the member runs.

import EtcdConfig
import Glibc
import RuntimeCore
import RuntimePosix

/// Tells the configuration which directories of a container are on volumes and hold member data.
package struct MountedFiles: ContainerFiles {
    package let workingDirectory: String
    /// The type of the file system at each mount point.
    private var types: [String: Substring] = [:]

    package init() {
        workingDirectory = PosixFileSystem().resolved(".") ?? "/"
        let table = (try? PosixFileSystem().readToEnd("/proc/self/mounts")) ?? []
        for line in String(decoding: table, as: UTF8.self).split(separator: "\n") {
            let fields = line.split(separator: " ")
            guard fields.count > 2 else { continue }
            types[String(fields[1].replacing("\\040", with: " "))] = fields[2]
        }
    }

    /// Returns a text that identifies the member data in `directory`, or `nil` if there is none. An
    /// unreadable directory counts as having data, so that the startup fails with the permission
    /// error.
    package func member(in directory: String) -> String? {
        var status = stat()
        if stat("\(directory)/member", &status) == 0 { return "\(status.st_dev):\(status.st_ino)" }
        return errno == EACCES ? directory : nil
    }

    package func isOnVolume(_ path: String) -> Bool {
        mountType(of: "\(path)/member").map { $0 != "tmpfs" } ?? false
    }

    /// Returns whether the files in a directory vanish with the container, the service or a reboot.
    /// On a host, `/tmp` and `/var/tmp` do: systemd cleans them, and our unit has its own.
    package func isTemporary(_ path: String) -> Bool {
        guard Platform.current == .host else { return !isOnVolume(path) }
        let place = Self.existingPart(of: path) + "/"
        return place.hasPrefix("/tmp/") || place.hasPrefix("/var/tmp/")
            || mountType(of: path) == "tmpfs"
    }

    /// Returns the type of the file system that has `path`; `nil` for the root file system.
    private func mountType(of path: String) -> Substring? {
        let place = Self.existingPart(of: path) + "/"
        let mounts = types.keys.filter { $0 != "/" && place.hasPrefix($0 + "/") }
        return mounts.max { $0.count < $1.count }.flatMap { types[$0] }
    }

    package func isWritable(_ path: String) -> Bool {
        access(Self.existingPart(of: path), W_OK) == 0
    }

    /// Returns the path or its nearest ancestor that exists, without symbolic links.
    private static func existingPart(of path: String) -> String {
        if let resolved = PosixFileSystem().resolved(path) { return resolved }
        return path.lastIndex(of: "/").map { existingPart(of: String(path[..<$0])) } ?? "/"
    }
}
