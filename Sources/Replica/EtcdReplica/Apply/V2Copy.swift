//  This member's copy of the v2 keys: loads it, keeps it saved in the database, and replaces it by
//  the leader's if it is not current (V2Keys.md).

import EtcdBackend
import EtcdMembership
import EtcdStateMachine
import EtcdV2Store
import EtcdWAL
import Logging
import Raft
import RuntimeCore
import Synchronization

/// Keeps the v2 keys in memory and in the database in step. Apply role only.
final class V2Copy {
    private let state: AppliedState
    private let v3: V3State
    private let keys: V2State
    private let members: MemberDirectory
    private let logger: Logger
    private(set) var records: V2KeysRecords
    /// The last entry that the restored v2 store contains; `nil` after it has been applied.
    private(set) var replayEnd: LogIndex?
    /// The last entry contained in the database's copy of the v2 keys, if startup has ignored that
    /// copy; otherwise 0.
    private var ignoredIndex = LogIndex(0)
    /// The leader's copy, until this member has applied its last entry.
    private var received: SentV2Keys?

    init(of state: AppliedState) {
        self.state = state
        v3 = state.v3
        keys = state.replica.v2State
        members = state.replica.members
        logger = state.replica.logger
        records = V2KeysRecords(in: v3.backend, settings: v3.settings.v2Saving)
    }

    /// Whether the v2 store, or its copy in the database, already contains entries that have not
    /// been replayed since startup. If so, the parts of the state are at different indexes, and no
    /// snapshot can be made.
    var isReplaying: Bool { state.index < replayEnd ?? ignoredIndex }

    // MARK: Loading

    /// Restores the v2 keys from the newest snapshot or from the database, whichever is valid and
    /// newer. Call it at startup, and after the database has been replaced.
    func restore(_ replies: inout ReplyBatches) {
        ignoredIndex = 0
        received = nil
        reopenRecords()
        defer { keys.publish(loading: nil) }
        do {
            let saved = try SavedV2Keys.status(in: v3.backend)
            if keys.followsFromLog(beside: v3.backend) {
                ignoredIndex = min(saved?.index ?? 0, v3.appliedIndex)
            } else if let saved {
                let ended = try keys.restore(
                    saved, databaseIndex: v3.appliedIndex, membership: members.snapshot
                ) { try SavedV2Keys.load(from: v3.backend)?.image }
                for watch in ended { replies.add(watch, .v2WatchEnded) }
                if keys.status == saved { records.follow(keys) }
                // The copy's index belongs to the Raft log of another cluster. Overwrite it now:
                // once our Raft log is longer, startup could no longer detect that.
                if saved.index > v3.appliedIndex { try save() }
            }
        } catch {
            logger.error("cannot read the v2 keys in the database", metadata: ["error": "\(error)"])
            // The lowest index shows that there was a copy, and ranks below any other.
            keys.updateStatus { if !$0.isCurrent { $0.lastChange = max($0.lastChange, 1) } }
        }
        if DatabaseRecords.hasDowngrade(in: v3.backend) {
            keys.noteDowngrade()
            // Reject v2 writes until the other members have reported their releases.
            keys.publish(rejectsBareRequests: true)
            // Without a snapshot, the Raft log still contains all v2 requests.
            if state.index > 0, !members.clusterRelease.hasV2KeysEntries {
                keys.rejectMembershipOnly(at: state.index)
            }
        }
        let status = keys.status
        precondition(
            status.index <= max(state.index, v3.appliedIndex), "the keys are ahead of the database")
        replayEnd = status.index > state.index ? status.index : nil
        if !status.isCurrent { logOutdated() }
    }

    /// Ends the replay. Call it after applying the last entry that the restored v2 store contains.
    func finishReplay() {
        precondition(keys.status.index == state.index, "the copy has changed during its replay")
        replayEnd = nil
        let wasCurrent = keys.isCurrent
        keys.finishReplay(in: state.term, membership: members.snapshot)
        if wasCurrent, !keys.isCurrent { logOutdated() }
    }

    /// Frees the keys before others are loaded, unless the memory has room for both.
    func makeRoom() {
        guard v3.views.memory.isHalfFull else { return }
        reopenRecords()
        keys.releaseKeys()
    }

    /// Drops an unfinished image, which holds the nodes that it has not written.
    private func reopenRecords() {
        records = V2KeysRecords(in: v3.backend, settings: v3.settings.v2Saving)
    }

