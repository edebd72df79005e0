//  The order in which the hook removes members when `replicaCount` is lowered.

import EtcdProto

/// Chooses the next member to remove, from the current member list. It uses no clock and does no
/// I/O.
struct ShrinkPlan: Sendable {
    let change: ReleaseChange
    /// The current member list, from a linearizable read.
    let members: [ClusterMember]
    /// The numbers of the pods whose members have just answered a linearizable read, and so are
    /// healthy.
    let serving: Set<Int>

    /// Returns the next member to remove, with the number of its pod; `nil` if none is left.
    /// Unhealthy members are removed first, so that the quorum never depends on them. Throws unless
    /// all members that will remain are healthy voting members.
    func nextRemoval() throws(Objection) -> (number: Int, member: ClusterMember)? {
        let leaving = change.leaving.reversed().compactMap { number in
            member(of: number).map { (number: number, member: $0) }
        }
        guard let next = leaving.first(where: { !serving.contains($0.number) }) ?? leaving.first
        else { return nil }
        for number in 0..<change.target.size
        where !serving.contains(number) || member(of: number)?.isLearner != false {
            throw Objection(
                .temporary,
                "\(change.target.pod(number)) would remain in the cluster, but is not a "
                    + "healthy voting member. Repair it before you lower replicaCount")
        }
        return next
    }

    /// Returns the member of the pod with this number. It compares peer URLs, because a member that
    /// has never started has no name.
    private func member(of number: Int) -> ClusterMember? {
        let url = change.target.template.value(
            "ETCD_INITIAL_ADVERTISE_PEER_URLS", in: change.target.pod(number))
        return members.first { $0.peerURLs.contains(url) }
    }
}
