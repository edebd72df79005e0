//  Reads the source of `diff` or `import`, and the keys of the cluster that it concerns.

import CommandLineParser
import EtcdClient
import EtcdProto
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// The keys of a directory or a file, beside those of a cluster.
struct Comparison {
    static let flags: [ToolFlag] = [
        .text("prefix", "The prefix of a directory's keys, or of the keys to select from a file"),
        .boolean("v2", "Use the keys of the v2 API"),
    ]

    /// The value of `--prefix`; `nil` if only the keys of the source are compared.
    let prefix: Bytes?
    let keys: any UndoKeys
    /// The keys of the source. `absent` has those that are to be deleted.
    private(set) var wanted: KeySet
    let present: KeySet
    /// What the diff does not show about the keys that the source lacks.
    private(set) var notes = OutputText()

    /// - Parameters:
    ///   - deletes: whether the surplus keys are to be deleted.
    ///   - mayBeEmpty: whether a source without keys is valid.
    init(_ invocation: ToolInvocation, deletes: Bool, mayBeEmpty: Bool) async throws(ToolError) {
        let isV2 = invocation.isOn("v2")
        let name = invocation.arguments[0]
        let isDirectory = name != "-" && (try? PosixFileSystem().info(name))?.isDirectory == true
        let given = ArgumentText.bytes(invocation.text("prefix"))
        prefix = invocation.isGiven("prefix") ? try KeyPath.prefix(given, isV2: isV2) : nil
        let source = try Self.read(name, isDirectory: isDirectory, below: prefix, isWhole: deletes)
        wanted = source.keys
        if isV2 {
            let (nodes, flaws) = V2Transfer.nodes(of: source)
            guard flaws.isEmpty else {
                throw ToolError("the v2 API cannot store these names", flaws)
            }
            wanted = nodes
        } else {
            if source.isV2Listing {
                ToolOutput.writeError("The v3 API is used, unless you give --v2.\n")
            }
            for directory in source.directories {
                V2Transfer.skipped(directory, "the v3 API has no directories").printAsNote()
            }
        }
        if let prefix { wanted = try Self.select(wanted, below: prefix, of: name) }
        let hasKeys = wanted.pairs.values.contains {
            !deletes || $0.lease == 0 && !(isV2 && $0.key.namesV2Directory)
        }
        guard hasKeys || mayBeEmpty && prefix != nil else {
            throw ToolError("\(name) has no keys" + (deletes ? " without a lease" : ""))
        }
        wanted.absent = prefix == nil ? [] : nil
        if isV2 {
            let path = prefix ?? V2Transfer.path(of: wanted)
            keys = try await V2UndoKeys(
                try await CommandSettings(invocation), path: path, isTransfer: true)
        } else {
            let range = KeyArguments(prefix: prefix, of: wanted)
            keys = V3UndoKeys(try await CommandContext(invocation), range)
        }
        present = try await keys.present(comparedWith: wanted)
        guard let prefix else { return }
        if deletes, !present.v2.hasHidden { ToolOutput.writeError(V2Transfer.hiddenNote) }
        let surplus = findSurplus(below: prefix, isV2: isV2) { name in
            isDirectory ? KeyPath.isOfTool(name) : source.isV2Listing && name.hasPrefix(Bytes("_"))
        }
        wanted.absent = deletes ? Set(surplus) : []
        if !deletes { note("that the source lacks stay, unless you give --prune", surplus) }
    }

    /// Returns the keys of a directory or a file.
    ///
    /// - Parameter isWhole: whether the source must have all keys below the prefix.
    private static func read(_ name: String, isDirectory: Bool, below prefix: Bytes?, isWhole: Bool)
        throws(ToolError) -> KeyFile
    {
        if isDirectory {
            guard let prefix else {
                throw .arguments(
                    "\(name) is a directory. Give --prefix with the start of its keys, such as "
                        + "--prefix /prod/pay/")
            }
            return KeyFile(keys: try KeyDirectory(name).keys(below: prefix))
        }
        let file = try KeyFile(path: name)
        if isWhole, prefix != nil, file.isExcerpt || file.attempt != nil {
            throw ToolError(
                "\(name) has only some of the keys that were selected, so it does not tell which "
                    + "keys should be deleted. Omit --prefix and --prune to use only its keys.")
        }
        return file
    }

    private static func select(_ all: KeySet, below prefix: Bytes, of name: String)
        throws(ToolError) -> KeySet
    {
        let outside = all.pairs.keys.filter { !$0.hasPrefix(prefix) }
        guard let example = outside.min() else { return all }
        let text = "\(outside.count) keys of \(name), such as \(example.shellText), "
        guard outside.count < all.pairs.count else {
            throw ToolError(
                "all \(text)are not below \(prefix.shellText). The keys of a file keep their names. "
                    + "To copy keys to another prefix, use `export --dir`. Nothing was changed.")
        }
        ToolOutput.writeError("\(text)are not below \(prefix.shellText), and are not selected.\n")
        return KeySet(revision: all.revision, pairs: all.pairs.filter { $0.key.hasPrefix(prefix) })
    }

    /// Returns the keys below the prefix that the source lacks, and that may be deleted.
    ///
    /// - Parameter isIgnored: whether the source never shows a key that has this name in its path.
    private mutating func findSurplus(below prefix: Bytes, isV2: Bool, isIgnored: (Bytes) -> Bool)
        -> [Bytes]
    {
        var surplus: [Bytes] = []
        var leased: [Bytes] = []
        var ignored: [Bytes] = []
        for (key, pair) in present.pairs where wanted.pairs[key] == nil && key.hasPrefix(prefix) {
            // A v2 directory is deleted only if a key takes its name, or that of a parent.
            if isV2, key.namesV2Directory,
                !KeyPath.parents(of: [key]).contains(where: { wanted.pairs[$0] != nil })
            {
                continue
            }
            if pair.lease != 0 {
                leased.append(key)
            } else if KeyPath.names(in: key.dropFirst(prefix.count)).contains(where: isIgnored) {
                ignored.append(key)
            } else {
                surplus.append(key)
            }
        }
        note("with a lease or a TTL stay", leased)
        note("with names that the source cannot have stay", ignored)
        return surplus
    }

    private mutating func note(_ text: String, _ keys: [Bytes]) {
        guard let first = keys.min() else { return }
        notes.add(line: "Keys \(text): \(keys.count), such as \(quoted: first)")
    }

    /// The changes that give the cluster the keys of the source.
    var plan: UndoPlan {
        ProgressLine.during("comparing the keys") { UndoPlan(old: wanted, present: present) }
    }
}

extension KeyArguments {
    /// Selects a prefix. Without one, the keys are read by their names, and this selects just one
    /// that the user must be able to read.
    init(prefix: Bytes?, of keys: KeySet) {
        self = prefix.map(Self.init) ?? Self(key: keys.pairs.keys.min() ?? [0], end: .empty)
    }

    /// Selects the keys that begin with `prefix`, which may be empty.
    init(prefix: Bytes) {
        self.init(
            key: prefix.isEmpty ? [0] : prefix,
            end: prefix.isEmpty ? RangeEnd.unbounded : RangeEnd.of(prefix: prefix))
    }
}
