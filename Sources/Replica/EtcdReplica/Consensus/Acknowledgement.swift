//  Lets peers detect that a member's WAL was truncated or rolled back, even without a leader.

package import Raft

/// A term and a Raft log index that a member has confirmed to a peer as durable on its disk.
package struct Acknowledgement: Sendable, Hashable {
    package let term: Term
    package let index: LogIndex

    package init(term: Term, index: LogIndex) {
        self.term = term
        self.index = index
    }

    /// Returns `nil` if the message proves nothing about the disk of its sender.
    init?(_ message: Message) {
        switch message.kind {
        case .appendResponse where !message.reject && message.index > 0:
            self.init(term: message.term, index: message.index)
        // A leader has stored its term, but sends entries before it has stored them.
        case .heartbeat: self.init(term: message.term, index: 0)
        default: return nil
        }
    }

    /// Returns whether `log` ends before this acknowledgement, which means that acknowledged data
    /// is lost. A Raft log with a later term is never behind, because the leader of that term may
    /// have truncated it legitimately.
    package func isBeyond(_ log: LogEnd) -> Bool { (log.term, log.index) < (term, index) }
}

/// The highest term and the last index of a member's Raft log.
package struct LogEnd: Sendable, Hashable {
    package let term: Term
    package let index: LogIndex

    package init(term: Term, index: LogIndex) {
        self.term = term
        self.index = index
    }
}
