//  Applies one committed v3 request at a time, and creates the response. The result is the same on
//  every member, errors included.

import EtcdAuth
import EtcdBackend
import EtcdLease
package import EtcdMVCC
import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore

/// Applies one committed v3 request to the v3 state, and creates its response.
struct V3Applier {
    enum Response {
        case now(Result<V3Result, ServerError>)
        /// Respond when the compaction in progress is finished and committed.
        case afterCompaction(CompactionResponse)
        /// The request was executed, but the database has outgrown its quota. This member must
        /// raise the NOSPACE alarm.
        case outgrewQuota(Result<V3Result, ServerError>)
        /// The request is unknown or the state is corrupted. The member must stop, or its data
        /// would differ from that of the other members.
        case failed(String)
    }

    let v3State: V3State
    let members: MemberDirectory
    let term: Term
    let now: Instant
    let index: LogIndex
    /// The user in the header of the Raft entry.
    let sender: AuthInfo
    /// The size limit of the response; 0 if no client of this member waits, in which case the
    /// response omits keys and values.
    let maxResponseBytes: Int
    /// Whether this member has proposed the request by itself, and not for a client.
    let isInternal: Bool

    /// Applies a request, and notes it if a release of etcd may apply it in another way.
    func apply(_ kind: InternalRaftRequest.Kind) -> Response {
        let denial = rejection(of: kind)
        let dispute = DisputeCheck(v3State.views, sender: sender).dispute(of: kind, denial: denial)
        let response = denial.map { .now(.failure(.auth($0))) } ?? execute(kind)
        if let dispute { v3State.note(dispute.rule, at: index) }
        if case .now(.failure(let error)) = response,
            let rule = DisputeCheck.rule(of: kind, failedWith: error)
        {
            v3State.note(rule, at: index)
        }
        return response
    }

    private func execute(_ kind: InternalRaftRequest.Kind) -> Response {
        switch kind {
        case .put(let request): perform(cost: BackendQuota.cost(request)) { try put(request) }
        case .txn(let request): perform(cost: cost(of: request)) { try txn(request) }
        case .deleteRange(let request): perform { try deleteRange(request) }
        // Only old releases of etcd proposed reads, so no client of this member waits for one.
        case .range: perform { .range(RangeResponse()) }
        case .compaction(let request): compact(request)
        case .leaseGrant(let request):
            perform(cost: BackendQuota.costOfLease) { try grant(request) }
        case .leaseRevoke(let request): perform { try revoke(request) }
        case .leaseCheckpoint(let request): .now(leaseCheckpoint(request))
        case .alarm(let request): .now(alarm(request))
        case .downgradeInfoSet(let request): .now(downgrade(request))
        default: applyAuth(kind).map { .now($0) } ?? .failed("a request of no kind")
        }
    }

    /// Returns the cost of a transaction. Below cluster version 3.7, one whose puts are all nested
    /// is free, because nearly all those releases of etcd execute it despite the NOSPACE alarm.
    /// Members of etcd-swift count these puts before they propose them.
    private func cost(of request: TxnRequest) -> Int {
        BackendQuota.hasOuterPut(request) || members.clusterRelease ?? .etcd35 >= .etcd37
            ? BackendQuota.cost(request) : 0
    }

    /// Executes a request for keys or leases, unless an alarm forbids it. A request that exceeds
    /// this member's quota still takes effect, so that all members keep the same state. This member
    /// then raises the NOSPACE alarm. Unlike etcd, it reports no error for that request.
    ///
    /// - Parameter cost: the bytes that the request adds. The quota does not apply if it adds none.
    private func perform(cost: Int = 0, _ body: () throws -> V3Result) -> Response {
        if v3State.alarms.isCorrupt { return .now(.failure(.corrupt)) }
        if cost > 0, v3State.alarms.isOutOfSpace {
            return .now(.failure(.databaseSpaceExceeded))
        }
        let inUse = v3State.views.usedBytes
        let fits = cost == 0 || v3State.views.quota.admits(cost: cost, inUse: inUse)
        defer { v3State.publishEvents() }
        do {
            let result = try body()
            return fits ? .now(.success(result)) : .outgrewQuota(.success(result))
        } catch {
            return response(to: error, fits: fits)
        }
    }

    private func response(to error: any Error, fits: Bool) -> Response {
        switch error {
        case MVCCError.corrupt, MVCCError.unavailable: .failed("\(error)")
        case MVCCError.responseTooLarge(let bytesMax) where !fits:
            .outgrewQuota(.failure(.responseTooLarge(bytesMax: bytesMax)))
        case let error as MVCCError: .now(.failure(ServerError(error)))
        case let error as LeaseError: .now(.failure(ServerError(error)))
        default: .failed("\(error)")
        }
    }

    // MARK: keys

    private func put(_ request: PutRequest) throws -> V3Result {
        v3State.views.metrics.count(request)
        var response = try v3State.store.put(
            request, leases: v3State.attachments, maxResponseBytes: maxResponseBytes)
        complete(&response.header)
        return .put(response)
    }

