//  Buckets in a database file. Writes are buffered and committed in batches, but visible to readers
//  at once.

import Bolt
package import RuntimeCore

/// The database of a member: buckets of keys and values in one file. Use it on the writer's thread
/// only; other threads read through `views`.
///
/// A write is visible to the writer and to views at once, but is durable only after the next
/// commit. Whatever must survive a crash before that has to be in the caller's WAL. While the
/// fsyncs of a commit run (see `beginCommitIfDue`), new writes are buffered for the next commit.
package final class Backend {
    /// The maximum length of a key in the file format. Callers must reject longer keys of clients.
    package static let keyBytesMax = 32_768
    /// The memory of a pending write besides its key and value: its place in the buffer, and the
    /// headers of two arrays.
    private static let writeOverheadBytes = 200

    package let path: String
    package let views: BackendViews
    /// Called at the start of every commit, so that the owner can add data that must be committed
    /// with the writes (the applied index).
    package var beforeCommit: (() -> Void)?
    /// Called after every durable commit with the duration of its phases.
    package var afterCommit: ((CommitTimes) -> Void)?
    /// Called for every write, with the value `nil` for a deletion.
    package var onWrite: ((Bucket, _ key: Bytes, _ value: Bytes?) -> Void)?
    /// The number of writes since the last commit, including overwritten ones.
    package private(set) var pendingOperations = 0
    package internal(set) var statistics = Statistics()
    /// Whether the last commit failed because the disk is full. Its writes are still in memory.
    package private(set) var isOutOfSpace = false
    /// True from `requestCommit` until that commit has begun.
    package private(set) var isCommitRequested = false
    /// Measures the duration of commit phases; without a clock they are not measured.
    package var clock: (any Clock)?
    /// The durations of the last commit that wrote data.
    package private(set) var lastCommit = CommitTimes()

    package let fileSystem: any FileSystem & Sendable
    let declared: [Bucket]
    package let settings: Settings
    private(set) var database: Database
    /// The current state: the latest snapshot and the buffered writes.
    private(set) var view: ReadView
    /// The defragmentation in progress.
    var job: DefragmentJob?
    /// The number of defragmentations begun. It makes the name of each copy unique, because a
    /// cancelled job may still use its file when the next job begins.
    var jobsBegun = 0
    /// Whether the file was renamed, but the fsync of its directory has not succeeded yet. Nothing
    /// is committed until it succeeds, because the new file might not exist after a crash.
    private var directoryIsUnsynced = false
    /// The size of the pending keys and values.
    package private(set) var pendingBytes = 0
    /// The pages that the next commit moves to shrink the file; `nil` if there are none.
    var moves: PageMoves?
    /// When the pending writes must be committed; `nil` until `beginCommitIfDue` sets it.
    private var deadline: Instant?
    /// The earliest time to retry a failed commit; `nil` if the last commit has not failed.
    private var retryAt: Instant?
    /// Why a flush has failed, unless the disk was full. All later commits fail with this error.
    private var flushError: BackendError?
    /// The commit whose fsyncs are in progress.
    private var syncing: CommitSync?

    /// Opens the file, and creates it and the `buckets` in it if they are missing. Computes the
    /// checksums if another program has written to it.
    package static func open(
        path: String, in fileSystem: any FileSystem & Sendable, buckets: [Bucket],
        settings: Settings
    ) throws(BackendError) -> Backend {
        let database = try openDatabase(path, in: fileSystem, buckets: buckets)
        return Backend(
            path: path, fileSystem: fileSystem, declared: buckets, settings: settings,
            database: database)
    }

    /// Opens a file read-only, without creating missing buckets. It is locked until `close`.
    package static func openReadOnly(
        path: String, in fileSystem: any FileSystem & Sendable, buckets: [Bucket]
    ) throws(BackendError) -> Backend {
        let database = try withDatabaseErrors { () throws(BoltError) in
            var options = BoltOptions()
            options.isReadOnly = true
            return try Database.open(path: path, in: fileSystem, options: options)
        }
        return Backend(
            path: path, fileSystem: fileSystem, declared: buckets, settings: Settings(),
            database: database)
    }

    /// Whether one of the file's two meta pages was invalid when the file was opened.
    package var hasInvalidMeta: Bool { database.hasInvalidMeta }

    /// Discards the checksums of a closed file, so that its present content is accepted as correct.
    /// The next `open` computes new checksums.
    package static func removeChecksums(path: String, in fileSystem: any FileSystem)
        throws(BackendError)
    {
        try withDatabaseErrors { () throws(BoltError) in
            try Database.removeChecksums(path: path, in: fileSystem)
        }
    }

    private init(
        path: String, fileSystem: any FileSystem & Sendable, declared: [Bucket],
        settings: Settings, database: Database
    ) {
        precondition(Set(declared.map(\.number)).count == declared.count, "numbers are unique")
        precondition(Set(declared.map(\.name)).count == declared.count, "names are unique")
        self.path = path
        self.fileSystem = fileSystem
        self.declared = declared
        self.settings = settings
        self.database = database
        view = ReadView(database.readTransactions.pin(), WriteBuffer(declared), declared)
        views = BackendViews(
            view, of: database, cachedBytesMax: settings.memory.cachedDatabaseBytes)
    }

    /// Closes the file, releases its lock, and cancels a defragmentation in progress. Uncommitted
    /// writes are lost. Views and snapshots stay readable until the next owner of the file writes
    /// to it, so release them before that. No other call may follow.
    package func close() {
        abandonDefragment()
        database.close()
    }

    // MARK: Reading and writing

    /// Sets the value of a key. The key must have 1 to `keyBytesMax` bytes.
    package func put(_ bucket: Bucket, key: Bytes, value: Bytes) {
        precondition(!key.isEmpty && key.count <= Backend.keyBytesMax)
        view.buffer.set(bucket.number, key: key, value: value)
        onWrite?(bucket, key, value)
        pendingOperations += 1
        pendingBytes += key.count + value.count
    }

    /// Deletes a key, if it exists.
    package func delete(_ bucket: Bucket, key: Bytes) {
        guard !key.isEmpty, key.count <= Backend.keyBytesMax else { return }
        view.buffer.set(bucket.number, key: key, value: nil)
        onWrite?(bucket, key, nil)
        pendingOperations += 1
        pendingBytes += key.count
    }

    /// Returns the value, including pending writes; `nil` if the key does not exist.
    package func get(_ bucket: Bucket, key: Bytes) -> Bytes? { view.get(bucket, key: key) }

    /// Calls `body` with the keys and values from `from` until `to` (`nil` for the end), in order,
    /// including pending writes. Stops when `body` returns false.
    package func scan(
        _ bucket: Bucket, from: Bytes, to: Bytes?,
        _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) {
        view.scan(bucket, from: from, to: to, body)
    }

    /// Reads the whole file, and returns a description of each inconsistency in its pages. The
    /// result is empty if the file is consistent. Call it only between commits.
    package func check() -> [String] { database.check() }

    // MARK: Flushes

    /// About how much memory the pending writes take.
    package var pendingMemoryBytes: Int {
        pendingBytes + pendingOperations * Self.writeOverheadBytes
    }

    /// Whether the file has writes that are not committed yet.
    package var isFlushed: Bool { database.isFlushed }

    /// Moves the pending writes from memory to the file if they take too much memory. Call it
    /// wherever writes may pile up before a commit is possible, as in the middle of an entry.
    ///
    /// The writes stay uncommitted, so a crash undoes them. If the disk is full, they stay in
    /// memory. The next commit reports any other error.
    package func flushIfFull() {
        guard holdsTooMuch, !isOutOfSpace, flushError == nil else { return }
        do throws(BackendError) {
            try finishCommit()
            _ = try writeGeneration { transaction, _ throws(BoltError) in
                try transaction.flush()
                return nil
            }
            statistics.flushes += 1
            beginGeneration()
            requestCommit()
        } catch {
            isOutOfSpace = error.isNoSpace
            if !isOutOfSpace { flushError = error }
        }
    }

    // MARK: Commits

    /// Makes all pending writes durable. After a failure they are still pending and visible; if the
    /// error has `isNoSpace`, a later commit may succeed.
    package func commit() throws(BackendError) {
        try finishCommit()
        _ = try commitGeneration { transaction, finished throws(BoltError) in
            try transaction.commit(finished: finished)
            return nil
        }
    }

    /// Begins a commit if the oldest pending write has waited for the batch interval, or if the
    /// batch is full. Call it after every batch of writes.
    ///
    /// It waits for a commit in progress only if the pending writes use too much memory.
    ///
    /// - Returns: the fsyncs of the commit, which the caller runs on another thread and then passes
    ///   to `finishCommit`; `nil` if no commit is due or one is in progress.
    package func beginCommitIfDue(now: Instant) throws(BackendError) -> CommitSync? {
        guard hasChanges else { return nil }
        if let retryAt, now < retryAt { return nil }
        let interval = settings.batchMilliseconds
        let latest = isFull ? now : now.advanced(byMilliseconds: interval)
        let due = min(deadline ?? latest, latest)
        deadline = due
        let isDue = syncing == nil && now >= due
        guard isDue || holdsTooMuch else { return nil }
        do throws(BackendError) {
            try finishCommit()
            let pending = try commitGeneration { transaction, finished throws(BoltError) in
                try transaction.commitUnsynced(finished: finished)
            }
            syncing = pending.map { CommitSync($0, clock: clock) }
            return syncing
        } catch {
            // Do not retry at once: the disk is probably still full.
            retryAt = now.advanced(byMilliseconds: interval)
            throw error
        }
    }

    /// Completes a commit, and first runs its fsyncs if they have not run yet. Returns false if a
    /// later commit or a replacement of the file has already completed it.
    package func finishCommit(_ sync: CommitSync) throws(BackendError) -> Bool {
        guard sync === syncing else { return false }
        try finishCommit()
        return true
    }

    private func finishCommit() throws(BackendError) {
        guard let sync = syncing else { return }
        syncing = nil
        sync.run()
        try withDatabaseErrors { () throws(BoltError) in try database.finish(sync.pending) }
        lastCommit.set(.writing, to: lastCommit.writing + sync.nanoseconds)
        afterCommit?(lastCommit)
    }

    /// Commits all pending writes in one transaction.
    private func commitGeneration(
        _ end: (WriteTransaction, (CommitPart) -> Void) throws(BoltError) -> PendingSync?
    ) throws(BackendError) -> PendingSync? {
        beforeCommit?()
        guard hasChanges else { return nil }
        let sync: PendingSync?
        do throws(BackendError) {
            sync = try writeGeneration(end)
        } catch {
            statistics.failedCommits += 1
            isOutOfSpace = error.isNoSpace
            throw error
        }
        statistics.commits += 1
        beginGeneration()
        if sync == nil { afterCommit?(lastCommit) }
        return sync
    }

    /// Replaces the buffer, whose writes are in the file now, by an empty one.
    private func beginGeneration() {
        statistics.operations += pendingOperations
        job?.journal.append(view.buffer, bytes: pendingMemoryBytes)
        clearPending()
        show(database, with: WriteBuffer(declared))
    }

    /// The time for the next call of `beginCommitIfDue`; `nil` if nothing is pending, or if a
    /// commit in progress must end first.
    package var nextCommit: Instant? {
        guard hasChanges else { return nil }
        let atOnce = Instant(nanoseconds: 0)
        if syncing != nil { return holdsTooMuch ? retryAt ?? atOnce : nil }
        return retryAt ?? (isFull ? atOnce : deadline ?? atOnce)
    }

    /// Returns false if a call of `beginCommitIfDue` at this time would have no effect.
    package func mayBeDue(at now: Instant) -> Bool {
        hasChanges && (isFull || now >= deadline ?? now)
    }

    private var hasChanges: Bool { pendingOperations > 0 || moves != nil || isFlushed }

    private var isFull: Bool {
        pendingOperations >= settings.batchLimit || pendingBytes >= settings.batchBytes
            || holdsTooMuch || isCommitRequested
    }

    /// Makes the next commit due without waiting for the batch interval.
    package func requestCommit() { isCommitRequested = hasChanges }

    private var holdsTooMuch: Bool { pendingMemoryBytes >= settings.batchBytesMax }

    /// Returns the last committed state as a file image. No flush may have followed that commit.
    package func committedSnapshot() -> BackendSnapshot {
        precondition(!isFlushed)
        return BackendSnapshot(view.snapshot)
    }

    private func writeGeneration(
        _ end: (WriteTransaction, (CommitPart) -> Void) throws(BoltError) -> PendingSync?
    ) throws(BackendError) -> PendingSync? {
        // A reader that met a corrupted page got no data, so the pending writes may be wrong.
        if let corruption = views.corruption { throw corruption }
        if let flushError { throw flushError }
        if directoryIsUnsynced { try syncDirectory() }
        let buffer = view.buffer
        return try withDatabaseErrors { () throws(BoltError) in
            let transaction = database.beginWrite()
            buffer.apply(to: transaction, declared)
            if let moves { transaction.relocate(moves.pages) }
            guard let clock else { return try end(transaction) { _ in } }
            var times = CommitTimes()
            var start = clock.monotonic()
            let sync = try end(transaction) { part in
                let end = clock.monotonic()
                times.set(part, to: end.nanoseconds(since: start))
                start = end
            }
            lastCommit = times
            return sync
        }
    }

    // MARK: States

    /// Makes `database` with the writes in `buffer` the current state for all readers.
    func show(_ database: Database, with buffer: WriteBuffer) {
        if database !== self.database { syncing = nil }
        self.database = database
        view = ReadView(database.readTransactions.pin(), buffer, declared)
        views.publish(view, of: database)
    }

    /// Renames the file of `next` from `source` to `path`, and makes it the current database. If
    /// the rename fails, nothing changes. The writes in `buffer` stay visible and pending.
    func replace(with next: Database, at source: String, pending buffer: WriteBuffer)
        throws(BackendError)
    {
        try withFileErrors { () throws(FileError) in try fileSystem.rename(source, to: path) }
        // After the rename the old file is unlinked, so the switch must happen even if a later step
        // fails.
        let old = database
        next.path = path
        show(next, with: buffer)
        old.close()
        directoryIsUnsynced = true
        try syncDirectory()
    }

    /// Resets the state of pending writes.
    func clearPending() {
        pendingOperations = 0
        pendingBytes = 0
        moves = nil
        deadline = nil
        retryAt = nil
        isOutOfSpace = false
        isCommitRequested = false
    }

    private func syncDirectory() throws(BackendError) {
        try withFileErrors { () throws(FileError) in
            try fileSystem.syncDirectory(parentPath(of: path))
        }
        directoryIsUnsynced = false
    }

    static func openDatabase(
        _ path: String, in fileSystem: any FileSystem & Sendable, buckets: [Bucket]
    ) throws(BackendError) -> Database {
        try withDatabaseErrors { () throws(BoltError) in
            let database = try Database.open(path: path, in: fileSystem)
            do throws(BoltError) {
                try createMissing(buckets, in: database)
                try database.addChecksums()
            } catch {
                database.close()
                throw error
            }
            return database
        }
    }

    private static func createMissing(_ buckets: [Bucket], in database: Database) throws(BoltError)
    {
        let snapshot = database.readTransactions.pin()
        let missing = buckets.filter { snapshot.bucket($0.name) == nil }
        if missing.isEmpty { return }
        let transaction = database.beginWrite()
        for bucket in missing { transaction.createBucketIfMissing(bucket.name) }
        try transaction.commit()
    }
}

@available(*, unavailable)
extension Backend: Sendable {}
