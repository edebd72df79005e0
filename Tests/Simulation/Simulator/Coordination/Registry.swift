//  Checks v2 keys with a TTL across outages (V2Keys.md, "Expiry after an outage"). The simulator
//  measures the time without a quorum by itself.

import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

private let second: UInt64 = 1_000_000_000

/// Services that have registered a key. Live ones renew it after a third of its TTL, and retry
/// twice a second. Dead ones never renew it.
private final class Registry {
    private final class Service {
        let key: Bytes
        let ttl: UInt64
        let isLive: Bool
        var nextRenewal: UInt64 = 0

        init(_ name: String, ttl: UInt64, isLive: Bool) {
            key = Bytes("/1/services/\(name)")
            self.ttl = ttl * second
            self.isLive = isLive
        }
    }

    /// How much of an outage the leader may overlook: it notices a lost quorum after four ticks,
    /// and tolerates a gap of 0.6 s.
    private static let overlooked = 11 * second / 10
    /// How much longer an outage may look, which also makes the hold longer: the saved time can be
    /// a second old, and the leader notices the end only at its next tick and check.
    private static let overrated = 4 * second

    private let cluster: SimulatedCluster
    private var services: [Service] = []
    private var random: RandomSource
    private var lastPoll: UInt64
    /// The time with a quorum since the registration.
    private(set) var served: UInt64 = 0
    /// The length of the present outage; `nil` while there is a quorum.
    private var outage: UInt64?
    /// By how much time with a quorum a key may go early, and late.
    private var allowance: (early: UInt64, late: UInt64)

    init(in cluster: SimulatedCluster, random: RandomSource) {
        self.cluster = cluster
        self.random = random
        lastPoll = cluster.time.now
        let skew = UInt64(cluster.plan.clockSkewMilliseconds) * 2_000_000
        allowance = (skew, skew + 3 * second / 2)
    }

    var hasDeadKeys: Bool { services.contains { !$0.isLive } }

    /// The leader, if a quorum follows it and it has applied an entry of its term.
    var leader: SimulatedMember? {
        cluster.running.first { leader in
            let status = leader.process!.replica.status
            guard status.raftState == .leader, leader.process!.v3State.appliedTerm == status.term
            else { return false }
            let voters = leader.process!.replica.members.list.filter { !$0.isLearner }
            let followers = voters.compactMap { cluster.member($0.id) }.count {
                $0.isResponsive && $0.process!.replica.status.term == status.term
                    && ($0 === leader || cluster.network.connects($0, leader))
            }
            return 2 * followers > voters.count
        }
    }

    /// Whether the leader has the keys of all services.
    var isComplete: Bool { services.allSatisfy { leader?.process?.v2State.peek($0.key) != nil } }

    func register(_ name: String, ttl: UInt64, isLive: Bool, at leader: SimulatedMember) {
        services.append(Service(name, ttl: ttl, isLive: isLive))
        write(services.last!, isRefresh: false, at: leader)
    }

    private func write(_ service: Service, isRefresh: Bool, at member: SimulatedMember) {
        let (process, start) = (member.process!, cluster.time.now)
        var request = V2Request(
            method: .put, path: service.key,
            expiration: member.clock.now().wall.unixNanoseconds + Int64(service.ttl))
        request.refresh = isRefresh
        service.nextRenewal = start + second / 2
        let address = process.procedures.address {
            if case .v2(.success, _, _) = $0 { service.nextRenewal = start + service.ttl / 3 }
        }
        _ = process.handler.v2.propose(request, address: address)
    }

    /// Renews and checks the keys. Call it after each step.
    func poll() throws {
        let now = cluster.time.now
        if let length = outage {
            outage = length + now - lastPoll
        } else {
            served += now - lastPoll
        }
        lastPoll = now
        let members = cluster.running.filter(\.servesV2Clients)
        for service in services where service.isLive && service.nextRenewal <= now {
            if members.isEmpty { break }
            write(service, isRefresh: true, at: members[random.below(members.count)])
        }
        guard let keys = leader?.process?.v2State else { return outage = outage ?? 0 }
        if let length = outage.take() {
            allowance.early += min(length, Self.overlooked)
            allowance.late += min(length, 60 * second) + Self.overrated
            if length > 10 * second { cluster.occurrences[.outageOfRegistry] += 1 }
        }
        for service in services {
            let name = "\(service.key.text) with a TTL of \(service.ttl / second) s"
            let time = "after \(served / 1_000_000) ms with a quorum"
            if keys.peek(service.key) == nil {
                if service.isLive || served + allowance.early < service.ttl {
                    throw Violation(description: "\(name) is gone \(time)")
                }
                services.removeAll { $0 === service }
            } else if !service.isLive, served > service.ttl + allowance.late {
                throw Violation(description: "\(name) is still there \(time)")
            }
        }
    }
}

