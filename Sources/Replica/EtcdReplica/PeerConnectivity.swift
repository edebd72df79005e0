//  What the replica knows of its connections to other members.

package import EtcdMembership
package import Raft
package import RuntimeCore

/// What a peer has reported about its v2 keys.
package enum PeerV2Keys: Sendable, Hashable {
    /// The peer has not reported its version yet.
    case unknown
    /// The peer runs etcd before 3.6. It stores v2 keys, but ignores entries of type `V2KeysEntry`.
    case bareRequests
    /// The peer runs etcd 3.6 or later, which stores no v2 keys.
    case unsupported
    /// The peer runs etcd-swift, and has reported its `V2State.lastChange` and `V2State.isCurrent`.
    case stored(lastChange: LogIndex, isCurrent: Bool)
}

/// The state of the connections to other members, provided by the peer transport.
package protocol PeerConnectivity: Sendable {
    /// Since when the peer has been reachable without interruption; `nil` while it is not.
    func activeSince(_ id: MemberID) -> Instant?
    /// Returns in which directions this member and the peer have open connections; `nil` if that is
    /// not known.
    func link(to id: MemberID) -> PeerLink?
    /// What the peer has last reported about its v2 keys, even if it is disconnected.
    func v2Keys(of id: MemberID) -> PeerV2Keys
    /// The release that the peer has last reported, if any.
    func release(of id: MemberID) -> SemanticVersion?
    /// The lineage that the peer has last reported; `nil` if it has reported none, as with etcd.
    func lineage(of id: MemberID) -> LineageID?
}

extension PeerConnectivity {
    /// Returns the peers that ran etcd when they were last connected, with their releases.
    package func etcdPeers(in members: MemberDirectory) -> [(
        member: Member, release: SemanticVersion
    )] {
        members.list.compactMap { member in
            lineage(of: member.id) == nil ? release(of: member.id).map { (member, $0) } : nil
        }
    }
}
