//  Recognises a member that has formed a part of its cluster a second time (Admission.md, "A second
//  cluster").

import EtcdDataDirectory
import EtcdMembership
import Logging
import Raft

/// Members that call this address because their cluster has a member here, although the cluster of
/// this process has never had them.
///
/// For example, the first member of a cluster that has grown lists only itself. If it loses its
/// data, it forms an empty cluster, and only the calls of the others show that.
struct OriginalCluster: Sendable {
    let callers: [PeerReport]
    /// Whether this member must serve no client. Otherwise the callers may be left over from a
    /// cluster that the operator has given up, and are only reported.
    let excludesService: Bool
    let notice: Notice

    /// Returns `nil` if no such member has responded to the survey.
    init?(_ survey: Survey, of opened: OpenedMember, _ round: Round) {
        let own = opened.cluster
        let settings = round.settings
        // Any other member may merely have missed the addition of the callers.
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

        // Another token is etcd's way to ask for a separate cluster, but `auto` has random ids.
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
        let log = directory.log.hasPrefix(directory.member) ? "" : " and \(directory.log)"
        notice = .otherData(
            against: callers,
            reason: "this member has bootstrapped a second cluster, with \(opened.dataSummary), "
                + "but its address belongs to the cluster of \(names). If its original data is "
                + "lost, give up the writes to the second cluster: stop the member, move "
                + "\(directory.member)\(log) aside, and start it with --initial-cluster-state "
                + "existing --initial-cluster \(list.joined(separator: ","))")
    }
}
