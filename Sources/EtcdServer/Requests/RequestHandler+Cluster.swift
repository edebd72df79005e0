//  The v3 cluster requests, based on the membership changes that both APIs share.

package import EtcdMembership
package import EtcdProto
package import Raft
import RuntimeCore

extension RequestHandler {
    /// Proposes a member whose id is derived from its URLs and the time. Reply: `.members`.
    package func addMember(peerURLs: [String], isLearner: Bool, address: ReplyAddress)
        -> Result<(member: Member, id: RequestID), ServerError>
    {
        // etcd 3.3 adds a voter instead of a learner, and stops at the log entry of one.
        let member = Member(
            name: "", peerURLs: peerURLs, token: "", addedAt: clock.now().wall,
            isLearner: isLearner && oldestRelease >= .etcd34)
        return addMember(member, address: address).map { (member, $0) }
    }

    /// Promotes a learner to a voter if it has nearly all of the leader's log. Only the leader
    /// knows that. Reply: `.members`.
    package func promoteMember(_ member: MemberID, address: ReplyAddress)
        -> Result<RequestID, ServerError>
    {
        guard status.raftState == .leader else { return .failure(.notLeader) }
        if members.isRemoved(member) { return .failure(.memberIDRemoved(member.rawValue)) }
        guard let current = members.member(member) else {
            return .failure(.memberNotFound(member.rawValue))
        }
        guard current.isLearner else { return .failure(.memberNotLearner) }
        let id = makeID()
        let change = ConfChange(
            id: id.rawValue, kind: .addNode, node: member,
            context: Bytes(ConfChangeContext.promotionJSON(of: member)))
        let rejection = promotionError()
        return submit(id, address: address) { expires in
            .promote(
                member, Proposal(id: id.rawValue, payload: .confChange(change), expires: expires),
                otherwise: rejection)
        }
    }

    /// etcd's strict-reconfig-check; the learner itself counts as started.
    private func promotionError() -> ServerError? {
        guard settings.strictReconfigCheck else { return nil }
        let voters = members.list.filter { !$0.isLearner }
        let started = voters.filter(\.isStarted).count + 1
        return started < (voters.count + 1) / 2 + 1 ? .notEnoughStartedMembers : nil
    }

    package func clusterMembers(_ members: [Member]) -> [ClusterMember] {
        members.map { member in
            var message = ClusterMember()
            message.id = member.id.rawValue
            message.name = member.name
            message.peerURLs = member.peerURLs
            message.clientURLs = member.clientURLs
            message.isLearner = member.isLearner
            return message
        }
    }
}
