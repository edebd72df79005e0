//  Commits the database for the apply role. Limits how often a commit is retried on a full disk,
//  because each attempt processes all pending writes.

import EtcdBackend
import EtcdMVCC
import EtcdStateMachine
import Logging
import RuntimeCore

/// Begins and completes the database commits of the apply role, and tracks whether the disk is
/// full.
struct DatabaseCommits {
    private static let retryMilliseconds: UInt64 = 500

    private let v3State: V3State
    private let status: ReplicaStatus
    private let logger: Logger
    /// The error of the last commit if it failed, and when the next commit may be tried.
    private var rejection: (error: BackendError, until: Instant)?

    init(of v3State: V3State, status: ReplicaStatus, clock: any Clock, logger: Logger) {
        self.v3State = v3State
        self.status = status
        self.logger = logger
        v3State.backend.clock = clock
        let metrics = v3State.views.metrics
        v3State.backend.afterCommit = { metrics.committed($0) }
    }

    var wakeAt: Instant? {
        guard !v3State.holdsCommits, let next = v3State.backend.nextCommit else { return nil }
        return max(next, rejection?.until ?? next)
    }

    /// Returns whether commits must wait, because the Raft configuration is not known yet after a
    /// membership change, or because a commit has just failed.
    func isPausing(_ now: Instant) -> Bool {
        v3State.holdsCommits || rejection.map { now < $0.until } ?? false
    }

    /// Makes everything applied so far durable.
    ///
    /// - Throws: the error of the commit. During the pause after a failure, the same error without
    ///   another attempt.
    mutating func commit(_ now: Instant) throws(BackendError) {
        if let rejection, now < rejection.until { throw rejection.error }
        try attempt(now) { [v3State] () throws(BackendError) in try v3State.commit() }
        rejection = nil
    }

    /// Begins a commit if one is due. Its fsyncs may take long, so they run on another thread while
    /// the apply role continues to apply entries.
    mutating func beginIfDue(_ now: Instant, _ outputs: inout [ApplyOutput]) throws(BackendError) {
        guard v3State.backend.mayBeDue(at: now), !isPausing(now) else { return }
        let sync = try attempt(now) { [v3State] () throws(BackendError) in
            try v3State.backend.beginCommitIfDue(now: now)
        }
        guard let sync else { return }
        rejection = nil
        outputs.append(.syncDatabase(sync))
    }

    /// Completes a commit after its fsyncs.
    mutating func finish(_ sync: CommitSync, _ now: Instant) throws(BackendError) {
        _ = try attempt(now) { [v3State] () throws(BackendError) in
            try v3State.backend.finishCommit(sync)
        }
    }

    private mutating func attempt<Result>(
        _ now: Instant, _ body: () throws(BackendError) -> Result
    ) throws(BackendError) -> Result {
        do throws(BackendError) {
            return try body()
        } catch {
            let until = now.advanced(byMilliseconds: DatabaseCommits.retryMilliseconds)
            rejection = (error: error, until: until)
            throw error
        }
    }

    /// Publishes whether the disk of the database is full. Call it after every run of the apply
    /// role, because snapshots commit the database as well.
    ///
    /// - Returns: the reason why the member must stop, if too many writes wait for space; else
    ///   `nil`.
    func checkSpace() -> String? {
        let backend = v3State.backend
        let isFull = backend.isOutOfSpace
        guard isFull || status.isDatabaseFull else { return nil }
        if isFull != status.isDatabaseFull {
            status.publish(databaseFull: isFull)
            if isFull {
                logger.error(
                    "disk is full: the database lags behind the WAL until there is room again",
                    metadata: rejection.map { ["error": "\($0.error)"] })
            } else if rejection == nil {
                logger.warning("disk space is available again; resuming database writes")
            }
        }
        // Writes are refused meanwhile, so the waiting ones may take the memory of the clients.
        guard isFull,
            backend.pendingBytes > v3State.settings.backlogBytesMax
                || backend.pendingMemoryBytes > v3State.store.reader.budget.evictionBytes
        else { return nil }
        return
            "the disk of the database is full, and \(backend.pendingMemoryBytes) bytes wait for it"
    }
}
