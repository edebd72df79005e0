//  What the admission knows of a member whose files are open.

package import EtcdDataDirectory
import EtcdMembership
import EtcdProto
package import EtcdReplica
package import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

/// A member whose files are open, and whose replica exists. Its roles may not run yet.
package struct OpenedMember: Sendable {
    package let replica: Replica
    package let summary: WALSummary
    let handler: RequestHandler
    let peers: any PeerConnectivity
    private let timeline: Timeline?

    package init(
        _ replica: Replica, summary: WALSummary, handler: RequestHandler,
        peers: any PeerConnectivity, timeline: Timeline?
    ) {
        self.replica = replica
        self.summary = summary
        self.handler = handler
        self.peers = peers
        self.timeline = timeline
    }

    var id: MemberID { replica.members.localID }
    var clusterID: UInt64 { replica.members.clusterID }

    /// The newest known membership. While the WAL is being replayed, that is the membership at its
    /// last committed entry.
    var cluster: Cluster {
        replica.status.applied < summary.commit || replica.members.list.isEmpty
            ? summary.cluster : replica.members.snapshot
    }

    var others: [Member] { cluster.members.filter { $0.id != id } }

    /// Whether this member was the only voter, according to its files at startup.
    var startedAlone: Bool { summary.cluster.members.voters.map(\.id) == [id] }

    /// Whether the cluster is known to have been bootstrapped empty, and not restored from a
    /// backup.
    var beganEmpty: Bool { replica.v3.lineageID.origin == Lineage.emptyOrigin }

    /// Returns false if the peer is known to belong to another cluster or lineage.
    func sharesLineage(with peer: PeerReport) -> Bool {
        (peer.clusterID == 0 || peer.clusterID == clusterID)
            && !peer.dataSummary.lineage.differs(from: replica.v3.lineageID)
    }

    /// Returns the URLs among `urls` that are not peer URLs of any member.
    func strangers(among urls: [String]) -> Set<String> {
        Set(urls).subtracting(cluster.members.flatMap(\.peerURLs))
    }

    var dataSummary: DataSummary {
        DataSummary(replica, start: summary, changedAt: timeline?.lastChange?.time ?? 0)
    }
}
