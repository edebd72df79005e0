//  Keeps a member that was restored from a backup out of the cluster in which it has run before.

import EtcdAdmission
import EtcdMembership
package import EtcdService
package import EtcdTransport
package import Logging
import NIOCore
import Raft

/// Asks the peers, at the first start after a restore, whether they know this member.
///
/// A restore with the old settings creates the old ids and an empty log. The old cluster would send
/// its log, whose entries the database contains already, and count on votes that the member has
/// forgotten. Only such a cluster can have client URLs of the member, because a restore drops them.
package struct RestoreCheck: Sendable {
    private static let timeout = TimeAmount.seconds(1)
    private static let pause = Duration.milliseconds(500)

    private let localID: MemberID
    private let clusterID: UInt64
    private let peers: [Member]
    private let queries: ClusterQueries

    /// `nil` unless the member starts from a restore.
    package init?(_ member: RestoredMember, queries: ClusterQueries) {
        guard member.startsFromBackup else { return nil }
        (localID, clusterID) = (member.localID, member.clusterID)
        peers = member.committed.members.filter { $0.id != member.localID }
        self.queries = queries
    }

    /// Returns when the member may take part in its cluster. Waits instead of failing, so that the
    /// members can be restored and started in any order. The peer port must be open.
    package func wait(systemd: ServiceManager, logger: Logger) async throws {
        var reported: Set<String> = []
        while let (level, reason) = await obstacle() {
            if reported.insert(reason).inserted {
                let text = "waiting for the other members to be restored"
                logger.log(level: level, "\(text)", metadata: ["reason": "\(reason)"])
                systemd.status(text)
            }
            try await Task.sleep(for: Self.pause)
        }
    }

    private func obstacle() async -> (level: Logger.Level, reason: String)? {
        var (responding, isServing) = (1, false)
        for peer in peers {
            guard let found = await queries.members(from: peer.peerURLs, timeout: Self.timeout)
            else { continue }
            responding += 1
            // The transport rejects and reports the members of other clusters.
            guard found.clusterID == clusterID else { continue }
            let published = found.members.filter { !$0.clientURLs.isEmpty }
            if published.contains(where: { $0.id == localID }) { return (.warning, advice(peer)) }
            if !published.isEmpty { isServing = true }
        }
        // A cluster that serves may have replaced the peers that do not respond.
        if isServing || responding > (peers.count + 1) / 2 { return nil }
        return (.info, "no majority of the members responds")
    }

    private func advice(_ peer: Member) -> String {
        "this member was restored from a backup, but \(peer.title) runs the cluster from before "
            + "that restore. To return to the backup, restore the same file on all members. To "
            + "keep the data of the cluster, move this data directory and any --wal-dir aside, and "
            + "start with --join and --replace with this member's name"
    }
}
