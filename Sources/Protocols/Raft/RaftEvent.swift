//  Events of the Raft core, which the driver turns into log messages.

/// Something that has happened in the Raft core. `Ready.events` lists the events in their order.
package enum RaftEvent: Sendable, Hashable {
    case becameFollower(term: Term)
    case becamePreCandidate(term: Term)
    case becameCandidate(term: Term)
    case becameLeader(term: Term)
    case leaderElected(MemberID, term: Term)
    case leaderLost(MemberID, term: Term)
    /// The election timeout expired, or a campaign was requested.
    case startedElection(term: Term)
    /// The leader has refused a connection of this follower.
    case leaderSuspected(MemberID, term: Term)
    /// This member campaigns in `term` although the election timeout has not expired. If it wins,
    /// the old leader may be alive, and consider itself the leader for another election timeout.
    case startedEarlyElection(term: Term)
    /// This leader received no responses from a quorum for an election timeout.
    case quorumLost(term: Term)
    case startedTransfer(to: MemberID)
    case abortedTransfer(to: MemberID)
    /// A committed membership change was ignored, because it would give an invalid configuration.
    case ignoredConfChange(ConfChangeError)
    /// A message was dropped, because no correct member would send it.
    case droppedInvalidMessage(from: MemberID, Message.Kind)
    /// The leader reports entries as committed that this member acknowledged but no longer has: its
    /// disk lost data or was replaced by an older copy. The member abstains from here on, and can
    /// catch up in a later term.
    case lostEntries(committed: LogIndex, lastIndex: LogIndex)
    /// The log of the leader contradicts entries that this member has committed, so the two belong
    /// to different lineages. The core accepts nothing from the leader of this term.
    case conflictingLeader(MemberID, term: Term)
}
