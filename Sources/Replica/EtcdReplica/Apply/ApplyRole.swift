//  Applies committed entries in order, replies to clients, and decides when the state is saved.
//  Equal entries lead to equal states on every member: time never changes how an entry is applied,
//  it only causes proposals.

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import Logging
import Raft
package import RuntimeCore

/// The part of a replica that applies committed Raft entries and replies to clients. Only this role
/// changes the keys and the membership. It runs on one thread.
package struct ApplyRole: Role {
    package struct Settings: Sendable {
        package var maxLearners: Int
        /// The name and URLs that this member publishes.
        package var name: String
        package var clientURLs: [String]
        package var electionMilliseconds: UInt64
        var heartbeatMilliseconds: UInt64
        /// Applying a request that takes longer is logged as a warning.
        package var slowApplyMilliseconds: UInt64
        package var compaction: AutoCompactor.Mode
        var outageFile: OutageFile?

        package init(
            maxLearners: Int, name: String, clientURLs: [String],
            electionMilliseconds: UInt64, heartbeatMilliseconds: UInt64 = 100,
            slowApplyMilliseconds: UInt64 = 100,
            compaction: AutoCompactor.Mode = .off,
            outageFile: OutageFile? = nil
        ) {
            self.maxLearners = maxLearners
            self.name = name
            self.clientURLs = clientURLs
            self.electionMilliseconds = electionMilliseconds
            self.heartbeatMilliseconds = heartbeatMilliseconds
            self.slowApplyMilliseconds = slowApplyMilliseconds
            self.compaction = compaction
            self.outageFile = outageFile
        }

        /// The timeout of the proposals that the member makes by itself.
        var requestMilliseconds: UInt64 {
            Limits.requestTimeoutMilliseconds + 2 * electionMilliseconds
        }
    }

    /// The role publishes the applied index and the changes of the v2 keys after each group of this
    /// many entries, so that other threads see the progress of a long run. Replies are not sent
    /// earlier: like all outputs, they are routed when the whole run has ended.
    private static let entriesPerGroup = 256
    static let checkMilliseconds: UInt64 = 100

    private let v2State: V2State
    private let v3: V3State
    private let members: MemberDirectory
    private let registry: ProposalRegistry
    private let status: ReplicaStatus
    private let metrics: ReplicaMetrics
    private let logger: Logger
    /// `nil` in a replica without peers.
    private let peers: (any PeerConnectivity)?

    private let state: AppliedState
    private var applier: Applier
    /// `nil` without an archive.
    private let recorder: ArchiveRecorder?
    let v2: V2Copy
    private var v2Sharing: V2Sharing
    var snapshots: Snapshots
    private let installer: SnapshotInstaller
    private var openings: DatabaseOpenings
    /// Linearizable reads that wait until their confirmed index is applied, sorted by index.
    private var waitingReads: [(index: LogIndex, ids: [UInt64])] = []
    private var replies = ReplyBatches()
    private var periodicProposals: PeriodicProposals
    private var outages: OutageMonitor
    private var v3Proposals: V3Proposals
    private var watchStreams: WatchStreams
    var compaction: CompactionSchedule
    private var migration: SchemaMigration
    private var defragmentation: DefragmentationTask
    private var shrinking: FileShrinking
    private var indexSaving: IndexSaving
    private var scrubbing: Scrubbing
    private var spaceAlarm: SpaceAlarm
    private var nextCheck: Instant

    /// - Parameter start: the last applied entry, and the Raft configuration at that entry.
    init(
        of replica: Replica, settings: Settings, start: SnapshotMetadata, v3: V3State,
        peers: (any PeerConnectivity)?
    ) {
        let (ids, clock, now) = (replica.ids, replica.clock, replica.clock.now())
        v2State = replica.v2State
        members = replica.members
        registry = replica.registry
        status = replica.status
        metrics = replica.metrics
        logger = replica.logger
        self.v3 = v3
        self.peers = peers
        applier = Applier(
            v3: v3, v2State: v2State, now: now, registry: registry, members: members,
            logger: logger, maxLearners: settings.maxLearners,
            timer: ApplyTimer(
                metrics: metrics.applies, clock: clock,
                slowMilliseconds: settings.slowApplyMilliseconds,
                logger: logger))
        // No leader ever has term 1, so only the restore of a backup makes such a snapshot.
        applier.startsAtRestore = start.term == 1
        state = AppliedState(of: replica, v3: v3, start: start)
        v2 = V2Copy(of: state)
        v2Sharing = V2Sharing(of: state)
        snapshots = Snapshots(of: state, v2: v2, peers: peers)
        installer = SnapshotInstaller(of: state, v2: v2)
        openings = DatabaseOpenings(of: state, v2: v2)
        periodicProposals = PeriodicProposals(
            localID: members.localID, ids: ids, settings: settings)
        outages = OutageMonitor(of: v2State, status: status, settings: settings, logger: logger)
        v3Proposals = V3Proposals(
            for: v3, status: status, ids: ids, settings: settings, clock: clock)
        watchStreams = WatchStreams(of: v3)
        spaceAlarm = SpaceAlarm(of: v3.views, members: members, settings: settings, logger: logger)
        compaction = CompactionSchedule(
            of: v3, mode: settings.compaction, clock: clock, logger: logger)
        migration = SchemaMigration(
            of: v3, members: members, logger: logger, now: now.monotonic)
        defragmentation = DefragmentationTask(of: v3, clock: clock, logger: logger)
        shrinking = FileShrinking(of: v3, logger: logger)
        indexSaving = IndexSaving(of: v3, logger: logger)
        scrubbing = Scrubbing(
            of: v3, status: status, clock: clock, logger: logger, now: now.monotonic)
        nextCheck = now.monotonic
        v3.set(start.confState)
        v2.restore(&replies)
        recorder = replica.configuration.archive.map {
            ArchiveRecorder($0, of: v3, maxLearners: settings.maxLearners, now: clock.now())
        }
        recorder?.restart(after: start.index)
        v3.measureMemory(beside: v2State)
        status.publish(applied: start.index)
    }

    /// Whether a new image of the v2 keys is being written, to the database or to a snapshot file.
    package var isSavingV2Keys: Bool { v2.records.isSaving || snapshots.isWritingFile }

    package var wakeAt: Instant? {
        guard state.isRunning else { return nil }
        if v2State.hasDeleted { return Instant(nanoseconds: 0) }
        return min(
            min(nextCheck, state.commits.wakeAt ?? nextCheck),
            watchStreams.wakeAt ?? nextCheck, compaction.nextStep ?? nextCheck)
    }

    package mutating func run(
        _ inputs: [ApplyInput], now: ClockReading, outputs: inout [ApplyOutput]
    ) {
        recorder?.advance(to: now, hasLeader: status.leader != .none)
        for input in inputs {
            take(input, now: now, &outputs)
            openings.run(now.monotonic, &replies, &outputs)
        }
        if now.monotonic >= nextCheck, state.isRunning { check(now, &outputs) }
        if state.isRunning { maintain(now.monotonic, &outputs) }
        replies.flush(into: &outputs)
    }

    /// Executes the periodic tasks, every `checkMilliseconds`.
    private mutating func check(_ now: ClockReading, _ outputs: inout [ApplyOutput]) {
        nextCheck = now.monotonic.advanced(byMilliseconds: ApplyRole.checkMilliseconds)
        let peerLacksKeys = members.list.contains { peers?.v2Keys(of: $0.id) == .unsupported }
        outages.check(now, appliedTerm: state.term, peerLacksKeys: peerLacksKeys, &outputs)
        periodicProposals.check(
            now: now, v2State: v2State, outages: outages, members: members, status: status, &outputs
        )
        snapshots.check(now.monotonic, &outputs)
        v3Proposals.check(
            now.monotonic, clusterVersion: members.clusterRelease, &compaction, &outputs)
        watchStreams.check(now: now.monotonic)
        shrinking.check(now.monotonic, &outputs)
        indexSaving.check(now.monotonic, &outputs)
        scrubbing.check(now.monotonic, &outputs)
        if scrubbing.heal(applied: state.index, now.monotonic, &snapshots.schedule, &outputs) {
            v3Proposals.propose(LineageChange().request, now.monotonic, &outputs)
        }
        for request in spaceAlarm.disarmIfDue(now.monotonic) {
            v3Proposals.propose(request, now.monotonic, &outputs)
        }
        do throws(BackendError) {
            try migration.run(now.monotonic, &state.commits)
        } catch {
            state.failUnlessFull(error, &outputs)
        }
        if let failure = databaseCorruption { state.fail(failure, &outputs) }
    }

    /// A description of the corruption if a reader has met a corrupted page, and therefore received
    /// incomplete data; otherwise `nil`. The next commit would fail as well, but an idle member
    /// does not commit, so `check` polls this property.
    private var databaseCorruption: String? {
        v3.backend.views.corruption.map { "the database is corrupted: \($0)" }
    }

    /// Runs the maintenance that is due: v2 keys, compaction, watches and database commits.
    private mutating func maintain(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        let wasSaving = v2.records.isSaving
        v2.step()
        v2.installReceived(applier, now, &replies, &outputs)
        if wasSaving {
            openings.run(now, &replies, &outputs)
            snapshots.saveIfDue(now, &outputs)
        }
        guard state.isRunning else { return }
        compaction.run(now, &outputs)
        v3.measureMemory(beside: v2State)
        if let alarm = spaceAlarm.raiseIfMemoryIsFull(now) {
            v3Proposals.propose(alarm, now, &outputs)
        }
        watchStreams.run(now: now, &replies)
        status.publish(watchBacklog: watchStreams.backlog)
        do throws(BackendError) {
            if compaction.needsCommit, !state.commits.isPausing(now) {
                try state.commits.commit(now)
                compaction.respond(&replies)
            }
            try state.commits.beginIfDue(now, &outputs)
        } catch {
            state.failUnlessFull(error, &outputs)
        }
        if let failure = state.commits.checkSpace(), state.isRunning {
            state.fail(failure, &outputs)
        }
    }

    private mutating func take(
        _ input: ApplyInput, now: ClockReading, _ outputs: inout [ApplyOutput]
    ) {
        switch input {
        case .entries(let entries):
            if state.isRunning { apply(entries, now: now, &outputs) }
        case .restore(let snapshot):
            if state.isRunning { restore(snapshot, &outputs) }
        case .confState(let confState):
            v3.set(confState)
            snapshots.resume(now.monotonic, &outputs)
        case .snapshotWanted(let peer):
            snapshots.request(for: peer, now.monotonic, &outputs)
        case .readConfirmed(let index, let ids):
            if index <= state.index {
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
            v2Sharing.failed(ids)
            for id in ids { reply(id, .failed(error)) }
        case .watch(let command):
            watchStreams.take(command, now: now.monotonic)
        case .openDatabase(let address):
            openings.add(address)
        case .defragment(let address):
            guard state.isRunning else { return replies.add(address, .failed(.stopped)) }
            defragmentation.request(address, &replies, &outputs)
        case .databaseCopied(let job):
            defragmentation.finish(job, mayCommit: state.isRunning && !v3.holdsCommits, &replies)
        case .pagesFound(let moves):
            if state.isRunning { shrinking.take(moves) }
        case .indexSaved(let outcome):
            if state.isRunning { indexSaving.take(outcome, now.monotonic, &outputs) }
        case .scrubbed(let pass, let nanoseconds):
            guard state.isRunning else { return }
            scrubbing.take(pass, nanoseconds: nanoseconds, now.monotonic, &snapshots.schedule)
        case .outagesSaved:
            outages.finishSave(now.monotonic)
        case .scrubNow:
            scrubbing.restart()
        case .compactionHashed(let hash):
            compaction.finishHash(hash)
        case .databaseSynced(let sync):
            guard state.isRunning else { return }
            do throws(BackendError) {
                try state.commits.finish(sync, now.monotonic)
            } catch {
                state.failUnlessFull(error, &outputs)
            }
        case .shareV2Keys(let task):
            // A chosen copy is durable once its snapshot has been saved.
            guard state.isRunning, !v2.isReplaying, task != .resume || !snapshots.schedule.isForced
            else { return }
            v2Sharing.run(task, now.monotonic, &outputs)
        case .v2KeysEncoded(let result, let members):
            v2Sharing.finishEncoding(result, for: members, now.monotonic, &outputs)
        case .v2KeysReceived(let message):
            v2.receive(message)
        case .snapshotWritten(let metadata, let error):
            snapshots.finishFile(metadata, error, now.monotonic, &outputs)
        case .snapshotEncoded(let result, let database, let followers):
            snapshots.finishMessages(result, database, for: followers, now.monotonic, &outputs)
        case .stopping:
            // Completes the v2 keys in the database, and a forced snapshot, before the WAL closes.
            if state.isRunning, !v3.holdsCommits, (try? v2.save()) != nil {
                snapshots.saveIfDue(now.monotonic, isStopping: true, &outputs)
            }
            outputs.append(.log(.close))
        case .stop:
            if state.isRunning { closeDatabase() }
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
        while position < entries.count, state.isRunning {
            var end = min(position + ApplyRole.entriesPerGroup, entries.count)
            if let last = v2.replayEnd, last < entries[end - 1].index {
                end = position + (last - state.index)
            }
            apply(entries[position..<end], now: now, &outputs)
            position = end
            if v2.replayEnd == state.index { v2.finishReplay() }
        }
        outputs.append(.consensus(.applied(state.index)))
        snapshots.closeEntriesOfEtcd(&outputs)
        releaseReads()
        periodicProposals.continueExpiry(now, v2State, outages, members, status, &outputs)
        // The first key with a TTL must not wait for the next check.
        outages.saveIfDue(now.monotonic, &outputs)
        snapshots.saveIfDue(now.monotonic, &outputs)
    }

    private mutating func apply(
        _ entries: ArraySlice<Entry>, now: ClockReading, _ outputs: inout [ApplyOutput]
    ) {
        var collected = ReplyBatches()
        let previousTerm = state.term
        var outgrewQuota = false
        var isArchiveInterrupted = false
        var failure: String?
        for entry in entries {
            precondition(entry.index == state.index.next, "Entries must be applied in order.")
            if entry.term > state.term { outages.begin(entry.term, at: now.wall) }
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
                if isLower, !v2.isReplaying {
                    logger.info("Cluster version downgrade detected, forcing snapshot")
                    snapshots.schedule.force()
                }
            // Without a new snapshot, startup could mistake an older snapshot that has no v2 keys
            // for one that etcd has written after the downgrade (`V2State.rejectMembershipOnly`).
            case .downgrade: snapshots.schedule.force()
            case .v2KeysChosen:
                // The chosen keys must become durable, and no backup before them leads to them.
                snapshots.schedule.force()
                isArchiveInterrupted = true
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
            state.index = entry.index
            state.term = entry.term
            v3.noteApplied(entry.index, entry.term)
            snapshots.schedule.applied(bytes: entry.data.count)
            recorder?.didApply(entry)
            v3.backend.flushIfFull()
        }
        recorder?.flush()
        if isArchiveInterrupted { recorder?.restart(after: state.index) }
        v2State.publishChanges { collected.add($0.port, $1) }
        if state.term > previousTerm {
            outputs.append(.event(.termStarted(state.term)))
            // Run the next check at once, because a new leader cannot renew leases before it.
            nextCheck = now.monotonic
        }
        if outgrewQuota, let alarm = spaceAlarm.raiseForQuota() {
            v3Proposals.propose(alarm, now.monotonic, &outputs)
        }
        if let failure { state.fail(failure, &outputs) }
        // Watch events are queued by now, and no client has received a reply yet (Ordering.md,
        // *events before the index*, *index before replies*).
        status.publish(applied: state.index)
        collected.flush(into: &outputs, after: state.index)
    }

    // MARK: snapshots of the leader, and the stop

    private mutating func restore(_ snapshot: Snapshot, _ outputs: inout [ApplyOutput]) {
        installer.install(snapshot, after: snapshots.schedule.last, &replies, &outputs)
        guard state.isRunning else { return }
        recorder?.restart(after: state.index)
        compaction.storeReplaced()
        snapshots.stateReplaced()
        // Save a snapshot file that has the membership, so that startup need not derive it.
        if snapshot.data.isEmpty { snapshots.schedule.force() }
        status.publish(applied: state.index)
        outputs.append(.consensus(.applied(state.index)))
        replies.flush(into: &outputs)
        releaseReads()
    }

    private func closeDatabase() {
        do throws(BackendError) {
            if !v3.holdsCommits {
                try v2.save()
                try v3.commit()
            }
        } catch {
            // Nothing is lost: the WAL contains all entries, and the next startup replays them.
            logger.warning("last commit of the database failed", metadata: ["error": "\(error)"])
        }
        state.close()
    }

    // MARK: replies

    private mutating func releaseReads() {
        while let first = waitingReads.first, first.index <= state.index {
            waitingReads.removeFirst()
            for id in first.ids { reply(id, .barrier) }
        }
    }

    private mutating func reply(_ id: UInt64, _ reply: Reply) {
        guard let address = registry.take(id) else { return }
        replies.add(address, reply)
    }
}

@available(*, unavailable)
extension ApplyRole: Sendable {}
