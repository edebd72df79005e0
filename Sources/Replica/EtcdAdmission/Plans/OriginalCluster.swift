//  Detects that a member has lost its data and bootstrapped a second cluster (Admission.md, "A
//  second cluster").

import EtcdDataDirectory
import EtcdMembership
import Logging
import Raft

/// Another cluster that has a member at this process's address, as shown by the members that
/// connect to it. The cluster of this process has never had these members.
///
/// For example, a cluster has grown from one member, whose `--initial-cluster` still lists only
/// itself. If that member loses its data, it bootstraps an empty cluster. Only the connections of
/// its former peers reveal the mistake.
struct OriginalCluster: Sendable {
    let callers: [PeerReport]
    /// Whether this member must serve no client. If false, the members that connect may be left
    /// over from a cluster that the operator has given up, and are only reported.
    let excludesService: Bool
    let notice: Notice

    /// Returns `nil` if no member of such a cluster has responded to the survey.
    init?(_ survey: Survey, of opened: OpenedMember, _ round: Round) {
        let own = opened.cluster
        let settings = round.settings
        // Only a sole voter knows all its members. Any other member may just have missed that the
        // callers were added.
        let knowsAllMembers =
            opened.startedAlone && own.members.voters.count == 1
            && round.record.abstention != .lostEntries
        let callers = survey.reports.filter { peer in
            guard let caller = peer.members.first(where: { $0.peerURLs.contains(peer.url) })
            else { return false }
            return own.member(caller.id) == nil && !own.isRemoved(caller.id)
                && peer.members.contains { $0.hasAny(of: settings.peerURLs) && $0.isStarted }
                && (knowsAllMembers || !opened.sharesLineage(with: peer))
        }
        guard let theirs = callers.first?.cluster, !own.members.isEmpty else { return nil }
        self.callers = callers

        // In etcd, a different token asks for a separate cluster, and gives a different cluster ID.
        // With `auto` the ID is random, so compare the member's name instead.
        let isSameCluster =
            theirs.clusterID == opened.clusterID
            || settings.clusterState == .auto && opened.beganEmpty
                && theirs.members.contains { $0.name == settings.name }
        let urls = theirs.members.flatMap(\.peerURLs)
        let running = theirs.members.voters.count { callers[$0] != nil }
        let areEnough =
            running >= theirs.members.quorum
            || opened.beganEmpty && 2 * running == theirs.members.voters.count
        excludesService =
            isSameCluster && areEnough && own.members.voters.allSatisfy { $0.hasAny(of: urls) }

        let list = theirs.members.flatMap { member in member.peerURLs.map { "\(member.name)=\($0)" }
        }
        let directory = settings.directory
        let names = callers.map(\.title).joined(separator: ", ")
        notice = .otherData(
            against: callers,
            reason: "this member has bootstrapped a second cluster, with \(opened.dataSummary), "
                + "but its address belongs to the cluster of \(names). Check that its volume is "
                + "mounted. If its original data is lost, give up the writes to the second "
                + "cluster: stop the member, move "
                + "\(directory.memberAndWAL) aside, and start it with --initial-cluster-state "
                + "existing --initial-cluster \(list.joined(separator: ","))")
    }
}
