//  Leases while the leader changes again and again: neither early nor late (MVCCAndWatch.md,
//  "Leases across leaders"). `KVOracle` checks that none ends early.

import EtcdLease
import EtcdProto
import EtcdRequests
import EtcdServer
import EtcdStateMachine
import Raft
import RuntimeCore

extension Simulation {
    private static let second: UInt64 = 1_000_000_000
    /// The overlap of two leaders and the grace, which a lease gets once.
    private static let allowance = 5 * second
    /// What a term may lose because the last record of its leader was not committed. It also loses
    /// the time since that record.
    private static let allowancePerTerm = second / 2

    /// Grants leases to a healthy cluster, and replaces its leader until they have ended. One is
    /// never renewed. The others are renewed once, each right before a leader crashes.
    mutating func checkLeaseTimes() throws {
        guard plan.changesLeadersOfLeases, let first = primary else { return }
        let ttl = Int64(8 + random.below(12))
        let leases = (1...6).map { Int64($0) }
        for lease in leases {
            let address = first.process!.procedures.address { _ in }
            _ = first.process!.handler.leases.grant(
                LeaseGrantRequest(ttl: ttl, id: lease), context: CallContext(), address: address)
        }
        let termMax = UInt64(ttl) * Self.second / [1, 1, 3, 8][random.below(4)]
        var unrenewed = leases.dropFirst()
        var left = 2 * UInt64(ttl) * Self.second + Self.allowance
        // The slowest clock may measure all of it.
        left += left / 1_000 * UInt64(2 * plan.clockDriftPerMille)
        repeat {
            let length = Self.second / 2 + random.next(upperBound: termMax)
            let led = try lead(for: length)
            if cluster.checkers.oracle.model.leases[leases[0]] != nil {
                left += Self.allowancePerTerm + min(Self.second, led / 16)
                guard led < left else {
                    throw Violation(description: "lease 1 of \(ttl) s outlasts twice its TTL")
                }
                left -= led
                cluster.occurrences[.leaderChangeOfLease] += 1
            }
            try replaceLeader(renewing: unrenewed.popFirst())
        } while cluster.checkers.oracle.model.leases[leases[0]] != nil
        try wait(until: cluster.time.now + Self.livenessNanoseconds, "leases do not end: ") {
            $0.cluster.checkers.oracle.model.leases.isEmpty && $0.isSettled
        }
    }

    /// The member that renews and expires leases.
    private var primary: SimulatedMember? {
        cluster.running.first { member in
            let replica = member.process!.replica
            return replica.status.leads(at: member.clock.monotonic()) && replica.v3.lessor.isPrimary
        }
    }

    /// Lets time pass, and returns for how much of it the cluster had a primary.
    private mutating func lead(for nanoseconds: UInt64) throws -> UInt64 {
        let end = cluster.time.now + nanoseconds
        var (led, last) = (UInt64(0), cluster.time.now)
        try wait(until: end + Self.livenessNanoseconds, "time stands still: ") {
            let now = $0.cluster.time.now
            if $0.primary != nil { led += now - last }
            last = now
            return now >= end
        }
        return led
    }

    private mutating func replaceLeader(renewing lease: Int64?) throws {
        let limit = cluster.time.now + Self.livenessNanoseconds
        try wait(until: limit, "no leader serves leases: ") { $0.primary != nil }
        guard let leader = primary else { return }
        if let lease {
            let call = LeaseCall(lease: lease, isRenewal: true, start: cluster.time.now)
            try cluster.queryLease(.renew(lease), from: .client(CallContext()), at: leader) {
                call.outcome = $0
            }
            try wait(until: limit, "a renewal does not end: ") { _ in call.outcome != nil }
            if case .success(let renewed)? = call.outcome {
                cluster.checkers.oracle.renewed(lease, seconds: renewed.ttl, now: call.start)
            }
        } else if random.oneIn(2), let next = participants.first(where: { $0 !== leader }) {
            cluster.trace.add(cluster.time.now, nil, "transfer to m\(next.number)")
            return leader.process!.handler.proposer.transferLeadership(to: next.id)
        }
        // A restart of all members shows that the lease clock is on their disks.
        for member in random.oneIn(4) ? cluster.running : [leader] {
            try cluster.crash(member, restartAfter: UInt64(1 + random.below(2_000)) * 1_000_000)
        }
    }
}
