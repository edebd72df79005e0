//  Replication: the leader's appends, heartbeats and snapshots with their flow control, the
//  followers' responses, and the rule for advancing the commit index.

import RuntimeCore

extension Core {
    // MARK: Proposing

    /// Appends entries if this member leads, and otherwise forwards them to the leader. `proposer`
    /// is the member that made the proposal.
    mutating func propose(_ entries: [Entry], from proposer: MemberID) throws(ProposalError) {
        guard !entries.isEmpty else { return }
        switch raftState {
        case .candidate, .preCandidate:
            throw .noLeader
        case .follower:
            guard leader != .none else { throw .noLeader }
            forward(Message(.propose, from: proposer, entries: entries))
        case .leader:
            try appendProposals(entries)
        }
    }

    private mutating func appendProposals(_ entries: [Entry]) throws(ProposalError) {
        guard tracker.configuration.isVoter(id) else { throw .notMember }
        guard leadTransferee == .none else { throw .transferring }
        let payload = entries.reduce(0) { $0 + $1.data.count }
        // Accept a proposal above the limit if no other is uncommitted; otherwise it could never
        // succeed.
        if payload > 0 && uncommittedBytes > 0
            && uncommittedBytes + payload > min(settings.maxUncommittedBytes, uncommittedBytesMax)
        {
            throw .uncommittedBytesExceeded
        }
        uncommittedBytes += payload
        for var entry in entries {
            // A membership change that is not allowed now becomes an empty entry. Its proposer gets
            // no result and times out.
            if entry.kind != .normal && !admitsConfChange(entry) {
                uncommittedBytes -= entry.data.count
                entry = Entry(term: term, index: 0)
            }
            entry.term = term
            entry.index = log.lastIndex.next
            if entry.kind != .normal { pendingConfIndex = entry.index }
            log.append(entry)
        }
        broadcastAppend()
    }

    /// Appends an entry that the leader creates itself. The limit of uncommitted bytes does not
    /// apply.
    mutating func appendOwn(_ entry: Entry) {
        precondition(raftState == .leader && entry.term == term)
        log.append(entry)
    }

    /// Subtracts committed entries from `uncommittedBytes`. Entries of earlier terms were never
    /// counted, so the sum stops at zero.
    mutating func releaseUncommitted(_ entries: [Entry]) {
        let payload = entries.reduce(0) { $0 + $1.data.count }
        uncommittedBytes = max(0, uncommittedBytes - payload)
    }

    // MARK: Sending

    mutating func broadcastAppend() {
        for member in tracker.members.indices where tracker.members[member].id != id {
            sendAppend(member, evenIfEmpty: true)
        }
    }

    /// Sends as many entries as flow control allows. With `evenIfEmpty` it also sends an append
    /// without entries, to update the commit index or to check that the logs match. Returns true if
    /// a message was sent.
    @discardableResult
    mutating func sendAppend(_ member: Int, evenIfEmpty: Bool) -> Bool {
        let progress = tracker.members[member]
        guard !progress.isPaused else { return false }
        let previous = progress.next - 1
        // An append names the entry before its first one, by which the follower checks that the
        // logs match up to there (paper 5.3).
        let isInMemory = previous >= log.omitted?.last ?? log.base.index
        guard isInMemory || !progress.takesEntries,
            let previousTerm = log.term(at: previous) ?? progress.previousTerm
        else {
            wantEntries(member)
            return false
        }
        let entries =
            progress.takesEntries
            ? log.entries(
                from: progress.next, through: log.lastIndex, bytesMax: settings.maxMessageBytes)
            : []
        guard evenIfEmpty || !entries.isEmpty else { return false }
        sendAppend(member, entries, previousTerm: previousTerm)
        return true
    }

    /// Sends entries that begin at the member's `next` index.
    private mutating func sendAppend(_ member: Int, _ entries: [Entry], previousTerm: Term) {
        let previous = tracker.members[member].next - 1
        tracker.members[member].sent(entries, previousTerm: previousTerm, commit: log.committed)
        send(
            Message(
                .append, to: tracker.members[member].id, logTerm: previousTerm, index: previous,
                entries: entries, commit: log.committed))
    }

    /// Requests the member's next entries from the driver. Does nothing if the member is not
    /// active, or if a request for it is already open.
    private mutating func wantEntries(_ member: Int) {
        let progress = tracker.members[member]
        guard progress.recentActive, progress.entriesWanted == nil, !progress.snapshotWanted else {
            return
        }
        let request = EntriesRequest(
            member: progress.id, after: progress.next - 1, termMax: progress.termMax,
            through: log.omitted?.last ?? log.applied, bytesMax: settings.maxMessageBytes)
        tracker.members[member].entriesWanted = request
        entriesWanted.append(request)
    }

