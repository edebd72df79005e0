//  A member's finding that data which it has stored durably is no longer what it wrote.

/// Damage to the files of this member, for which there is proof.
///
/// A suspicion, a full disk, a missing permission and a write that a power failure has interrupted
/// are no damage.
package struct StorageCorruption: Error, Sendable, Equatable, CustomStringConvertible {
    /// What is damaged, which decides how the member can be repaired.
    package enum Part: String, Sendable {
        /// The applied state: the database or a snapshot file. Votes and entries are intact.
        case database
        /// The write-ahead log. The member may have forgotten votes or acknowledged entries.
        case log
    }

    /// The kind of proof, which decides what else could explain it.
    package enum Evidence: Sendable, Equatable {
        /// A file is missing, cannot be read, or fails its checksum.
        case unreadable
        /// The log is intact, but ends before the last entry that the database has applied.
        case shortLog
        /// The files are intact, but do not fit together. An operator may have put them there.
        case mismatch
        /// The files are intact, but the member has returned under a new id since. Only peers know
        /// that, so each start asks them again.
        case superseded
    }

    package var part: Part
    /// What is wrong and where, without keys or values.
    package var description: String
    package let evidence: Evidence

    package init(_ part: Part, _ description: String, evidence: Evidence = .unreadable) {
        self.part = part
        self.description = description
        self.evidence = evidence
    }
}
