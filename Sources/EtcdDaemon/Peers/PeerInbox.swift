//  Passes events of the peer transport to the roles.

import EtcdServer
import EtcdTransport
import Raft
import RuntimeCore
import RuntimePosix

/// Posts messages of peers to the consensus role. If its mailbox is full they are dropped, which
/// Raft tolerates.
struct PeerInbox: PeerTransportDelegate {
    let mailboxes: RoleMailboxes
    let removed: @Sendable (String) -> Void

    func receive(_ messages: [Message]) { _ = mailboxes.consensus.post(.messages(messages)) }

    func peerUnreachable(_ id: MemberID) { _ = mailboxes.consensus.post(.peerUnreachable(id)) }

    func snapshotSent(to id: MemberID, succeeded: Bool) {
        mailboxes.consensus.postReserved(.snapshotSent(id, succeeded: succeeded))
    }

    func localMemberRemoved(_ reason: String) { removed(reason) }
}

/// What the transport knows of the peers.
struct TransportConnectivity: PeerConnectivity {
    let transport: PeerTransport

    func activeSince(_ id: MemberID) -> Instant? { transport.activeSince(id) }

    func release(of id: MemberID) -> SemanticVersion? { transport.program(of: id)?.release }

    func v2Keys(of id: MemberID) -> PeerV2Keys {
        guard let program = transport.program(of: id) else { return .unknown }
        if let copy = program.v2Keys {
            // A disconnected member cannot take part in the comparison of copies.
            if transport.activeSince(id) == nil { return .unknown }
            return .stored(lastChange: copy.lastChange, isCurrent: copy.isCurrent)
        }
        return program.release.map { $0 >= .etcd36 ? .unsupported : .bareRequests } ?? .unknown
    }
}
