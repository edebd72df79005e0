//  Hashes of the revisions that a compaction covers, computed before it deletes anything. Members
//  compare them later, when the revisions no longer exist (Protocol/operations.md 5.1).

package import EtcdProto
import RuntimeCore

package struct CompactionHash: Sendable, Hashable {
    package let hash: UInt32
    /// The revision of this compaction.
    package let revision: Int64
    /// The revision of the previous compaction; -1 if there was none.
    package let compactRevision: Int64
    /// See `HashKVResponse.equivalentHash`.
    let equivalent: UInt32?

    package init(hash: UInt32, revision: Int64, compactRevision: Int64, equivalent: UInt32? = nil) {
        self.hash = hash
        self.revision = revision
        self.compactRevision = compactRevision
        self.equivalent = equivalent
    }

    /// - Parameter currentRevision: for the header.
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
        /// The number of databases before the present one.
        var replacements = 0
    }

    private let content = Locked(Content())

    /// Newest first.
    package var all: [CompactionHash] { content.withLock { $0.hashes } }

    package subscript(_ revision: Int64) -> CompactionHash? {
        all.first { $0.revision == revision }
    }

    /// The number of snapshots that the member has received since its start.
    package var replacements: Int { content.withLock { $0.replacements } }

    /// Returns false, and ignores the hash, if the database has been replaced since `replacements`.
    func add(_ hash: CompactionHash, replacements: Int) -> Bool {
        content.withLock { content in
            guard content.replacements == replacements else { return false }
            content.hashes.insert(hash, at: 0)
            if content.hashes.count > Limits.compactionHashesMax { content.hashes.removeLast() }
            return true
        }
    }

    /// Discards all hashes, because another database takes the place of theirs.
    func databaseReplaced() {
        content.withLock { $0 = Content(replacements: $0.replacements + 1) }
    }
}

/// Computes the hash of a compaction that has begun. Nothing may be deleted before it is finished.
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