    /// Sends the entries that the driver has read. If there are none, requests a snapshot. Returns
    /// false if the request is outdated.
    mutating func provideEntries(_ stored: StoredEntries?, for request: EntriesRequest) -> Bool {
        guard raftState == .leader, let member = tracker.position(of: request.member),
            tracker.members[member].entriesWanted == request
        else { return false }
        tracker.members[member].entriesWanted = nil
        defer { while sendAppend(member, evenIfEmpty: false) {} }
        let progress = tracker.members[member]
        // A response of the member may have changed what it needs since the request.
        guard progress.next - 1 == request.after, progress.termMax == request.termMax else {
            return false
        }
        guard let stored else {
            tracker.members[member].snapshotWanted = true
            snapshotsWanted.append(request.member)
            return true
        }
        if tracker.members[member].goBack(to: stored.entries[0].index), !progress.isPaused {
            let entries = progress.takesEntries ? stored.entries : []
            sendAppend(member, entries, previousTerm: stored.previousTerm)
        }
        return true
    }

    /// Sends the snapshot that the driver has made for `receiver`. Returns false if it is no longer
    /// needed.
    mutating func provideSnapshot(_ snapshot: Snapshot, to receiver: MemberID) -> Bool {
        guard raftState == .leader, let member = tracker.position(of: receiver),
            tracker.members[member].snapshotWanted
        else { return false }
        tracker.members[member].snapshotWanted = false
        let progress = tracker.members[member]
        // The member may have caught up in the meantime, and a snapshot older than its log is
        // useless.
        guard snapshot.metadata.index > progress.match, snapshot.metadata.index > 0 else {
            sendAppend(member, evenIfEmpty: true)
            return false
        }
        tracker.members[member].becomeSnapshot(at: snapshot.metadata.index)
        send(Message(.snapshot, to: receiver, snapshot: snapshot))
        return true
    }

    mutating func broadcastHeartbeat() {
        let context = reads.newestContext
        for progress in tracker.members where progress.id != id {
            // Limit the commit index to the match index: otherwise the member could commit entries
            // of its own log that differ from the leader's.
            send(
                Message(
                    .heartbeat, to: progress.id, commit: min(progress.match, log.committed),
                    context: context))
        }
    }

    // MARK: Committing

    /// Updates the leader's own progress. Called when more of its log became durable.
    mutating func acknowledgeOwnLog() {
        guard raftState == .leader, let own = tracker.position(of: id) else { return }
        if tracker.members[own].update(to: log.durable) && advanceCommit() { broadcastAppend() }
    }

    /// Advances the commit index to what a quorum has, but only to an entry of the current term.
    /// Returns true if it advanced.
    ///
    /// An entry of an earlier term is not safe merely because a quorum has it. A member whose log
    /// ends with another entry of a later term could still be elected, and would overwrite it
    /// (paper 5.4.2, figure 8). Once a quorum has an entry of the current term, no such member can
    /// win, so that entry commits all entries before it.
    mutating func advanceCommit() -> Bool {
        // For a configuration without voters `committedIndex` is the largest possible index.
        let index = min(tracker.committedIndex, log.lastIndex)
        guard index > log.committed, log.term(at: index) == term else { return false }
        log.commit(to: index)
        releasePostponedReads()
        return true
    }

    // MARK: Responses of followers

    /// Records what a follower has stored, commits what a quorum has, and sends the follower more.
    /// Responses may be lost, repeated or reordered, so `match` only ever grows.
    mutating func handleAppendResponse(_ response: Message, _ member: Int) {
        tracker.members[member].responded()
        if response.reject {
            handleRejection(response, member)
            return
        }
        guard response.index <= log.lastIndex else {
            events.append(.droppedInvalidMessage(from: response.from, response.kind))
            // The follower has committed entries that this leader lacks. It can notice that only
            // from the terms of the leader's entries, which an empty probe does not show.
            tracker.members[member].repeatEntries()
            return
        }
        let wasPaused = tracker.members[member].isPaused
        let isNew = tracker.members[member].update(to: response.index)
        let progress = tracker.members[member]
        // An acknowledgement of nothing new matters only as the response to a probe. It shows that
        // the follower is reachable and where its log matches.
        guard isNew || (progress.state == .probe && progress.match == response.index) else {
            return
        }
        switch progress.state {
        case .probe:
            tracker.members[member].becomeReplicate()
        case .snapshot:
            // Replication continues from the leader's log, whether the snapshot or entries brought
            // the member this far.
            if progress.match >= min(progress.pendingSnapshot, log.base.index) {
                tracker.members[member].becomeReplicate()
            }
        case .replicate:
            tracker.members[member].acknowledged(upTo: response.index)
        }
        if advanceCommit() {
            broadcastAppend()
        } else if wasPaused || tracker.members[member].canRaiseCommit(to: log.committed) {
            // The follower may have missed the broadcast of the commit index. Without this append,
            // its clients would wait for the next heartbeat.
            sendAppend(member, evenIfEmpty: true)
        }
        // The acknowledgement may have opened the window for several messages.
        while sendAppend(member, evenIfEmpty: false) {}
        continueTransfer(member)
    }

