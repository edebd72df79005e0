//  Passes requests to the consensus role, and registers the callers that wait for their results.

import EtcdAuth
import EtcdMembership
import EtcdProto
import EtcdReplica
package import EtcdStateMachine
package import Raft
package import RuntimeCore

/// Identifies a request from its registration to its reply. The ID is also stored in the Raft
/// entry, and contains the low bits of the ID of the member that proposed it
/// (Protocol/peer-and-disk.md 1).
package struct RequestID: Sendable, Hashable {
    package let rawValue: UInt64
}

/// Turns requests into inputs of the consensus role. Thread-safe, and no method blocks.
///
/// Success means only that the request is queued. Its result arrives at the caller's address, or
/// never if the proposal is lost. So each caller keeps a timer of `requestTimeoutMilliseconds`,
/// after which it calls `unregister` and responds with `timeoutError`.
package final class Proposer: Sendable {
    private let replica: Replica
    private let access: AccessControl
    private let consensus: any Port<ConsensusInput>
    private let peers: any PeerConnectivity
    package let disputes: DisputeFilter

    init(
        _ replica: Replica, access: AccessControl, consensus: any Port<ConsensusInput>,
        peers: any PeerConnectivity
    ) {
        self.replica = replica
        self.access = access
        self.consensus = consensus
        self.peers = peers
        disputes = DisputeFilter(replica, peers: peers)
    }

    private var settings: ReplicaConfiguration { replica.configuration }
    private var status: ReplicaStatus { replica.status }

    func makeID() -> RequestID { RequestID(rawValue: replica.ids.next()) }

    // MARK: Proposing

    /// Proposes a v3 request in the caller's name. The apply role checks the caller's permissions.
    /// The reply is `.v3`.
    func propose(
        _ kind: InternalRaftRequest.Kind, forwarding: Proposal.Forwarding = .allowed,
        _ context: CallContext, _ address: ReplyAddress?
    ) -> Result<RequestID, ServerError> {
        if replica.members.isLocalLearner { return .failure(.learnerNotSupported) }
        switch access.authInfo(context) {
        case .failure(let error): return .failure(error)
        case .success(let sender):
            let id = makeID()
            let data = encode(kind, id, sender, from: kind.mayChangeKeys ? context.host : nil)
            // As in etcd, the limit applies to the entry without its stamp.
            if data.count > settings.maxRequestBytes,
                encode(kind, id, sender).count > settings.maxRequestBytes
            {
                return .failure(.requestTooLarge)
            }
            if kind.addsAuthData, replica.v3.isMemoryFull {
                return .failure(.databaseSpaceExceeded)
            }
            if let error = disputes.rejection(of: kind, from: sender) { return .failure(error) }
            let backlogMax =
                if case .leaseRevoke = kind { Limits.unappliedBeforeRevocationMax } else {
                    Limits.unappliedEntriesMax
                }
            return propose(
                id, data, forwarding: forwarding, backlogMax: backlogMax, address: address)
        }
    }

    /// Proposes a request of the member itself. There is no reply, so the caller must retry if the
    /// request has no effect.
    func proposeInternal(_ kind: InternalRaftRequest.Kind) {
        let id = makeID()
        _ = propose(id, encode(kind, id), address: nil)
    }

    /// Proposes an alarm, even if the disk is full or many entries wait. There is no reply.
    func proposeAlarm(_ kind: InternalRaftRequest.Kind) {
        _ = consensus.post(.propose(Proposal(encode(kind, makeID()), expires: expiry)))
    }

    /// Proposes an encoded entry that contains `id`. Without an address there is no reply.
    ///
    /// - Parameter backlogMax: the number of unapplied entries beyond which the proposal is
    ///   rejected.
    func propose(
        _ id: RequestID, _ data: Bytes, forwarding: Proposal.Forwarding = .allowed,
        backlogMax: Int = Limits.unappliedEntriesMax, address: ReplyAddress?
    ) -> Result<RequestID, ServerError> {
        if status.isStorageFull { return .failure(.noSpace) }
        let waiter = address == nil ? 0 : id.rawValue
        return submit(id, backlogMax: backlogMax, address: address) { expires in
            .propose(
                Proposal(
                    id: waiter, payload: .normal(data), expires: expires, forwarding: forwarding))
        }
    }

    /// Proposes a membership change. Reply: `.members`.
    func proposeConfChange(
        _ kind: ConfChange.Kind, of member: MemberID, context: Bytes = .empty, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        let id = makeID()
        if status.isStorageFull { return .failure(.noSpace) }
        let change = ConfChange(id: id.rawValue, kind: kind, node: member, context: context)
        return submit(id, address: address) { expires in
            .propose(Proposal(id: id.rawValue, payload: .confChange(change), expires: expires))
        }
    }

    /// Registers `address` for the reply to `id`, and posts an input to the consensus role.
    ///
    /// - Parameter input: receives the time after which the caller no longer waits.
    func submit(
        _ id: RequestID, isProposal: Bool = true, backlogMax: Int = Limits.unappliedEntriesMax,
        address: ReplyAddress?, input: (Instant) -> ConsensusInput
    ) -> Result<RequestID, ServerError> {
        if status.isStopping { return .failure(.stopped) }
        if status.committed - status.applied > backlogMax { return .failure(.tooManyRequests) }
        // Register first: the reply may arrive before `post` returns.
        if let address { replica.registry.register(id.rawValue, address, isProposal: isProposal) }
        guard consensus.post(input(expiry)) else {
            _ = replica.registry.take(id.rawValue)
            return .failure(.tooManyRequests)
        }
        return .success(id)
    }

    /// Returns the data of the Raft entry for a v3 request.
    ///
    /// - Parameter host: the client's host, for an entry with a stamp.
    func encode(
        _ kind: InternalRaftRequest.Kind, _ id: RequestID, _ sender: AuthInfo = AuthInfo(),
        from host: String? = nil
    ) -> Bytes {
        var header = RequestHeader(
            id: id.rawValue, username: sender.username, authRevision: sender.revision)
        if let host {
            header.time = replica.clock.now().wall.unixMilliseconds
            header.address = host
        }
        let request = InternalRaftRequest(header: header, kind: kind)
        var data: [UInt8] = []
        request.encode(into: &data)
        return Bytes(data)
    }

    /// Starts a leadership transfer to `target`; the result is visible in `ReplicaStatus`.
    package func transferLeadership(to target: MemberID) {
        _ = consensus.post(.transferLeadership(to: target))
    }

    /// Tells the other members that this member is about to stop, and transfers leadership if it
    /// leads. Returns false if the mailbox of the consensus role is full.
    func announceStop() -> Bool { consensus.post(.stopping) }

    // MARK: Timeouts

    /// Stops waiting for `id`; a late result is dropped. Returns false if the reply is already in
    /// flight. As in etcd, a proposal that times out or is cancelled counts as failed.
    @discardableResult
    package func unregister(_ id: RequestID) -> Bool {
        let isProposal = replica.registry.containsProposal(id.rawValue)
        guard replica.registry.take(id.rawValue) != nil else { return false }
        if isProposal { replica.metrics.proposalsFailed.add() }
        return true
    }

    /// The error for a request that has just timed out.
    package func errorAfterFullTimeout() -> ServerError {
        let now = replica.clock.monotonic().nanoseconds
        let limit = settings.requestTimeoutMilliseconds * 1_000_000
        return timeoutError(start: Instant(nanoseconds: now > limit ? now - limit : 0))
    }

    /// The error for a request that began at `start` and has timed out, with the same text as etcd.
    package func timeoutError(start: Instant) -> ServerError {
        if status.isStopping { return .stopped }
        // A request that waits for disk space may still succeed, but the client should learn why it
        // is delayed.
        if status.isStorageFull { return .noSpace }
        if let lost = status.leaderLostAt {
            let window = 2 * settings.electionMilliseconds
            if lost.advanced(byMilliseconds: window) > start { return .timeoutDueToLeaderFailure }
        }
        let leader = status.leader
        if leader != .none, leader != replica.members.localID, peers.activeSince(leader) == nil {
            return .timeoutDueToConnectionLost
        }
        return .timeout
    }

    /// When a request that begins now times out.
    private var expiry: Instant {
        replica.clock.monotonic().advanced(byMilliseconds: settings.requestTimeoutMilliseconds)
    }
}

extension InternalRaftRequest.Kind {
    fileprivate var mayChangeKeys: Bool {
        switch self {
        case .put, .deleteRange, .txn, .leaseRevoke: true
        default: false
        }
    }

    /// Whether the request makes the users and roles take more memory. The NOSPACE alarm does not
    /// stop such a request when it is applied.
    fileprivate var addsAuthData: Bool {
        switch self {
        case .authUserAdd, .authUserGrantRole, .authRoleAdd, .authRoleGrantPermission: true
        default: false
        }
    }
}
