//  The leader's view of the replication progress, and flow control.

/// The last indexes and the sizes of the append messages in flight to one member, oldest first.
///
/// A ring buffer that grows up to its capacity, so that idle members need little memory.
struct Inflights: Sendable {
    private typealias Append = (last: LogIndex, bytes: Int)

    private var ring: [Append] = []
    private var start = 0
    /// Invariant: `count <= capacity` and `count <= ring.count`.
    private(set) var count = 0
    private var bytes = 0
    private let capacity: Int
    fileprivate var bytesMax: Int

    init(capacity: Int, bytesMax: Int) {
        self.capacity = capacity
        self.bytesMax = bytesMax
    }

    var isFull: Bool { count == capacity || bytes >= bytesMax }

    mutating func add(_ last: LogIndex, bytes size: Int) {
        precondition(!isFull, "sent beyond the window")
        if count == ring.count { grow() }
        ring[(start + count) % ring.count] = (last, size)
        bytes += size
        count += 1
    }

    /// Removes the messages whose last index is at most `index`: the member has received them.
    /// Returns their size.
    @discardableResult
    mutating func free(upTo index: LogIndex) -> Int {
        let before = bytes
        while count > 0 && ring[start].last <= index {
            bytes -= ring[start].bytes
            start = (start + 1) % ring.count
            count -= 1
        }
        return before - bytes
    }

    mutating func removeAll() {
        start = 0
        count = 0
        bytes = 0
    }

    private mutating func grow() {
        var larger: [Append] = []
        larger.reserveCapacity(min(capacity, max(4, ring.count * 2)))
        for offset in 0..<count { larger.append(ring[(start + offset) % ring.count]) }
        while larger.count < min(capacity, max(4, ring.count * 2)) { larger.append((0, 0)) }
        ring = larger
        start = 0
    }
}

/// The leader's view of one member. Its state decides how the leader sends entries:
/// - In `probe`, the leader does not know where the logs match. It sends one append, and waits
///   until the member responds to that append or to a heartbeat. An acknowledgement leads to
///   `replicate`.
/// - In `replicate`, it assumes that appends arrive, and advances `next` as it sends them, up to a
///   window of unacknowledged messages. A rejection or a broken connection leads to `probe`.
/// - In `snapshot`, the member needs entries that the driver does not provide. The leader sends no
///   appends until the transfer ends or the member acknowledges enough.
struct Progress: Sendable {
    let id: MemberID
    /// The member has acknowledged all entries up to here as durable.
    private(set) var match: LogIndex
    /// The next entry to send. Invariant: `match < next`.
    private(set) var next: LogIndex
    private(set) var state: MemberProgress.State = .probe
    /// In snapshot state: the index of the snapshot in flight.
    private(set) var pendingSnapshot: LogIndex = 0
    /// The request for this member's next entries that the driver has not responded to yet.
    var entriesWanted: EntriesRequest?
    /// In probe state: the member has no higher term before `next`.
    var termMax = Term(.max)
    /// The entry before `next` at the time of the last append.
    private var previous: LogPosition?
    /// Whether a snapshot for this member has been requested from the driver and not provided yet.
    var snapshotWanted = false
    /// Whether the member has responded since the last quorum check.
    var recentActive = false
    /// The leader's ticks since the last response of the member, or since the start of the term.
    var silentTicks = 0
    /// Whether appends are paused until the next heartbeat response or, in replicate state, until
    /// an acknowledgement frees a slot of the window.
    var flowPaused = false
    /// In probe state: whether the entries from `next` on have been sent. The probe is then
    /// repeated without them, because on a slow link each heartbeat would queue another copy.
    private var hasProbed = false
    var isLearner = false
    /// The highest commit index sent to the member.
    private(set) var sentCommit: LogIndex = 0
    private var inflights: Inflights
    private var acknowledgedBytes = 0

    init(id: MemberID, next: LogIndex, window: Inflights) {
        self.id = id
        match = 0
        self.next = max(next, 1)
        inflights = window
    }