    /// Moves `next` back after a follower has found that its log does not match there.
    ///
    /// Going back by one entry for each round trip would take too long after a partition. So both
    /// sides use the fact that terms never decrease along a log. For example:
    ///
    ///     index       1  2  3  4  5  6  7
    ///     leader      1  1  3  3  5  5  5
    ///     follower    1  1  2  2  2  4
    ///
    /// The follower rejects an append after (index 7, term 5). Its hint is its last entry with a
    /// term of at most 5, (6, 4). None of its entries up to there has a term above 4, so the leader
    /// skips its own entries of term 5 and tries (4, 3). The follower's next hint is (4, 2), the
    /// leader skips term 3, and (2, 1) matches. Each round trip skips at least one term.
    private mutating func handleRejection(_ response: Message, _ member: Int) {
        var hint = response.rejectHint
        // Older releases of etcd send a hint without a term.
        if response.logTerm > 0 {
            hint = log.lastPosition(atOrBelow: hint, termAtMost: response.logTerm).index
        }
        guard tracker.members[member].decrease(rejected: response.index, hint: hint) else {
            return
        }
        if tracker.members[member].state == .replicate { tracker.members[member].becomeProbe() }
        // The search has reached the end of the memory, so the driver continues it on its disk.
        if response.logTerm > 0, hint < log.base.index, hint > tracker.members[member].match {
            tracker.members[member].termMax = response.logTerm
        }
        sendAppend(member, evenIfEmpty: true)
    }

    mutating func handleHeartbeatResponse(_ response: Message, _ member: Int) {
        tracker.members[member].responded()
        // The member is reachable, so one more append may be sent even if earlier ones were lost.
        tracker.members[member].flowPaused = false
        // In replicate state with everything sent, only this repairs lost appends: the follower
        // rejects or acknowledges the empty append that follows.
        if tracker.members[member].match < log.lastIndex
            || tracker.members[member].state == .probe
        {
            sendAppend(member, evenIfEmpty: true)
        }
        confirmReads(response.context, by: response.from)
    }

    mutating func reportUnreachable(_ receiver: MemberID) {
        guard raftState == .leader, let member = tracker.position(of: receiver) else { return }
        // Messages in flight are probably lost, so probe for the member's last index.
        if tracker.members[member].state == .replicate { tracker.members[member].becomeProbe() }
    }

    mutating func reportSnapshot(_ receiver: MemberID, succeeded: Bool) {
        guard raftState == .leader, let member = tracker.position(of: receiver) else { return }
        guard tracker.members[member].state == .snapshot else {
            // The driver could not create the requested snapshot: allow another request.
            if succeeded { return }
            tracker.members[member].snapshotWanted = false
            return
        }
        if succeeded {
            tracker.members[member].becomeProbe()
            // The acknowledgement is in flight, so wait for it instead of probing at once.
            tracker.members[member].flowPaused = true
        } else {
            tracker.members[member].snapshotFailed()
        }
    }

    // MARK: Follower

    /// Returns whether this message of the leader, or an earlier one in its term, contradicts an
    /// entry that this member has committed.
    ///
    /// Every leader has all committed entries (paper 5.4), unless the disks of its voters were
    /// emptied or reset to older copies. This member may then have the only copy of the entries,
    /// which a snapshot would destroy.
    mutating func conflicts(_ message: Message) -> Bool {
        if conflictingTerm == term { return true }
        let known: LogPosition
        if let metadata = message.snapshot?.metadata, message.kind == .snapshot {
            if refusesSnapshots {
                reportConflict()
                return true
            }
            known = LogPosition(index: metadata.index, term: metadata.term)
        } else if message.kind == .append {
            let last = message.entries.last { $0.index <= log.committed }
            known = LogPosition(
                index: last?.index ?? message.index, term: last?.term ?? message.logTerm)
        } else {
            return false
        }
        guard known.index > 0, known.index <= log.committed, known.term <= term else {
            return false
        }
        // Terms never decrease in a log, which also applies to its compacted part.
        guard log.term(at: known.index).map({ $0 != known.term }) ?? (known.term > log.base.term)
        else { return false }
        reportConflict()
        return true
    }

