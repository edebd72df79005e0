//  Reads the keys of the cluster that the source of `diff` or `import` concerns.

import CommandLineParser
import EtcdClient
import EtcdProto
import EtcdToolSupport
import RuntimeCore

/// The keys of a directory or a file, beside those of a cluster.
struct Comparison {
    let keys: any UndoKeys
    /// The keys of the source. `absent` has those that are to be deleted.
    private(set) var wanted: KeySet
    let present: KeySet
    /// What the diff does not show about the keys that the source lacks.
    private(set) var notes = OutputText()

    /// - Parameter deletes: whether the keys that the source lacks are to be deleted.
    init(_ source: KeySource, deletes: Bool, _ invocation: ToolInvocation) async throws(ToolError) {
        let prefix = source.prefix
        let isV2 = source.isV2
        wanted = source.keys
        wanted.absent = prefix == nil ? [] : nil
        if isV2 {
            let path = prefix ?? V2Transfer.path(of: wanted)
            keys = try await V2UndoKeys(
                try await CommandSettings(invocation), path: path, isTransfer: true)
        } else {
            let range = KeyArguments(prefix: prefix, of: wanted)
            keys = V3UndoKeys(try await CommandContext(invocation), range)
        }
        do throws(ToolError) { present = try await keys.present(comparedWith: wanted) } catch {
            guard error.message == "etcdserver: permission denied" else { throw error }
            let selection: String = prefix.map { "below \($0.shellText)" } ?? "of the file"
            throw ToolError("\(error.message): the user must be able to read all keys \(selection)")
        }
        guard let prefix else { return }
        if deletes, !present.v2.hasHidden {
            notes.add(
                line: "Keys whose names begin with _ stay, because this server does not list them.")
        }
        let surplus = try findSurplus(below: prefix, in: source)
        wanted.absent = deletes ? Set(surplus) : []
        if !deletes { note("that the source lacks stay, unless you give --prune", surplus) }
    }

    /// Returns the keys below the prefix that the source lacks, and that may be deleted.
    private mutating func findSurplus(below prefix: Bytes, in source: KeySource) throws(ToolError)
        -> [Bytes]
    {
        var (surplus, leased, unselected, ignored): ([Bytes], [Bytes], [Bytes], [Bytes]) = (
            [], [], [], []
        )
        func path(_ key: Bytes) -> Bytes {
            key.prefix(key.count - (source.isV2 && key.namesV2Directory ? 1 : 0)).dropFirst(
                prefix.count)
        }
        for (key, pair) in present.pairs where wanted.pairs[key] == nil && key.hasPrefix(prefix) {
            // A v2 directory is deleted only if a key takes its name, or that of a parent.
            if source.isV2, key.namesV2Directory,
                !KeyPath.parents(of: [key]).contains(where: { wanted.pairs[$0] != nil })
            {
                continue
            }
            if pair.lease != 0 {
                leased.append(key)
            } else if source.selection?.contains(key) == false {
                unselected.append(key)
            } else if source.directory != nil && KeyPath.flaw(of: path(key)) != nil
                || source.lacksHidden && ([KeyPath.slash] + path(key)).contains(Bytes("/_"))
            {
                ignored.append(key)
            } else {
                surplus.append(key)
            }
        }
        let unseen = try source.directory?.ignored(among: surplus.map(path)) ?? []
        note("with a lease or a TTL stay", leased)
        note("that the export has not selected stay", unselected)
        note("with names that the source cannot have stay", ignored)
        note("whose files git ignores stay", unseen.map { prefix + $0 })
        return surplus.filter { !unseen.contains(path($0)) }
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
