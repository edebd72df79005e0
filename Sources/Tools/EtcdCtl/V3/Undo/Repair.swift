//  Tells the changes that have corrected a mistake from the mistakes, for `history`.

import EtcdNet
import EtcdProto
import RuntimeCore

extension CommandContext {
    /// Returns whether some revisions look like an undo or a correction: each value that they
    /// overwrite gets an earlier value again, or a valid syntax.
    ///
    /// - Parameter events: those that `history` lists, without values.
    func isRepair(_ loss: Loss, among events: [Event], of range: KeyArguments, oldest: Int64)
        async throws(GRPCStatus) -> Bool
    {
        var end = loss.revisions.upperBound
        var own = events.filter { loss.revisions.contains($0.revision) && loss.covers($0) }
        // A large undo begins with full transactions of deletions, and then writes.
        if own.allSatisfy({ $0.type == .delete }), own.count % V3UndoKeys.batchCount == 0,
            let next = events.first(where: { $0.revision > end && $0.type == .put })?.revision
        {
            let deleted = Set(own.compactMap(\.kv?.key))
            own = events.filter { $0.revision == next && !deleted.contains($0.kv?.key ?? .empty) }
            end = next
        }
        let puts = own.filter { $0.type == .put && $0.kv?.lease == 0 }.compactMap(\.kv)
        if puts.isEmpty { return false }
        let keys = Set(puts.map(\.key))
        // The mistake may be older than the listed events.
        let start = max(oldest, events[0].revision - 1)
        var values: [Bytes: [Bytes]] = [:]
        var earlier: [Bytes: Bytes] = [:]
        var changed = start
        _ = try await read(Array(keys), at: start) { pair in
            values[pair.key] = [pair.value]
            changed = min(changed, pair.modRevision - 1)
        }
        _ = try await read(Array(keys), at: max(oldest, changed)) { earlier[$0.key] = $0.value }
        for event in try await self.events(
            of: range, in: start + 1...end, keepsValue: keys.contains)
        where event.type == .put {
            guard let pair = event.kv, keys.contains(pair.key) else { continue }
            values[pair.key, default: []].append(pair.value)
        }
        func isRepaired(_ pair: KeyValue) -> Bool {
            guard var past = values[pair.key], let new = past.popLast() else { return false }
            return past.contains(new) || earlier[pair.key] == new
                || past.last.flatMap { ValueSyntax.flaw(of: $0, as: pair.key) } != nil
                    && ValueSyntax.flaw(of: new, as: pair.key) == nil
        }
        let overwritten = puts.filter { $0.version > 1 }
        return (overwritten.isEmpty ? puts : overwritten).allSatisfy(isRepaired)
    }
}