    /// Whether the next append may carry entries. If not, only an empty append may be sent; its
    /// response restarts the replication to a member that has lost messages.
    var takesEntries: Bool { state == .replicate ? !inflights.isFull : !hasProbed }

    /// The term of the entry before `next`, if the last append has shown it. An append without
    /// entries needs it, even when that entry is no longer in memory.
    var previousTerm: Term? { previous?.index == next - 1 ? previous?.term : nil }

    /// True if an append must not be sent now.
    var isPaused: Bool { state == .snapshot || flowPaused }

    /// Resets the progress at the start of a term.
    mutating func reset(next: LogIndex, match: LogIndex) {
        resetState(to: .probe)
        self.match = match
        self.next = max(next, match.next)
        sentCommit = 0
        recentActive = false
        silentTicks = 0
        previous = nil
        entriesWanted = nil
        snapshotWanted = false
    }

    mutating func responded() {
        recentActive = true
        silentTicks = 0
    }

    mutating func becomeProbe() {
        let afterSnapshot = state == .snapshot ? pendingSnapshot.next : 0
        resetState(to: .probe)
        // A received snapshot advances the member to its index, even if the acknowledgement is
        // still in flight.
        next = max(match.next, afterSnapshot)
        sentCommit = min(sentCommit, next - 1)
    }

    mutating func becomeReplicate() {
        resetState(to: .replicate)
        next = match.next
    }

    mutating func becomeSnapshot(at index: LogIndex) {
        resetState(to: .snapshot)
        pendingSnapshot = index
        next = max(match.next, index.next)
        sentCommit = index
        snapshotWanted = false
    }

    /// Records that the snapshot transfer has failed. The leader probes again from the last match
    /// index.
    mutating func snapshotFailed() {
        pendingSnapshot = 0
        resetState(to: .probe)
        next = match.next
        sentCommit = min(sentCommit, match)
        flowPaused = true
        snapshotWanted = false
    }

    /// Records that the member has all entries up to `index`. Returns false if that was known.
    mutating func update(to index: LogIndex) -> Bool {
        guard index > match else { return false }
        match = index
        next = max(next, index.next)
        flowPaused = false
        return true
    }

    /// Handles a rejection of the entries after `rejected`; the next attempt starts after `hint`.
    /// Returns false if nothing needs to be sent now: the rejection is outdated, or it contradicts
    /// an earlier acknowledgement.
    mutating func decrease(rejected: LogIndex, hint: LogIndex) -> Bool {
        if state == .replicate {
            // A rejection at or below `match` was overtaken by a later acknowledgement.
            guard rejected > match else { return false }
            next = match.next
            sentCommit = min(sentCommit, match)
            return true
        }
        // In probe state only one message is in flight, so any other index belongs to an older one.
        guard next - 1 == rejected else { return false }
        let lower = max(min(rejected, hint.next), match.next)
        guard lower < next else {
            // The member would reject the same append again at once, so wait for a heartbeat
            // response.
            flowPaused = true
            return false
        }
        next = lower
        hasProbed = false
        sentCommit = min(sentCommit, next - 1)
        flowPaused = false
        return true
    }

    /// Moves `next` back to `index`, because the logs cannot match at a later one. Returns false if
    /// that contradicts an acknowledgement; `next` then stays.
    mutating func goBack(to index: LogIndex) -> Bool {
        termMax = Term(.max)
        guard index > match else { return false }
        next = index
        return true
    }

    /// Records an append. In probe state, `next` does not advance, so the leader probes at the same
    /// index again if the append is lost.
    mutating func sent(_ entries: [Entry], previousTerm: Term, commit: LogIndex) {
        sentCommit = max(sentCommit, commit)
        previous = LogPosition(index: next - 1, term: previousTerm)
        if state == .replicate, let last = entries.last {
            next = last.index.next
            previous = LogPosition(index: last.index, term: last.term)
            inflights.add(last.index, bytes: entries.reduce(0) { $0 + $1.sizeEstimateBytes })
        } else if !entries.isEmpty {
            hasProbed = true
        }
        flowPaused = !takesEntries
    }

