//  The writes that the consensus role has requested, and what it sends once they are durable.

import DequeModule
import Raft
import RuntimeCore

/// The `Ready`s that wait for the WAL role, with the messages that may be sent only after the write
/// is durable (Ordering.md, *durable before sent*).
struct PendingWrites {
    /// Ordered by number; completed from the front.
    private(set) var outstanding: Deque<OutstandingReady> = []
    /// The index of the last entry that was sent to the WAL role since startup.
    private(set) var lastIndex = LogIndex(0)
    /// The last hard state that was sent to the WAL role.
    private var lastHardState = HardState.initial

    /// Sends the WAL role those parts of `ready` that must be written to disk.
    ///
    /// A `Ready` with nothing to make durable is complete when all earlier ones are. A new commit
    /// index alone is written at once, but without an fsync. It is written because a disaster
    /// recovery that keeps only committed entries relies on it.
    mutating func persist(
        _ ready: Ready, of node: inout RawNode, _ now: Instant, _ outputs: inout [ConsensusOutput]
    ) {
        if let next = ready.hardState { lastHardState.advance(to: next) }
        if let last = ready.entries.last { lastIndex = last.index }
        let mustWait = !ready.entries.isEmpty || ready.snapshot != nil || ready.mustSync
        if mustWait || ready.hardState != nil {
            outputs.append(
                .append(
                    WALRequest(
                        number: mustWait ? ready.number : 0, snapshot: ready.snapshot,
                        entries: ready.entries, hardState: ready.hardState,
                        mustSync: ready.mustSync)))
        }
        if mustWait || outstanding.last?.isWritten == false {
            outstanding.append(OutstandingReady(ready, isWritten: !mustWait, now: now))
        } else if outstanding.isEmpty {
            node.persisted(ready.number)
            if !ready.messagesAfterPersist.isEmpty {
                outputs.append(.send(ready.messagesAfterPersist))
            }
        } else {
            outstanding[outstanding.count - 1].join(ready)
        }
    }

    /// Completes the `Ready`s up to `number`, and the following ones that need no write: informs
    /// the Raft core, and sends the messages that have waited for the disk.
    mutating func persisted(
        _ number: UInt64, of node: inout RawNode, _ outputs: inout [ConsensusOutput]
    ) {
        precondition(
            outstanding.contains { $0.number == number && !$0.isWritten },
            "The log must report only writes that were requested, and each of them once.")
        var last = number
        var messages: [Message] = []
        while let first = outstanding.first, first.number <= number || first.isWritten {
            outstanding.removeFirst()
            last = first.number
            if let snapshot = first.snapshot { outputs.append(.restore(snapshot)) }
            if messages.isEmpty {
                messages = first.messages
            } else {
                messages += first.messages
            }
        }
        // One call for all, since the backlog may be long after the disk was full.
        node.persisted(last)
        if !messages.isEmpty { outputs.append(.send(messages)) }
    }
}

/// A `Ready` that is not durable yet.
struct OutstandingReady {
    private(set) var number: UInt64
    private(set) var messages: [Message]
    let snapshot: Snapshot?
    /// Whether this `Ready` needs no write of its own, and only waits for earlier ones.
    let isWritten: Bool
    /// The first and the last of its own entries; `nil` if it has none.
    let firstIndex: LogIndex?
    let lastIndex: LogIndex?
    /// When it was passed to the WAL role.
    let since: Instant

    init(_ ready: Ready, isWritten: Bool, now: Instant) {
        firstIndex = ready.entries.first?.index
        lastIndex = ready.entries.last?.index
        since = now
        number = ready.number
        messages = ready.messagesAfterPersist
        snapshot = ready.snapshot
        self.isWritten = isWritten
    }

    /// Merges `next` into this `Ready`; neither of them needs a write. A new message replaces the
    /// previous message to the same member if that one has become unnecessary (see `supersedes`).
    /// Otherwise the queue would grow with every heartbeat while the disk is full.
    mutating func join(_ next: Ready) {
        number = next.number
        for message in next.messagesAfterPersist {
            if let last = messages.lastIndex(where: { $0.to == message.to }),
                message.supersedes(messages[last])
            {
                messages[last] = message
            } else {
                messages.append(message)
            }
        }
    }
}

extension Message {
    /// Returns whether this message makes `earlier`, the previous message to the same member,
    /// unnecessary: both are equal, or this one acknowledges at least as many entries in the same
    /// term.
    fileprivate func supersedes(_ earlier: Message) -> Bool {
        if self == earlier { return true }
        return kind == .appendResponse && earlier.kind == .appendResponse && term == earlier.term
            && !reject && !earlier.reject && index >= earlier.index
    }
}

extension HardState {
    /// Replaces this state by `next`. Crashes the process if the term would decrease or the vote
    /// would change within a term, because either would break Raft's safety.
    mutating func advance(to next: HardState) {
        precondition(next.term >= term, "The term must not decrease.")
        precondition(
            next.term > term || vote == .none || next.vote == vote,
            "A member must not change its vote within a term.")
        self = next
    }
}
