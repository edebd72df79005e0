//  The background part of a defragmentation: copies one committed state into a compact file, then
//  applies the commits since then.

import Bolt
import RuntimeCore

/// One defragmentation. Created by `beginDefragment`, run once on any thread, and completed by
/// `finishDefragment` on the owner's thread.
package final class DefragmentJob: Sendable {
    /// The size of a transaction beyond which a larger one saves no time.
    private static let transactionBytesMax = 16 << 20
    /// The memory of a record in a transaction, besides its key and value.
    private static let recordOverheadBytes = 48
    /// After this many transactions, the pages of the old file are released from resident memory.
    /// That is often enough to limit the memory use, and rarely enough not to slow down other
    /// readers by page faults.
    private static let transactionsBetweenReleases = 8
    /// The maximum number of passes over new commits before the owner applies the rest.
    private static let roundsMax = 8

    private enum Phase {
        /// The job has not begun. The value is the state to copy.
        case waiting(ReadTransaction)
        case running
        case copied(DatabaseBox)
        case failed(BackendError)
        case cancelled
    }

    let journal: DefragmentJournal
    let temporaryPath: String
    private let registry: ReadTransactions
    private let fileSystem: any FileSystem & Sendable
    private let declared: [Bucket]
    /// The memory of one transaction.
    private let transactionBytes: Int
    private let phase: Locked<Phase>

    init(
        _ snapshot: ReadTransaction, registry: ReadTransactions, to temporaryPath: String,
        in fileSystem: any FileSystem & Sendable, _ declared: [Bucket], transactionBytes: Int,
        journalBytesMax: Int
    ) {
        self.transactionBytes = min(max(1, transactionBytes), Self.transactionBytesMax)
        self.registry = registry
        self.temporaryPath = temporaryPath
        self.fileSystem = fileSystem
        self.declared = declared
        journal = DefragmentJournal(bytesMax: journalBytesMax)
        phase = Locked(.waiting(snapshot))
    }

    /// Creates the compact copy, which takes long. A second call has no effect. `finishDefragment`
    /// reports errors.
    package func run() {
        let source = phase.withLock { phase -> ReadTransaction? in
            guard case .waiting(let snapshot) = phase else { return nil }
            phase = .running
            return snapshot
        }
        guard let source else { return }
        do throws(BackendError) {
            end(with: try makeCopy(of: source))
        } catch {
            removeFile()
            phase.withLock { phase in
                if case .running = phase { phase = .failed(error) }
            }
        }
    }

    // MARK: Called by the owner

    /// Returns the result of `run`, or `nil` if there is none yet. The caller then owns the copy,
    /// and must not use this method again.
    func takeOutcome() -> Result<Database, BackendError>? {
        switch phase.withLock({ $0 }) {
        case .waiting, .running, .cancelled: return nil
        case .failed(let error): return .failure(error)
        case .copied(let box): return box.take().map { .success($0) }
        }
    }

    /// Cancels the job. If it is running, it ends early and deletes its file.
    func abandon() {
        journal.removeAll()
        let box = phase.withLock { phase -> DatabaseBox? in
            defer { phase = .cancelled }
            if case .copied(let box) = phase { return box }
            return nil
        }
        if let database = box?.take() {
            database.close()
            removeFile()
        }
    }

    /// Applies to `copy` the commits that the journal has recorded since the last call.
    func catchUp(_ copy: Database) throws(BackendError) {
        // To a reader, a corrupted page looks like the end of the bucket. So the copy may be
        // incomplete, and may lack buckets that the recorded commits write to.
        if let corruption = registry.corruption { throw BackendError(corruption) }
        var rest = try journal.take()[...]
        while !rest.isEmpty {
            try withDatabaseErrors { () throws(BoltError) in
                let transaction = copy.beginWrite()
                var bytes = 0
                while bytes < transactionBytes, let entry = rest.popFirst() {
                    entry.buffer.apply(to: transaction, declared)
                    bytes += entry.bytes
                }
                try transaction.commit()
            }
        }
    }

    /// Deletes the copy's file if possible. Otherwise the next startup deletes it.
    func removeFile() {
        try? fileSystem.remove(temporaryPath)
    }

    // MARK: Copying

    private var isAbandoned: Bool {
        phase.withLock { phase in
            if case .cancelled = phase { true } else { false }
        }
    }

    private func end(with box: DatabaseBox) {
        let isWanted = phase.withLock { phase in
            guard case .running = phase else { return false }
            phase = .copied(box)
            return true
        }
        if isWanted { return }
        box.take()?.close()
        removeFile()
    }

    private func makeCopy(of source: ReadTransaction) throws(BackendError) -> DatabaseBox {
        // As with etcd, a file from a host with larger pages gets those of this host. Any other
        // file keeps its page size, because its records could need twice the space with another.
        let options = BoltOptions(pageSize: min(source.pageSize, source.kernelPageSize))
        let copy = try withDatabaseErrors { () throws(BoltError) in
            try Database.open(path: temporaryPath, in: fileSystem, options: options)
        }
        do throws(BackendError) {
            for name in source.bucketNames { try copyBucket(name, of: source, into: copy) }
            for _ in 0..<DefragmentJob.roundsMax where !journal.isEmpty { try catchUp(copy) }
            // Call this even without new commits, because it also checks for corruption.
            try catchUp(copy)
        } catch {
            copy.close()
            throw error
        }
        return DatabaseBox(copy)
    }

    private func copyBucket(_ name: Bytes, of source: ReadTransaction, into copy: Database)
        throws(BackendError)
    {
        guard let bucket = source.bucket(name) else { return }
        var cursor = bucket.makeCursor()
        var hasMore = cursor.first()
        var transactions = 0
        repeat {
            if isAbandoned { throw .defragmentationAbandoned("it was cancelled") }
            try withDatabaseErrors { () throws(BoltError) in
                let transaction = copy.beginWrite()
                transaction.createBucketIfMissing(name)
                let writer = transaction.writer(of: name)
                writer.setSequentialFill()
                var bytes = 0
                var overhead = 0
                while hasMore, bytes + overhead < transactionBytes {
                    // etcd has no nested buckets.
                    if !cursor.isBucket {
                        writer.put(key: cursor.key, value: cursor.value)
                        bytes += cursor.key.count + cursor.value.count
                        overhead += Self.recordOverheadBytes
                    }
                    hasMore = cursor.next()
                }
                let next = Array(cursor.key)
                try transaction.commit()
                ProcessedBytes.add(bytes)
                // The commit took a while, so the current leaf is verified again.
                if hasMore { hasMore = next.withUnsafeBytes { cursor.seek($0) } }
            }
            transactions += 1
            if transactions % DefragmentJob.transactionsBetweenReleases == 0 || !hasMore {
                source.releaseResidentPages()
            }
        } while hasMore
    }
}

/// Transfers a database from the thread that created it to the owner.
final class DatabaseBox: Sendable {
    private let content: Locked<Database?>

    init(_ database: consuming sending Database) { content = Locked(database) }

    func take() -> sending Database? {
        content.withLock { content in
            let database = content
            content = nil
            return database
        }
    }
}
