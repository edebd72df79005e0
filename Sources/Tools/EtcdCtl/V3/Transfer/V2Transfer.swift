//  `export --v2` and `import --v2`: between the tree of the v2 API and the flat keys of a file.

import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum V2Transfer {
    static let hiddenNote =
        "Hidden keys are skipped, if there are any: this server does not list names that begin "
        + "with _. Export each by its own path.\n"

    static func skipped(_ key: Bytes, _ reason: String) -> OutputText {
        .line("! \(quoted: key) is skipped: \(reason)")
    }

    // MARK: Export

    /// Returns the keys below a path.
    static func selection(_ path: Bytes) -> KeyArguments {
        let names = KeyPath.names(in: path).filter { !$0.isEmpty }
        return KeyArguments(prefix: names.reduce([KeyPath.slash]) { $0 + $1 + [KeyPath.slash] })
    }

    /// Passes the file with the keys at `path` to `write`, with the notes about what it lacks.
    ///
    /// - Throws: after that, if it lacks keys whose bytes could not be read.
    static func export(
        _ path: Bytes, _ settings: CommandSettings,
        to write: (KeyFile, _ notes: String) throws(ToolError) -> Void
    ) async throws(ToolError) {
        let source = try await V2UndoKeys(settings, path: path, isTransfer: true)
        let (found, isLossy) = try await source.read(comparedWith: KeySet())
        let isRoot = path.array.allSatisfy { $0 == KeyPath.slash }
        if found.pairs.isEmpty, !isRoot {
            throw ToolError("there is no v2 key or directory \(path.shellText)")
        }
        var (file, unreadable, expiring) = file(of: found, isLossy: isLossy)
        file.selection = selection(path)
        file.lacksHidden = !found.v2.hasHidden
        let omissions =
            unreadable.map { ($0, V2UndoKeys.notUTF8) }
            + expiring.map { ($0, "it is an empty directory with a TTL") }
        var notes = omissions.map { Bytes(skipped($0, $1).bytes).text }.joined()
        notes += "\(file.keys.pairs.count) exported at index \(found.revision)\n"
        if case let count = file.keys.pairs.values.count(where: { $0.lease != 0 }), count > 0 {
            notes += "With a TTL, which import skips: \(count)\n"
        }
        if !file.directories.isEmpty {
            notes += "Directories without keys to import, which only import --v2 creates: "
            notes += "\(file.directories.count)\n"
        }
        if !found.v2.hasHidden { notes += hiddenNote }
        try write(file, notes)
        if !unreadable.isEmpty {
            throw ToolError(
                "keys that are not exported, because of their bytes: \(unreadable.count)")
        }
    }

    /// Returns the keys below `prefix` for a directory of files, and reports what it will lack.
    ///
    /// - Parameter paths: the files that it has already. etcd shows a hidden key only by its name.
    static func files(of source: V2UndoKeys, below prefix: Bytes, beside paths: [Bytes])
        async throws(ToolError) -> KeySet
    {
        var known = KeySet()
        for path in paths { known.pairs[prefix + path] = KeyValue() }
        let (found, isLossy) = try await source.read(comparedWith: known)
        var (file, unreadable, _) = file(of: found, isLossy: isLossy)
        guard unreadable.isEmpty else {
            throw ToolError(
                "these keys cannot be read",
                unreadable.map { Obstacle(name: $0, reason: V2UndoKeys.notUTF8) })
        }
        if !found.v2.hasHidden { ToolOutput.writeError(hiddenNote) }
        if let first = file.directories.first {
            ToolOutput.writeError(
                "Directories without keys are skipped: \(file.directories.count), such as "
                    + "\(first.shellText)\n")
        }
        // The path may name a key.
        file.keys.pairs[prefix.prefix(prefix.count - 1)] = nil
        return file.keys
    }

    /// Returns the file for the nodes of a listing, the keys whose bytes the member has replaced,
    /// and the empty directories with a TTL. The file lists a permanent directory only if it has no
    /// permanent content, from which an import would create it.
    static func file(of found: KeySet, isLossy: Bool)
        -> (file: KeyFile, unreadable: [Bytes], expiring: [Bytes])
    {
        var file = KeyFile(keys: KeySet(revision: found.revision))
        var (unreadable, expiring): ([Bytes], [Bytes]) = ([], [])
        let pairs = found.pairs.values.sorted(byKey: { $0.key })
        // The nodes of a directory follow it in this order, so they are seen before it.
        var (next, nextPermanent) = (Bytes.empty, Bytes.empty)
        for pair in pairs.reversed() {
            let isDirectory = pair.key.namesV2Directory
            let content = pair.lease == 0 ? nextPermanent : next
            next = pair.key
            if pair.lease == 0 { nextPermanent = pair.key }
            if isDirectory, content.prefix(pair.key.count) == pair.key { continue }
            if isLossy, !pair.key.isUTF8 || !pair.value.isUTF8 {
                unreadable.append(pair.key)
            } else if !isDirectory {
                file.keys.pairs[pair.key] = pair
            } else if pair.lease == 0 {
                file.directories.append(pair.key)
            } else {
                expiring.append(pair.key)
            }
        }
        file.directories.reverse()
        return (file, unreadable.reversed(), expiring.reversed())
    }

    // MARK: Import

    /// Returns the only key, or the deepest directory that has all keys.
    static func path(of keys: KeySet) -> Bytes {
        let names = keys.pairs.keys
        return names.count == 1 ? names[names.startIndex] : KeyPath.commonDirectory(of: names)
    }

    /// Returns the content of a file as `V2UndoKeys` names it, and the keys that a tree cannot
    /// have. A key gets a slash at its start if it lacks one, and is never renamed otherwise.
    static func nodes(of file: KeyFile) -> (wanted: KeySet, flaws: [Obstacle]) {
        let slash = KeyPath.slash
        var wanted = KeySet()
        var flaws: [Obstacle] = []
        let pairs = file.keys.pairs.values + file.directories.map { KeyValue(key: $0) }
        for var pair in pairs.sorted(byKey: { $0.key }) {
            let name = pair.key
            if name.array.first != slash { pair.key = Bytes([slash] + name.array) }
            if pair.key.count == 1 || PathCleaning.cleaned(pair.key) != pair.key {
                flaws.append(
                    Obstacle(name: name, reason: "a v2 path has no empty name, and no name . or ..")
                )
            } else if pair.key.namesV2Directory, !pair.value.isEmpty {
                flaws.append(
                    Obstacle(
                        name: name, reason: "it ends with a slash, and a v2 directory has no value")
                )
            } else if pair.key != name, file.keys.pairs[pair.key] != nil {
                flaws.append(
                    Obstacle(name: name, reason: "the file also has it with a slash at its start"))
            } else {
                wanted.pairs[pair.key] = pair
            }
        }
        let parents = KeyPath.parents(of: wanted.pairs.values.filter { $0.lease == 0 }.map(\.key))
        for key in parents.radixSorted() where wanted.pairs.removeValue(forKey: key) != nil {
            flaws.append(Obstacle(name: key, reason: "other keys need a directory with its name"))
        }
        return (wanted, flaws)
    }
}
