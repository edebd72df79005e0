//  Lease requests of clients and peers, and when a member may answer them.

import EtcdLease
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

/// A client's lease request.
final class LeaseCall {
    let lease: Int64
    let isKeepAlive: Bool
    /// The virtual time at which the request was sent. A keep-alive extends the lease from this
    /// time.
    let start: UInt64
    var outcome: LeaseQuery.Outcome?

    init(lease: Int64, isKeepAlive: Bool, start: UInt64) {
        self.lease = lease
        self.isKeepAlive = isKeepAlive
        self.start = start
    }
}

extension SimulatedMember.Process {
    /// Records a pause of the consensus role, in virtual time. A leader notices a pause of half an
    /// election timeout, and then distrusts its leadership for two election timeouts. The margins
    /// allow for clock drift.
    func noteStall(from start: UInt64, to end: UInt64) {
        // Before its first tick, a member leads no term that the pause could end.
        guard replica.status.lastProgressAt != nil else { return }
        let noticed = start + 600_000_000
        if noticed < end { procedures.stalls.append(noticed..<end + 1_800_000_000) }
    }
}

extension SimulatedCluster {
    /// Runs a `LeaseQuery` in a member, and checks that it may give its response.
    func queryLease(
        _ request: LeaseQuery.Request, from origin: LeaseQuery.Origin, at member: SimulatedMember,
        done: @escaping (LeaseQuery.Outcome) throws -> Void
    ) throws {
        let process = member.process!
        let (status, number) = (process.replica.status, member.number)
        let statuses = members.compactMap { $0.process?.replica.status }
        let newestTerm = statuses.filter { $0.raftState == .leader }.map(\.term).max() ?? 0
        let isDeposed = { status.raftState == .leader && status.term < newestTerm }
        let hasStalled = { [unowned self, unowned process] in
            process.procedures.stalls.contains { $0.contains(time.now) }
        }
        if isDeposed(), hasStalled() { occurrences[.leaseRequestToDeposedLeader] += 1 }
        let isLeading = status.raftState == .leader && !isDeposed()
        if isLeading, status.applied < status.committed {
            occurrences[.leaseRequestBeforeApply] += 1
        }
        var needed: LogIndex = 0
        var (isRevoked, isDue) = (false, false)
        switch (request, origin) {
        case (.timeToLive, .peer): needed = status.committed
        case (.renew(let lease), _) where isLeading && plan.hasOneLineage:
            isRevoked = checkers.oracle.model.leases[lease] == nil
            isDue = !isRevoked && member.mustRenewAtOnce(lease)
        default: break
        }

        var isAnswered = false
        let query = LeaseQuery(request, from: origin, handler: process.handler)
        try SimulatedDriver(query, on: member, in: self) { outcome in
            isAnswered = true
            if case .success = outcome, isRevoked {
                throw Violation(description: "m\(number) answers \(request) after the revocation")
            }
            switch outcome {
            case .success, .failure(.leaseNotFound):
                // A deposed leader that has ticked on time may respond (Ordering.md, *leases need a
                // punctual leader*).
                if isDeposed(), hasStalled() {
                    throw Violation(
                        description: "m\(number) answers \(request) after a pause as leader of "
                            + "term \(status.term), although term \(newestTerm) had a leader")
                }
                if status.applied < needed {
                    throw Violation(
                        description: "m\(number) answers \(request) at index \(status.applied), "
                            + "although \(needed) was committed when it arrived")
                }
            case .failure: break
            }
            try done(outcome)
        }
        if isDue, !isAnswered {
            throw Violation(
                description: "m\(number) lets \(request) wait, although it could answer")
        }
    }
}

extension SimulatedMember {
    /// Whether this member is certainly the leader, and the lease is live and not revoked by a
    /// committed entry.
    fileprivate func mustRenewAtOnce(_ lease: Int64) -> Bool {
        let (status, lessor) = (process!.replica.status, process!.replica.v3.lessor)
        let now = clock.monotonic()
        return status.leads(at: now) && lessor.isPrimary
            && lessor.promotion?.term == status.term.rawValue
            && lessor.timeToLive(lease, withKeys: false, now: now)?.ttl ?? 0 > 0
            && !status.lacksRevocation(of: lease)
    }
}
