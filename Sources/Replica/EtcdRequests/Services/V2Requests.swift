//  Requests for the v2 keys, and the decisions that keep these keys equal on all members while
//  members that cannot store them (etcd 3.6 and later) join and leave (V2Keys.md).

import EtcdMembership
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
package import EtcdV2Store
import Raft
package import RuntimeCore

/// Reads and writes of the v2 keys.
package final class V2Requests: Sendable {
    private let replica: Replica
    private let proposer: Proposer
    private let apply: any Port<ApplyInput>
    private let peers: any PeerConnectivity

    init(
        _ replica: Replica, proposer: Proposer, apply: any Port<ApplyInput>,
        peers: any PeerConnectivity
    ) {
        self.replica = replica
        self.proposer = proposer
        self.apply = apply
        self.peers = peers
    }

    private var members: MemberDirectory { replica.members }
    private var v2State: V2State { replica.v2State }

    /// Reads the local v2 keys.
    package func get(_ path: Bytes, recursive: Bool, sorted: Bool) -> Result<V2Event, V2Error> {
        v2State.get(path, recursive: recursive, sorted: sorted, now: replica.clock.now().wall)
    }

    /// Like `get`, for a response that is encoded while it is sent.
    package func find(_ read: V2Request) -> Result<V2Listing, V2Error> {
        v2State.find(read.path, recursive: read.recursive)
    }

    /// Whether all members are known to keep the bytes that are not UTF-8. A member that runs etcd
    /// replaces them in its snapshots, also in those that it sends.
    package var keepsAllBytes: Bool {
        members.clusterRelease.hasV2KeysEntries
            || members.list.allSatisfy {
                $0.id == members.localID || peers.lineage(of: $0.id) != nil
            }
    }

    /// Why v2 writes are rejected; `nil` if they are not.
    package var writeError: ServerError? {
        if !v2State.isWritable { return v2State.status.writeError }
        return reasonToSuspend.map { .v2KeysSuspended($0) }
    }

    /// Proposes a v2 write. The reply is `.v2` or `.failed`; without an address there is none.
    package func propose(_ request: V2Request, address: ReplyAddress?)
        -> Result<RequestID, ServerError>
    {
        if let error = writeError { return .failure(error) }
        guard hasRoom(for: request) else { return .failure(.databaseSpaceExceeded) }
        if v2State.updatesDirectory(request),
            let error = proposer.disputes.rejection(of: .directoryUpdate)
        {
            return .failure(error)
        }
        let id = proposer.makeID()
        let release = members.clusterRelease
        var request = request
        request.id = id.rawValue
        let data =
            release.hasV2KeysEntries
            ? proposer.encode(.v2Keys(.request(request)), id) : request.entry(in: release)
        return proposer.propose(id, data, address: address)
    }

    /// Returns whether all members have the memory for this request, and the v2 keys alone stay
    /// within the quota. As in etcd, the v3 keys and a NOSPACE alarm for their quota do not count.
    /// Deletes and TTL refreshes need no space.
    private func hasRoom(for request: V2Request) -> Bool {
        let isRefresh = request.refresh == true && request.previousExists != false
        guard request.method == .post || request.method == .put && !isRefresh else { return true }
        if replica.v3.isMemoryFull, v2State.grows(by: request) { return false }
        let (quota, inUse) = (replica.v3.quota, v2State.savedBytes)
        let (path, value) = (request.path, request.value)
        return quota.admits(cost: V2Store.costMax(of: path, value: value), inUse: inUse)
            || quota.admits(cost: V2Store.cost(of: path, value: value), inUse: inUse)
    }

    // MARK: Equal copies

    /// Suspends v2 writes while any member cannot store v2 keys. The leader gives its copy to
    /// the members that have no current one, and ends the suspension. Call it every few seconds on
    /// every member.
    ///
    /// While the v2 API is not in use, no Raft entry is needed to suspend writes, because
    /// `writeError` rejects the first write. So the WAL of a mixed cluster contains nothing that
    /// etcd's tools do not know.
    package func checkCopies() {
        // Before the first applied entry, the apply role may not have restored the keys.
        guard replica.status.applied > 0 else { return }
        let reason = reasonToSuspend
        v2State.publish(rejectsBareRequests: reason != nil)
        guard members.clusterRelease.hasV2KeysEntries else { return }
        let keys = v2State.status
        if let reason, keys.suspension == nil, v2State.isInUse {
            proposer.proposeInternal(.v2Keys(.suspend(reason: reason)))
        }
        let leads = replica.status.leads(at: replica.clock.monotonic())
        if keys.isCurrent {
            if leads { shareCopy(resumes: reason == nil && keys.suspension != nil) }
        } else if reason == nil {
            findCopy(keys, leads: leads)
        }
    }

    /// Sends the keys to the members that lack them. Only a leader has recent reports of that.
    ///
    /// - Parameter resumes: whether to end the suspension. That needs a quorum of current copies,
    ///   because a write is durable only with the keys that it changes.
    private func shareCopy(resumes: Bool) {
        guard replica.status.may(.giveData) else { return }
        let lacking = members.list.filter { member in
            guard case .stored(_, let isCurrent) = peers.v2Keys(of: member.id) else { return false }
            return !isCurrent && member.id != members.localID
        }
        if !lacking.isEmpty { _ = apply.post(.shareV2Keys(.send(lacking.map(\.id)))) }
        if resumes, names(ofMembersWith: .unknown) == nil,
            2 * lacking.count(where: { !$0.isLearner })
                < members.list.count(where: { !$0.isLearner })
        {
            _ = apply.post(.shareV2Keys(.resume))
        }
    }

    /// Makes the member with the best copy the leader, and that copy the current one. Without keys,
    /// a copy is needed only for the first write of this member's clients, so a follower then asks
    /// for it by a suspension.
    private func findCopy(_ own: V2KeysStatus, leads: Bool) {
        let isNeeded = wereWritten || own.suspension != nil
        guard isNeeded || replica.configuration.servesV2 && names(ofMembersWith: .unknown) == nil
        else { return }
        if leads, let best = bestCopy(own) {
            guard best == members.localID else { return proposer.transferLeadership(to: best) }
            _ = apply.post(.shareV2Keys(.choose))
        } else if !leads, !isNeeded {
            proposer.proposeInternal(.v2Keys(.suspend(reason: "a member has no copy of them")))
        }
    }

    /// Why this member must not give out a backup; `nil` if it may. It refuses while it lacks v2
    /// keys that another member has or may have. The text ends with the URLs of such members.
    package var backupError: ServerError? {
        let own = v2State.status
        guard !own.isCurrent, wereWritten else { return nil }
        let better = members.list.filter { member in
            guard member.id != members.localID,
                case .stored(let lastChange, let isCurrent) = peers.v2Keys(of: member.id)
            else { return false }
            return isCurrent || lastChange > own.lastChange
        }
        let advice: String
        if !better.isEmpty {
            advice = "ask " + better.flatMap(\.clientURLs).joined(separator: ",")
        } else if let names = names(ofMembersWith: .unknown) {
            advice = "no member with a copy responds, so start or remove \(names)"
        } else {
            return nil
        }
        return .other("etcdserver: a backup of this member would lack the v2 keys; \(advice)")
    }

    /// Whether any member is known to have had v2 keys.
    private var wereWritten: Bool {
        v2State.isInUse || v2State.lastChange > 0
            || members.list.contains { member in
                guard case .stored(let lastChange, _) = peers.v2Keys(of: member.id) else {
                    return false
                }
                return lastChange > 0
            }
    }

    /// Why v2 writes must be suspended, with the names of the members that cannot store them; `nil`
    /// if this member knows of no reason.
    private var reasonToSuspend: String? {
        if let names = names(ofMembersWith: .unsupported) {
            return "etcd 3.6 and later cannot store them, and runs on \(names)"
        }
        // A bare v2 request would crash etcd 3.6, so all releases must be known before the first
        // one.
        if v2State.isOfLoweredCluster, !members.clusterRelease.hasV2KeysEntries,
            let names = names(ofMembersWith: .unknown)
        {
            return "the release that runs on \(names) is not known yet"
        }
        return nil
    }

    /// Returns the names of the peers that have reported `keys`, separated by commas; `nil` if
    /// there are none.
    private func names(ofMembersWith keys: PeerV2Keys) -> String? {
        let found = members.list.filter {
            $0.id != members.localID && peers.v2Keys(of: $0.id) == keys
        }
        if found.isEmpty { return nil }
        return found.map { $0.isStarted ? $0.name : "\($0.id)" }.joined(separator: ", ")
    }

    /// Returns the member with the best copy of the v2 keys. Returns `nil` if a member that has not
    /// reported may have a better one, or if that member may not lead.
    ///
    /// - Parameter own: the status of this member's copy, which is not current.
    private func bestCopy(_ own: V2KeysStatus) -> MemberID? {
        let status = replica.status
        let mayLead = { (member: Member) in !member.isLearner && status.mayLead(member.id) }
        var best = (id: members.localID, lastChange: own.lastChange)
        var (canLead, isCertain) = (status.may(.lead), true)
        let others = members.list.filter { $0.id != members.localID }
        // Of equal copies, the first one wins.
        for member in others.filter(mayLead) + others.filter({ !mayLead($0) }) {
            guard case .stored(let lastChange, let isCurrent) = peers.v2Keys(of: member.id) else {
                isCertain = false
                continue
            }
            // A current copy contains everything.
            if isCurrent { return mayLead(member) ? member.id : nil }
            if lastChange <= best.lastChange { continue }
            best = (member.id, lastChange)
            canLead = mayLead(member)
        }
        return canLead && isCertain ? best.id : nil
    }
}
