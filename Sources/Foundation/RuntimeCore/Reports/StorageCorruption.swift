//  The report that data which a member has stored durably is no longer what it wrote.

/// Proven corruption in the data directory or the WAL of this member.
///
/// A mere suspicion, a full disk, a missing permission and a write that a power failure has
/// interrupted do not count as corruption.
package struct StorageCorruption: Error, Sendable, Equatable, CustomStringConvertible {
    /// What is corrupted, which decides how the member can be repaired.
    package enum Part: String, Sendable {
        /// The applied state: the database or a snapshot file. Votes and entries are intact.
        case database
        /// The WAL. The member may have lost votes or entries that it had acknowledged.
        case log
    }

    /// The kind of evidence, which decides what other explanations are possible.
    package enum Evidence: Sendable, Equatable {
        /// A file is missing, cannot be read, or fails its checksum.
        case unreadable
        /// The WAL is intact, but ends before the last entry that the database has applied.
        case shortLog
        /// The files are intact, but do not fit together. An operator may have put them there.
        case mismatch
        /// The files are intact, but outdated: the member has since rejoined under a new ID. Only
        /// peers know that, so each startup asks them again.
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
