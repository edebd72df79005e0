//  Tells the changes that have corrected a mistake from the mistakes, for `history`.

import EtcdNet
import EtcdProto
import RuntimeCore

extension CommandContext {
    /// Returns whether a burst looks like an undo or a correction. Each value that it overwrites
    /// then gets an earlier value again, or a valid syntax, and it deletes only keys that are newer
    /// than those values.
    ///
    /// - Parameter events: those that `history` lists.
    func isRepair(_ loss: Loss, among events: [Event], oldest: Int64) async throws(GRPCStatus)
        -> Bool
    {
        let first = loss.revisions.lowerBound
        var last = loss.revisions.upperBound
        var own = events.filter { loss.revisions.contains($0.revision) && loss.covers($0) }
        let deleted = Set(own.filter { $0.type == .delete }.compactMap(\.kv?.key))
        // A large undo begins with full transactions of deletions, and then writes.
        if own.count == deleted.count, own.count % V3UndoKeys.batchCount == 0,
            let next = events.first(where: { $0.revision > last && $0.type == .put })?.revision
        {
            own = events.filter { $0.revision == next && !deleted.contains($0.kv?.key ?? .empty) }
            last = next
        }
        var puts = own.filter { $0.type == .put && $0.kv?.lease == 0 }.compactMap(\.kv)
        if puts.contains(where: { $0.version > 1 }) { puts.removeAll { $0.version == 1 } }
        let keys = Set(puts.map(\.key))
        var broken: Set<Bytes> = []
        var created: Set<Int64> = []
        _ = try await read(Array(keys.union(deleted)), at: first - 1) { pair in
            if deleted.contains(pair.key) { created.insert(pair.createRevision) }
            if ValueSyntax.flaw(of: pair.value, as: pair.key) != nil {
                broken.insert(Bytes(pair.key.array))
            }
        }
        let earlier = events.prefix { $0.revision < first }
        if puts.isEmpty {
            // Without a broken value, the undo of an import looks like any deletion.
            return !broken.isEmpty && created == [earlier.last?.revision ?? 0]
        }
        // For each key, when each value was first written. The mistake may precede the events.
        var past: [Bytes: [Bytes: Int64]] = [:]
        var before = max(oldest, events[0].revision - 1)
        func note(_ pair: KeyValue) {
            // The copy of the key lets the response with its values be freed.
            let (key, value) = (Bytes(pair.key.array), pair.fingerprint)
            let written = min(past[key]?[value] ?? .max, pair.modRevision)
            past[key, default: [:]][value] = written
            before = max(oldest, min(before, pair.modRevision - 1))
        }
        for _ in 0..<2 { _ = try await read(Array(keys), at: before, found: note) }
        for event in earlier where event.type == .put {
            if let pair = event.kv, keys.contains(pair.key) { note(pair) }
        }
        var corrected: Set<Bytes> = []
        _ = try await read(Array(broken), at: last) { pair in
            if ValueSyntax.flaw(of: pair.value, as: pair.key) == nil {
                corrected.insert(Bytes(pair.key.array))
            }
        }
        let firstCreation = created.min() ?? .max
        return puts.allSatisfy { pair in
            guard let written = past[pair.key]?[pair.fingerprint] else {
                return deleted.isEmpty && corrected.contains(pair.key)
            }
            return firstCreation > written
        }
    }
}

extension KeyValue {
    /// A short value itself, or else its length and checksum, which are short.
    var fingerprint: Bytes {
        if value.count <= 8 { return Bytes(value.withUnsafeBytes { Array($0) }) }
        let sum = UInt64(value.count) << 32 | UInt64(CRC32C.checksum(value))
        return Bytes(withUnsafeBytes(of: sum) { Array($0) })
    }
}
