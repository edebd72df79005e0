//  Applies committed entries in order, replies to clients, and decides when the state is saved.
//  Equal entries lead to equal states on every member: time never changes how an entry is applied,
//  it only causes proposals.

import EtcdBackend
package import EtcdMembership
import EtcdProto
package import EtcdStateMachine
package import Logging
package import Raft
package import RuntimeCore

/// The part of a replica that applies committed Raft entries and replies to clients. Only this role
/// changes the keys and the membership. It runs on one thread.
package struct ApplyRole: Role {
    package struct Settings: Sendable {
        /// The number of entries that are applied between two snapshots.
        package var snapshotCount: UInt64
        package var maxLearners: Int
        /// The name and URLs that this member publishes.
        package var name: String
        package var clientURLs: [String]
        package var electionMilliseconds: UInt64
        var heartbeatMilliseconds: UInt64
        /// Applying a request that takes longer is logged as a warning.
        package var slowApplyMilliseconds: UInt64
        /// The directory of received databases.
        package var snapshotDirectory: String
        package var compaction: AutoCompactor.Mode
        var outageFile: OutageFile?

        package init(
            snapshotCount: UInt64, maxLearners: Int, name: String, clientURLs: [String],
            electionMilliseconds: UInt64, heartbeatMilliseconds: UInt64 = 100,
            slowApplyMilliseconds: UInt64 = 100,
            snapshotDirectory: String = "", compaction: AutoCompactor.Mode = .off,
            outageFile: OutageFile? = nil
        ) {
            self.snapshotCount = snapshotCount
            self.maxLearners = maxLearners
            self.name = name
            self.clientURLs = clientURLs
            self.electionMilliseconds = electionMilliseconds
            self.heartbeatMilliseconds = heartbeatMilliseconds
            self.slowApplyMilliseconds = slowApplyMilliseconds
            self.snapshotDirectory = snapshotDirectory
            self.compaction = compaction
            self.outageFile = outageFile
        }

        /// The timeout of the proposals that the member makes by itself.
        var requestMilliseconds: UInt64 {
            Limits.requestTimeoutMilliseconds + 2 * electionMilliseconds
        }
    }

    /// The last applied entry and the Raft configuration at the time when the role starts.
    package struct Start: Sendable {
        package var index: LogIndex
        package var term: Term
        package var confState: ConfState

        package init(index: LogIndex, term: Term, confState: ConfState) {
            self.index = index
            self.term = term
            self.confState = confState
        }
    }

    /// The role publishes the applied index and the changes of the v2 keys after each group of this
    /// many entries, so that other threads see the progress of a long run. Replies are not sent
    /// earlier: like all outputs, they are routed when the whole run has ended.
    private static let entriesPerGroup = 256
    static let checkMilliseconds: UInt64 = 100

    let settings: Settings
    let v2State: V2State
    let v3: V3State
    let members: MemberDirectory
    let registry: ProposalRegistry
    let status: ReplicaStatus
    let metrics: ReplicaMetrics
    let logger: Logger
    /// Tells which snapshot format each follower can read; `nil` in a replica without peers.
    var peers: (any PeerConnectivity)?

    /// `nil` without an archive.
    var recorder: ArchiveRecorder?
    var applier: Applier
    var appliedIndex: LogIndex
    var appliedTerm: Term
    var snapshots: SnapshotSchedule
    /// The last entry that `closeEntriesOfEtcd` has dropped from the Raft log.
    var closedIndex = LogIndex(0)
    var v2Records: V2KeysRecords
    /// The last entry that the restored v2 store contains; `nil` after it has been applied.
    var v2ReplayEnd: LogIndex?
    /// The last entry contained in the database's copy of the v2 keys, if startup has ignored that
    /// copy; otherwise 0.
    var ignoredV2Index = LogIndex(0)
    private var v2Content: V2KeysContent
    /// Linearizable reads that wait until their confirmed index is applied, sorted by index.
    private var waitingReads: [(index: LogIndex, ids: [UInt64])] = []
    var snapshotRequests = SnapshotRequests()
    /// Requests for the database that wait for the end of a membership change, or for the v2 keys.
    private var heldOpenings: [ReplyAddress] = []
    var replies = ReplyBatches()
    private var periodicProposals: PeriodicProposals
    private var outages: OutageMonitor
    private var v3Proposals: V3Proposals
    private var watchStreams: WatchStreams
    var compaction: CompactionSchedule
    var commits: DatabaseCommits
    private var migration: SchemaMigration
    private var defragmentation: DefragmentationTask
    private var shrinking: FileShrinking
    private var indexSaving: IndexSaving
    private var scrubbing: Scrubbing
    private var spaceAlarm: SpaceAlarm
    let databases: SnapshotDatabases
    private var nextCheck: Instant
    /// Set after a failure or a stop. Nothing may be written or committed any more, because the
    /// database is closed or its buffer contains a partly applied entry.
    var hasFailed = false

    package init(
        settings: Settings, start: Start, v2State: V2State, v3: V3State,
        members: MemberDirectory, registry: ProposalRegistry, status: ReplicaStatus,
        metrics: ReplicaMetrics, databases: SnapshotDatabases, ids: RequestIDs, clock: any Clock,
        logger: Logger,
        now: ClockReading
    ) {
        self.settings = settings
        self.v2State = v2State
        self.members = members
        self.registry = registry
        self.status = status
        self.metrics = metrics
        self.logger = logger
        applier = Applier(
            v3: v3, v2State: v2State, now: now, registry: registry, members: members,
            logger: logger, maxLearners: settings.maxLearners,
            timer: ApplyTimer(
                metrics: metrics.applies, clock: clock,
                slowMilliseconds: settings.slowApplyMilliseconds,
                logger: logger))
        // No leader ever has term 1, so only the restore of a backup makes such a snapshot.
        applier.startsAtRestore = start.term == 1
        appliedIndex = start.index
        appliedTerm = start.term
        snapshots = SnapshotSchedule(
            interval: settings.snapshotCount, last: start.index, members: members,
            memory: v3.settings.memory)
        v2Records = V2KeysRecords(in: v3.backend, settings: v3.settings.v2Saving)
        v2Content = V2KeysContent(ids: ids, settings: settings, logger: logger)
        self.v3 = v3
        self.databases = databases
        periodicProposals = PeriodicProposals(
            localID: members.localID, ids: ids, settings: settings)
        outages = OutageMonitor(of: v2State, status: status, settings: settings, logger: logger)
        v3Proposals = V3Proposals(
            for: v3, status: status, ids: ids, settings: settings, clock: clock)
        watchStreams = WatchStreams(of: v3)
        spaceAlarm = SpaceAlarm(of: v3.views, members: members, settings: settings, logger: logger)
        compaction = CompactionSchedule(
            of: v3, mode: settings.compaction, clock: clock, logger: logger)
        commits = DatabaseCommits(of: v3, status: status, clock: clock, logger: logger)
        migration = SchemaMigration(
            of: v3, members: members, logger: logger, now: now.monotonic)
        defragmentation = DefragmentationTask(of: v3, clock: clock, logger: logger)
        shrinking = FileShrinking(of: v3, logger: logger)
        indexSaving = IndexSaving(of: v3, logger: logger)
        scrubbing = Scrubbing(
            of: v3, status: status, clock: clock, logger: logger, now: now.monotonic)
        nextCheck = now.monotonic
        v3.set(start.confState)
        restoreV2Keys()
        reportKeptDatabases()
        v3.measureMemory(beside: v2State)
        status.publish(applied: start.index)
    }

    package var wakeAt: Instant? {
        if hasFailed { return nil }
        if v2State.hasDeleted { return Instant(nanoseconds: 0) }
        return min(
            min(nextCheck, commits.wakeAt ?? nextCheck),
            watchStreams.wakeAt ?? nextCheck, compaction.nextStep ?? nextCheck)
    }

    package mutating func run(
        _ inputs: [ApplyInput], now: ClockReading, outputs: inout [ApplyOutput]
    ) {
        recorder?.advance(to: now, hasLeader: status.leader != .none)
        for input in inputs {
            take(input, now: now, &outputs)
            openDatabases(now.monotonic, &outputs)
        }
        if now.monotonic >= nextCheck, !hasFailed { check(now, &outputs) }
        if !hasFailed { maintain(now.monotonic, &outputs) }
        replies.flush(into: &outputs)
    }

    private mutating func openDatabases(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        guard !heldOpenings.isEmpty, hasFailed || !v3.holdsCommits else { return }
        if hasFailed || updateV2Keys() {
            while let address = heldOpenings.popLast() { openDatabase(address, now: now, &outputs) }
        } else if v3.backend.isOutOfSpace {
            while let address = heldOpenings.popLast() { replies.add(address, .failed(.noSpace)) }
        }
    }

    /// Executes the periodic tasks, every `checkMilliseconds`.
    private mutating func check(_ now: ClockReading, _ outputs: inout [ApplyOutput]) {
        nextCheck = now.monotonic.advanced(byMilliseconds: ApplyRole.checkMilliseconds)
        let peerLacksKeys = members.list.contains { peers?.v2Keys(of: $0.id) == .unsupported }
        outages.check(now, appliedTerm: appliedTerm, peerLacksKeys: peerLacksKeys, &outputs)
        periodicProposals.check(
            now: now, v2State: v2State, outages: outages, members: members, status: status, &outputs
        )
        for peer in snapshotRequests.takeRejected(now: now.monotonic) {
            outputs.append(.consensus(.snapshotSent(peer, succeeded: false)))
        }
        v3Proposals.check(
            now.monotonic, clusterVersion: members.clusterRelease, &compaction, &outputs)
        databases.dropUnclaimed(now: now.monotonic)
        watchStreams.check(now: now.monotonic)
        shrinking.check(now.monotonic, &outputs)
        indexSaving.check(now.monotonic, &outputs)
        scrubbing.check(now.monotonic, &outputs)
        if scrubbing.heal(applied: appliedIndex, now.monotonic, &snapshots, &outputs) {
            v3Proposals.propose(LineageChange().request, now.monotonic, &outputs)
        }
        for request in spaceAlarm.disarmIfDue(now.monotonic) {
            v3Proposals.propose(request, now.monotonic, &outputs)
        }
        do throws(BackendError) {
            try migration.run(now.monotonic, &commits)
        } catch {
            failUnlessFull(error, &outputs)
        }
        if let failure = databaseCorruption { fail(failure, &outputs) }
    }

    /// A description of the corruption if a reader has met a corrupted page, and therefore received
    /// incomplete data; otherwise `nil`. The next commit would fail as well, but an idle member
    /// does not commit, so `check` polls this property.
    private var databaseCorruption: String? {
        v3.backend.views.corruption.map { "the database is corrupted: \($0)" }
    }

    /// Runs the maintenance that is due: v2 keys, compaction, watches and database commits.
    private mutating func maintain(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        let wasSaving = v2Records.isSaving
        maintainV2Keys()
        if wasSaving {
            openDatabases(now, &outputs)
            saveIfDue(now, &outputs)
            if hasFailed { return }
        }
        compaction.run(now, &outputs)
        v3.measureMemory(beside: v2State)
        if let alarm = spaceAlarm.raiseIfMemoryIsFull(now) {
            v3Proposals.propose(alarm, now, &outputs)
        }
        watchStreams.run(now: now, &replies)
        status.publish(watchBacklog: watchStreams.backlog)
        do throws(BackendError) {
            if compaction.needsCommit, !commits.isPausing(now) {
                try commits.commit(now)
                compaction.respond(&replies)
            }
            try commits.beginIfDue(now, &outputs)
        } catch {
            failUnlessFull(error, &outputs)
        }
        if let failure = commits.checkSpace(), !hasFailed { fail(failure, &outputs) }
    }

    private mutating func take(
        _ input: ApplyInput, now: ClockReading, _ outputs: inout [ApplyOutput]
    ) {
        switch input {
        case .entries(let entries):
            if !hasFailed { apply(entries, now: now, &outputs) }
        case .restore(let snapshot):
            if !hasFailed { restore(snapshot, &outputs) }
        case .confState(let state):
            v3.set(state)
            for peer in snapshotRequests.takeHeld() {
                respondToSnapshotRequest(peer, now: now.monotonic, &outputs)
            }
            saveIfDue(now.monotonic, &outputs)
        case .snapshotWanted(let peer):
            snapshotRequests.discard(peer)
            if v3.holdsCommits {
                snapshotRequests.hold(peer)
            } else {
                respondToSnapshotRequest(peer, now: now.monotonic, &outputs)
            }
        case .readConfirmed(let index, let ids):
            if index <= appliedIndex {
                for id in ids { reply(id, .barrier) }
            } else {
                let position =
                    waitingReads.firstIndex { $0.index > index } ?? waitingReads.endIndex
                waitingReads.insert((index, ids), at: position)
            }
        case .failed(let ids, let error):
            // The ID 0 stands for the member's own proposals, for which no client waits.
            let proposals = ids.count { $0 == 0 || registry.containsProposal($0) }
            metrics.proposalsFailed.add(UInt64(proposals))
            v2Content.failed(ids)
            for id in ids { reply(id, .failed(error)) }
        case .watch(let command):
            watchStreams.take(command, now: now.monotonic)
        case .openDatabase(let address):
            heldOpenings.append(address)
        case .defragment(let address):
            if hasFailed {
                replies.add(address, .failed(.stopped))
            } else {
                defragmentation.request(address, &replies, &outputs)
            }
        case .databaseCopied(let job):
            defragmentation.finish(job, mayCommit: !hasFailed && !v3.holdsCommits, &replies)
        case .pagesFound(let moves):
            if !hasFailed { shrinking.take(moves) }
        case .indexSaved(let outcome):
            if !hasFailed { indexSaving.take(outcome, now.monotonic, &outputs) }
        case .scrubbed(let pass, let nanoseconds):
            if hasFailed { return }
            scrubbing.take(pass, nanoseconds: nanoseconds, now.monotonic, &snapshots)
        case .outagesSaved:
            outages.finishSave(now.monotonic)
        case .scrubNow:
            scrubbing.restart()
        case .compactionHashed(let hash):
            compaction.finishHash(hash)
        case .databaseSynced(let sync):
            if hasFailed { return }
            do throws(BackendError) {
                try commits.finish(sync, now.monotonic)
            } catch {
                failUnlessFull(error, &outputs)
            }
        case .proposeV2KeysContent:
            v2Content.save(v2State, status, appliedTerm: appliedTerm, &outputs)
        case .v2KeysCompressed(let content):
            v2Content.propose(content, v2State, status, now: now.monotonic, &outputs)
        case .snapshotWritten(let metadata, let error):
            finishSnapshot(metadata, error, now.monotonic, &outputs)
            saveIfDue(now.monotonic, &outputs)
        case .snapshotEncoded(let snapshot, let database, let peer):
            if !hasFailed { send(snapshot, database, to: peer, now.monotonic, &outputs) }
        case .stopping:
            prepareStop(now.monotonic, &outputs)
            outputs.append(.log(.close))
        case .stop:
            closeDatabase()
            for address in registry.takeAll() { replies.add(address, .failed(.stopped)) }
        }
    }

    // MARK: entries

    private mutating func apply(
        _ entries: [Entry], now: ClockReading, _ outputs: inout [ApplyOutput]
    ) {
        applier.now = now
        applier.announcementID = periodicProposals.announcementID
        applier.raft = (status.term, status.committed)
        applier.timer?.start()
        var position = 0
        while position < entries.count, !hasFailed {
            var end = min(position + ApplyRole.entriesPerGroup, entries.count)
            if let last = v2ReplayEnd, last < entries[end - 1].index {
                end = position + (last - appliedIndex)
            }
            apply(entries[position..<end], now: now, &outputs)
            position = end
            if v2ReplayEnd == appliedIndex { finishV2Replay() }
        }
        outputs.append(.consensus(.applied(appliedIndex)))
        closeEntriesOfEtcd(&outputs)
        releaseReads()
        periodicProposals.continueExpiry(now, v2State, outages, members, status, &outputs)
        // The first key with a TTL must not wait for the next check.
        outages.saveIfDue(now.monotonic, &outputs)
        saveIfDue(now.monotonic, &outputs)
    }

    private mutating func apply(
        _ entries: ArraySlice<Entry>, now: ClockReading, _ outputs: inout [ApplyOutput]
    ) {
        var collected = ReplyBatches()
        let previousTerm = appliedTerm
        var outgrewQuota = false
        var failure: String?
        for entry in entries {
            precondition(entry.index == appliedIndex.next, "Entries must be applied in order.")
            if entry.term > appliedTerm { outages.begin(entry.term, at: now.wall) }
            recorder?.willApply(entry)
            switch applier.apply(entry, &collected) {
            case .none: break
            case .published:
                periodicProposals.isAnnounced = true
                recorder?.isPublished = true
                outputs.append(.event(.published))
            case .clusterVersion(let isLower):
                // This member may be waiting for the cluster version to publish its attributes.
                nextCheck = now.monotonic
                if isLower, !isReplayingV2Keys {
                    logger.info("Cluster version downgrade detected, forcing snapshot")
                    snapshots.force()
                }
            // Without a new snapshot, startup could mistake an older snapshot that has no v2 keys
            // for one that etcd has written after the downgrade (`V2State.rejectMembershipOnly`).
            case .downgrade: snapshots.force()
            case .membership(let change, let effect):
                outputs.append(.consensus(.confChangeApplied(change, index: entry.index)))
                switch effect {
                case .remove(members.localID)?: outputs.append(.event(.removed))
                case .add(let member)? where member.id == members.localID: break
                case .update(let member)? where member.id == members.localID: break
                default: if let effect { outputs.append(.peers(effect)) }
                }
                v3.holdsCommits = true
            case .compacting(let address, let response): compaction.wait(address, for: response)
            case .outgrewQuota: outgrewQuota = true
            // The entry does not count as applied: its partial changes must never be committed.
            case .failed(let reason): failure = reason
            }
            if failure != nil { break }
            appliedIndex = entry.index
            appliedTerm = entry.term
            v3.noteApplied(entry.index, entry.term)
            snapshots.applied(bytes: entry.data.count)
            recorder?.didApply(entry)
            v3.backend.flushIfFull()
        }
        recorder?.flush()
        v2State.publishChanges { collected.add($0.port, $1) }
        if appliedTerm > previousTerm {
            outputs.append(.event(.termStarted(appliedTerm)))
            // Run the next check at once, because a new leader cannot renew leases before it.
            nextCheck = now.monotonic
        }
        if outgrewQuota, let alarm = spaceAlarm.raiseForQuota() {
            v3Proposals.propose(alarm, now.monotonic, &outputs)
        }
        if let failure { fail(failure, &outputs) }
        // Watch events are queued by now, and no client has received a reply yet (Ordering.md,
        // *events before the index*, *index before replies*).
        status.publish(applied: appliedIndex)
        collected.flush(into: &outputs, after: appliedIndex)
    }

    mutating func releaseReads() {
        while let first = waitingReads.first, first.index <= appliedIndex {
            waitingReads.removeFirst()
            for id in first.ids { reply(id, .barrier) }
        }
    }

    private mutating func reply(_ id: UInt64, _ reply: Reply) {
        guard let address = registry.take(id) else { return }
        replies.add(address, reply)
    }

    mutating func fail(_ reason: String, topic: AdviceTopic? = nil, _ outputs: inout [ApplyOutput])
    {
        hasFailed = true
        if let topic { status.failureTopic = topic }
        v3.backend.abandonDefragment()
        if let corruption = v3.backend.views.corruption {
            status.report(StorageCorruption(.database, "\(corruption)"))
        }
        logger.critical("cannot continue", metadata: ["reason": "\(reason)"])
        outputs.append(.event(.failed(reason)))
    }

    /// Stops the member because of `error`, unless the error is a full disk, which may be
    /// temporary.
    mutating func failUnlessFull(_ error: BackendError, _ outputs: inout [ApplyOutput]) {
        if !error.isNoSpace {
            fail("the database cannot be written: \(error)", topic: error.adviceTopic, &outputs)
        }
    }
}

@available(*, unavailable)
extension ApplyRole: Sendable {}
