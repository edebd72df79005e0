//  `export --dir`: gives a directory exactly one file for each key.

import EtcdProto
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// One export to a directory. It checks all keys and files before it changes any.
///
/// A file may be somebody's work. So it is deleted, or overwritten without a question, only with
/// evidence that it is a copy of a key: the mark of an earlier export, or a version in the history
/// of the cluster. A file whose content git has may be overwritten, too.
struct DirectoryExport {
    /// Returns the past values of some keys, as far as they are known.
    typealias History = (Set<Bytes>) async -> [Bytes: [Bytes]]

    let prefix: Bytes
    /// The ID of the cluster.
    let cluster: String
    /// Whether to ask before an edited file is overwritten.
    var asks = true
    /// Whether to leave out the keys whose names no file can have.
    var skipsFlawed = false
    let history: History

    /// Writes the keys that can be files. Returns their number, and a summary of all else.
    ///
    /// - Parameter approved: the edited files that may be overwritten.
    func write(_ keys: KeySet, to name: String, approved: Set<Bytes> = []) async throws(ToolError)
        -> (
            count: Int, text: String
        )
    {
        let (pairs, skipped) = try select(keys)
        let paths = pairs.map { $0.key.dropFirst(prefix.count) }
        do throws(FileError) {
            try PosixFileSystem().createDirectory(name, permissions: 0o700)
        } catch {
            throw ToolError(error)
        }
        let directory = try KeyDirectory(name)
        let before = try directory.list()
        if let gap = directory.gap { throw gap }
        let existing = Set(before.files + before.ignored)
        let stale = surplus(in: before, of: directory, beside: Set(paths))
        let changed = try compare(pairs, with: existing, in: directory)
        let replaced = changed.map { $0.key.dropFirst(prefix.count) }.filter(existing.contains)
        let edited = try await edits(among: replaced, beside: stale, in: directory)
        if !approved.isSuperset(of: edited) {
            let reason = "neither the cluster nor git is known to have its content"
            let list = edited.map { Obstacle(name: $0, reason: reason) }
            ToolOutput.writeError(
                ToolError("These files of \(name) may have been edited", list, ending: "").message)
            if asks {
                try ToolInput.confirm("Overwrite them with their keys?")
                // The answer may have taken long.
                return try await write(keys, to: name, approved: Set(edited))
            }
        }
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
        for each in skipped.prefix(UndoPlan.linesMax) {
            V2Transfer.skipped(each.name, each.reason).printAsNote()
        }
        return (
            pairs.count,
            (skipped.isEmpty ? "" : ", \(skipped.count) skipped")
                + "; files: \(changed.count - replaced.count) created, \(replaced.count) changed, "
                + "\(stale.count) deleted"
        )
    }

    /// Returns the mark of a file that has this value of this key.
    private func mark(_ key: Bytes, _ value: Bytes) -> UInt64 {
        let origin = CRC32C.extend(CRC32C.checksum(Bytes(cluster)), with: key)
        return UInt64(origin) << 32 | UInt64(CRC32C.checksum(value))
    }

    // MARK: Before the first change

