//  What a simulated process knows about its peers.

package import EtcdMembership
package import EtcdReplica
import EtcdStateMachine
package import Raft
package import RuntimeCore

/// What the transport knows about other members.
package final class SimulatedConnectivity: PeerConnectivity {
    private let since: Locked<[MemberID: Instant]>
    /// What each peer has reported, with the number of its startup.
    private let reported = Locked<[MemberID: (start: Int, keys: PeerV2Keys)]>([:])
    private let lineages = Locked<[MemberID: LineageID]>([:])
    private let releases = Locked<[MemberID: SemanticVersion]>([:])

    package init(since: [MemberID: Instant] = [:]) { self.since = Locked(since) }

    package func set(_ id: MemberID, _ instant: Instant?) { since.withLock { $0[id] = instant } }
    package func activeSince(_ id: MemberID) -> Instant? { since.withLock { $0[id] } }
    package func link(to id: MemberID) -> PeerLink? { nil }
    package func v2Keys(of id: MemberID) -> PeerV2Keys {
        reported.withLock { $0[id]?.keys ?? .unknown }
    }

    package func release(of id: MemberID) -> SemanticVersion? { releases.withLock { $0[id] } }
    package func set(release: String, of id: MemberID) {
        releases.withLock { $0[id] = SemanticVersion(release) }
    }

    package func lineage(of id: MemberID) -> LineageID? { lineages.withLock { $0[id] } }
    package func set(_ lineage: LineageID?, of id: MemberID) {
        lineages.withLock { $0[id] = lineage }
    }

    /// Forgets the copy that an ended process has reported, as `TransportConnectivity` does when
    /// its connections have closed.
    func disconnect(_ id: MemberID) {
        reported.withLock { if case .stored? = $0[id]?.keys { $0[id] = nil } }
    }

    /// Records what `peer` reports when a connection to its process begins, and in the response to
    /// a request for its version.
    func note(_ peer: SimulatedMember, isResponse: Bool = false) {
        guard let start = peer.process?.incarnation else { return }
        set(
            peer.release.program == .etcdSwift ? peer.process?.replica.v3.lineageID : nil,
            of: peer.id)
        reported.withLock { reported in
            if isResponse || reported[peer.id]?.start != start {
                reported[peer.id] = (start, peer.reportedV2Keys)
            }
        }
    }
}