    mutating func reportConflict() {
        guard raftState == .follower, leader != .none, conflictingTerm != term else { return }
        conflictingTerm = term
        refusesSnapshots = true
        events.append(.conflictingLeader(leader, term: term))
    }

    /// Stores the entries of an append if the log matches the leader's before them. Two logs with
    /// the same term at an index are equal up to that index (paper 5.3), so one comparison
    /// suffices.
    mutating func handleAppend(_ append: Message) {
        guard append.isContiguous else {
            events.append(.droppedInvalidMessage(from: append.from, append.kind))
            return
        }
        // The append is outdated, and the entry that it names may be compacted here. The leader has
        // all committed entries, so the logs match up to the commit index.
        guard append.index >= log.committed else {
            send(Message(.appendResponse, to: append.from, index: log.committed))
            return
        }
        guard log.contains(LogPosition(index: append.index, term: append.logTerm)) else {
            rejectedIndex = append.index
            let hint = log.lastPosition(atOrBelow: append.index, termAtMost: append.logTerm)
            send(
                Message(
                    .appendResponse, to: append.from, logTerm: hint.term, index: append.index,
                    reject: true, rejectHint: hint.index))
            return
        }
        guard log.merge(append.entries) else {
            events.append(.droppedInvalidMessage(from: append.from, append.kind))
            return
        }
        refusesSnapshots = false
        rejectedIndex = 0
        let last = append.index + append.entries.count
        // This append proves the match only up to `last`. Later entries may be those of an earlier
        // leader, and must be neither committed nor acknowledged.
        log.commit(to: min(append.commit, last))
        send(Message(.appendResponse, to: append.from, index: last))
    }

    mutating func handleHeartbeat(_ heartbeat: Message) {
        // An older copy of the log may also have other entries than those that were acknowledged.
        let hasOthers = rejectedIndex > log.committed && rejectedIndex <= heartbeat.commit
        guard heartbeat.commit <= log.lastIndex, !hasOthers else {
            // A leader sends at most the index that this member has acknowledged in this term, and
            // committed entries are never replaced. So this member has lost entries, and its vote
            // could elect a leader without them.
            if !hasLostEntries {
                events.append(.lostEntries(committed: heartbeat.commit, lastIndex: log.lastIndex))
            }
            hasLostEntries = true
            abstains = true
            return
        }
        hasLostEntries = false
        if !abstains || log.term(at: heartbeat.commit) == term { log.commit(to: heartbeat.commit) }
        send(Message(.heartbeatResponse, to: heartbeat.from, context: heartbeat.context))
    }

    mutating func handleSnapshot(_ message: Message) {
        guard let snapshot = message.snapshot, snapshot.metadata.index > 0 else {
            events.append(.droppedInvalidMessage(from: message.from, message.kind))
            return
        }
        let index = restore(snapshot) ? log.lastIndex : log.committed
        send(Message(.appendResponse, to: message.from, index: index))
    }

    /// Replaces the log and the configuration by those of a snapshot, if that is necessary and
    /// safe. Returns false if the log did not change.
    private mutating func restore(_ snapshot: Snapshot) -> Bool {
        let metadata = snapshot.metadata
        guard metadata.index > log.committed else { return false }
        // A snapshot whose configuration lacks this member was meant for another one.
        guard metadata.confState.normalised.allMembers.contains(id) else { return false }
        let position = LogPosition(index: metadata.index, term: metadata.term)
        if log.contains(position) {
            // The log already contains all of it. Replacing the log would drop the entries that
            // follow, which this member may have acknowledged.
            log.commit(to: metadata.index)
            return false
        }
        // No correct leader has other entries than those that are written as committed.
        guard metadata.index > log.writtenCommit else { return false }
        log.restore(snapshot)
        tracker.adopt(metadata.confState.normalised, next: log.lastIndex.next)
        return true
    }
}

extension Message {
    /// True if the entries follow `index` without a gap, as in every correct append.
    fileprivate var isContiguous: Bool {
        var expected = index
        for entry in entries {
            expected = expected.next
            if entry.index != expected { return false }
        }
        return true
    }
}