    /// Returns the keys that get files, and those that an import leaves alone, too.
    private func select(_ keys: KeySet) throws(ToolError) -> (
        pairs: [KeyValue], skipped: [Obstacle]
    ) {
        var pairs: [KeyValue] = []
        var (skipped, flaws): ([Obstacle], [Obstacle]) = ([], [])
        for pair in keys.pairs.values.sorted(byKey: { $0.key }) {
            let path = pair.key.dropFirst(prefix.count)
            if pair.lease != 0 {
                skipped.append(Obstacle(name: pair.key, reason: "it has a lease or a TTL"))
            } else if path.isEmpty || path.hasSuffix([KeyPath.slash]) {
                skipped.append(Obstacle(name: pair.key, reason: "it names a directory"))
            } else if let flaw = KeyPath.flaw(of: path) {
                flaws.append(Obstacle(name: pair.key, reason: flaw))
            } else {
                pairs.append(pair)
            }
        }
        let parents = KeyPath.parents(of: pairs.map { $0.key.dropFirst(prefix.count) })
        let clashes = pairs.filter { parents.contains($0.key.dropFirst(prefix.count)) }.map {
            Obstacle(name: $0.key, reason: "other keys need a directory with its name")
        }
        guard clashes.isEmpty, flaws.isEmpty || skipsFlawed else {
            throw ToolError(
                "these keys cannot be files", clashes + flaws,
                ending: "Nothing was changed. Choose another prefix, or omit --dir to get JSON."
                    + (clashes.isEmpty ? " --force leaves these keys out." : ""))
        }
        guard !pairs.isEmpty else {
            throw ToolError(
                "no key without a lease begins with \(prefix.shellText), and can be a file. "
                    + "Nothing was changed.")
        }
        return (pairs, flaws + skipped)
    }

    /// Returns whether a file is as an export has written it.
    ///
    /// - Parameter isOfAnyKey: whether that export may have had another prefix or cluster.
    private func isMarked(_ path: Bytes, isOfAnyKey: Bool = false, in directory: KeyDirectory)
        -> Bool
    {
        let found = try? directory.at(path) { parent, name throws(FileError) in
            try parent.mark(of: name)
        }
        guard let found, let value = try? directory.read(path) else { return false }
        return (found ^ mark(prefix + path, value)) << (isOfAnyKey ? 32 : 0) == 0
    }

    /// Returns the files without a key. One that git ignores counts only if an export has written
    /// it, or if it is in the way.
    private func surplus(
        in listing: KeyDirectory.Listing, of directory: KeyDirectory, beside paths: Set<Bytes>
    ) -> [Bytes] {
        let parents: Set<Bytes> = listing.ignored.isEmpty ? [] : KeyPath.parents(of: paths)
        let ignored = listing.ignored.filter {
            parents.contains($0) || !paths.isDisjoint(with: KeyPath.parents(of: [$0]))
                || isMarked($0, in: directory)
        }
        return (listing.files + ignored).filter { !paths.contains($0) }
    }

    /// Returns the replaced files that may be edits.
    ///
    /// - Throws: unless each stale file is a copy of a former key.
    private func edits(among replaced: [Bytes], beside stale: [Bytes], in directory: KeyDirectory)
        async throws(ToolError) -> [Bytes]
    {
        var foreign = stale.filter { !isMarked($0, in: directory) }
        var edited = replaced.filter { !isMarked($0, isOfAnyKey: true, in: directory) }
        edited = Array(Set(edited).subtracting(try directory.unmodified(among: edited)))
        if foreign.isEmpty, edited.isEmpty { return [] }
        let past = await history(Set((foreign + edited).map { prefix + $0 }))
        func isCopy(_ path: Bytes) -> Bool {
            (try? directory.read(path)).flatMap { past[prefix + path]?.contains($0) } == true
        }
        foreign.removeAll(where: isCopy)
        edited.removeAll(where: isCopy)
        guard foreign.isEmpty else {
            let reason = "it is not known to be a copy of a deleted key"
            throw ToolError(
                "\(directory.name) has files without a key below \(prefix.shellText)",
                foreign.map { Obstacle(name: $0, reason: reason) },
                ending: "Nothing was changed. An import would make keys of them. If the prefix and "
                    + "the directory are right, import, move or delete these files first.")
        }
        return edited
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
        let listing = try directory.list()
        let ignored = listing.ignored.isEmpty ? [] : Set(listing.ignored).intersection(paths)
        if let first = ignored.min() {
            var text: OutputText =
                "An import will skip the files of \(ignored.count) keys, such as "
            text.add(line: "\(quoted: first), until you track them with `git add --force`.")
            text.printAsNote()
        }
        let found = (listing.files + ignored).radixSorted()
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
