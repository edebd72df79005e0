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
    /// The time that a member may take to read a large `content` entry. Meanwhile it still reports
    /// that it has no current copy, but needs no snapshot.
    private static let contentMilliseconds: UInt64 = 20_000

    private let replica: Replica
    private let proposer: Proposer
    private let apply: any Port<ApplyInput>
    private let peers: any PeerConnectivity
    /// Until when other members may still be reading the last `content` entry.
    private let contentEnd = Locked(Instant(nanoseconds: 0))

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
        return replica.v3.quota.admits(
            cost: V2Store.cost(of: request.path, value: request.value), inUse: v2State.savedBytes)
    }

    // MARK: Equal copies

    /// Suspends v2 writes while any member cannot store v2 keys. After the last such member has
    /// left, makes all members' copies of the v2 keys equal again, and replaces a copy that is
    /// lost. Call it every few seconds on every member.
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
        let now = replica.clock.monotonic()
        let leads = replica.status.leads(at: now)
        if let reason {
            guard keys.suspension == nil, v2State.isInUse else { return }
            proposer.proposeInternal(.v2Keys(.suspend(reason: reason)))
        } else if keys.suspension != nil {
            contentEnd.withLock { $0 = now.advanced(byMilliseconds: Self.contentMilliseconds) }
            guard leads, let best = bestCopy(keys) else { return }
            if best == members.localID {
                _ = apply.post(.proposeV2KeysContent)
            } else {
                proposer.transferLeadership(to: best)
            }
        } else if !keys.isCurrent {
            requestCopy(leads: leads)
        } else if leads, wereWritten, contentEnd.withLock({ now >= $0 }) {
            for member in members.list where member.id != members.localID {
                guard case .stored(_, isCurrent: false) = peers.v2Keys(of: member.id) else {
                    continue
                }
                sendCopy(to: member)
            }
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

    /// Has a snapshot sent to a follower without a current copy. If two have failed, for example
    /// because its disk has no room for a second database, uses the smaller `content` entry.
    private func sendCopy(to follower: Member) {
        let failures = replica.status.failedV2Snapshots.withLock { $0[follower.id] } ?? 0
        guard failures >= 2, v2State.savedBytes <= Limits.v2ContentBytesMax, suspend(for: follower)
        else { return proposer.replaceV2Keys(of: follower.id) }
        replica.status.failedV2Snapshots.withLock { $0[follower.id] = nil }
    }

    /// Proposes to suspend the keys until a `content` entry gives `member` a copy. Returns false,
    /// and does nothing, while an unknown member would delay that entry.
    @discardableResult
    private func suspend(for member: Member?) -> Bool {
        guard names(ofMembersWith: .unknown) == nil else { return false }
        let name = member.map { $0.isStarted ? $0.name : "\($0.id)" } ?? "a member"
        proposer.proposeInternal(.v2Keys(.suspend(reason: "\(name) has no current copy of them")))
        return true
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

    /// Takes the next step to a current copy for this member. Only a leader has recent reports of
    /// the other copies.
    ///
    /// A leader with a current copy sends this member a snapshot while writes go on. That needs a
    /// quorum without this member, which two voters never have. In all other cases the keys are
    /// suspended for a `content` entry.
    private func requestCopy(leads: Bool) {
        let voters = members.list.filter { !$0.isLearner }
        if wereWritten, voters.count > 2 || members.isLocalLearner {
            guard leads else { return }
            let outvoted = replica.status.outvotedMembers
            let sources = voters.map(\.id).filter {
                guard case .stored(_, let isCurrent) = peers.v2Keys(of: $0) else { return false }
                return isCurrent && $0 != members.localID && !outvoted.contains($0)
            }
            if let source = sources.first(where: { peers.activeSince($0) != nil }) {
                return proposer.transferLeadership(to: source)
            }
        }
        // Without keys, a copy is needed only for the first write of this member's clients.
        if wereWritten || replica.configuration.servesV2 { suspend(for: members.local) }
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
    /// Returns `nil` if a member has not reported its copy, or if the best copy is on a member that
    /// may not lead: a learner, or an outvoted member.
    ///
    /// - Parameter own: the status of this member's copy.
    private func bestCopy(_ own: V2KeysStatus) -> MemberID? {
        var best = (id: members.localID, lastChange: own.lastChange, isCurrent: own.isCurrent)
        var canLead = !replica.status.isOutvoted
        let outvoted = replica.status.outvotedMembers
        let others = members.list.filter { $0.id != members.localID }
        // Of equal copies, the first one wins.
        for member in others.filter({ !outvoted.contains($0.id) })
            + others.filter({ outvoted.contains($0.id) })
        {
            guard case .stored(let lastChange, let isCurrent) = peers.v2Keys(of: member.id)
            else { return nil }
            // A current copy contains everything.
            if best.isCurrent || !isCurrent && lastChange <= best.lastChange { continue }
            best = (member.id, lastChange, isCurrent)
            canLead = !member.isLearner && !outvoted.contains(member.id)
        }
        return canLead ? best.id : nil
    }
}
