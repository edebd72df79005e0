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
    /// The keys below the prefix that the source lacks, without those that have a lease.
    private(set) var surplus: [Bytes] = []
    /// The number of keys below the prefix that the source lacks, and that have a lease.
    private(set) var leasedCount = 0

    /// - Parameters:
    ///   - deletes: whether the surplus keys are to be deleted.
    ///   - mayBeEmpty: whether a source without keys is valid.
    init(_ invocation: ToolInvocation, deletes: Bool, mayBeEmpty: Bool) async throws(ToolError) {
        let isV2 = invocation.isOn("v2")
        let name = invocation.arguments[0]
        let source: KeyFile
        (source, prefix) = try Self.read(name, invocation, isWhole: deletes)
        wanted = source.keys
        if isV2 {
            let (nodes, flaws) = V2Transfer.nodes(of: source)
            guard flaws.isEmpty else {
                throw ToolError("the v2 API cannot store these names", flaws)
            }
            wanted = nodes
        } else {
            var notes = OutputText()
            if source.isV2Listing { notes.add(line: "The v3 API is used, unless you give --v2.") }
            for directory in source.directories {
                notes.add(V2Transfer.skipped(directory, "the v3 API has no directories"))
            }
            ToolOutput.writeError(Bytes(notes.bytes).text)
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
        if deletes, !present.hasHidden { ToolOutput.writeError(V2Transfer.hiddenNote) }
        findSurplus(below: prefix, isV2: isV2, sparesHidden: source.isV2Listing)
        wanted.absent = deletes ? Set(surplus) : []
    }

    /// Returns the keys of a directory or a file, and the prefix.
    ///
    /// - Parameter isWhole: whether the source must have all keys below the prefix.
    private static func read(_ name: String, _ invocation: ToolInvocation, isWhole: Bool)
        throws(ToolError) -> (KeyFile, Bytes?)
    {
        let given = ArgumentText.bytes(invocation.text("prefix"))
        let prefix: Bytes? =
            invocation.isGiven("prefix")
            ? try KeyPath.prefix(given, isV2: invocation.isOn("v2")) : nil
        if name != "-", (try? PosixFileSystem().info(name))?.isDirectory == true {
            guard let prefix else {
                throw .arguments(
                    "\(name) is a directory. Give --prefix with the start of its keys, such as "
                        + "--prefix /prod/pay/")
            }
            return (KeyFile(keys: try KeyDirectory(name).keys(below: prefix)), prefix)
        }
        let file = try KeyFile(path: name)
        if isWhole, prefix != nil, file.isExcerpt || file.attempt != nil {
            throw ToolError(
                "\(name) has only some of the keys that were selected, so it does not tell which "
                    + "keys should be deleted. Omit --prefix and --prune to use only its keys.")
        }
        return (file, prefix)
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

    /// - Parameter sparesHidden: whether the source cannot show names that begin with `_`.
    private mutating func findSurplus(below prefix: Bytes, isV2: Bool, sparesHidden: Bool) {
        for (key, pair) in present.pairs where wanted.pairs[key] == nil && key.hasPrefix(prefix) {
            if sparesHidden,
                KeyPath.names(in: key.dropFirst(prefix.count)).contains(where: {
                    $0.hasPrefix(Bytes("_"))
                })
            {
                continue
            }
            // A v2 directory is deleted only if a key takes its name, or that of a parent.
            if isV2, key.namesV2Directory {
                if pair.lease != 0
                    || !KeyPath.parents(of: [key]).contains(where: { wanted.pairs[$0] != nil })
                {
                    continue
                }
            }
            if pair.lease == 0 { surplus.append(key) } else { leasedCount += 1 }
        }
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
