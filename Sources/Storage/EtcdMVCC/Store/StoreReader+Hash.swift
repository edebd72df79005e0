//  The hash by which members compare their stores (Protocol/grpc-v3.md 10).

import EtcdBackend
package import EtcdProto
import RuntimeCore

extension StoreReader {
    /// Returns the hash of all revisions up to `revision`; 0 means the current revision.
    ///
    /// The hash is equal on all members with the same compact revision, no matter how many of the
    /// compacted records they have deleted yet. If `revision` is that of a recent compaction, the
    /// result is the hash that was computed before that compaction, as in etcd.
    ///
    /// Reads every record; call it on a background thread.
    package func hashKV(at revision: Int64) throws(MVCCError) -> HashKVResponse {
        // Revision 0 means the current one, even if a client has compacted at 0.
        if revision > 0, let known = compactionHashes[revision] {
            return known.response(at: currentRevision)
        }
        var attempts = 16
        while true {
            let revisionView = currentView()
            let compacted = compactRevision
            if revision > 0, revision < compacted { throw .compacted }
            if revision > revisionView.revision { throw .futureRevision }
            let main = revision == 0 ? revisionView.revision : revision
            if let hash = try revisionView.hash(at: main, compacted: compacted) {
                return hash.response(at: revisionView.revision)
            }
            attempts -= 1
            if attempts == 0 { throw .compacted }
        }
    }
}

extension RevisionView {
    /// Returns the hash of the revisions up to `main` in a store that was compacted at `compacted`.
    /// Returns `nil` if another compaction began before the scan had its snapshot of the database.
    fileprivate func hash(at main: Int64, compacted: Int64) throws(MVCCError) -> CompactionHash? {
        // A compacted revision is hashed only if it is still the state of a key at `main`. If there
        // is no such revision, etcd hashes all that are stored; we hash those that a finished
        // compaction keeps. A deletion at the compact revision itself is never hashed, because etcd
        // before 3.4.34 and 3.5.16 does not keep it.
        let isCurrent = { reader.compactRevision == compacted }
        var kept = compacted > 0 ? try revisions(at: main) : []
        var equivalent: UInt32?
        if kept.isEmpty, compacted > 0 {
            guard let rest = try left(byCompactionAt: compacted) else { return nil }
            kept = rest
            if hasDeletion(at: main) {
                equivalent = try hash(
                    upTo: main, compacted: compacted, kept: [], isCurrent: isCurrent)
            }
        }
        return try hash(upTo: main, compacted: compacted, kept: kept, isCurrent: isCurrent).map {
            CompactionHash(
                hash: $0, revision: main, compactRevision: compacted, equivalent: equivalent)
        }
    }

    /// Returns the hash for a compaction at `main`, which must not have deleted anything yet. The
    /// previous compaction has finished at `compacted`. Returns `nil` if the next compaction has
    /// begun.
    func hash(ofCompactionAt main: Int64, after compacted: Int64) throws(MVCCError)
        -> CompactionHash?
    {
        let isCurrent = { reader.compactRevision == main }
        var kept: [Revision]? = try revisions(at: main)
        var equivalent: UInt32?
        // As above, etcd hashes all stored revisions if none is kept. But this compaction keeps
        // deletions at `main`, so that its hash differs from the one above.
        if kept == [], !hasDeletion(at: main) {
            kept = nil
        } else if kept == [], compacted > 0 {
            equivalent = try hash(upTo: main, compacted: compacted, kept: nil, isCurrent: isCurrent)
        }
        return try hash(upTo: main, compacted: compacted, kept: kept, isCurrent: isCurrent).map {
            CompactionHash(
                hash: $0, revision: main, compactRevision: compacted, equivalent: equivalent)
        }
    }

    /// Returns the revisions of all keys as of `main`, ascending, in an array that is never copied.
    private func revisions(at main: Int64) throws(MVCCError) -> [Revision] {
        var revisions: [Revision] = []
        revisions.reserveCapacity(try count(.everything, at: main))
        let keys = KeyQuery(range: .everything, main: main, limit: .max, isDescending: false)
        try visit(keys, into: &revisions, { $0.revision }) { _ in }
        revisions.sort()
        return revisions
    }

    private func hasDeletion(at main: Int64) -> Bool {
        var found = false
        let range = [main, main + 1].map { RevisionKey(Revision(main: $0, sub: 0)).bytes }
        view.scan(StoreBuckets.key, from: range[0], to: range[1]) { key, _ in
            found = RevisionKey(key)?.isTombstone == true
            return !found
        }
        return found
    }

    /// Computes the checksum of the records up to revision `main`. Returns `nil` if `isCurrent` is
    /// false when the scan begins.
    ///
    /// - Parameters:
    ///   - kept: the revisions to hash among those up to `compacted`, ascending; `nil` for all.
    ///   - isCurrent: false if a compaction may have deleted records that should be hashed.
    private func hash(
        upTo main: Int64, compacted: Int64, kept: [Revision]?, isCurrent: () -> Bool
    ) throws(MVCCError) -> UInt32? {
        var wasCurrentAtStart: Bool?
        var position = 0
        var problem: MVCCError?
        var crc = CRC32C.Running()
        StoreBuckets.key.name.withUnsafeBytes { crc.add($0) }
        var passed = ScannedPages(view)
        view.scan(StoreBuckets.key, from: .empty, to: nil) { key, record in
            passed.count(key, record)
            // The scan has its snapshot by now, which later deletions do not change.
            let isUsable = wasCurrentAtStart ?? isCurrent()
            wasCurrentAtStart = isUsable
            guard isUsable else { return false }
            guard let revisionKey = RevisionKey(key) else {
                problem = .corrupt("the bucket 'key' has a key that is not a revision")
                return false
            }
            let revision = revisionKey.revision
            if revision.main > main { return false }
            if revision.main == compacted, revisionKey.isTombstone { return true }
            if let kept, revision.main <= compacted {
                while position < kept.count, kept[position] < revision { position += 1 }
                if position == kept.count || kept[position] != revision { return true }
            }
            crc.add(key)
            crc.add(record)
            return true
        }
        passed.release()
        if let problem { throw problem }
        // A corrupt page ends the scan in the same way as the end of the bucket.
        if let corruption = reader.views.corruption { throw .corrupt("\(corruption)") }
        return wasCurrentAtStart == false ? nil : crc.value
    }

    /// The revisions that a compaction at `compacted` keeps; `nil` if another one has begun.
    private func left(byCompactionAt compacted: Int64) throws(MVCCError) -> [Revision]? {
        do throws(MVCCError) {
            return try revisions(at: compacted)
        } catch {
            if reader.compactRevision != compacted { return nil }
            throw error
        }
    }
}