    /// Changes the size of the window. The appends in flight stay, even if they exceed it.
    fileprivate mutating func limitWindow(toBytes bytes: Int) { inflights.bytesMax = bytes }

    /// Lets the next probe carry entries again.
    mutating func repeatEntries() { hasProbed = false }

    /// Frees the window of the appends up to `index`.
    mutating func acknowledged(upTo index: LogIndex) {
        acknowledgedBytes += inflights.free(upTo: index)
        flowPaused = inflights.isFull
    }

    /// True if an empty append would inform the member of a higher commit index. A follower commits
    /// at most up to the entry that the append names, which is `next - 1`.
    func canRaiseCommit(to commit: LogIndex) -> Bool {
        commit > sentCommit && sentCommit < next - 1
    }

    var status: MemberProgress {
        MemberProgress(
            id: id, match: match, next: next, state: state, recentActive: recentActive,
            isLearner: isLearner,
            needsSnapshot: snapshotWanted || state == .snapshot,
            silentTicks: silentTicks, acknowledgedBytes: acknowledgedBytes)
    }

    private mutating func resetState(to state: MemberProgress.State) {
        self.state = state
        flowPaused = false
        hasProbed = false
        termMax = Term(.max)
        pendingSnapshot = 0
        inflights.removeAll()
    }
}

/// The progress of all members of the current configuration.
struct ProgressTracker: Sendable {
    private(set) var configuration: ConfState
    /// Sorted by ID; exactly the members of `configuration`.
    var members: [Progress] = []
    /// The votes received in the current campaign.
    private var votes: [(id: MemberID, granted: Bool)] = []
    /// The empty window with which each member begins.
    private let window: Inflights
    /// The size of the windows of all followers together, and the smallest part of it.
    private let sharedWindow: (bytes: Int, partMin: Int)

    init(
        configuration: ConfState, next: LogIndex, window: Inflights,
        sharedWindow: (bytes: Int, partMin: Int)
    ) {
        self.sharedWindow = sharedWindow
        self.configuration = ConfState()
        self.window = window
        adopt(configuration, next: next)
    }

    func position(of id: MemberID) -> Int? { members.firstIndex { $0.id == id } }
    func contains(_ id: MemberID) -> Bool { position(of: id) != nil }

    /// Adopts a configuration. New members start without known progress but as active, so that a
    /// quorum check right after the change does not count them as failed.
    mutating func adopt(_ configuration: ConfState, next: LogIndex) {
        self.configuration = configuration
        let ids = configuration.allMembers
        members.removeAll { !ids.contains($0.id) }
        for id in ids where position(of: id) == nil {
            var progress = Progress(id: id, next: next, window: window)
            progress.recentActive = true
            members.insert(progress, at: members.firstIndex { $0.id > id } ?? members.endIndex)
        }
        let part = max(sharedWindow.bytes / max(1, members.count - 1), sharedWindow.partMin)
        for position in members.indices {
            members[position].limitWindow(toBytes: min(window.bytesMax, part))
            members[position].isLearner = configuration.learners.contains(members[position].id)
        }
    }

    /// The largest index that a quorum has made durable.
    var committedIndex: LogIndex {
        configuration.committedIndex { [members] id in
            for member in members where member.id == id { return member.match }
            return 0
        }
    }

    /// True if a quorum has been active since the last check; leader `id` counts as active.
    func isQuorumActive(leader id: MemberID) -> Bool {
        configuration.tally { voter in
            voter == id || members.contains { $0.id == voter && $0.recentActive }
        } == .won
    }

    func isQuorum(_ acknowledged: [MemberID]) -> Bool {
        configuration.tally { acknowledged.contains($0) } == .won
    }

    mutating func resetVotes() { votes.removeAll(keepingCapacity: true) }

    /// Records a vote. Only the first one of each member counts.
    mutating func recordVote(of id: MemberID, granted: Bool) {
        if !votes.contains(where: { $0.id == id }) { votes.append((id, granted)) }
    }

    var voteResult: VoteResult {
        configuration.tally { voter in
            for vote in votes where vote.id == voter { return vote.granted }
            return nil
        }
    }
}
