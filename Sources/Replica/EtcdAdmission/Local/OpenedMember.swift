//  What the admission knows of a member whose files are open.

import EtcdAuth
import EtcdBackupPolicy
package import EtcdDataDirectory
import EtcdMVCC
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
    let conditions: ServiceConditions
    private let timeline: Timeline?

    package init(
        _ replica: Replica, summary: WALSummary, handler: RequestHandler,
        peers: any PeerConnectivity, timeline: Timeline?,
        conditions: ServiceConditions = ServiceConditions()
    ) {
        self.replica = replica
        self.summary = summary
        self.handler = handler
        self.peers = peers
        self.timeline = timeline
        var conditions = conditions
        // In other data, root may have deleted the user.
        if !summary.isNew, replica.v3.auth.isEnabled { conditions.memberUser = nil }
        self.conditions = conditions
        if lacksAuthentication { replica.status.updateStanding { $0.wait = .authentication } }
    }

    /// Whether the member must enable authentication before it serves.
    var lacksAuthentication: Bool {
        (conditions.hasRootPassword || conditions.requiresAuth) && !replica.v3.auth.isEnabled
    }

    /// Returns whether the cluster has anything that a client has written, or this member has
    /// served in it.
    func hasServed(_ local: LocalMember) -> Bool {
        replica.v3.reader.currentRevision > 1 || replica.v2State.isInUse
            || replica.v3.auth.isEnabled
            || BackupRecord(in: local.settings.directory, local.fileSystem)?.line
                == replica.backupLineage.line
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
