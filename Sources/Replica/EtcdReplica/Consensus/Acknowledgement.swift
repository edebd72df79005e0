//  How peers prove that a log was shortened or rolled back, also while no leader runs.

package import Raft

/// A term, and an index in it, that a member has shown another one to be durable.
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

    /// Returns whether `log` has lost what was acknowledged. The leader of a later term may have
    /// shortened it rightly.
    package func isBeyond(_ log: LogEnd) -> Bool { (log.term, log.index) < (term, index) }
}

/// The highest term and the last index of a log.
package struct LogEnd: Sendable, Hashable {
    package let term: Term
    package let index: LogIndex

    package init(term: Term, index: LogIndex) {
        self.term = term
        self.index = index
    }
}
