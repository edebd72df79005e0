//  Compaction of the v3 store: the revision that the leader proposes by itself, the steps that
//  delete old revisions, and the clients that wait for the last one.

import EtcdBackend
import EtcdMVCC
import EtcdProto
import EtcdStateMachine
import Logging
import RuntimeCore
import Synchronization

/// Runs compactions in steps for the apply role, and replies to the clients that wait for them.
struct CompactionSchedule {
    private let v3State: V3State
    private let clock: any Clock
    private let logger: Logger
    private var compactor: AutoCompactor
    private var waiters: [(address: ReplyAddress, response: CompactionResponse)] = []
    private(set) var nextStep: Instant?
    /// When the compaction in progress executed its first step.
    private var began: Instant?
    /// Whether the hash of the compaction is being computed. Nothing is deleted until it is done.
    private var isHashing = false

    init(of v3State: V3State, mode: AutoCompactor.Mode, clock: any Clock, logger: Logger) {
        self.v3State = v3State
        self.clock = clock
        self.logger = logger
        compactor = AutoCompactor(mode: mode)
    }

    /// The revision that the leader must propose to compact now, if any. Call it on every member.
    mutating func revisionDue(_ now: Instant, isLeader: Bool) -> Int64? {
        let store = v3State.store
        let views = v3State.views
        return compactor.check(
            now: now, isLeader: isLeader, currentRevision: store.reader.currentRevision,
            needsSpace: !store.hasCompaction
                && (views.quota.needsCompaction(inUse: views.usedBytes)
                    || views.memory.needsCompaction || views.isMemoryFull)
        )
    }

    /// Runs the next step of the compaction if it is due. Between the steps are pauses, in which
    /// entries are applied and reads proceed.
    ///
    /// Each step is committed separately, to keep commits small: every deletion may change another
    /// page, the file needs space for all pages of a commit, and the roles wait for the commit.
    ///
    /// No step runs during a defragmentation, which would have to keep all deletions in memory.
    mutating func run(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        guard v3State.store.hasCompaction, !isHashing, !v3State.backend.isDefragmenting else {
            nextStep = nil
            return
        }
        if let job = v3State.store.takeHashJob() {
            isHashing = true
            outputs.append(.background { .compactionHashed(job.run()) })
            return
        }
        if let nextStep, now < nextStep { return }
        let backend = v3State.backend
        var pauseMilliseconds = v3State.settings.compactionPauseMilliseconds
        if backend.isCommitRequested {
            nextStep = now.advanced(byMilliseconds: max(1, pauseMilliseconds))
            return
        }
        let start = clock.monotonic()
        let began = began ?? start
        let metrics = v3State.views.metrics
        let deletes = !v3State.store.isCompactingIndex
        let pause = deletes ? metrics.compactionPause : metrics.indexCompactionPause
        let isFinished = v3State.store.compactStep(limit: v3State.settings.compactionBatch)
        let end = clock.now()
        pause.observe(Double(end.monotonic.nanoseconds(since: start)) / 1e6)
        if isFinished {
            return finish(after: end.monotonic.nanoseconds(since: began), at: end.wall)
        }
        if deletes {
            backend.requestCommit()
            // The pause begins after that commit.
            pauseMilliseconds += backend.lastCommit.total / 1_000_000
        }
        self.began = began
        nextStep = now.advanced(byMilliseconds: pauseMilliseconds)
    }

    private mutating func finish(after nanoseconds: UInt64, at time: WallTime) {
        nextStep = nil
        began = nil
        let revision = v3State.store.reader.compactRevision
        compactor.compacted(to: revision)
        let keys = v3State.store.takeCompactedRecords()
        let metrics = v3State.views.metrics
        metrics.compactionTotal.observe(Double(nanoseconds) / 1e6)
        metrics.compactedKeys.add(UInt64(keys))
        metrics.lastCompaction.store(
            time.unixNanoseconds / 1_000_000_000, ordering: .sequentiallyConsistent)
        let backend = v3State.views.backend
        let hash = v3State.store.reader.compactionHashes[revision]?.hash
        logger.info(
            "finished scheduled compaction",
            metadata: [
                "compact-revision": "\(revision)", "hash": "\(hash ?? 0)",
                "took": "\(nanoseconds / 1_000_000)ms", "number-of-keys-compacted": "\(keys)",
                "current-db-size-bytes": "\(backend.sizeBytes)",
                "current-db-size-in-use-bytes": "\(backend.inUseBytes)",
            ])
    }

    /// Continues the compaction after its hash has been computed.
    ///
    /// - Parameter hash: `nil` if it could not be computed.
    mutating func finishHash(_ hash: CompactionHash?) {
        isHashing = false
        guard let hash else { return }
        logger.info(
            "storing new hash",
            metadata: [
                "hash": "\(hash.hash)", "revision": "\(hash.revision)",
                "compact-revision": "\(hash.compactRevision)",
            ])
    }

    /// Records that a received snapshot has replaced the store, which ends the current compaction.
    mutating func storeReplaced() { began = nil }

    // MARK: waiting clients

    /// Replies to `address` when the compaction that has just begun is finished and committed.
    mutating func wait(_ address: ReplyAddress, for response: CompactionResponse) {
        waiters.append((address, response))
    }

    /// Whether clients wait for the commit of a finished compaction.
    var needsCommit: Bool { !waiters.isEmpty && !v3State.store.hasCompaction }

    /// Replies to the clients that wait for the compaction. Call it after the database commit.
    mutating func respond(_ replies: inout ReplyBatches) {
        for waiter in waiters {
            replies.add(waiter.address, .v3(.success(.compaction(waiter.response))))
        }
        waiters.removeAll()
    }
}