extension Simulation {
    /// Registers services in a healthy cluster, and interrupts it a few times.
    mutating func checkRegistry() throws {
        guard plan.interruptsRegistry else { return }
        var limit = cluster.time.now + Self.livenessNanoseconds
        // Once this key has gone, the earlier outages of the run hold nothing any more.
        let probe = Registry(in: cluster, random: random.split())
        try wait(until: limit, "there is no quorum: ") { _ in probe.leader != nil }
        probe.register("probe", ttl: 5, isLive: false, at: probe.leader!)
        try wait(until: limit, "no key is written: ") { _ in probe.isComplete }
        try wait(until: limit, "a key never expires: ") { _ in
            probe.leader != nil && !probe.isComplete
        }

        let registry = Registry(in: cluster, random: random.split())
        for (number, ttl) in ([10, 15, 3, 10, 25] as [UInt64]).enumerated() {
            let isLive = number < 2
            // The check of the live keys must find this bug by itself.
            if !isLive, plan.mutation == .countsOutages { continue }
            registry.register(
                "\(isLive ? "live" : "dead")-\(number)", ttl: ttl, isLive: isLive, at: probe.leader!
            )
        }
        try wait(until: limit, "no key is written: ") { _ in registry.isComplete }
        try serve(registry, for: 3 * second / 2)
        for _ in 0...random.below(4) {
            try serve(registry, for: second + random.next(upperBound: 2 * second))
            try interrupt(registry)
        }
        limit = cluster.time.now + 3 * Self.livenessNanoseconds
        try poll(registry, until: limit) { $0.isSettled && !registry.hasDeadKeys }
        // The live keys must not expire in the middle of a later check.
        let process = registry.leader?.process
        var removal = V2Request(method: .delete, path: Bytes("/1/services"))
        removal.recursive = true
        _ = process?.handler.v2.propose(removal, address: nil)
    }

    private mutating func interrupt(_ registry: Registry) throws {
        let length = UInt64([1, 3, 8, 12, 70][random.below(5)]) * second
        let end = cluster.time.now + length
        let (leader, all) = (registry.leader!, participants)
        let victims = random.oneIn(3) ? all : all.filter { _ in !random.oneIn(3) }
        let other = all[random.below(all.count)]
        let kind = random.below(6)
        cluster.trace.add(cluster.time.now, nil, "interruption \(kind) for \(length / second) s")
        switch kind {
        case 0: for member in victims { try cluster.crash(member, restartAfter: length) }
        case 1: for member in victims { try cluster.restartGracefully(member, after: length) }
        case 2:
            for member in victims {
                member.process!.noteStall(from: cluster.time.now, to: end)
                member.process!.pause(until: end)
            }
        case 3:
            for member in victims { for peer in all { cluster.network.cutBoth(member, peer) } }
        case 4: try cluster.crash(other, restartAfter: length)
        default: return leader.process!.handler.proposer.transferLeadership(to: other.id)
        }
        // Time passes even if all members are frozen.
        cluster.agenda.plan(.action {}, at: end)
        try poll(registry, until: end + Self.livenessNanoseconds) { $0.cluster.time.now >= end }
        cluster.network.heal()
        try poll(registry, until: end + Self.livenessNanoseconds) { _ in
            registry.leader != nil && all.allSatisfy { $0.isResponsive || $0.isRetired }
        }
        // A member that was away must know how long the outage was, if there was one.
        if random.oneIn(2) {
            try serve(registry, for: second)
            registry.leader?.process?.handler.proposer.transferLeadership(to: other.id)
        }
    }

    /// Advances the time until there was a quorum for `nanoseconds`, and there is one now.
    private mutating func serve(_ registry: Registry, for nanoseconds: UInt64) throws {
        let goal = registry.served + nanoseconds
        try poll(registry, until: cluster.time.now + Self.livenessNanoseconds) { _ in
            registry.served >= goal && registry.leader != nil
        }
    }

    private mutating func poll(
        _ registry: Registry, until limit: UInt64, _ isDone: (Simulation) -> Bool
    ) throws {
        try wait(until: limit, "the registry does not recover: ") {
            try registry.poll()
            return isDone($0)
        }
    }
}