    private func txn(_ request: TxnRequest) throws -> V3Result {
        var response = try v3State.store.txn(
            request, leases: v3State.attachments, maxResponseBytes: maxResponseBytes)
        v3State.views.metrics.count(request, succeeded: response.succeeded)
        complete(&response.header)
        return .txn(response)
    }

    private func deleteRange(_ request: DeleteRangeRequest) throws -> V3Result {
        v3State.views.metrics.deletes.add()
        var response = try v3State.store.deleteRange(
            request, leases: v3State.attachments, maxResponseBytes: maxResponseBytes)
        complete(&response.header)
        return .deleteRange(response)
    }

    private func compact(_ request: CompactionRequest) -> Response {
        if v3State.alarms.isCorrupt { return .now(.failure(.corrupt)) }
        do throws(MVCCError) {
            try v3State.store.beginCompaction(at: request.revision)
        } catch {
            return .now(.failure(ServerError(error)))
        }
        var response = CompactionResponse()
        complete(&response.header)
        return request.physical ? .afterCompaction(response) : .now(.success(.compaction(response)))
    }

    // MARK: leases

    private func grant(_ request: LeaseGrantRequest) throws -> V3Result {
        var response = LeaseGrantResponse()
        response.id = request.id
        response.ttl = try v3State.lessor.grant(
            id: request.id, ttl: request.ttl, index: index.rawValue, to: v3State.backend, now: now)
        v3State.effects?.add(Bytes("\(request.id)"))
        v3State.views.metrics.leasesGranted.add()
        v3State.views.metrics.leaseTTL.observe(Double(response.ttl))
        complete(&response.header)
        return .leaseGrant(response)
    }

    private func revoke(_ request: LeaseRevokeRequest) throws -> V3Result {
        let keys = try v3State.lessor.keys(of: request.id)
        let deleted = try v3State.store.deleteKeys(keys, leases: v3State.attachments)
        v3State.lessor.remove(request.id, from: v3State.backend)
        v3State.views.metrics.leasesRevoked.add()
        v3State.views.metrics.deletes.add(UInt64(deleted))
        var response = LeaseRevokeResponse()
        complete(&response.header)
        return .leaseRevoke(response)
    }

    private func leaseCheckpoint(_ request: LeaseCheckpointRequest)
        -> Result<V3Result, ServerError>
    {
        // From cluster version 3.6 on, all members persist checkpoints. Earlier releases would
        // restore such a lease without its full TTL.
        let persists =
            (members.clusterRelease ?? .etcd35) >= .etcd36
            || v3State.settings.persistsLeaseCheckpoints
        for each in request.checkpoints {
            v3State.lessor.checkpoint(
                id: each.id, remainingTTL: each.remainingTTL, backend: v3State.backend,
                persists: persists)
        }
        return .success(.leaseCheckpoint)
    }

    // MARK: alarms, downgrade

    private func alarm(_ request: AlarmRequest) -> Result<V3Result, ServerError> {
        var response = AlarmResponse()
        let alarm = AlarmMember(memberID: request.memberID, alarm: request.alarm)
        switch request.action {
        case .get:
            response.alarms = v3State.alarms.list(request.alarm)
        case .activate where request.alarm != .none:
            v3State.alarms.activate(
                alarm, byClient: !isInternal, lacksMemory: request.lacksMemory, in: v3State.backend)
            response.alarms = [alarm]
        case .deactivate:
            if v3State.alarms.deactivate(alarm, in: v3State.backend) {
                response.alarms = [alarm]
            }
        default:
            break
        }
        complete(&response.header)
        return .success(.alarm(response))
    }

    private func downgrade(_ request: DowngradeInfoSetRequest) -> Result<V3Result, ServerError> {
        v3State.set(
            DowngradeState(
                targetVersion: request.enabled ? request.ver : "", isEnabled: request.enabled))
        var response = DowngradeResponse()
        complete(&response.header)
        response.version = members.clusterVersion ?? ""
        return .success(.downgrade(response))
    }

    /// Fills in a response header: the cluster ID, member ID and term, and the revision unless the
    /// store has set it.
    func complete(_ header: inout ResponseHeader?) {
        var full = header ?? ResponseHeader()
        full.clusterID = members.clusterID
        full.memberID = members.localID.rawValue
        full.raftTerm = term.rawValue
        if full.revision == 0 { full.revision = v3State.store.reader.currentRevision }
        header = full
    }
}

extension ServerError {
    package init(_ error: MVCCError) {
        switch error {
        case .compacted: self = .compacted
        case .futureRevision: self = .futureRevision
        case .leaseNotFound: self = .leaseNotFound
        case .keyNotFound: self = .keyNotFound
        case .responseTooLarge(let bytesMax): self = .responseTooLarge(bytesMax: bytesMax)
        // A member that installs a snapshot is behind for a moment: clients retry.
        case .unavailable: self = .timeoutWaitingForApply
        case .corrupt: self = .corrupted
        }
    }

    init(_ error: LeaseError) {
        switch error {
        case .notFound: self = .leaseNotFound
        case .exists: self = .leaseExists
        case .ttlTooLarge: self = .leaseTTLTooLarge
        case .corrupt(let reason): self = .other(reason)
        }
    }
}
