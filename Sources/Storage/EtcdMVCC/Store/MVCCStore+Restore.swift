//  Restores the store from its database (Protocol/peer-and-disk.md 6).

import EtcdBackend
import RuntimeCore

/// The key index and the revisions of a store, as read from its database.
///
/// If the index was saved to a file, it is read from there, followed by the records written since.
/// Otherwise it is rebuilt in one pass over the bucket `key`.
final class StoreContent {
    /// Versions in an intact database are below this bound, since every put adds one.
    static let versionBound = Int64.max / 2

    private(set) var currentRevision: Int64 = 1
    private(set) var compactRevision: Int64 = -1
    /// The revision of the last finished compaction; -1 if there was none.
    private(set) var finishedCompaction: Int64 = -1
    /// The revision of a compaction that was begun but not finished. It counts as compacted.
    private(set) var unfinishedCompaction: Int64?
    /// The saved index, if it was used.
    private(set) var saved: SavedIndex?
    /// Why the saved index could not be used.
    private(set) var savedIndexProblem: String?
    /// What compactions have removed since the index was saved: the number of revisions, and of the
    /// database records that list them.
    private(set) var removed = (records: 0, revisions: 0)
    /// The number of records that were read.
    private(set) var records = 0
    /// The whole pages that those records fill.
    private(set) var pages = 0
    /// The revisions of the last compactions, whose deleted keys the index omits.
    private var compactions: [Int64] = []
    private var index: TreeIndex? = TreeIndex()
    private var problem: MVCCError?

    init(of backend: Backend, savedIn files: IndexFiles?) throws(MVCCError) {
        let finished = try Self.revision(StoreBuckets.finishedCompactRevision, backend)
        let scheduled = try Self.revision(StoreBuckets.scheduledCompactRevision, backend)
        compactions = [finished, scheduled].compactMap { $0 }
        if let files { readSavedIndex(in: files, of: backend) }
        restoreIndex(from: backend)
        if let problem { throw problem }
        // A corrupt page ends the scan in the same way as the end of the bucket.
        if let corruption = backend.views.corruption { throw .corrupt("\(corruption)") }
        if let finished { finishedCompaction = finished }
        compactRevision = finishedCompaction
        if let scheduled, scheduled > compactRevision {
            compactRevision = scheduled
            unfinishedCompaction = scheduled
        }
        // A compaction may have removed the records of the newest revisions.
        currentRevision = max(currentRevision, compactRevision)
    }

    /// Hands the index over to the caller. Call it only once.
    func takeIndex() -> sending TreeIndex { index.take() ?? TreeIndex() }

    private func readSavedIndex(in files: IndexFiles, of backend: Backend) {
        let saved = backend.get(StoreBuckets.meta, key: SavedIndex.key).flatMap { SavedIndex($0) }
        do {
            try files.removeAll(but: saved?.id)
            guard let saved else { return }
            guard Self.compactions(backend) == (saved.scheduled, saved.finished) else {
                throw IndexFileError(description: "another program has compacted the database")
            }
            var revisions: [Revision] = []
            let start = Bytes(SavedIndex.removedPrefix)
            backend.scan(StoreBuckets.meta, from: start, to: SavedIndex.end) { _, record in
                RemovedRevisions.decode(record, into: &revisions)
                removed.records += 1
                return true
            }
            removed.revisions = revisions.count
            let file = try files.fileSystem.open(files.path(saved.id), .read, permissions: 0o600)
            defer { file.close() }
            index = try IndexFileReader.read(
                file, saved, without: RemovedRevisions(revisions), deletedAt: compactions)
            self.saved = saved
            currentRevision = max(currentRevision, saved.last)
        } catch {
            removed = (0, 0)
            // A missing file is normal: a received or restored database names the file of another
            // member.
            if (error as? FileError)?.kind != .notFound { savedIndexProblem = "\(error)" }
        }
    }

    /// Returns the revisions of the last scheduled and the last finished compaction, as the
    /// database records them. A revision is -1 if its record is missing or invalid.
    static func compactions(_ backend: Backend) -> (scheduled: Int64, finished: Int64) {
        func revision(_ key: Bytes) -> Int64 {
            let record = backend.get(StoreBuckets.meta, key: key)
            return record?.withUnsafeBytes { RevisionKey($0) }?.revision.main ?? -1
        }
        return (
            revision(StoreBuckets.scheduledCompactRevision),
            revision(StoreBuckets.finishedCompactRevision)
        )
    }