    private func logOutdated() {
        logger.warning(
            "this member has no current copy of the v2 keys, and rejects requests for them",
            metadata: ["last-change": "\(keys.lastChange)"])
    }

    // MARK: Saving

    /// Adds the latest changes of the v2 keys to the next commit.
    ///
    /// - Returns: false if the database needs a new image of the store first. `step` then writes
    ///   it, and the caller must try again.
    func update() -> Bool { isReplaying || records.update(keys, at: state.index, state.term) }

    /// Like `update`, but writes such an image at once.
    func save() throws(BackendError) {
        if update() { return }
        try records.finish()
        precondition(!records.isSaving, "the database has no whole copy")
    }

    /// Runs one step of saving the v2 keys, and of freeing the memory of deleted ones.
    func step() {
        if keys.hasDeleted { keys.releaseDeleted() }
        if !isReplaying { records.step(keys, at: state.index, state.term) }
        v3.views.v2SurplusBytes.store(
            max(0, records.bytes - keys.savedBytes), ordering: .sequentiallyConsistent)
    }

    /// Writes the keys into the received database at `path`, if that database lacks them.
    func keep(in path: String) throws(BackendError) {
        let status = keys.status
        let copy =
            isReplaying
            ? keys.copy(at: status.index, status.term) : keys.copy(at: state.index, state.term)
        do throws(BackendError) {
            try copy.keep(in: path, replacing: v3.backend)
        } catch {
            // The keys stay in memory, and the next snapshot saves them.
            guard error.isNoSpace else { throw error }
            logger.warning("disk is full: v2 keys are not saved", metadata: ["error": "\(error)"])
        }
    }

    // MARK: The leader's copy

    func receive(_ message: Message) {
        if !keys.isCurrent { received = SentV2Keys(message) }
    }

    /// Replaces the keys by the received ones, as soon as this member has applied their last entry.
    /// They are durable before they count as current, because the leader may then resume writes.
    /// After an error, the leader sends its keys again.
    func installReceived(
        _ applier: Applier, _ now: Instant, _ replies: inout ReplyBatches,
        _ outputs: inout [ApplyOutput]
    ) {
        guard let sent = received, sent.status.index <= state.index, !isReplaying,
            !state.commits.isPausing(now)
        else { return }
        received = nil
        guard !keys.isCurrent, sent.status.index >= keys.lastOtherChange else { return }
        do {
            let copy = try updatedCopy(sent, applier)
            defer {
                reopenRecords()
                if keys.isCurrent { records.follow(keys) }
            }
            try copy.save(in: v3.backend)
            try state.commits.commit(now)
            for watch in keys.replace(by: copy) { replies.add(watch, .v2WatchEnded) }
            logger.info(
                "received the v2 keys",
                metadata: ["size-bytes": "\(sent.bytes)", "index": "\(sent.status.index)"])
        } catch let error as BackendError {
            state.failUnlessFull(error, effect: "cannot save the leader's v2 keys", &outputs)
        } catch {
            logger.warning("cannot use the leader's v2 keys", metadata: ["error": "\(error)"])
        }
    }

    /// Loads the received keys, and applies the entries that this member has applied since, which
    /// it reads from its WAL.
    private func updatedCopy(_ sent: SentV2Keys, _ applier: Applier) throws -> SavedV2Keys {
        var reader = WALEntryReader()
        func read(after index: LogIndex) throws -> StoredEntries? {
            guard index < state.index else { return nil }
            guard let log = state.replica.status.durableWAL else {
                throw WALEntryReader.Failure.missing
            }
            let request = EntriesRequest(
                member: members.localID, after: index, through: state.index,
                bytesMax: LongBytes.partBytes)
            return try reader.read(request, from: log, in: v3.backend.fileSystem)
        }
        var later = try read(after: sent.status.index)
        guard later?.previousTerm ?? state.term == sent.status.term else {
            throw V2KeysCorruption(description: "they belong to another Raft log")
        }
        try sent.verify()
        makeRoom()
        let updated = V2State(memory: v3.settings.memory)
        updated.replace(by: try sent.load(memory: v3.settings.memory))
        while let entries = later?.entries, let last = entries.last {
            precondition(last.index <= state.index, "the copy would get entries before the member")
            for entry in entries { applier.redo(entry, on: updated) }
            repeat { updated.releaseDeleted() } while updated.hasDeleted
            later = try read(after: last.index)
        }
        return updated.copy(at: state.index, state.term)
    }
}

@available(*, unavailable)
extension V2Copy: Sendable {}
