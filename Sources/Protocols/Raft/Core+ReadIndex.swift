//  ReadIndex: linearizable reads without a log entry (thesis 6.4). The leader records its commit
//  index, confirms its leadership by one heartbeat round and returns the recorded index.

import RuntimeCore

/// A read that waits for a heartbeat round.
struct PendingRead: Sendable {
    let context: Bytes
    /// The requesting member: this one, or the follower that forwarded the request.
    let from: MemberID
    let index: LogIndex
    var acknowledged: [MemberID]
    /// The context of the heartbeats that confirm this read.
    fileprivate(set) var round = Bytes.empty
}

/// The pending reads of a leader, oldest first.
///
/// The leader numbers the heartbeat rounds of its term itself. It cannot use the context of a
/// request for that, because requests are retried: late responses to the first round of a request
/// would confirm its retry, and with it all reads that have arrived in between.
struct ReadIndexQueue: Sendable {
    /// The most reads that may be pending. Further requests are dropped, and their senders retry as
    /// after a lost message. One heartbeat round confirms all pending reads, so only an isolated
    /// leader reaches this limit.
    static let waitingMax = 4_096

    /// Requests that arrived before an entry of this term was committed.
    var postponed: [Message] = []
    private(set) var waiting: [PendingRead] = []
    private var rounds: UInt64 = 0

    /// The context that heartbeats carry: the round of the newest read, because confirming it
    /// confirms all earlier ones.
    var newestContext: Bytes { waiting.last?.round ?? .empty }

    /// Begins a round for the read. Returns false if the queue is full.
    mutating func add(_ read: PendingRead) -> Bool {
        guard waiting.count < Self.waitingMax else { return false }
        rounds += 1
        waiting.append(read)
        waiting[waiting.count - 1].round = Bytes(String(rounds))
        return true
    }

    /// Records a heartbeat response with `context`. Returns the position of that round's read in
    /// the queue and the members that have acknowledged it.
    mutating func acknowledge(
        _ context: Bytes, by id: MemberID
    ) -> (place: Int, acknowledged: [MemberID])? {
        guard let place = waiting.firstIndex(where: { $0.round == context }) else { return nil }
        if !waiting[place].acknowledged.contains(id) { waiting[place].acknowledged.append(id) }
        return (place, waiting[place].acknowledged)
    }

    /// Removes and returns the reads up to and including `place`.
    mutating func take(through place: Int) -> [PendingRead] {
        let taken = Array(waiting[...place])
        waiting.removeFirst(place + 1)
        return taken
    }
}

extension Core {
    /// Handles a ReadIndex request. Dropped without a leader; the caller retries.
    mutating func requestRead(_ request: Message) {
        guard request.entries.count == 1 else { return }
        guard raftState == .leader else {
            if raftState == .follower && leader != .none { forward(request) }
            return
        }
        // A new leader may not know the latest commit index until it has committed an entry of its
        // term. This applies to a single voter, too: the commit index is written without an fsync,
        // so after a crash it may be lower than the index of reads served before.
        guard hasCommittedInTerm else {
            if reads.postponed.count < ReadIndexQueue.waitingMax {
                reads.postponed.append(request)
            }
            return
        }
        startRead(request)
    }

    /// Starts the reads that have waited for the first commit of this term.
    mutating func releasePostponedReads() {
        guard !reads.postponed.isEmpty, hasCommittedInTerm else { return }
        let postponed = reads.postponed
        reads.postponed = []
        for request in postponed { startRead(request) }
    }

    /// Counts a heartbeat response, and releases the reads that a quorum has confirmed.
    ///
    /// The heartbeats of a round were sent after its read had arrived. If a quorum responds to them
    /// in this term, no newer leader had been elected when the read arrived. So the recorded commit
    /// index includes every write that was acknowledged before the read. The same holds for all
    /// older reads. No clock is involved.
    mutating func confirmReads(_ context: Bytes, by id: MemberID) {
        guard !context.isEmpty,
            let (place, acknowledged) = reads.acknowledge(context, by: id),
            tracker.isQuorum(acknowledged)
        else { return }
        for read in reads.take(through: place) {
            respondToRead(read.context, from: read.from, index: read.index)
        }
    }

    /// Records the commit index for a read, and begins a round of heartbeats to confirm it.
    private mutating func startRead(_ request: Message) {
        let context = request.entries[0].data
        // A single voter needs no confirmation: no other member can lead.
        if isOnlyVoter {
            respondToRead(context, from: request.from, index: log.committed)
            return
        }
        let read = PendingRead(
            context: context, from: request.from, index: log.committed, acknowledged: [id])
        if reads.add(read) { broadcastHeartbeat() }
    }

    private mutating func respondToRead(_ context: Bytes, from reader: MemberID, index: LogIndex) {
        if reader == id || reader == .none {
            readStates.append(ReadState(index: index, context: context))
        } else {
            send(
                Message(
                    .readIndexResponse, to: reader, index: index,
                    entries: [Entry(term: 0, index: 0, data: context)]))
        }
    }

    var isOnlyVoter: Bool {
        tracker.configuration.voters == [id] && !tracker.configuration.isJoint
    }

    private var hasCommittedInTerm: Bool { log.term(at: log.committed) == term }
}
