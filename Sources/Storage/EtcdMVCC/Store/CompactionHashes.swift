//  Hashes of the revisions that a compaction covers, computed before it deletes anything. Members
//  compare them later, when the revisions no longer exist (Protocol/operations.md 5.1).

package import EtcdProto
import RuntimeCore

/// The hash of the key-value history up to the revision of a compaction, as it was before the
/// compaction deleted anything.
package struct CompactionHash: Sendable, Hashable {
    package let hash: UInt32
    /// The revision of this compaction.
    package let revision: Int64
    /// The revision of the previous compaction; -1 if there was none.
    package let compactRevision: Int64
    /// A second hash that a member with the same data may report. etcd's hash of a revision that
    /// deletes the last keys changes when that revision is compacted.
    let equivalent: UInt32?

    package init(hash: UInt32, revision: Int64, compactRevision: Int64, equivalent: UInt32? = nil) {
        self.hash = hash
        self.revision = revision
        self.compactRevision = compactRevision
        self.equivalent = equivalent
    }

    /// Returns this hash as a response to HashKV, with `currentRevision` in its header.
    package func response(at currentRevision: Int64) -> HashKVResponse {
        var response = HashKVResponse(
            header: ResponseHeader(revision: currentRevision), hash: hash,
            compactRevision: compactRevision, hashRevision: revision)
        response.equivalentHash = equivalent
        return response
    }
}

/// The hashes of the last compactions since the member started or received a snapshot.
package final class CompactionHashes: Sendable {
    private struct Content {
        var hashes: [CompactionHash] = []
        /// How often a received snapshot has replaced the database.
        var replacements = 0
    }

    private let content = Locked(Content())

    /// The hashes, newest first.
    package var all: [CompactionHash] { content.withLock { $0.hashes } }

    package subscript(_ revision: Int64) -> CompactionHash? {
        all.first { $0.revision == revision }
    }

    /// The number of snapshots that the member has received since startup.
    package var replacements: Int { content.withLock { $0.replacements } }

    /// Stores a hash. `replacements` is the value of that property when the computation began. If
    /// the database has been replaced since then, ignores the hash and returns false.
    func add(_ hash: CompactionHash, replacements: Int) -> Bool {
        content.withLock { content in
            guard content.replacements == replacements else { return false }
            content.hashes.insert(hash, at: 0)
            if content.hashes.count > Limits.compactionHashesMax { content.hashes.removeLast() }
            return true
        }
    }

    /// Discards all hashes, because their database is being replaced by another one.
    func databaseReplaced() {
        content.withLock { $0 = Content(replacements: $0.replacements + 1) }
    }
}

/// A job that computes the hash for a compaction that has begun. The compaction must not delete
/// anything before the job has finished.
package struct CompactionHashJob: Sendable {
    let reader: StoreReader
    let revision: Int64
    let compactRevision: Int64
    private let replacements: Int

    init(reader: StoreReader, revision: Int64, compactRevision: Int64) {
        self.reader = reader
        self.revision = revision
        self.compactRevision = compactRevision
        replacements = reader.compactionHashes.replacements
    }

    /// Reads every record up to the compaction's revision; call it on a background thread.
    ///
    /// - Returns: the hash, which is also added to the reader's `compactionHashes`; `nil` if the
    ///   next compaction has begun, or if the database is corrupt or has been replaced.
    package func run() -> CompactionHash? {
        guard
            let hash = try? reader.currentView().hash(
                ofCompactionAt: revision, after: compactRevision)
        else { return nil }
        return reader.compactionHashes.add(hash, replacements: replacements) ? hash : nil
    }
}
