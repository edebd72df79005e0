//  Proposals for the v3 state that no client has requested. Time never changes the state itself; it
//  only adds entries to the Raft log.

import EtcdAuth
import EtcdLease
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import Raft
import RuntimeCore

/// Creates the proposals that a member makes by itself. The leader proposes automatic compactions,
/// revocations of expired leases and lease checkpoints. Any member may propose an alarm.
struct V3Proposals {
    private static let expiredLeasesMax = 500
    private static let checkpointsMax = 1_000

    private let v3State: V3State
    private let status: ReplicaStatus
    private let ids: RequestIDs
    private let clock: any Clock
    private let settings: ApplyRole.Settings
    /// The term in which this member's lessor became the primary, which renews and expires leases;
    /// `nil` while this member is not the leader.
    private var primaryTerm: Term?

    init(
        for v3State: V3State, status: ReplicaStatus, ids: RequestIDs, settings: ApplyRole.Settings,
        clock: any Clock
    ) {
        self.clock = clock
        self.v3State = v3State
        self.status = status
        self.ids = ids
        self.settings = settings
    }

    /// Proposes what is due. The apply role calls this ten times a second.
    mutating func check(
        _ now: Instant, clusterVersion: SemanticVersion?, _ compaction: inout CompactionSchedule,
        _ outputs: inout [ApplyOutput]
    ) {
        let term = status.term
        let isLeading = status.raftState == .leader && v3State.appliedTerm == term
        if let revision = compaction.revisionDue(now, isLeader: isLeading) {
            var request = CompactionRequest()
            request.revision = revision
            propose(.compaction(request), now, &outputs)
        }
        guard isLeading else {
            if primaryTerm != nil { v3State.lessor.demote() }
            primaryTerm = nil
            return
        }
        if primaryTerm != term {
            primaryTerm = term
            // An early election has not waited for the timeout in which the old leader may still
            // renew leases (Ordering.md, *early elections extend leases*).
            let timeouts: UInt64 = status.earlyElection >= term ? 2 : 1
            // Read the clock again: this run may have taken long, and no lease could be renewed
            // meanwhile.
            v3State.lessor.promote(
                term: term.rawValue,
                extendMilliseconds: timeouts * settings.electionMilliseconds,
                now: max(now, clock.monotonic()))
        }
        for lease in v3State.lessor.takeExpired(now: now, max: V3Proposals.expiredLeasesMax) {
            v3State.views.metrics.leasesExpired.add()
            var request = LeaseRevokeRequest()
            request.id = lease
            propose(.leaseRevoke(request), forwarding: .leaderOnly(term), now, &outputs)
        }
        // etcd 3.3 exits if it finds a lease checkpoint in the Raft log, and it may also be a
        // member at cluster version 3.0. Do not even take checkpoints from the lessor, because the
        // next keep-alive would then propose a checkpoint that clears the previous one.
        guard clusterVersion ?? .etcd34 >= .etcd34 else { return }
        let checkpoints = v3State.lessor.takeCheckpoints(now: now, max: V3Proposals.checkpointsMax)
        if !checkpoints.isEmpty {
            var request = LeaseCheckpointRequest()
            request.checkpoints = checkpoints
            propose(.leaseCheckpoint(request), forwarding: .leaderOnly(term), now, &outputs)
        }
    }

    func propose(
        _ kind: InternalRaftRequest.Kind, forwarding: Proposal.Forwarding = .allowed,
        _ now: Instant, _ outputs: inout [ApplyOutput]
    ) {
        var header = RequestHeader(id: ids.next())
        if v3State.auth.isEnabled {
            // The member itself has all permissions, for example to revoke a lease with its keys.
            header.username = AuthStore.root
            header.authRevision = v3State.auth.revision
        }
        if case .leaseRevoke = kind {
            header.time = clock.now().wall.unixMilliseconds
            header.isExpiry = true
        }
        var data: [UInt8] = []
        InternalRaftRequest(header: header, kind: kind).encode(into: &data)
        let expires = now.advanced(byMilliseconds: settings.requestMilliseconds)
        outputs.append(
            .consensus(
                .propose(Proposal(Bytes(data), expires: expires, forwarding: forwarding))))
    }
}
