//  How peers prove that a log was shortened or rolled back, also while no leader runs.

package import Raft
package import RuntimeCore

/// A term, and an index in it, that a member has shown another one to be durable.
package struct Acknowledgement: Sendable, Hashable {
    package let term: Term
    package let index: LogIndex

    package init(term: Term, index: LogIndex) { (self.term, self.index) = (term, index) }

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

    /// Returns the proof if `log` has lost what was acknowledged. The leader of a later term may
    /// have shortened it rightly. A log of term 1 is new or restored, and has checks of its own.
    package func damage(in log: LogEnd) -> StorageDamage? {
        guard log.term > 1, (log.term, log.index) < (term, index) else { return nil }
        return StorageDamage(
            .log,
            "this member no longer has log entries that it acknowledged: a peer knows that it "
                + "had term \(term)\(index > 0 ? " and entry \(index)" : ""), but its log ends "
                + "in term \(log.term) at entry \(log.index). Its disk has lost what was "
                + "written, or its data directory was replaced by an older copy",
            evidence: .peers(term: term.rawValue, index: index.rawValue))
    }
}

extension StorageDamage {
    /// The finding of a member to which the leader of `term` reports a commit index beyond its log.
    init(lost committed: LogIndex, in term: Term, logEnd last: LogIndex) {
        self.init(
            .log,
            """
            this member no longer has log entries that it acknowledged: the leader knows that it \
            had entry \(committed), which is committed, but its log ends at entry \(last). Its \
            disk has lost what was written, or its data directory was replaced by an older copy \
            or emptied. It cannot continue, because its votes could lose committed entries of the \
            whole cluster, and must return under a new id
            """, evidence: .peers(term: term.rawValue, index: committed.rawValue))
    }
}

/// The highest term and the last index of a log.
package struct LogEnd: Sendable, Hashable {
    package let term: Term
    package let index: LogIndex

    package init(term: Term, index: LogIndex) { (self.term, self.index) = (term, index) }
}
