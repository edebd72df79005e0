//  The files of the container in which the member runs.

import EtcdConfig
import Glibc
import RuntimePosix

/// Tells the configuration which directories of a container are on volumes and hold member data.
struct MountedFiles: ContainerFiles {
    let workingDirectory: String
    /// The type of the file system at each mount point.
    private var types: [String: Substring] = [:]

    init() {
        workingDirectory = Self.resolve(".") ?? "/"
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
    func member(in directory: String) -> String? {
        var status = stat()
        if stat("\(directory)/member", &status) == 0 { return "\(status.st_dev):\(status.st_ino)" }
        return errno == EACCES ? directory : nil
    }

    func isOnVolume(_ path: String) -> Bool {
        let place = Self.existingPart(of: "\(path)/member") + "/"
        let mounts = types.keys.filter { $0 != "/" && place.hasPrefix($0 + "/") }
        return mounts.max { $0.count < $1.count }.map { types[$0] != "tmpfs" } ?? false
    }

    func isWritable(_ path: String) -> Bool { access(Self.existingPart(of: path), W_OK) == 0 }

    /// Returns the path or its nearest ancestor that exists, without symbolic links.
    private static func existingPart(of path: String) -> String {
        if let resolved = resolve(path) { return resolved }
        return path.lastIndex(of: "/").map { existingPart(of: String(path[..<$0])) } ?? "/"
    }

    private static func resolve(_ path: String) -> String? {
        guard let resolved = realpath(path, nil) else { return nil }
        defer { free(resolved) }
        return String(cString: resolved)
    }
}
