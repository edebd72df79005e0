//  The versions of member, cluster and database, and downgrades (Protocol/etcd-3.7.md 1 and 2).

package import EtcdMembership
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
import Raft
import RuntimeCore

/// Reports versions, proposes the cluster version, and serves the request Downgrade.
package final class VersionRequests: Sendable {
    private let replica: Replica
    private let proposer: Proposer
    private let reads: LocalReads
    private let peers: any PeerConnectivity

    init(_ replica: Replica, proposer: Proposer, reads: LocalReads, peers: any PeerConnectivity) {
        self.replica = replica
        self.proposer = proposer
        self.reads = reads
        self.peers = peers
    }

    private var settings: ReplicaConfiguration { replica.configuration }
    private var members: MemberDirectory { replica.members }
    private var v3: V3ReadState { replica.v3 }

    /// The response to `/version`, on both ports.
    package func versionJSON() -> [UInt8] {
        var text = "{\"etcdserver\":\"\(settings.serverVersion)\""
        text += ",\"etcdcluster\":\"\(members.clusterVersion ?? "not_decided")\""
        if settings.serverVersion >= .etcd36 {
            text += ",\"storage\":\"\(v3.schemaVersion?.description ?? "unknown")\""
        }
        return Array((text + "}").utf8)
    }

    /// The oldest release of etcd that must be able to apply what this member proposes, either as a
    /// peer or after a rollback. This is the cluster version; while that is undecided, it is the
    /// oldest release that a member has reported.
    var oldestRelease: SemanticVersion {
        members.clusterRelease?.settled
            ?? members.list.compactMap { peers.release(of: $0.id) }
            .reduce(settings.serverVersion) { min($0, $1) }
    }

    /// Returns an error if `request`, which releases before `version` do not know, must not enter
    /// the Raft log.
    func versionError(_ request: String, needs version: SemanticVersion) -> ServerError? {
        oldestRelease < version
            ? .needsClusterVersion(request: request, version: version.majorMinor) : nil
    }

    /// The storage version for backups; empty for schemas before 3.6, which do not contain it.
    package var storageVersionText: String {
        guard let version = v3.schemaVersion, version >= .etcd36 else { return "" }
        return version.description
    }

    /// Proposes the cluster version in the form that every member can read.
    package func proposeClusterVersion(_ proposal: ClusterVersionProposal) {
        let version = proposal.version.description
        if proposal.isForOldMembers {
            let id = proposer.makeID()
            let request = V2Request(
                id: id.rawValue, method: .put, path: ClusterRecords.versionPath,
                value: Bytes(version))
            _ = proposer.propose(
                id, request.entry(equalTo: .clusterVersionSet(version)), address: nil)
        } else {
            proposer.proposeInternal(.clusterVersionSet(version))
        }
    }

    // MARK: Downgrades

    /// Returns whether `checkDowngrade` may be called now, or only after a read barrier. The
    /// barrier ensures that this member has applied the last change of the cluster version.
    package func startDowngrade(_ request: DowngradeRequest) -> Result<ReadStart, ServerError> {
        guard [.validate, .enable, .cancel].contains(request.action) else {
            return .failure(.unknownMethod)
        }
        if !v3.downgrade.isEnabled, let error = versionError("Downgrade", needs: .etcd35) {
            return .failure(error)
        }
        return reads.startRead(isLocal: false)
    }

    /// Returns an error if the downgrade cannot be enabled, or if there is none to cancel;
    /// otherwise the response, which contains the cluster version before any change.
    package func checkDowngrade(_ request: DowngradeRequest) -> Result<
        DowngradeResponse, ServerError
    > {
        let version = members.clusterVersion.flatMap { SemanticVersion($0) }
        if request.action == .cancel {
            // From 3.6 on, that is no error.
            if !v3.downgrade.isEnabled, settings.serverVersion < .etcd36 {
                return .failure(.noInflightDowngrade)
            }
        } else {
            guard let target = SemanticVersion(downgradeTarget: request.version) else {
                return .failure(.wrongDowngradeVersionFormat)
            }
            guard let version else { return .failure(.clusterVersionUnavailable) }
            guard target == version.lineBelow else { return .failure(.invalidDowngradeTarget) }
            if v3.downgrade.isEnabled { return .failure(.downgradeInProgress) }
        }
        let text =
            settings.serverVersion < .etcd36 ? version?.description : version?.majorMinor
        return .success(
            DowngradeResponse(
                header: replica.currentHeader, version: text ?? ""))
    }

    /// Whether a request that `checkDowngrade` has accepted changes anything.
    package func changesDowngrade(_ request: DowngradeRequest) -> Bool {
        request.action == .enable || request.action == .cancel && v3.downgrade.isEnabled
    }

    /// Enables or cancels a downgrade. Reply: `.v3(.downgrade)`.
    package func downgrade(
        _ request: DowngradeRequest, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        let target =
            request.action == .enable ? SemanticVersion(downgradeTarget: request.version) : nil
        return proposeDowngrade(target: target, context, address)
    }

    /// Ends a completed downgrade. The leader itself calls this, and needs no reply.
    package func endDowngrade() -> Result<RequestID, ServerError> {
        proposeDowngrade(target: nil, CallContext(), nil)
    }

    private func proposeDowngrade(
        target: SemanticVersion?, _ context: CallContext, _ address: ReplyAddress?
    ) -> Result<RequestID, ServerError> {
        var info = DowngradeInfoSetRequest()
        info.enabled = target != nil
        info.ver = target?.description ?? ""
        return proposer.propose(.downgradeInfoSet(info), context, address)
    }
}

extension SemanticVersion {
    /// Parses `X.Y` or `X.Y.Z`, and ignores the patch version.
    fileprivate init?(downgradeTarget text: String) {
        let dots = text.utf8.count { $0 == UInt8(ascii: ".") }
        guard let version = SemanticVersion(dots == 1 ? text + ".0" : text) else { return nil }
        self = version.line
    }
}
