//  The v3 maintenance requests: status, alarms, hashes, defragmentation, the database as a file.

import EtcdBackend
package import EtcdBackupPolicy
import EtcdMVCC
import EtcdMembership
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
import Raft
import RuntimeCore

/// The requests of the Maintenance service, apart from downgrades. A method that returns only an
/// optional error has no request ID, so its caller cannot unregister the request.
package final class MaintenanceRequests: Sendable {
    private let replica: Replica
    private let proposer: Proposer
    private let apply: any Port<ApplyInput>
    private let scans: BoundedExecutor
    private let peers: any PeerConnectivity

    init(
        _ replica: Replica, proposer: Proposer, apply: any Port<ApplyInput>,
        pool: any BackgroundPool, peers: any PeerConnectivity
    ) {
        self.replica = replica
        self.proposer = proposer
        self.apply = apply
        self.peers = peers
        scans = BoundedExecutor(on: pool, limit: Limits.scansMax)
    }

    private var settings: ReplicaConfiguration { replica.configuration }
    private var status: ReplicaStatus { replica.status }
    private var v3: V3ReadState { replica.v3 }

    /// Returns the response to a Status request. Learners serve it as well.
    package func statusResponse() -> StatusResponse {
        var response = StatusResponse()
        // Read first, so that the revision in the header includes this entry.
        response.raftAppliedIndex = status.applied.rawValue
        response.header = replica.currentHeader
        response.version = settings.serverVersion.description
        response.dbSize = Int64(v3.backend.sizeBytes)
        response.dbSizeInUse = Int64(v3.backend.inUseBytes)
        response.leader = status.leader.rawValue
        response.raftIndex = status.committed.rawValue
        response.raftTerm = status.term.rawValue
        response.isLearner = replica.members.isLocalLearner
        if status.leader == .none { response.errors.append(ServerError.noLeader.text) }
        if !status.may(.giveData) || !status.refusedServices.isEmpty {
            response.errors.append(ServerError.dataDiffers.text)
        }
        // The text form of the message. Until 3.6, it ends with a space.
        let end = settings.serverVersion < .etcd37 ? " " : ""
        for alarm in v3.alarms.list(.none) {
            response.errors.append("memberID:\(alarm.memberID) alarm:\(alarm.alarm.name)\(end)")
        }
        if settings.serverVersion >= .etcd36 {
            let downgrade = v3.downgrade
            response.storageVersion = v3.schemaVersion?.description ?? ""
            response.dbSizeQuota = v3.quota.setting
            response.downgradeInfo = DowngradeInfo(
                enabled: downgrade.isEnabled, targetVersion: downgrade.targetVersion)
        }
        return response
    }

    /// Proposes a request that lists, raises or disarms alarms. The reply is `.v3(.alarm)`.
    package func alarm(_ request: AlarmRequest, context: CallContext, address: ReplyAddress)
        -> Result<RequestID, ServerError>
    {
        var request = request
        request.lacksMemory = false
        return proposer.propose(.alarm(request), context, address)
    }

    /// Proposes to begin a new backup line. There is no reply: if the proposal is lost, the next
    /// attempt to make a backup proposes it again.
    package func propose(_ branch: LineageBranch) {
        proposer.proposeInternal(LineageChange(branch: branch).request)
    }

    /// Proposes the lineage ID if a member lacks it, for example because it has run etcd. Assigns a
    /// new ID if all members lack it. Call it on the leader, right after the peers have reported
    /// their IDs.
    ///
    /// It does nothing until all members are reachable and run etcd-swift, because an absent member
    /// may have an ID.
    package func shareLineage() {
        // Read the index before the lineage ID, which an entry may set in between.
        let applied = status.applied
        var ids = [v3.lineageID]
        for member in replica.members.list where member.id != replica.members.localID {
            guard peers.activeSince(member.id) != nil, let id = peers.lineage(of: member.id)
            else { return }
            ids.append(id)
        }
        let known = Set(ids.map(\.value)).subtracting([0])
        guard ids.contains(where: { !$0.hasBeginning }), known.count <= 1,
            !known.isEmpty || !ids.contains(where: \.hasBeginning)
        else { return }
        let id = known.first ?? Lineage.value(from: Bytes("\(proposer.makeID().rawValue)"))
        proposer.proposeInternal(LineageChange(id: id, known: applied).request)
    }

    /// Starts a leadership transfer; the caller observes `status.leader` until it is `target`.
    package func moveLeader(to target: UInt64) -> ServerError? {
        guard status.raftState == .leader else { return .notLeader }
        let target = MemberID(target)
        guard let member = replica.members.member(target), !member.isLearner,
            status.mayLead(target)
        else { return .badLeaderTransferee }
        proposer.transferLeadership(to: target)
        return nil
    }

    // MARK: Hashes, computed in the background

    /// Computes the hash of the keys in the background. The reply is `.v3(.hashKV)`.
    package func hashKV(_ request: HashKVRequest, address: ReplyAddress) -> ServerError? {
        let isAccepted = scans.submit { [self] in
            let result: Result<V3Result, ServerError>
            do throws(MVCCError) {
                var response = try v3.comparisons.hash(request, of: v3.reader) {
                    () throws(MVCCError) in
                    let start = replica.clock.monotonic()
                    let hash = try v3.reader.hashKV(at: request.revision)
                    v3.metrics.keyHashes.observe(
                        nanoseconds: replica.clock.monotonic().nanoseconds(since: start))
                    return hash
                }
                response.header = replica.header(revision: response.header?.revision ?? 0)
                if settings.serverVersion < .etcd36 { response.hashRevision = 0 }
                response.isOfCopy = v3.isCopy
                result = .success(.hashKV(response))
            } catch {
                result = .failure(ServerError(error))
            }
            address.deliver(.v3(result))
        }
        return isAccepted ? nil : .tooManyRequests
    }

    /// Computes the hash of the whole database in the background. The reply is `.v3(.hash)`.
    package func hash(address: ReplyAddress) -> ServerError? {
        let isAccepted = scans.submit { [self] in
            var response = HashResponse()
            response.header = replica.currentHeader
            let start = replica.clock.monotonic()
            response.hash = v3.backend.view().hash(ignoring: DatabaseRecords.isVolatile)
            v3.metrics.hashes.observe(
                nanoseconds: replica.clock.monotonic().nanoseconds(since: start))
            address.deliver(
                .v3(v3.backend.corruption == nil ? .success(.hash(response)) : .failure(.corrupted))
            )
        }
        return isAccepted ? nil : .tooManyRequests
    }

    // MARK: The database as a file

    /// Defragments this member's database while reads and writes continue. Reply:
    /// `.v3(.defragment)`.
    package func defragment(address: ReplyAddress) -> ServerError? {
        if status.isStopping { return .stopped }
        return apply.post(.defragment(address)) ? nil : .tooManyRequests
    }

    /// Pins the present state of the database, so that it can be copied. Reply: `.database`.
    package func openDatabase(address: ReplyAddress) -> ServerError? {
        if status.isStopping { return .stopped }
        return apply.post(.openDatabase(address)) ? nil : .tooManyRequests
    }
}
