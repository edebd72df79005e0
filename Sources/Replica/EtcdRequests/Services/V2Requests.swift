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

    /// Returns whether the v2 keys alone stay within the quota after this request, which bounds
    /// their memory. As in etcd, the v3 keys and the NOSPACE alarm do not count. Deletes and TTL
    /// refreshes need no space.
    private func hasRoom(for request: V2Request) -> Bool {
        let isRefresh = request.refresh == true && request.previousExists != false
        guard request.method == .post || request.method == .put && !isRefresh else { return true }
        return replica.v3.quota.admits(
            cost: V2Store.cost(of: request.path, value: request.value), inUse: v2State.savedBytes)
    }

    // MARK: Equal copies

    /// Suspends v2 writes while any member cannot store v2 keys. After the last such member has
    /// left, makes all members' copies of the v2 keys equal again. Call it every few seconds on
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
        if keys.suspension == nil {
            if let reason {
                if v2State.isInUse { proposer.proposeInternal(.v2Keys(.suspend(reason: reason))) }
            } else if !keys.isCurrent, needsV2Keys {
                let name = members.local.map { $0.isStarted ? $0.name : "\($0.id)" } ?? "a member"
                proposer.proposeInternal(
                    .v2Keys(.suspend(reason: "\(name) has no current copy of them")))
            }
        } else if reason == nil, replica.status.leads(at: replica.clock.monotonic()),
            let best = bestCopy(keys)
        {
            if best == members.localID {
                _ = apply.post(.proposeV2KeysContent)
            } else {
                proposer.transferLeadership(to: best)
            }
        }
    }

    /// Whether this member needs a current copy: the cluster has v2 keys, or its own clients could
    /// write the first one.
    private var needsV2Keys: Bool {
        if v2State.isInUse { return true }
        if replica.configuration.servesV2, names(ofMembersWith: .unknown) == nil { return true }
        return members.list.contains { member in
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

    /// Returns the member with the best copy of the v2 keys, which should replace all other copies.
    /// Returns `nil` if a member has not reported its copy, or if the best copy is on a learner.
    ///
    /// - Parameter own: the status of this member's copy.
    private func bestCopy(_ own: V2KeysStatus) -> MemberID? {
        var best = (id: members.localID, lastChange: own.lastChange, isCurrent: own.isCurrent)
        var canLead = true
        for member in members.list where member.id != members.localID {
            guard case .stored(let lastChange, let isCurrent) = peers.v2Keys(of: member.id)
            else { return nil }
            // A current copy contains everything.
            if best.isCurrent || !isCurrent && lastChange <= best.lastChange { continue }
            best = (member.id, lastChange, isCurrent)
            canLead = !member.isLearner
        }
        return canLead ? best.id : nil
    }
}
