//  Checks leases across repeated leader changes. A crash or a stop of the leader restarts their
//  TTLs, and a leadership transfer does not. No leader change writes entries for them
//  (MVCCAndWatch.md, "Leases across leaders"). `KVOracle` checks that no lease expires early.

import EtcdLease
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

extension Simulation {
    private static let second: UInt64 = 1_000_000_000
    /// The extra time that a lease may live in total: two election timeouts from a promotion, the
    /// grace period of the transfers, and the time for its revocation.
    private static let allowance = 6 * second
    /// The extra time for each transfer, because the leader reads its clock only at intervals.
    private static let allowancePerTerm = second / 5

    /// Grants leases to a healthy cluster, and replaces its leader until the first lease, which is
    /// never renewed, has ended. The others are renewed once, right before or after a change.
    mutating func checkLeaseTimes() throws {
        guard plan.changesLeadersOfLeases, let first = primary else { return }
        let ttl = Int64(8 + random.below(12))
        for lease in 1...12 as ClosedRange<Int64> {
            let address = first.process!.procedures.address { _ in }
            _ = first.process!.handler.leases.grant(
                LeaseGrantRequest(ttl: ttl, id: lease), context: CallContext(), address: address)
        }
        let records = cluster.checkers.oracle.leaseRecords
        let termMax = UInt64(ttl) * Self.second / [2, 2, 3, 8][random.below(4)]
        var unrenewed = (2...12 as ClosedRange<Int64>)[...]
        var crashes = random.below(3)
        // The member with the slowest clock may be the leader all the time.
        let life =
            (UInt64(ttl) * Self.second + Self.allowance) / 1_000
            * UInt64(1_000 + 2 * plan.clockDriftPerMille)
        var left = life
        while true {
            let led = try lead(for: Self.second / 2 + random.next(upperBound: termMax))
            if cluster.checkers.oracle.model.leases[1] == nil { break }
            guard led < left else {
                throw Violation(description: "transfers have restarted lease 1 of \(ttl) s")
            }
            left = left - led + Self.allowancePerTerm
            try renew(unrenewed.popFirst())
            if crashes > 0, random.oneIn(2) {
                crashes -= 1
                if random.oneIn(2) { try crashLeader(of: ttl) } else { try stopLeader(of: ttl) }
                left = life
            } else if try !transferLeadership() {
                left = life
            }
            try renew(unrenewed.popFirst())
        }
        try wait(until: cluster.time.now + Self.livenessNanoseconds, "leases do not end: ") {
            $0.cluster.checkers.oracle.model.leases.isEmpty && $0.isSettled
        }
        if cluster.checkers.oracle.leaseRecords != records {
            throw Violation(description: "keep-alives or elections have added entries for leases")
        }
    }

    /// The member that renews and expires leases.
    private var primary: SimulatedMember? {
        cluster.running.first { member in
            let replica = member.process!.replica
            return replica.status.raftState == .leader && replica.v3.lessor.isPrimary
                && replica.v3.lessor.promotion?.term == replica.status.term.rawValue
        }
    }

    private mutating func awaitPrimary() throws -> SimulatedMember {
        let limit = cluster.time.now + Self.livenessNanoseconds
        try wait(until: limit, "no leader serves leases: ") { $0.primary != nil }
        return primary!
    }

    /// Advances the time until a primary has led for `nanoseconds`, and no longer asks its
    /// predecessor for the remaining TTLs. Returns that time.
    private mutating func lead(for nanoseconds: UInt64) throws -> UInt64 {
        var (led, last) = (UInt64(0), cluster.time.now)
        try wait(until: last + nanoseconds + Self.livenessNanoseconds, "there is no leader: ") {
            let now = $0.cluster.time.now
            if let status = $0.primary?.process?.replica.status,
                status.predecessor?.term.next != status.term
            {
                led += now - last
            }
            last = now
            return led >= nanoseconds
        }
        return led
    }

    private mutating func renew(_ lease: Int64?) throws {
        guard let lease else { return }
        let leader = try awaitPrimary()
        let call = LeaseCall(lease: lease, isKeepAlive: true, start: cluster.time.now)
        try cluster.queryLease(.renew(lease), from: .client(CallContext()), at: leader) {
            call.outcome = $0
        }
        try wait(until: call.start + Self.livenessNanoseconds, "a keep-alive does not end: ") { _ in
            call.outcome != nil
        }
        if case .success(let renewed)? = call.outcome {
            cluster.checkers.oracle.renewed(lease, seconds: renewed.ttl, now: call.start)
        }
    }

    /// Crashes the leader. Its last keep-alives are lost with it, so every lease must get a full
    /// TTL.
    private mutating func crashLeader(of ttl: Int64) throws {
        let leader = try awaitPrimary()
        for lease in leader.liveLeases {
            cluster.checkers.oracle.renewed(lease, seconds: ttl, now: cluster.time.now)
        }
        for member in random.oneIn(4) ? cluster.running : [leader] {
            try cluster.crash(member, restartAfter: UInt64(1 + random.below(2_000)) * 1_000_000)
        }
    }

    /// Stops the leader. Its clients cannot send keep-alives until it is back, so every remaining
    /// lease must get a full TTL.
    private mutating func stopLeader(of ttl: Int64) throws {
        let (leader, began) = (try awaitPrimary(), cluster.time.now)
        var live = leader.liveLeases
        try cluster.restartGracefully(leader, after: UInt64(1 + random.below(2_000)) * 1_000_000)
        try wait(until: began + Self.livenessNanoseconds, "the leader does not stop: ") {
            if $0.primary === leader { live = leader.liveLeases }
            return !leader.isRunning
        }
        for lease in live { cluster.checkers.oracle.renewed(lease, seconds: ttl, now: began) }
    }

    /// Transfers the leadership. Returns false if the TTLs may restart, because the election took
    /// more than one term or the network has lost the remaining TTLs.
    private mutating func transferLeadership() throws -> Bool {
        let leader = try awaitPrimary()
        let term = leader.process!.replica.status.term
        let others = participants.filter { $0 !== leader }
        guard !others.isEmpty else { return true }
        let next = others[random.below(others.count)]
        cluster.trace.add(cluster.time.now, nil, "transfer to m\(next.number)")
        leader.process!.handler.proposer.transferLeadership(to: next.id)
        // The member may be a learner, or down. A leader that was elected early defers the
        // transfer.
        let end = cluster.time.now + 3 * Self.second
        try wait(until: end + Self.livenessNanoseconds, "time stands still: ") {
            $0.cluster.time.now >= end || $0.primary !== leader
        }
        let new = try awaitPrimary().process!.replica.status.term
        if new == term { return true }
        cluster.occurrences[.leaderChangeOfLease] += 1
        return new == term.next && !cluster.losesLeaseTimes(of: term)
    }
}

extension SimulatedMember {
    /// The leases that have at least a second left on this member, which must be the primary.
    fileprivate var liveLeases: [Int64] {
        let (lessor, now) = (process!.replica.v3.lessor, clock.monotonic())
        return lessor.leases().filter {
            lessor.timeToLive($0, withKeys: false, now: now)?.ttl ?? 0 > 0
        }
    }
}
