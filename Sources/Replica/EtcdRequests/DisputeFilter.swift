//  Keeps requests on which releases of etcd disagree out of the Raft log (ApplyHistory.md).

import EtcdAuth
import EtcdMembership
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
import RuntimeCore

/// Rejects a request before its proposal if the members might not apply it alike. Thread-safe.
///
/// The state can still change between this check and apply. `KeyComparison` reports what that
/// causes.
package final class DisputeFilter: Sendable {
    /// These requests are rejected even if no peer runs etcd. They must fail in any case, and etcd
    /// may read the Raft log after a rollback.
    private static let alwaysRejected: Set<DisputedRule> = [
        .nestedPutWithoutSpace, .longLease, .emptyPermission, .invalidName, .invalidPassword,
    ]

    private let replica: Replica
    private let peers: any PeerConnectivity

    init(_ replica: Replica, peers: any PeerConnectivity) {
        self.replica = replica
        self.peers = peers
    }

    private var v3: V3ReadState { replica.v3 }

    /// Returns an error if the request must not be proposed.
    func rejection(of kind: InternalRaftRequest.Kind, from sender: AuthInfo) -> ServerError? {
        let denial =
            mayDisputeDenial(of: kind)
            ? PermissionChecks(auth: v3.auth, lessor: v3.lessor, info: sender)
                .rejection(of: kind, in: replica.configuration.serverVersion) : nil
        guard let (rule, error) = DisputeCheck(v3, sender: sender).dispute(of: kind, denial: denial)
        else { return nil }
        if Self.alwaysRejected.contains(rule) { return error }
        return rejection(of: rule).map { error ?? $0 }
    }

    /// Returns whether a peer might execute the request although apply denies it here. If not, the
    /// permission check of apply suffices.
    private func mayDisputeDenial(of kind: InternalRaftRequest.Kind) -> Bool {
        guard v3.auth.isEnabled else { return false }
        // No release executes a denied put, so the most frequent write is spared the lookup.
        if case .put = kind { return false }
        return !peers.etcdPeers(in: replica.members).isEmpty
    }

    /// Returns an error if a peer runs a release that the rule concerns.
    package func rejection(of rule: DisputedRule) -> ServerError? {
        peer(concernedBy: rule).map { member, release in
            .other(
                "etcdserver: \(rule.rawValue) is not allowed while member \(member.name) runs etcd "
                    + "\(release), which may apply it differently; migrate that member first")
        }
    }

    /// Returns whether a permitted request must wait for a read barrier, and have its permission
    /// checked again. That is so if a peer would not notice that the permission has just ended, for
    /// example because another user has attached a key to the lease of a put.
    package func needsCurrentPermissions(for kind: InternalRaftRequest.Kind) -> Bool {
        if case .range = kind { return false }
        if case .txn(let request) = kind {
            if RequestChecks.isReadOnly(request) { return false }
            if TxnTraits(request).hasPutWithLease, peer(concernedBy: .transactionPermission) != nil
            {
                return true
            }
        }
        return v3.alarms.isAnyActive && peer(concernedBy: .deniedWriteDuringAlarm) != nil
    }

    /// Returns whether a transaction must wait for a read barrier before it is checked, because the
    /// result depends on the latest compaction, alarms or permissions.
    package func needsCurrentState(for request: TxnRequest) -> Bool {
        if RequestChecks.isReadOnly(request) { return false }
        let traits = TxnTraits(request)
        if traits.hasRangeRevision, replica.members.clusterRelease ?? .etcd35 < .etcd37 {
            return true
        }
        return traits.isNested
            && (v3.alarms.isOutOfSpace || peer(concernedBy: .nestedPutWithoutSpace) != nil)
    }

    /// Returns a transaction with the same effect and response, which all members reject if users
    /// or roles change before it is applied.
    ///
    /// Older releases check the auth revision only for comparisons and writes at the top level.
    /// Without comparisons, the failure branch is never executed, so it can repeat a nested write.
    func guarded(_ request: TxnRequest) -> TxnRequest {
        guard request.compare.isEmpty, case let traits = TxnTraits(request), traits.isNested,
            peer(concernedBy: .transactionPermission) != nil
        else { return request }
        let put = traits.sample.putKey.map { RequestOp.Request.put(PutRequest(key: $0)) }
        var request = request
        request.failure.append(
            RequestOp(request: put ?? traits.sample.delete.map { .deleteRange($0) }))
        return request
    }

    private func peer(concernedBy rule: DisputedRule) -> (member: Member, release: SemanticVersion)?
    {
        peers.etcdPeers(in: replica.members).first { rule.concerns($0.release) }
    }
}
