//  Detects a backup that comes from another cluster or lineage than the cluster that `undo` writes
//  to.

import EtcdClient
import EtcdMembership
import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

extension V3UndoKeys {
    /// Returns the reason why a backup cannot be a past state of this cluster, or `nil` if nothing
    /// suggests that. It compares the keys first, because they are the best evidence. If the server
    /// is etcd, they are the only evidence.
    func difference(from old: KeySet, of origin: BackupReader.Origin) async throws(ToolError)
        -> String?
    {
        let present = try await present(comparedWith: old)
        if origin.revision > present.revision {
            return
                "the backup has reached revision \(origin.revision), but the cluster only "
                + "\(present.revision)"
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
        // The backup's revision may be compacted. Keys that were created before it can still be
        // compared.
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
    /// Returns the ID of the cluster's lineage. It is unknown if the server is etcd.
    func lineageID() async -> LineageID {
        let times = try? await cluster.call(RevisionTimes(), until: settings.newDeadline)
        return LineageID(text: times?.history ?? "")
    }

    /// Returns the reason why a backup is of another lineage, judging by its lineage ID and its
    /// members. Returns `nil` if neither suggests that.
    func difference(from origin: BackupReader.Origin) async -> String? {
        let own = await lineageID()
        let other = LineageID(text: origin.history)
        if own.differs(from: other) { return "it has another lineage ID" }
        // An equal lineage ID is enough, because all members may have been replaced since the
        // backup.
        if own.value != 0, own.value == other.value { return nil }
        guard let list = try? await cluster.call(MemberListRequest(), until: settings.newDeadline),
            !origin.members.isEmpty, origin.members.isDisjoint(with: list.members.map(\.id))
        else { return nil }
        return "none of its members is in this cluster"
    }
}
