//  A run of one seed: faults during client requests, then recovery, and the final checks.

import EtcdBackend
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore
import TestSupport

package struct Simulation {
    static let livenessNanoseconds: UInt64 = 120_000_000_000
    /// Ends a run that spins. Five busy members on quick disks take somewhat over 400 000 steps.
    private static let stepsMax = 1_000_000

    private let seed: UInt64
    let plan: SimulationPlan
    let cluster: SimulatedCluster
    var workload: Workload
    private var kv: KVWorkload
    private var watching: WatchWorkload
    var releases: ReleaseChanges
    var random: RandomSource
    private var membershipToken: UInt64 = 0
    private let admin = SimulatedReplyPort(number: 999)
    private var joining: Member?
    private var newcomer: SimulatedNewcomer?
    private var backups: SimulatedBackups?
    private var corruption: SimulatedCorruption?

    private init(seed: UInt64, mutation: Mutation?, bug: FoundBug?, corrupts: Bool, isVerbose: Bool)
        throws
    {
        self.seed = seed
        random = RandomSource(seed: seed)
        plan = SimulationPlan.draw(&random, mutation: mutation, bug: bug, corrupts: corrupts)
        cluster = try SimulatedCluster(plan: plan, random: random.split(), isVerbose: isVerbose)
        workload = Workload(plan: plan, random: &random)
        kv = KVWorkload(plan: plan, random: &random)
        watching = WatchWorkload(plan: plan, random: &random)
        releases = ReleaseChanges(plan: plan, random: &random)
        if plan.corruption != nil {
            corruption = SimulatedCorruption(cluster: cluster, random: random.split())
        }
        if let part = plan.joining {
            newcomer = SimulatedNewcomer(plan: part, cluster: cluster, random: &random)
        }
        if let part = plan.backups {
            backups = SimulatedBackups(plan: part, cluster: cluster, random: &random)
        }
    }

    /// Runs a seed to its end. Errors are part of the result.
    ///
    /// - Parameters:
    ///   - bug: a bug whose plan replaces parts of the one that the seed selects.
    ///   - corrupts: whether the run corrupts fsynced data.
    package static func run(
        seed: UInt64, mutation: Mutation? = nil, bug: FoundBug? = nil, corrupts: Bool = false,
        isVerbose: Bool = false
    ) -> SimulationOutcome {
        if mutation?.isOfOperator == true {
            return OperatorSimulation.run(seed: seed, mutation: mutation, isVerbose: isVerbose)
        }
        if mutation == .hidesRoom || mutation == .inventsRoom {
            return MemorySimulation.run(seed: seed, mutation: mutation, isVerbose: isVerbose)
        }
        var violation: String?
        var simulation: Simulation?
        do {
            simulation = try Simulation(
                seed: seed, mutation: mutation, bug: bug, corrupts: corrupts, isVerbose: isVerbose)
            try simulation!.run()
        } catch is OperatorNeeded {
            // All checks up to here have passed.
        } catch {
            violation = "\(error)"
        }
        let cluster = simulation?.cluster
        return SimulationOutcome(
            seed: seed, violation: violation, digest: simulation?.digest ?? 0,
            answered: (simulation?.workload.answered ?? 0) + (simulation?.kv.answered ?? 0),
            expiries: simulation?.workload.expiriesSeen ?? 0,
            watching: simulation?.watching.counts ?? WatchCounts(),
            leasesExpired: cluster?.checkers.oracle.leasesExpired ?? 0,
            releaseChanges: simulation?.releases.count ?? 0,
            committed: cluster?.checkers.highestCommitted.rawValue ?? 0,
            steps: cluster?.steps ?? 0, occurrences: simulation?.occurrences ?? OccurrenceCounts(),
            tail: cluster?.trace.tail ?? [])
    }

    private var occurrences: OccurrenceCounts {
        cluster.members.reduce(into: cluster.occurrences) { $0 += $1.diskFaults.occurrences }
    }

    /// A hash of the events and the responses.
    private var digest: UInt64 {
        var digest = cluster.trace.digest
        for part in [kv.digest, watching.digest, UInt64(cluster.steps)] {
            digest = (digest ^ part) &* 0x100_0000_01B3
        }
        return digest
    }

    private mutating func run() throws {
        let end = cluster.time.now + plan.safetyMilliseconds * 1_000_000
        for client in workload.clients.indices { planClient(.client(client), pauseMax: 200) }
        for client in kv.clients.indices {
            planClient(.kvClient(client), pauseMax: plan.kv.pauseMilliseconds)
        }
        for client in watching.clients.indices { planClient(.watcher(client), pauseMax: 300) }
        cluster.agenda.plan(.fault, at: cluster.time.now + 2_000_000_000)
        if plan.releases.kind == .mixed { planReleaseChange() }
        while cluster.time.now < end, try step(until: end) {}
        try heal()
        // A member whose program is being replaced starts a little later.
        let started = cluster.time.now + 5_000_000_000
        while plan.releases.kind == .mixed, !cluster.hasStarted(\.isRunning),
            cluster.time.now < started, try stepQuietly(until: started)
        {}
        if cluster.hasLostLastRemoval {
            cluster.trace.add(cluster.time.now, nil, "the last member needs --force-new-cluster")
            try workload.checkLinearizable()
            return try kv.checkLinearizable()
        }
        if plan.releases.kind == .mixed { try unifyReleases() }
        try settle()
        try checkLeadershipSettles()
        try checkLeaseTimes()
        try checkRegistry()
        try checkCatchingUp()
        try workload.checkLinearizable()
        try kv.checkLinearizable()
    }

    private mutating func step(until end: UInt64) throws -> Bool {
        guard cluster.steps < Simulation.stepsMax else {
            throw Violation(description: "no end after \(cluster.steps) steps")
        }
        var events: [SimulationEvent] = []
        let goesOn = try cluster.step(until: end) { events.append($0) }
        for event in events {
            switch event {
            case .client(let number):
                workload.issue(number, in: cluster)
                planClient(event, pauseMax: 200)
            case .kvClient(let number):
                try kv.issue(number, in: cluster)
                planClient(event, pauseMax: plan.kv.pauseMilliseconds)
            case .watcher(let number):
                try watching.act(number, in: cluster, &kv)
                planClient(event, pauseMax: 300)
            case .resumption(let number):
                // The member does not know yet what has happened in the meantime.
                let member = cluster.members[number]
                guard member.isResponsive, let idle = kv.clients.first(where: { $0.pending == nil })
                else { continue }
                try kv.readRegister(0, idle.number, at: member, cluster)
            case .fault:
                try strike()
                cluster.agenda.plan(
                    .fault, at: cluster.time.now + pauseBeforeFault)
            case .releaseChange:
                try releases.act(in: cluster)
                planReleaseChange()
            default: break
            }
        }
        try collect()
        try collectAdmin()
        try releases.collect(in: cluster)
        return goesOn
    }

    private mutating func collect() throws {
        try workload.collect(from: cluster)
        try kv.collect(from: cluster)
        try watching.collect(from: cluster, &kv)
    }

    private var pauseBeforeFault: UInt64 {
        mutating get {
            let milliseconds =
                plan.restartsQuickly ? 20 + random.below(100) : 200 + random.below(2_000)
            return UInt64(milliseconds) * 1_000_000
        }
    }

    private mutating func planClient(_ event: SimulationEvent, pauseMax: Int) {
        let pause = UInt64(5 + random.below(pauseMax)) * 1_000_000
        cluster.agenda.plan(event, at: cluster.time.now + pause)
    }

    // MARK: faults

    private mutating func strike() throws {
        let running = cluster.running
        guard !running.isEmpty else { return }
        if plan.restartsQuickly {
            try strikeTheOnlyVoter()
            return
        }
        let victim = running[random.below(running.count)]
        if plan.losesV2Keys { loseV2Keys(of: victim) }
        switch random.below(8) {
        case 0, 1:
            if plan.crashes {
                let down = UInt64(100 + random.below(3_000)) * 1_000_000
                try cluster.crash(victim, restartAfter: down)
                if random.oneIn(4) {
                    for other in cluster.running {
                        try cluster.crash(other, restartAfter: down)
                    }
                }
            }
        case 2, 3: if plan.partitions { partition(victim) }
        case 4: cluster.network.heal()
        case 5: strikeRarely(victim)
        case 6:
            if plan.transfersLeadership, random.oneIn(2) {
                let down = UInt64(100 + random.below(3_000)) * 1_000_000
                let leader = running.first { $0.process!.replica.status.raftState == .leader }
                let stopped = random.oneIn(3) ? victim : leader ?? victim
                try cluster.restartGracefully(stopped, after: down)
            } else if plan.transfersLeadership {
                let target = cluster.members[random.below(cluster.members.count)]
                cluster.trace.add(cluster.time.now, nil, "transfer to m\(target.number)")
                for member in running {
                    member.process!.handler.proposer.transferLeadership(to: target.id)
                }
            }
        default: if plan.changesMembership { changeMembership(via: victim) }
        }
    }

    /// Two members that cannot reach each other both need the vote of the third, which restarts
    /// repeatedly.
    private mutating func strikeTheOnlyVoter() throws {
        cluster.network.cutBoth(cluster.members[1], cluster.members[2])
        let voter = cluster.members[0]
        guard voter.isRunning else { return }
        try cluster.crash(voter, restartAfter: UInt64(1 + random.below(10)) * 1_000_000)
    }

    private mutating func partition(_ victim: SimulatedMember) {
        cluster.trace.add(cluster.time.now, victim.number, "is cut off")
        let isOneWay = random.oneIn(3)
        for other in cluster.members where other.id != victim.id {
            if isOneWay {
                cluster.network.cutOneWay(from: victim, to: other)
            } else if !random.oneIn(4) {
                cluster.network.cutBoth(victim, other)
            }
        }
    }

    private mutating func strikeRarely(_ victim: SimulatedMember) {
        if plan.clockJumps {
            let jump = Int64(random.below(20_000) - 10_000) * 1_000_000
            cluster.trace.add(cluster.time.now, victim.number, "clock jumps \(jump / 1_000_000)ms")
            victim.clock.jump(by: jump)
        }
        if plan.diskFills {
            cluster.trace.add(cluster.time.now, victim.number, "disk fills up")
            victim.disk.capacity = 0
            cluster.agenda.plan(
                .diskHasRoom(victim.number),
                at: cluster.time.now + UInt64(500 + random.below(4_000)) * 1_000_000)
        }
    }

    private mutating func changeMembership(via member: SimulatedMember) {
        guard joining == nil, let handler = member.process?.handler else { return }
        membershipToken += 1
        let address = ReplyAddress(port: admin, token: membershipToken)
        let current = handler.members.list
        if current.count(where: { !$0.isLearner }) > 2, random.oneIn(2) {
            let target = current[random.below(current.count)]
            cluster.trace.add(cluster.time.now, member.number, "removes \(target.id)")
            _ = handler.cluster.removeMember(target.id, address: address)
        } else if let learner = current.first(where: \.isLearner) {
            cluster.trace.add(cluster.time.now, member.number, "promotes \(learner.id)")
            _ = handler.cluster.promoteMember(learner.id, address: address)
        } else if cluster.members.count < plan.memberCount + 2 {
            let added = Member(
                name: "", peerURLs: [SimulatedCluster.url(cluster.members.count)], token: "",
                addedAt: member.clock.now().wall, isLearner: plan.addsLearners)
            cluster.trace.add(cluster.time.now, member.number, "adds \(added.id)")
            if case .success = handler.cluster.addMember(added, address: address) {
                joining = added
            }
        }
    }

    private mutating func collectAdmin() throws {
        for reply in admin.take() {
            if case .members(let members) = reply.reply, let added = joining,
                members.contains(where: { $0.id == added.id })
            {
                try cluster.addMember(id: added.id)
                joining = nil
            }
        }
    }

    // MARK: final checks

    private mutating func heal() throws {
        try cluster.heal()
        // An addition without a response may be committed: its member must start, or the cluster
        // could wait for a quorum without end.
        if let added = joining, cluster.member(added.id) == nil {
            try cluster.addMember(id: added.id)
        }
    }

    /// All requests complete, all members agree, a last read of every key returns the written
    /// value, every watch receives all events, and every lease without keep-alives expires.
    private mutating func settle() throws {
        let limit = cluster.time.now + Simulation.livenessNanoseconds
        try wait(until: limit, "the newcomer does not become a voter: ") {
            $0.newcomer?.isComplete ?? true
        }
        if let corruption {
            // Wait longer than the pause of the scrub, which may detect more than a startup would.
            var since = cluster.time.now
            try wait(until: limit, "corruption remains: ") {
                if !corruption.isHealed { since = $0.cluster.time.now }
                return $0.cluster.time.now > since + 7_000_000_000
            }
        }
        try wait(until: limit, "no new backup appears: ") { $0.backups?.hasNewBackup ?? true }
        try wait(until: limit, "not settled: ") { $0.isSettled }
        if plan.releases.kind != .undecided { try writeLast(limit) }
        try readLast(limit)
        repeat {
            // A learner rejects watches. A full mailbox ends a stream, which is then opened again.
            watching.settle(
                at: participants.filter { $0.process!.replica.members.local?.isLearner != true })
            let start = cluster.time.now
            try wait(until: limit, "leases or watches do not end: ") {
                let model = $0.cluster.checkers.oracle.model
                return $0.isSettled && model.leases.isEmpty && $0.watching.isSettled(model)
                    || $0.watching.lacksStream && $0.cluster.time.now > start
            }
        } while watching.lacksStream
        try compareStates()
        try wait(until: limit, "the archive stays behind: ") { $0.backups?.isArchived ?? true }
    }

    mutating func wait(
        until limit: UInt64, _ complaint: String, _ isDone: (Simulation) throws -> Bool
    ) throws {
        while try !isDone(self) {
            guard cluster.time.now < limit, try stepQuietly(until: limit) else {
                throw Violation(description: complaint + describeMembers())
            }
        }
    }

    private mutating func readLast(_ limit: UInt64) throws {
        for number in workload.clients.indices {
            for _ in 0..<plan.keyCount {
                workload.issue(number, in: cluster, onlyReads: true)
                try wait(until: limit, "last reads do not end: ") { !$0.workload.hasPending }
            }
        }
        for member in participants where !kv.clients.isEmpty {
            // The member may still learn that it was removed, and then stops.
            for register in 0..<plan.kv.registers where !member.isRetired {
                try wait(until: limit, "a member does not come back: ") { _ in
                    member.isRunning || member.isRetired
                }
                if member.isRetired { break }
                try kv.readRegister(register, 0, at: member, cluster)
                try wait(until: limit, "last reads do not end: ") { !$0.kv.hasPending }
            }
        }
    }

    /// A step without client requests and faults.
    private mutating func stepQuietly(until end: UInt64) throws -> Bool {
        guard cluster.steps < 2 * Simulation.stepsMax else {
            throw Violation(description: "no end after \(cluster.steps) steps")
        }
        let goesOn = try cluster.step(until: end) { _ in }
        try collect()
        return goesOn
    }

    var participants: [SimulatedMember] {
        cluster.running.filter { member in
            // A member that has not joined, or was removed, does not count.
            let list = leaderMembers
            return list.isEmpty || list.contains(member.id)
        }
    }

    private var leaderMembers: [MemberID] {
        for member in cluster.running where member.process!.replica.status.raftState == .leader {
            return member.process!.replica.members.list.map(\.id)
        }
        return []
    }

    var isSettled: Bool {
        if workload.hasPending || kv.hasPending { return false }
        guard cluster.hasStarted(\.isResponsive) else { return false }
        let members = participants
        if members.contains(where: { $0.process!.v3State.store.hasCompaction }) { return false }
        // A membership change is complete only when Raft has reported the new configuration.
        if members.contains(where: { $0.process!.v3State.holdsCommits }) { return false }
        let statuses = members.map { $0.process!.replica.status }
        guard let first = statuses.first, statuses.contains(where: { $0.raftState == .leader })
        else { return false }
        return statuses.allSatisfy {
            $0.leader != .none && $0.applied == first.applied && $0.committed == $0.applied
                && $0.term == first.term
        }
    }

    private func describeMembers() -> String {
        cluster.members.map { member in
            guard let status = member.process?.replica.status else {
                return "m\(member.number) down"
            }
            return "m\(member.number) \(status.raftState) term \(status.term) "
                + "committed \(status.committed) applied \(status.applied) leader \(status.leader)"
        }.joined(separator: "; ") + "; pending \(workload.hasPending || kv.hasPending); leases "
            + "\(cluster.checkers.oracle.model.leases.keys.sorted()); "
            + watching.missing(cluster.checkers.oracle.model)
    }

    /// Members with equal applied indexes have equal stores and memberships.
    private func compareStates() throws {
        for member in participants {
            try cluster.checkers.oracle.checkState(
                of: member.process!, member: member.number, "at the end")
            // These runs have one lineage, so only a lack of proof may keep a database.
            let kept = KeptDatabases(beside: SimulatedMember.directory.snapshots, in: member.disk)
            if plan.hasOneLineage, plan.corruption == nil,
                let reason = kept.all.map(\.reason).first(where: { !$0.contains("no trace") })
            {
                throw Violation(description: "m\(member.number) has kept its database: \(reason)")
            }
        }
        try compareDatabases()
        let epoch = WallTime(unixNanoseconds: SimulatedClock.epoch)
        let members = participants
        guard let first = members.first?.process else { return }
        let reference = try? first.v2State.get(
            Bytes("/"), recursive: true, sorted: true, now: epoch
        ).get()
        for member in members.dropFirst() {
            let process = member.process!
            let other = try? process.v2State.get(
                Bytes("/"), recursive: true, sorted: true, now: epoch
            ).get()
            if process.replica.status.applied == first.replica.status.applied, other != reference {
                throw Violation(
                    description: "m\(member.number) and m\(members[0].number) hold different "
                        + "keys at index \(first.replica.status.applied)")
            }
        }
    }
}

extension SimulatedMember.Process {
    var v2State: V2State { replica.v2State }
}

extension SimulatedCluster {
    /// Whether all machines run, apart from retired ones, and those whose addition has failed or
    /// has been undone.
    func hasStarted(_ runs: (SimulatedMember) -> Bool) -> Bool {
        members.allSatisfy { member in
            runs(member) || member.isRetired
                || member.wasAdded && !member.isRunning
                    && running.allSatisfy { $0.process!.replica.members.member(member.id) == nil }
        }
    }

    /// Whether a cluster of two has shrunk to one member, which lost power before the commit of the
    /// removal was fsynced. As in etcd, that member then waits for the vote of the removed member.
    /// The manual tells the operator what to do.
    fileprivate var hasLostLastRemoval: Bool {
        running.contains { survivor in
            let replica = survivor.process!.replica
            let voters = replica.members.list.filter { !$0.isLearner && $0.id != survivor.id }
            // A member that was removed earlier may still run, because nobody has told it.
            return voters.count == 1 && member(voters[0].id)?.wasRemoved == true
                && replica.status.committed < checkers.highestCommitted
                && running.allSatisfy { $0 === survivor || replica.members.isRemoved($0.id) }
        }
    }
}
