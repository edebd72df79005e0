//  The changes that are probably mistakes, and that `import` makes only with `--force`.

import EtcdConfig
import EtcdProto
import EtcdToolSupport
import JSON
import RuntimeCore

extension Comparison {
    /// Returns the changes that are probably mistakes.
    func doubts(about changes: [UndoChange], from source: KeySource) throws(ToolError) -> [Obstacle]
    {
        var doubts =
            try source.directory?.doubts(about: changes, below: source.prefix ?? .empty) ?? []
        for change in changes {
            guard let new = change.value else {
                if let scope = source.apparentScope, !change.key.hasPrefix(scope) {
                    let reason =
                        "it would be deleted, but the file may be a dump of only "
                        + "\(scope.shellText). If so, narrow --prefix, or omit --prune"
                    doubts.append(Obstacle(name: change.key, reason: reason))
                }
                continue
            }
            if let old = change.present?.value, new.count <= keys.settings.requestBytesMax,
                let flaw = ValueSyntax.flaw(of: new, as: change.key),
                ValueSyntax.flaw(of: old, as: change.key) == nil
            {
                doubts.append(Obstacle(name: change.key, reason: flaw))
            }
        }
        if source.directory != nil {
            doubts += shifted(among: changes, below: source.prefix ?? .empty)
        }
        return doubts + lookAlikes(among: changes.filter { $0.present == nil }.map(\.key))
    }

    /// Returns the deletions which show that the prefix is too short or too long for a directory:
    /// no file has a key, but one has it on another level.
    private func shifted(among changes: [UndoChange], below prefix: Bytes) -> [Obstacle] {
        let deleted = changes.filter { $0.value == nil }.map { $0.key.dropFirst(prefix.count) }
        if deleted.isEmpty || wanted.pairs.keys.contains(where: { present.pairs[$0] != nil }) {
            return []
        }
        func tails(_ path: Bytes) -> [Bytes] {
            KeyPath.parents(of: [path]).map { path.dropFirst($0.count + 1) }
        }
        let files = Set(wanted.pairs.keys.map { $0.dropFirst(prefix.count) })
        let deeper = Set(files.flatMap(tails))
        let reason =
            "it would be deleted, but its file seems to be on another level; check --prefix"
        return deleted.filter { deeper.contains($0) || !files.isDisjoint(with: tails($0)) }
            .map { Obstacle(name: prefix + $0, reason: reason) }
    }

    /// Returns the new keys whose names, or directories, are another Unicode form of existing ones.
    private func lookAlikes(among created: [Bytes]) -> [Obstacle] {
        func names(_ keys: some Sequence<Bytes>) -> Set<Bytes> {
            let unusual = keys.filter {
                $0.withUnsafeBytes { $0.contains { $0 > 127 } } && $0.isUTF8
            }
            return KeyPath.parents(of: unusual).union(unusual)
        }
        let new = names(created)
        if new.isEmpty { return [] }
        let existing = names(present.pairs.keys)
        // Strings are equal if Unicode calls them canonically equivalent.
        let texts = Set(existing.map(\.text))
        let twins = new.subtracting(existing).filter { texts.contains($0.text) }
        let reason =
            "the cluster has this name with other bytes, and clients would not find it. macOS "
            + "splits letters such as ö in two; rename the file, or correct the key"
        return created.filter { !twins.isDisjoint(with: names([$0])) }
            .map { Obstacle(name: $0, reason: reason) }
    }
}

/// The syntax that the name of a key promises for its value.
enum ValueSyntax {
    /// Returns why a value is not JSON or YAML; `nil` if it is, or if its key is not named so.
    static func flaw(of value: Bytes, as key: Bytes) -> String? {
        let ending = key.dropFirst(max(0, key.count - 5)).text.lowercased()
        if ending.hasSuffix(".json") {
            var reader = JSONReader(value.withoutByteOrderMark)
            do throws(JSONError) {
                try reader.skipValue()
                try reader.end()
            } catch {
                return "it would no longer be valid JSON: \(error)"
            }
        }
        guard ending.hasSuffix(".yaml") || ending.hasSuffix(".yml") else { return nil }
        return YAMLSyntax.flaw(in: value.array).map { "it would no longer be valid YAML: \($0)" }
    }
}
