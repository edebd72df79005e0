//  What a change of the membership means for the connections to peers.

package import Raft

/// A change of the set of peers that the transport must connect to.
package enum PeerChange: Sendable {
    case add(Member)
    case update(Member)
    case remove(MemberID)
    /// Connect to exactly these members, apart from the local one. Sent after a received snapshot.
    case replaceAll([Member])
}
