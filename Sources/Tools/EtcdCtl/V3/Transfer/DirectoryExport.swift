//  `export --dir`: gives a directory exactly one file for each key.

import EtcdProto
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// One export to a directory. It checks all keys and files before it changes any.
///
/// A file without a key may be somebody's work. So it is deleted only with evidence that it is a
/// copy of a key: the mark of an earlier export, or a version in the history of the cluster.
struct DirectoryExport {
    /// Returns the past values of some keys, as far as they are known.
    typealias History = (Set<Bytes>) async -> [Bytes: [Bytes]]

    let prefix: Bytes
    /// The ID of the cluster.
    let cluster: String
    let history: History

    /// Writes the keys that have no lease, and returns a summary of the changed files.
    func write(_ keys: KeySet, to name: String) async throws(ToolError) -> String {
        let pairs = keys.pairs.values.filter { $0.lease == 0 }.sorted(byKey: { $0.key })
        let paths = pairs.map { $0.key.dropFirst(prefix.count) }
        let flaws = ProgressLine.during("checking the names") { KeyPath.flaws(of: paths) }
        guard flaws.isEmpty else {
            throw ToolError(
                "these keys cannot be files",
                flaws.map { Obstacle(name: prefix + $0.name, reason: $0.reason) },
                ending: "Nothing was changed. Choose another prefix, or omit --dir to get JSON.")
        }
        guard !pairs.isEmpty else {
            throw ToolError(
                "no key without a lease begins with \(prefix.shellText). Nothing was changed.")
        }
        do throws(FileError) {
            try PosixFileSystem().createDirectory(name, permissions: 0o700)
        } catch {
            throw ToolError(error)
        }
        let directory = try KeyDirectory(name)
        let before = try directory.list()
        let stale = before.files.filter { keys.pairs[prefix + $0]?.lease != 0 }
        try await account(for: stale, in: directory)
        let existing = Set(before.files)
        let changed = try compare(pairs, with: existing, in: directory)
        if !before.unfinished.isEmpty || !changed.isEmpty || !stale.isEmpty {
            if !before.unfinished.contains(KeyPath.unfinished) {
                try directory.at(KeyPath.unfinished) { parent, name throws(FileError) in
                    try parent.write(name, .empty, replacing: false, mark: 0)
                }
            }
            let markers = before.unfinished.filter { $0 != KeyPath.unfinished }
            try remove(stale + markers, for: paths, in: directory, before)
            try write(changed, replacing: existing, in: directory)
            try check(paths, in: directory)
            try directory.at(KeyPath.unfinished) { parent, name throws(FileError) in
                try parent.remove(name, isDirectory: false)
            }
        }
        for path in stale.prefix(UndoPlan.linesMax) {
            OutputText.line("The file \(quoted: path) is deleted.").printAsNote()
        }
        let created = paths.count { !existing.contains($0) }
        return "\(created) created, \(changed.count - created) changed, \(stale.count) deleted"
    }

    /// Returns the mark of a file that has this value of this key.
    private func mark(_ key: Bytes, _ value: Bytes) -> UInt64 {
        let origin = CRC32C.extend(CRC32C.checksum(Bytes(cluster)), with: key)
        return UInt64(origin) << 32 | UInt64(CRC32C.checksum(value))
    }

    // MARK: Before the first change

    /// Throws unless each of the files is a copy of a former key.
    private func account(for files: [Bytes], in directory: KeyDirectory) async throws(ToolError) {
        var unknown: [Bytes] = []
        try each(of: files, "checking the files") { path throws(ToolError) in
            let found = try directory.at(path) { parent, name throws(FileError) in
                try parent.mark(of: name)
            }
            if let found, let value = try directory.read(path), found == mark(prefix + path, value)
            {
                return
            }
            unknown.append(path)
        }
        if unknown.isEmpty { return }
        let past = await history(Set(unknown.map { prefix + $0 }))
        var obstacles: [Obstacle] = []
        try each(of: unknown, "checking the files") { path throws(ToolError) in
            if let values = past[prefix + path], let value = try directory.read(path),
                values.contains(value)
            {
                return
            }
            let reason = "it is not known to be a copy of a deleted key"
            obstacles.append(Obstacle(name: path, reason: reason))
        }
        guard obstacles.isEmpty else {
            throw ToolError(
                "\(directory.name) has files without a key below \(prefix.shellText)", obstacles,
                ending: "Nothing was changed. An import would make keys of them. If the prefix and "
                    + "the directory are right, import, move or delete these files first.")
        }
    }

    /// Returns the keys whose files are missing or differ, and marks the other files.
    private func compare(_ pairs: [KeyValue], with existing: Set<Bytes>, in directory: KeyDirectory)
        throws(ToolError) -> [KeyValue]
    {
        var changed: [KeyValue] = []
        try each(of: pairs, "comparing the files") { pair throws(ToolError) in
            let path = pair.key.dropFirst(prefix.count)
            guard existing.contains(path),
                try directory.read(path, bytesMax: pair.value.count) == pair.value
            else { return changed.append(pair) }
            try directory.at(path) { parent, name throws(FileError) in
                try parent.setMark(mark(pair.key, pair.value), of: name)
            }
        }
        return changed
    }

    // MARK: The changes

    /// Deletes files, the directories that become empty, and those that are in the way of `paths`.
    private func remove(
        _ files: [Bytes], for paths: [Bytes], in directory: KeyDirectory,
        _ before: KeyDirectory.Listing
    ) throws(ToolError) {
        try each(of: files, "deleting files") { path throws(ToolError) in
            try directory.at(path) { parent, name throws(FileError) in
                try parent.remove(name, isDirectory: false)
            }
        }
        let emptied = KeyPath.parents(of: files)
        let taken = Set(before.directories).intersection(paths)
        for path in before.directories.reversed() {
            let isInTheWay =
                taken.contains(path) || !taken.isDisjoint(with: KeyPath.parents(of: [path]))
            guard isInTheWay || emptied.contains(path) else { continue }
            try directory.at(path) { parent, name throws(FileError) in
                do throws(FileError) { try parent.remove(name, isDirectory: true) } catch {
                    if isInTheWay || error.kind != .exists { throw error }
                }
            }
        }
    }

    private func write(
        _ pairs: [KeyValue], replacing existing: Set<Bytes>, in directory: KeyDirectory
    )
        throws(ToolError)
    {
        try each(of: pairs, "writing files") { pair throws(ToolError) in
            let path = pair.key.dropFirst(prefix.count)
            try directory.at(path, creates: true) { parent, name throws(FileError) in
                try parent.write(
                    name, pair.value, replacing: existing.contains(path),
                    mark: mark(pair.key, pair.value))
            }
        }
    }

    /// Throws unless the directory has exactly these files. A file system may ignore case, or
    /// change names.
    private func check(_ paths: [Bytes], in directory: KeyDirectory) throws(ToolError) {
        let found = try directory.list().files
        if found == paths { return }
        let reason = "the file system has changed a name, or another program has changed the file"
        throw ToolError(
            "\(directory.name) does not have the files that were written",
            Set(found).symmetricDifference(paths).map { Obstacle(name: $0, reason: reason) },
            ending: "The export is not complete.")
    }

    private func each<Element>(
        of elements: [Element], _ action: String, _ body: (Element) throws(ToolError) -> Void
    ) throws(ToolError) {
        let progress = ProgressLine(action, of: elements.count, unit: "files")
        defer { progress.finish() }
        for (place, element) in elements.enumerated() {
            progress.advance(to: place, of: elements.count)
            try body(element)
        }
    }
}
