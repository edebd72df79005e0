//  The interface of the replica for front ends and simulated clients. Thread-safe. Every call
//  returns at once; results arrive at the caller's reply port.

package import EtcdMembership
import EtcdProto
package import EtcdV2Store
package import Raft
package import RuntimeCore
import Synchronization

/// The state of the connections to other members, provided by the peer transport.
package protocol PeerConnectivity: Sendable {
    /// Since when the peer has been reachable without interruption; `nil` while it is not.
    func activeSince(_ id: MemberID) -> Instant?
    /// What the peer has last reported about its v2 keys, even if it is disconnected.
    func v2Keys(of id: MemberID) -> PeerV2Keys
    /// The release that the peer has last reported, if any.
    func release(of id: MemberID) -> SemanticVersion?
}

extension PeerConnectivity {
    package func v2Keys(of id: MemberID) -> PeerV2Keys { .unknown }
    package func release(of id: MemberID) -> SemanticVersion? { nil }
}

/// Identifies a request from registration to reply. Also stored in the log entry; contains the low
/// bits of the id of the member that proposed it (Protocol/peer-and-disk.md 1).
package struct RequestID: Sendable, Hashable {
    package let rawValue: UInt64
}

package final class RequestHandler: Sendable {
    package struct Settings: Sendable {
        package var electionMilliseconds: UInt64
        package var strictReconfigCheck: Bool
        package var maxRequestBytes: Int
        package var maxLearners: Int
        package var maxTxnOperations: Int
        /// The release of etcd that the member reports, and whose behaviour it has.
        package var serverVersion: SemanticVersion
        /// Whether the member serves the v2 API.
        package var servesV2 = true

        package init(
            electionMilliseconds: UInt64, strictReconfigCheck: Bool, maxRequestBytes: Int,
            maxLearners: Int, maxTxnOperations: Int = 128, serverVersion: SemanticVersion = .etcd37
        ) {
            self.electionMilliseconds = electionMilliseconds
            self.strictReconfigCheck = strictReconfigCheck
            self.maxRequestBytes = maxRequestBytes
            self.maxLearners = maxLearners
            self.maxTxnOperations = maxTxnOperations
            self.serverVersion = serverVersion
        }
    }

    package let status: ReplicaStatus
    package let v2State: V2State
    package let members: MemberDirectory
    package let registry: ProposalRegistry
    package let clock: any Clock
    package let settings: Settings
    package let v3: V3ReadState
    let consensus: any Port<ConsensusInput>
    let apply: any Port<ApplyInput>
    /// Hashes and compares passwords.
    let passwords: PasswordQueue
    /// Computes hashes of the database.
    let scans: BoundedExecutor
    /// Reads that may take so long that other requests of the event loop should not wait for them.
    package let longReads: BoundedExecutor
    /// Short reads, if the database is larger than the memory.
    package let coldReads: BoundedExecutor
    let connectivity: any PeerConnectivity
    let nextStream = Atomic<UInt64>(0)
    private let ids: RequestIDs

    package init(
        settings: Settings, status: ReplicaStatus, v2State: V2State, members: MemberDirectory,
        v3: V3ReadState, ids: RequestIDs, registry: ProposalRegistry, clock: any Clock,
        consensus: any Port<ConsensusInput>, apply: any Port<ApplyInput>,
        pools: BlockingWorkPools, connectivity: any PeerConnectivity
    ) {
        self.settings = settings
        self.status = status
        self.v2State = v2State
        self.members = members
        self.registry = registry
        self.clock = clock
        self.v3 = v3
        self.consensus = consensus
        self.apply = apply
        passwords = PasswordQueue(on: pools.passwords, limit: Limits.passwordWorkMax)
        scans = BoundedExecutor(on: pools.scans, limit: Limits.scansMax)
        longReads = BoundedExecutor(on: pools.reads, limit: Limits.longReadsMax)
        coldReads = BoundedExecutor(on: pools.coldReads, limit: Limits.coldReadsMax)
        self.connectivity = connectivity
        self.ids = ids
    }

    /// How long a request may take: 5 s and two election timeouts (7 s with defaults).
    package var requestTimeoutMilliseconds: UInt64 {
        Limits.requestTimeoutMilliseconds + 2 * settings.electionMilliseconds
    }

    /// Why this member cannot apply writes although its cluster may; `nil` if it can.
    package var writeFault: String? {
        if status.isStorageFull { return "the disk is full" }
        // All roles share the thread that ticks.
        let limit = status.lastTickAt?.advanced(byMilliseconds: requestTimeoutMilliseconds)
        guard let limit, clock.monotonic() > limit else { return nil }
        return "the member has stalled, probably because its disk does not respond"
    }

    // MARK: reads

    /// Requests a ReadIndex barrier. After the reply, `.barrier`, local reads are linearizable.
    package func linearizableBarrier(address: ReplyAddress) -> Result<RequestID, ServerError> {
        let id = makeID()
        return submit(id, address: address) { expires in
            .readBarrier(id: id.rawValue, expires: expires)
        }
    }

    /// Reads the local v2 keys.
    package func getV2(_ path: Bytes, recursive: Bool, sorted: Bool) -> Result<V2Event, V2Error> {
        v2State.get(path, recursive: recursive, sorted: sorted, now: clock.now().wall)
    }

    // MARK: members

    /// Proposes a new member. Reply: `.members`.
    package func addMember(_ member: Member, address: ReplyAddress) -> Result<
        RequestID, ServerError
    > {
        if let rejection = reconfigurationError(adding: member) { return .failure(rejection) }
        let id = makeID()
        return proposeConfChange(id, address: address) {
            ConfChange(
                id: id.rawValue, kind: member.isLearner ? .addLearnerNode : .addNode,
                node: member.id, context: Bytes(member.json()))
        }
    }

    package func removeMember(_ member: MemberID, address: ReplyAddress) -> Result<
        RequestID, ServerError
    > {
        if let rejection = reconfigurationError(removing: member) { return .failure(rejection) }
        let id = makeID()
        return proposeConfChange(id, address: address) {
            ConfChange(id: id.rawValue, kind: .removeNode, node: member)
        }
    }

    package func updateMember(_ member: MemberID, peerURLs: [String], address: ReplyAddress)
        -> Result<RequestID, ServerError>
    {
        let updated = Member(id: member, peerURLs: peerURLs)
        let id = makeID()
        return proposeConfChange(id, address: address) {
            ConfChange(
                id: id.rawValue, kind: .updateNode, node: member, context: Bytes(updated.json()))
        }
    }

    /// Starts a leadership transfer to `target`; the result is visible in `status`.
    package func transferLeadership(to target: MemberID) {
        _ = consensus.post(.transferLeadership(to: target))
    }

    // MARK: waiting

    /// Stops waiting for `id`; a late result is dropped. Returns false if the reply is already in
    /// flight.
    @discardableResult
    package func unregister(_ id: RequestID) -> Bool { registry.take(id.rawValue) != nil }

    /// The error for a request that has just timed out.
    package func errorAfterFullTimeout() -> ServerError {
        let now = clock.monotonic().nanoseconds
        let limit = requestTimeoutMilliseconds * 1_000_000
        return timeoutError(start: Instant(nanoseconds: now > limit ? now - limit : 0))
    }

    /// The error for a request that began at `start` and has timed out, with the same text as etcd.
    package func timeoutError(start: Instant) -> ServerError {
        if status.isStopping { return .stopped }
        // A request that waits for the disk may still succeed, but the client should receive the
        // reason.
        if status.isStorageFull { return .noSpace }
        if let lost = status.leaderLostAt {
            let window = 2 * settings.electionMilliseconds
            if lost.advanced(byMilliseconds: window) > start { return .timeoutDueToLeaderFailure }
        }
        let leader = status.leader
        if leader != .none, leader != members.localID, connectivity.activeSince(leader) == nil {
            return .timeoutDueToConnectionLost
        }
        return .timeout
    }

    // MARK: private steps

    func makeID() -> RequestID {
        RequestID(rawValue: ids.next())
    }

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

    func proposeConfChange(
        _ id: RequestID, address: ReplyAddress, change: () -> ConfChange
    ) -> Result<RequestID, ServerError> {
        if status.isStorageFull { return .failure(.noSpace) }
        let change = change()
        return submit(id, address: address) { expires in
            .propose(Proposal(id: id.rawValue, payload: .confChange(change), expires: expires))
        }
    }

    func submit(
        _ id: RequestID, backlogMax: Int = Limits.unappliedEntriesMax, address: ReplyAddress?,
        input: (Instant) -> ConsensusInput
    ) -> Result<RequestID, ServerError> {
        if status.isStopping { return .failure(.stopped) }
        if status.committed - status.applied > backlogMax { return .failure(.tooManyRequests) }
        let expires = clock.monotonic().advanced(byMilliseconds: requestTimeoutMilliseconds)
        if let address { registry.register(id.rawValue, address) }
        guard consensus.post(input(expires)) else {
            _ = registry.take(id.rawValue)
            return .failure(.tooManyRequests)
        }
        return .success(id)
    }

    /// etcd's strict-reconfig-check: a change must not put the quorum at risk. A learner must be
    /// able to become a voter.
    private func reconfigurationError(adding member: Member) -> ServerError? {
        guard settings.strictReconfigCheck else { return nil }
        let voters = members.list.filter { !$0.isLearner }
        let started = voters.filter(\.isStarted).count
        // As in etcd, a single started member may always add a voter.
        let isReady = (voters.count == 1 && started == 1) || started >= (voters.count + 1) / 2 + 1
        if !isReady, !member.isLearner { return .notEnoughStartedMembers }
        // The new member counts as unreachable. A single member may always add another.
        if voters.count == 1 { return nil }
        let connected = voters.count(where: isConnected)
        return connected < (voters.count + 1) / 2 + 1 ? .unhealthyCluster : nil
    }

    private func reconfigurationError(removing id: MemberID) -> ServerError? {
        guard settings.strictReconfigCheck else { return nil }
        let voters = members.list.filter { !$0.isLearner }
        guard voters.contains(where: { $0.id == id }) else { return nil }
        let remaining = voters.filter { $0.id != id }
        let started = remaining.filter(\.isStarted).count
        if started < remaining.count / 2 + 1 { return .notEnoughStartedMembers }
        // A member that is unreachable may always be removed.
        if id != members.localID, connectivity.activeSince(id) == nil { return nil }
        let active = voters.filter(isConnected).count
        return active - 1 < remaining.count / 2 + 1 ? .unhealthyCluster : nil
    }

    /// Whether the member has been reachable for the health interval (5 s), as etcd requires.
    private func isConnected(to member: Member) -> Bool {
        if member.id == members.localID { return true }
        guard let since = connectivity.activeSince(member.id) else { return false }
        return clock.monotonic().nanoseconds(since: since) >= 5_000_000_000
    }
}
