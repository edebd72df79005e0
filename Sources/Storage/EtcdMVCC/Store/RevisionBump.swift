//  Raises the revision of a database that is not in use. After a restore, clients may know
//  revisions that are newer than the backup, and must not confuse them with new ones.

package import EtcdBackend
import RuntimeCore

/// Operations on the revision of a database that no member has opened.
package enum RevisionBump {
    /// Raises the newest revision by `amount` and schedules a compaction at it, so that watches and
    /// reads of older revisions fail as compacted.
    ///
    /// As in etcd's tools, the new revision has a record without content. The change becomes
    /// durable with the backend's next commit.
    ///
    /// - Returns: the new revision.
    /// - Throws: `corrupt` if a record's key is not a revision, or the new revision would be too
    ///   large.
    package static func apply(_ amount: UInt64, to backend: Backend) throws(MVCCError) -> Int64 {
        let latest = try Self.latest(in: backend)
        guard latest < Revision.mainBound, amount < UInt64(Revision.mainBound - latest) else {
            throw .corrupt("revision \(latest) cannot be raised by \(amount): too large")
        }
        let revision = RevisionKey(Revision(main: latest + Int64(amount), sub: 0))
        backend.put(StoreBuckets.key, key: revision.bytes, value: .empty)
        backend.put(
            StoreBuckets.meta, key: StoreBuckets.scheduledCompactRevision, value: revision.bytes)
        return revision.revision.main
    }

    /// Returns the newest revision of the store, even if a compaction has deleted its records.
    package static func latest(in backend: Backend) throws(MVCCError) -> Int64 {
        let compacted = try StoreContent.revision(StoreBuckets.scheduledCompactRevision, backend)
        var latest = max(1, compacted ?? 1)
        var problem: MVCCError?
        var passed = ScannedPages(backend.views.view())
        backend.scan(StoreBuckets.key, from: .empty, to: nil) { key, record in
            passed.count(key, record)
            guard let key = RevisionKey(key) else {
                problem = .corrupt("the bucket 'key' has a key that is not a revision")
                return false
            }
            latest = max(latest, key.revision.main)
            return true
        }
        if let problem { throw problem }
        return latest
    }
}