    private func restoreIndex(from backend: Backend) {
        guard var index = index.take() else { return }
        let start = saved.map { RevisionKey(Revision(main: $0.first + 1, sub: 0)).bytes }
        let view = backend.views.view()
        var passed = ScannedPages(view)
        var last: Revision?
        view.scan(StoreBuckets.key, from: start ?? .empty, to: nil) { key, record in
            passed.count(key, record)
            guard let key = RevisionKey(key), key.revision.sub <= Int64(UInt32.max) else {
                problem = .corrupt("the bucket 'key' has a key that is not a revision")
                return false
            }
            if let found = Self.problem(with: key.revision, after: last) {
                problem = found
                return false
            }
            last = key.revision
            // `RevisionBump` and etcd's tools write a record without content. The index has it
            // under the empty key, which no request can name.
            guard let fields = KeyValueFields(record), !fields.key.isEmpty || record.isEmpty else {
                let revision = key.revision
                problem = .corrupt(
                    "revision \(revision.main), \(revision.sub) is not a valid KeyValue with a key")
                return false
            }
            var state = KeyState(revision: key.revision, isTombstone: key.isTombstone)
            if !key.isTombstone {
                guard fields.version < Self.versionBound else {
                    let revision = key.revision
                    problem = .corrupt(
                        "version \(fields.version) of revision \(revision.main), "
                            + "\(revision.sub) is too large")
                    return false
                }
                state.createRevision = fields.createRevision
                state.version = fields.version
                state.lease = fields.lease
            }
            records += 1
            pages += MVCCStore.wholePages(in: record.count)
            let name = UnsafeRawBufferPointer(rebasing: record[fields.key])
            if let saved, key.revision.main <= saved.last,
                let known = index.state(of: name), known.revision >= key.revision
            {
                return true
            }
            currentRevision = max(currentRevision, key.revision.main)
            let isCompacted = key.isTombstone && compactions.contains(key.revision.main)
            if !isCompacted || index.state(of: name) != nil { index.restore(name, state) }
            return true
        }
        self.index = consume index
        passed.release()
    }

    /// Returns an error if `revision` does not follow `last`, or is too large. The index needs
    /// strictly ascending revisions, and future writes need room for greater ones.
    private static func problem(with revision: Revision, after last: Revision?) -> MVCCError? {
        if let last, revision <= last {
            return .corrupt(
                "revision \(revision.main), \(revision.sub) follows revision \(last.main), "
                    + "\(last.sub)")
        }
        guard revision.main < Revision.mainBound else {
            return .corrupt("revision \(revision.main), \(revision.sub) is too large")
        }
        return nil
    }

    static func revision(_ key: Bytes, _ backend: Backend) throws(MVCCError) -> Int64? {
        guard let value = backend.get(StoreBuckets.meta, key: key) else { return nil }
        guard let revision = value.withUnsafeBytes({ RevisionKey($0) }) else {
            throw .corrupt("\(key.text) is not a valid revision")
        }
        guard revision.revision.main < Revision.mainBound else {
            throw .corrupt("\(key.text) is too large: \(revision.revision.main)")
        }
        return revision.revision.main
    }
}

/// A counter of the bytes that a long scan has read. It releases the mapped pages from time to
/// time, so that the resident memory of the process does not grow to the size of the database.
struct ScannedPages {
    private static let bytesMax = 32 << 20
    /// The progress of the scan is reported each time that it has read this many bytes.
    private static let reportBytes = 1 << 20

    private let view: ReadView
    private var bytes = 0
    private var unreported = 0

    init(_ view: ReadView) { self.view = view }

    mutating func count(_ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer) {
        unreported += key.count + record.count
        if unreported >= Self.reportBytes { report() }
    }

    private mutating func report() {
        ProcessedBytes.add(unreported)
        bytes += unreported
        unreported = 0
        if bytes >= Self.bytesMax { release() }
    }

    mutating func release() {
        bytes = 0
        view.releaseResidentPages()
    }
}
