//  Makes the Raft log durable: group commit to the WAL, snapshot files, and disk errors.

import DequeModule
import EtcdProto
package import EtcdWAL
package import Logging
package import Raft
package import RuntimeCore

/// The part of a replica that writes to the WAL and the snapshot files, and owns both. It runs on
/// one thread, and joins all waiting appends into one write and one fsync.
package struct WALRole: Role {
    package struct Settings: Sendable {
        package var maxSnapshots: Int
        package var maxWALs: Int
        /// The most bytes of entries that are combined into one write.
        let groupBytes: Int
        /// Returns the size of the database.
        let databaseBytes: @Sendable () -> Int
        /// An fsync that takes longer is logged as a warning (etcd's value).
        package var slowSyncMilliseconds: UInt64 = 1_000
        /// The interval between write attempts while the disk is full.
        package var retryMilliseconds: UInt64 = 500
        /// The interval between checks of the free space while segments stay for followers.
        var spaceCheckMilliseconds: UInt64 = 1_000
    }

    private let settings: Settings
    private let wal: WAL
    private let snapshotter: Snapshotter
    private let status: ReplicaStatus
    private let metrics: ReplicaMetrics
    private let clock: any Clock
    private let logger: Logger
    private let onWritten: (LogIndex) -> Void
    /// The commit index that was last written.
    private var writtenCommit = LogIndex(0)
    /// Inputs that are not written yet, in order. Between two runs, it contains only the inputs
    /// that failed on a full disk.
    private var waiting: Deque<WALInput> = []
    private var nextRetry: Instant?
    private var nextPurge: Instant
    private var isStopped = false
    /// When the preparation of the next segment continues after a failure.
    private var nextPreparation = Instant(nanoseconds: 0)

    /// Creates the role.
    ///
    /// - Parameter onWritten: receives the index up to which replies may be sent. That is each
    ///   commit index after its write and before its fsync (Ordering.md, *commit index before
    ///   replies*), or the greatest possible index while the disk rejects writes.
    package init(
        settings: Settings, wal: WAL, snapshotter: Snapshotter, status: ReplicaStatus,
        metrics: ReplicaMetrics, clock: any Clock, logger: Logger, now: Instant,
        onWritten: @escaping (LogIndex) -> Void
    ) {
        self.settings = settings
        self.wal = wal
        wal.limitKeptBuffer(toBytes: settings.groupBytes)
        self.snapshotter = snapshotter
        self.status = status
        self.metrics = metrics
        self.clock = clock
        self.logger = logger
        self.onWritten = onWritten
        status.publish(durableWAL: DurableWAL(wal, snapshotter))
        nextPurge = now.advanced(byMilliseconds: Limits.purgeMilliseconds)
    }

    package var wakeAt: Instant? {
        if isStopped { return nil }
        if let nextRetry { return nextRetry }
        return wal.canPrepareNextSegment ? min(nextPreparation, nextPurge) : nextPurge
    }

    package mutating func run(_ inputs: [WALInput], now: ClockReading, outputs: inout [WALOutput]) {
        guard !isStopped else { return }
        defer { status.publish(durableWAL: DurableWAL(wal, snapshotter)) }
        // Delete old files before writing, because they may occupy the space that the writes need.
        if now.monotonic >= nextPurge { purge(now.monotonic, isFull: nextRetry != nil) }
        waiting.append(contentsOf: inputs)
        if waiting.isEmpty {
            prepare(now.monotonic)
            return
        }
        // Closes even if the disk is full, and without waiting for the next attempt.
        let mustClose = inputs.contains { if case .close = $0 { true } else { false } }
        if let nextRetry, now.monotonic < nextRetry, !mustClose { return }
        do throws(WALError) {
            try writeOrMakeRoom(now.monotonic, &outputs)
            if nextRetry != nil {
                nextRetry = nil
                onWritten(writtenCommit)
                nextPreparation = now.monotonic
                status.publish(storageFull: false)
                logger.warning("disk space is available again; resuming WAL writes")
                outputs.append(.storageFull(nil))
            }
        } catch {
            rejected(error, mustClose: mustClose, now.monotonic, &outputs)
        }
    }

    // MARK: writing

    /// Writes all waiting inputs. If the disk is full and the WAL can free space, retries at once.
    private mutating func writeOrMakeRoom(_ now: Instant, _ outputs: inout [WALOutput])
        throws(WALError)
    {
        do throws(WALError) {
            try write(&outputs)
            return
        } catch {
            guard error.isNoSpace, try makeRoom(now) else { throw error }
        }
        try write(&outputs)
    }

    /// Writes the waiting inputs in order, and removes those that are durable.
    private mutating func write(_ outputs: inout [WALOutput]) throws(WALError) {
        while let first = waiting.first {
            switch first {
            case .append(let request) where request.snapshot == nil:
                try writeGroup(&outputs)
            case .append(let request):
                try save(request.snapshot!)
                try append(
                    entries: request.entries, hardState: request.hardState, mustSync: true)
                wal.releaseSegments(upTo: request.snapshot!.metadata.index)
                report(request.number, &outputs)
                waiting.removeFirst()
            case .saveSnapshot(let snapshot):
                // Consensus may not have sent the commit index yet. Without it, startup would
                // ignore the snapshot record after a crash, although the files that the snapshot
                // replaces may have been deleted by then.
                try wal.raiseCommit(to: snapshot.metadata.index)
                if snapshot.data.isEmpty {
                    try snapshotter.noteSaved(snapshot.metadata)
                    try record(snapshot.metadata)
                } else {
                    try save(snapshot)
                }
                wal.releaseSegments(upTo: snapshot.metadata.index)
                logger.info(
                    "saved snapshot to disk",
                    metadata: ["snapshot-index": "\(snapshot.metadata.index)"])
                outputs.append(.snapshotSaved(snapshot.metadata))
                waiting.removeFirst()
            case .leaveSegment(let sequence):
                try wal.cut(after: sequence)
                waiting.removeFirst()
            case .close:
                close()
            }
        }
    }

    private mutating func close() {
        wal.close()
        waiting.removeAll()
        isStopped = true
    }

    /// Joins consecutive appends into one write and one fsync: all of them, or as many as the size
    /// limit for one write permits.
    private mutating func writeGroup(_ outputs: inout [WALOutput]) throws(WALError) {
        var entries: [Entry] = []
        var hardState: HardState?
        var mustSync = false
        var joined = 0
        var bytes = 0
        var last: UInt64 = 0
        for input in waiting {
            guard case .append(let request) = input, request.snapshot == nil else { break }
            bytes += request.entries.reduce(0) { $0 + $1.data.count }
            if joined > 0, bytes > settings.groupBytes { break }
            joined += 1
            last = max(last, request.number)
            if entries.isEmpty {
                entries = request.entries
            } else {
                entries += request.entries
            }
            hardState = request.hardState ?? hardState
            mustSync = mustSync || request.mustSync
        }
        try append(entries: entries, hardState: hardState, mustSync: mustSync)
        waiting.removeFirst(joined)
        // A commit index alone has the number 0, and needs no report.
        if last > 0 { report(last, &outputs) }
    }

    /// Reports that the requests up to `number` are durable. This replaces a directly preceding
    /// report, because a long backlog could otherwise overflow the mailbox of consensus.
    private func report(_ number: UInt64, _ outputs: inout [WALOutput]) {
        precondition(wal.isDurable, "A request must be synced before it is reported as durable.")
        if case .persisted? = outputs.last { outputs.removeLast() }
        outputs.append(.persisted(number))
    }

    private mutating func append(
        entries: [Entry], hardState: HardState?, mustSync: Bool
    ) throws(WALError) {
        let start = clock.monotonic()
        try wal.write(entries: entries, hardState: hardState)
        let written = clock.monotonic()
        metrics.walWrite.observe(nanoseconds: written.nanoseconds(since: start))
        if let commit = hardState?.commit, commit > writtenCommit {
            writtenCommit = commit
            onWritten(commit)
        }
        if mustSync {
            try wal.sync()
            note(entries, written: written, synced: clock.monotonic())
        }
        try wal.cutIfFull()
    }

    private func note(_ entries: [Entry], written: Instant, synced: Instant) {
        let took = synced.nanoseconds(since: written)
        metrics.walSync.observe(nanoseconds: took)
        let bytes = entries.reduce(0) { $0 + $1.data.count + 32 }
        metrics.walWriteBytes.add(UInt64(bytes))
        if took > settings.slowSyncMilliseconds * 1_000_000 {
            logger.warning(
                "slow fdatasync",
                metadata: ["took": "\(took / 1_000_000)ms", "expected-duration": "1s"])
        }
    }

    /// Saves a snapshot file, and then its record in the WAL. The order matters, because the record
    /// promises that the file exists (Ordering.md, *snapshot order*).
    private func save(_ snapshot: Snapshot) throws(WALError) {
        let start = clock.monotonic()
        let file = try EncodedSnapshot(snapshot)
        let encoded = clock.monotonic()
        metrics.snapshotEncoding.observe(nanoseconds: encoded.nanoseconds(since: start))
        try snapshotter.save(file)
        metrics.snapshotSync.observe(
            nanoseconds: clock.monotonic().nanoseconds(since: encoded))
        try record(snapshot.metadata)
        metrics.snapshotSave.observe(
            nanoseconds: clock.monotonic().nanoseconds(since: start))
    }

    private func record(_ snapshot: SnapshotMetadata) throws(WALError) {
        try wal.saveSnapshot(
            WALSnapshot(index: snapshot.index, term: snapshot.term, confState: snapshot.confState))
    }

    // MARK: errors

    /// Handles a failed write: retries later if the disk is full, and otherwise stops the member.
    ///
    /// - Parameter mustClose: whether a request to close is waiting.
    private mutating func rejected(
        _ error: WALError, mustClose: Bool, _ now: Instant, _ outputs: inout [WALOutput]
    ) {
        onWritten(LogIndex(.max))
        guard error.isNoSpace else {
            isStopped = true
            waiting.removeAll()
            logger.critical("the WAL cannot be written; stopping", metadata: ["error": "\(error)"])
            status.failureTopic = error.adviceTopic
            outputs.append(.failed("\(error)"))
            if mustClose { close() }
            return
        }
        if mustClose {
            // None of these entries has been acknowledged.
            logger.warning(
                "disk is full: closing the WAL without unacknowledged writes",
                metadata: ["error": "\(error)"])
            close()
            return
        }
        if nextRetry == nil {
            logger.error(
                "disk is full: no write is acknowledged until there is room again",
                metadata: ["error": "\(error)"])
            status.publish(storageFull: true)
            outputs.append(.storageFull("\(error)"))
        }
        nextRetry = now.advanced(byMilliseconds: settings.retryMilliseconds)
    }

    // MARK: free space

    /// Tries to free space for a write that the disk has rejected. Returns true if there may be
    /// room now.
    private mutating func makeRoom(_ now: Instant) throws(WALError) -> Bool {
        // Only the first attempt deletes old files, because it leaves none for later attempts.
        let hasPurged = nextRetry == nil ? purge(now, isFull: true) : false
        // Give their space to a new segment. If the current one grew into it instead, no segment
        // would ever become old again.
        if hasPurged { prepare(now) }
        return try wal.cutToPrepared() || hasPurged
    }

    /// Deletes old snapshot files, and one old segment, or all of them if the disk is full. Returns
    /// true if there were any.
    @discardableResult
    private mutating func purge(_ now: Instant, isFull: Bool) -> Bool {
        nextPurge = now.advanced(byMilliseconds: Limits.purgeMilliseconds)
        // Otherwise the scrub could mistake a deleted file for a lost one.
        status.publish(durableWAL: DurableWAL(wal, snapshotter))
        var hasPurged = false
        do throws(WALError) {
            let kept = try entriesKept(now, isFull: isFull)
            let limit = isFull ? Int.max : 1
            for name in try wal.purge(keeping: settings.maxWALs, entriesFrom: kept, limit: limit) {
                hasPurged = true
                // Continue in the next run, after the writes that have arrived in the meantime.
                nextPurge = now
                nextPreparation = now
                logger.info("purged file", metadata: ["path": "\(name)"])
            }
            // Keep all snapshot files while the WAL record of a snapshot waits for free space,
            // because startup would still use an older file.
            guard !snapshotWaits else { return hasPurged }
            let applied = status.applied
            for name in try snapshotter.purge(keeping: settings.maxSnapshots, applied: applied) {
                hasPurged = true
                logger.info("purged file", metadata: ["path": "\(name)"])
            }
        } catch {
            logger.warning("cannot purge old files", metadata: ["error": "\(error)"])
        }
        return hasPurged
    }

    /// Returns the entries from which the WAL stays for followers, beyond `--max-wals`. Returns
    /// none if the member needs the disk space itself.
    private mutating func entriesKept(_ now: Instant, isFull: Bool) throws(WALError) -> [LogIndex] {
        let retention = status.retention
        let needed = retention.neededIndexes
        let bytes = needed.isEmpty ? 0 : try wal.bytes(beyond: settings.maxWALs, from: needed)
        retention.keptBytes = bytes
        guard bytes > 0 else { return needed }
        nextPurge = now.advanced(byMilliseconds: settings.spaceCheckMilliseconds)
        // Two segments last until the next check. A defragmentation, a backup and a received
        // snapshot each write a copy of the database.
        let reserve = 2 * wal.segmentBytes + (retention.sharesDisk ? settings.databaseBytes() : 0)
        let free = wal.availableBytes ?? .max
        if free >= reserve, !isFull, !(retention.sharesDisk && status.isDatabaseFull) {
            return needed
        }
        retention.shortages.add()
        logger.warning(
            "disk space is low; deleting WAL segments that a follower needs",
            metadata: ["free": "\(SizeText.text(free))", "needed": "\(SizeText.text(reserve))"])
        return []
    }

    private var snapshotWaits: Bool {
        waiting.contains { input in
            switch input {
            case .saveSnapshot: true
            case .append(let request): request.snapshot != nil
            case .leaveSegment, .close: false
            }
        }
    }

    // MARK: idle work

    private mutating func prepare(_ now: Instant) {
        guard wal.canPrepareNextSegment, now >= nextPreparation else { return }
        do throws(WALError) {
            try wal.prepareNextSegment()
        } catch {
            // Not critical: when the WAL needs the next segment, it creates the segment itself, or
            // finds the disk full and reports that to clients. Retries are rare, because the
            // database may need the remaining space more.
            nextPreparation = now.advanced(byMilliseconds: Limits.segmentRetryMilliseconds)
            logger.warning(
                "cannot prepare the next WAL segment", metadata: ["error": "\(error)"])
        }
    }
}

@available(*, unavailable)
extension WALRole: Sendable {}
