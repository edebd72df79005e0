//  Changes of the membership, for both APIs.

package import EtcdMembership
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
package import Raft
import RuntimeCore

/// Checks and proposes membership changes. The reply is `.members`.
package final class ClusterRequests: Sendable {
    private let replica: Replica
    private let proposer: Proposer
    private let versions: VersionRequests
    private let peers: any PeerConnectivity

    init(
        _ replica: Replica, proposer: Proposer, versions: VersionRequests,
        peers: any PeerConnectivity
    ) {
        self.replica = replica
        self.proposer = proposer
        self.versions = versions
        self.peers = peers
    }

    private var members: MemberDirectory { replica.members }

    /// Proposes a new member.
    package func addMember(_ member: Member, address: ReplyAddress)
        -> Result<RequestID, ServerError>
    {
        if let rejection = reconfigurationError(adding: member) { return .failure(rejection) }
        // etcd before 3.6 allows one learner, whatever limit the entry names.
        let hasFixedLimit = peers.etcdPeers(in: members).contains { $0.release < .etcd36 }
        let context = ConfChangeContext.additionJSON(
            of: member, maxLearners: hasFixedLimit ? 1 : replica.configuration.maxLearners)
        return proposer.proposeConfChange(
            member.isLearner ? .addLearnerNode : .addNode, of: member.id,
            context: Bytes(context), address: address)
    }

    /// Proposes a new member, whose ID is derived from its peer URLs and the current time.
    package func addMember(peerURLs: [String], isLearner: Bool, address: ReplyAddress)
        -> Result<(member: Member, id: RequestID), ServerError>
    {
        // etcd 3.3 has no learners: it adds a voter instead, and exits at an entry that adds a
        // learner.
        let member = Member(
            name: "", peerURLs: peerURLs, token: "", addedAt: replica.clock.now().wall,
            isLearner: isLearner && versions.oldestRelease >= .etcd34)
        return addMember(member, address: address).map { (member, $0) }
    }

    package func removeMember(_ member: MemberID, address: ReplyAddress)
        -> Result<RequestID, ServerError>
    {
        if let rejection = reconfigurationError(removing: member) { return .failure(rejection) }
        return proposer.proposeConfChange(.removeNode, of: member, address: address)
    }

    package func updateMember(_ member: MemberID, peerURLs: [String], address: ReplyAddress)
        -> Result<RequestID, ServerError>
    {
        // Older releases of etcd overwrite the role of the member with the one in the entry.
        let isLearner = members.member(member)?.isLearner == true
        let context = Bytes(Member(id: member, peerURLs: peerURLs, isLearner: isLearner).json())
        return proposer.proposeConfChange(
            .updateNode, of: member, context: context, address: address)
    }

    /// Promotes a learner to a voter if it has nearly all of the leader's Raft log. Fails with
    /// `.notLeader` on other members, because only the leader knows the learner's progress.
    package func promoteMember(_ member: MemberID, address: ReplyAddress)
        -> Result<RequestID, ServerError>
    {
        guard replica.status.raftState == .leader else { return .failure(.notLeader) }
        if members.isRemoved(member) { return .failure(.memberIDRemoved(member.rawValue)) }
        guard let current = members.member(member) else {
            return .failure(.memberNotFound(member.rawValue))
        }
        guard current.isLearner else { return .failure(.memberNotLearner) }
        let id = proposer.makeID()
        let change = ConfChange(
            id: id.rawValue, kind: .addNode, node: member,
            context: Bytes(ConfChangeContext.promotionJSON(of: member)))
        let rejection = promotionError()
        return proposer.submit(id, address: address) { expires in
            .promote(
                member, Proposal(id: id.rawValue, payload: .confChange(change), expires: expires),
                otherwise: rejection)
        }
    }

    /// The peer URLs of the leader; `nil` if there is none, or if it is this member.
    package var leaderURLs: [String]? {
        let leader = replica.status.leader
        guard leader != .none, leader != members.localID else { return nil }
        return members.member(leader)?.peerURLs
    }

    /// Whether another voter is reachable.
    var reachesVoter: Bool {
        voters.contains { $0.id != members.localID && peers.activeSince($0.id) != nil }
    }

    // MARK: --strict-reconfig-check

    private var voters: [Member] { members.list.filter { !$0.isLearner } }

    /// Returns an error if the cluster could lose its quorum with one more voter. A learner is
    /// checked as well, because it must be able to become a voter.
    private func reconfigurationError(adding member: Member) -> ServerError? {
        guard replica.configuration.strictReconfigCheck else { return nil }
        let voters = voters
        let started = voters.filter(\.isStarted).count
        // As in etcd, a single started member may always add a voter.
        let isReady = (voters.count == 1 && started == 1) || started >= (voters.count + 1) / 2 + 1
        if !isReady, !member.isLearner { return .notEnoughStartedMembers }
        // The new member counts as unreachable. A single member may always add another.
        if voters.count == 1 { return nil }
        let connected = voters.count(where: isConnected)
        return connected < (voters.count + 1) / 2 + 1 ? .unhealthyCluster : nil
    }

    private func reconfigurationError(removing id: MemberID) -> ServerError? {
        guard replica.configuration.strictReconfigCheck else { return nil }
        let voters = voters
        guard voters.contains(where: { $0.id == id }) else { return nil }
        let remaining = voters.filter { $0.id != id }
        let started = remaining.filter(\.isStarted).count
        if started < remaining.count / 2 + 1 { return .notEnoughStartedMembers }
        // A member that is unreachable may always be removed.
        if id != members.localID, peers.activeSince(id) == nil { return nil }
        let active = voters.filter(isConnected).count
        return active - 1 < remaining.count / 2 + 1 ? .unhealthyCluster : nil
    }

    /// Returns an error if the voters that have started would not be a quorum after a promotion.
    /// The learner itself counts as started.
    private func promotionError() -> ServerError? {
        guard replica.configuration.strictReconfigCheck else { return nil }
        let voters = voters
        let started = voters.filter(\.isStarted).count + 1
        return started < (voters.count + 1) / 2 + 1 ? .notEnoughStartedMembers : nil
    }

    /// Whether the member has been reachable for the health interval (5 s), as etcd requires.
    private func isConnected(to member: Member) -> Bool {
        if member.id == members.localID { return true }
        guard let since = peers.activeSince(member.id) else { return false }
        return replica.clock.monotonic().nanoseconds(since: since) >= 5_000_000_000
    }
}

extension ClusterMember {
    package init(_ member: Member) {
        self.init()
        id = member.id.rawValue
        name = member.name
        peerURLs = member.peerURLs
        clientURLs = member.clientURLs
        isLearner = member.isLearner
    }
}
