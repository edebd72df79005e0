//  What a change of the membership means for the connections to peers.

package import Raft

/// For the transport: changes of the members to connect to.
package enum PeerChange: Sendable {
    case add(Member)
    case update(Member)
    case remove(MemberID)
    /// After a received snapshot: exactly these, apart from the local member.
    case replaceAll([Member])
}
