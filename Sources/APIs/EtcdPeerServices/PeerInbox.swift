//  Passes events of the peer transport to the roles.

package import EtcdMembership
package import EtcdReplica
package import EtcdTransport
package import Raft
package import RuntimeCore
import RuntimePosix

/// Posts messages of peers to the consensus role. If its mailbox is full they are dropped, which
/// Raft tolerates.
package struct PeerInbox: PeerTransportDelegate {
    private let mailboxes: RoleMailboxes
    private let removed: @Sendable (String) -> Void

    /// - Parameter removed: called with the reason when a peer says that this member was removed.
    package init(mailboxes: RoleMailboxes, removed: @escaping @Sendable (String) -> Void) {
        self.mailboxes = mailboxes
        self.removed = removed
    }

    package func receive(_ messages: [Message]) { _ = mailboxes.deliver(messages) }

    package func peerUnreachable(_ id: MemberID) {
        _ = mailboxes.consensus.post(.peerUnreachable(id))
    }

    package func peerRefused(_ id: MemberID) { _ = mailboxes.consensus.post(.peerRefused(id)) }

    package func snapshotSent(to id: MemberID, succeeded: Bool) {
        mailboxes.consensus.postReserved(.snapshotSent(id, succeeded: succeeded))
    }

    package func localMemberRemoved(_ reason: String) { removed(reason) }
}

/// What the transport knows of the peers.
package struct TransportConnectivity: PeerConnectivity {
    private let transport: PeerTransport

    package init(transport: PeerTransport) { self.transport = transport }

    package func activeSince(_ id: MemberID) -> Instant? { transport.activeSince(id) }

    package func link(to id: MemberID) -> PeerLink? { transport.link(to: id) }

    package func release(of id: MemberID) -> SemanticVersion? { transport.program(of: id)?.release }

    package func lineage(of id: MemberID) -> LineageID? { transport.program(of: id)?.lineage }

    package func v2Keys(of id: MemberID) -> PeerV2Keys {
        guard let program = transport.program(of: id) else { return .unknown }
        if let copy = program.v2Keys {
            // A disconnected member cannot take part in the comparison of copies.
            if transport.activeSince(id) == nil { return .unknown }
            return .stored(lastChange: copy.lastChange, isCurrent: copy.isCurrent)
        }
        return program.release.map { $0 >= .etcd36 ? .unsupported : .bareRequests } ?? .unknown
    }
}
