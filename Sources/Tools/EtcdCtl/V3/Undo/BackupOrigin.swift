//  Evidence that a backup does not hold a past state of the cluster that is to be changed.

import EtcdClient
import EtcdCommandLine
import EtcdMembership
import EtcdNet
import EtcdProto
import RuntimeCore

extension V3UndoKeys {
    /// Returns why the keys of a backup are not those that the cluster had; `nil` if they are, or
    /// if nothing speaks against it. The keys are the best evidence, and the only one with etcd.
    func difference(from old: KeySet, of origin: BackupReader.Origin) async throws(ToolError)
        -> String?
    {
        let present = try await present(comparedWith: old)
        if origin.revision > present.revision {
            return
                "it has reached revision \(origin.revision), the cluster only \(present.revision)"
        }
        func describe(_ key: Bytes) -> String {
            "the key \(key.shellText) was different at revision \(old.revision)"
        }
        if let then = try? await read(at: old.revision) {
            let keys = Set(then.pairs.keys).union(old.pairs.keys)
            if let key = keys.filter({ then.pairs[$0] != old.pairs[$0] }).min() {
                return describe(key)
            }
            if !keys.isEmpty { return nil }
        }
        // After a compaction, the keys that are older than the backup still tell.
        let older = present.pairs.values.filter { $0.createRevision <= old.revision }
        let unknown = older.filter { now in
            now.modRevision <= old.revision
                ? old.pairs[now.key] != now
                : old.pairs[now.key]?.createRevision != now.createRevision
        }
        if let key = unknown.map(\.key).min() { return describe(key) }
        return await context.difference(from: origin)
    }
}

extension CommandContext {
    /// Unknown with etcd.
    func lineageID() async -> LineageID {
        let times = try? await cluster.call(RevisionTimes(), until: settings.newDeadline)
        return LineageID(text: times?.history ?? "")
    }

    /// Returns why a backup is of another history, judging by its records; `nil` if none says so.
    func difference(from origin: BackupReader.Origin) async -> String? {
        let own = await lineageID()
        let other = LineageID(text: origin.history)
        if own.differs(from: other) { return "it has another history id" }
        // All members may have been replaced since.
        if own.value != 0, own.value == other.value { return nil }
        guard let list = try? await cluster.call(MemberListRequest(), until: settings.newDeadline),
            !origin.members.isEmpty, origin.members.isDisjoint(with: list.members.map(\.id))
        else { return nil }
        return "none of its members is in this cluster"
    }
}
