//  Replaces several files together, so that a failure such as a full disk changes none of them.

import EtcdToolSupport
import EtcdTools
import Glibc
import RuntimeCore
import RuntimePosix

struct FileSet {
    struct Owner: Sendable {
        let user: uid_t
        let group: gid_t
    }

    private struct Entry {
        let path: String
        /// `nil` deletes the file.
        let content: [UInt8]?
        var mode: mode_t = 0o600
        var owner: Owner?

        var temporary: String { path + FileSet.temporarySuffix }
    }

    static let temporarySuffix: String = ".setup-new"

    private var entries: [Entry] = []

    /// - Parameter owner: `nil` for this process.
    mutating func add(_ path: String, _ content: [UInt8], mode: mode_t = 0o600, owner: Owner? = nil)
    {
        entries.append(Entry(path: path, content: content, mode: mode, owner: owner))
    }

    mutating func delete(_ path: String) { entries.append(Entry(path: path, content: nil)) }

    /// Returns the set that gives these files the state that they have now.
    func inverse() throws -> FileSet {
        var inverse = FileSet()
        for entry in entries {
            var status = stat()
            guard stat(entry.path, &status) == 0 else {
                inverse.delete(entry.path)
                continue
            }
            inverse.add(
                entry.path, try PosixFileSystem().readToEnd(entry.path),
                mode: status.st_mode & 0o777,
                owner: geteuid() == 0 ? Owner(user: status.st_uid, group: status.st_gid) : nil)
        }
        return inverse
    }

    /// Writes all files under temporary names, and then renames them in their order. The set
    /// is empty afterwards.
    ///
    /// - Parameter owner: for the files that have none.
    mutating func commit(owner: Owner? = nil) throws {
        let entries = exchange(&entries, with: [])
        defer { for entry in entries { unlink(entry.temporary) } }
        for entry in entries { try Self.stage(entry, owner: entry.owner ?? owner) }
        let files = PosixFileSystem()
        for entry in entries {
            if entry.content != nil {
                try files.rename(entry.temporary, to: entry.path)
            } else if unlink(entry.path) != 0, errno != ENOENT {
                throw Self.failure("delete", entry.path)
            }
        }
        for directory in Set(entries.map { parentPath(of: $0.path) }) {
            try files.syncDirectory(directory)
        }
    }

    private static func stage(_ entry: Entry, owner: Owner?) throws(ToolError) {
        guard var rest = entry.content?[...] else { return }
        // A new file follows no link, and nobody else has it open.
        unlink(entry.temporary)
        let file = open(entry.temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw failure("create", entry.path) }
        defer { close(file) }
        if let owner, fchown(file, owner.user, owner.group) != 0 {
            throw failure("set the owner of", entry.path)
        }
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { write(file, $0.baseAddress, $0.count) }
            if count < 0, errno != EINTR { throw failure("write", entry.path) }
            rest = rest.dropFirst(max(count, 0))
        }
        guard fchmod(file, entry.mode) == 0, fsync(file) == 0 else {
            throw failure("write", entry.path)
        }
    }

    static func failure(_ action: String, _ path: String) -> ToolError {
        let reason = ToolError.lowered(String(cString: strerror(errno)))
        return ToolError("cannot \(action) \(path): \(reason)")
    }
}

extension FileSet.Owner {
    /// The owner of a directory, who must be able to read what root writes into it; `nil` unless
    /// this process is root.
    init?(heirOf directory: String) {
        guard geteuid() == 0, let owner = Ownership(of: directory) else { return nil }
        self.init(user: owner.user, group: owner.group)
    }
}
