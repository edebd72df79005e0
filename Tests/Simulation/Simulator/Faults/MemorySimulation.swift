//  A run in which members have unequal memory, and the alarm NOSPACE must follow the quorum.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

/// Makes one change after the other: to the data, the members, their memory and their connections.
/// After each, writes must stop exactly if the voters that are up and have room are no quorum.
package struct MemorySimulation {
    private enum Verdict { case safe, atStake, withinMargin }

    private enum Change: CaseIterable {
        case grow, delete, stop, isolate, bringBack, restart, elect, cutLink, add, promote, remove
    }

    private static let limits = [48 << 10, 48 << 10, 96 << 10, 1 << 30, 1 << 30]
    /// Enough for an election, the grace of a missing voter or the end of an alarm, and a transfer.
    private static let settleSeconds: UInt64 = 22

    private let cluster: SimulatedCluster
    private let port = SimulatedReplyPort(number: 1)
    private var random: RandomSource
    /// The numbers of the members that are stopped, or cut off from all others.
    private var absent: Set<Int> = []
    private var token: UInt64 = 0
    private var answered = 0
    /// Whether the alarm must be active, or must not, throughout the present change.
    private var steadyAlarm: Bool?

    private init(seed: UInt64, mutation: Mutation?, isVerbose: Bool) throws {
        random = RandomSource(seed: seed)
        var plan = SimulationPlan.draw(&random, mutation: .hidesRoom, bug: nil)
        plan.mutation = mutation
        plan.memberCount = [1, 3, 3, 3, 5, 5][random.below(6)]
        plan.releases = ReleasePlan(kind: .uniform)
        plan.latencyMicrosecondsMax = min(plan.latencyMicrosecondsMax, 20_000)
        plan.diskMicrosecondsMax = min(plan.diskMicrosecondsMax, 2_000)
        plan.lossOneIn = 0
        plan.kv.compactionBatch = 1_000
        plan.reportsRefusals = random.oneIn(2)
        cluster = try SimulatedCluster(plan: plan, random: random.split(), isVerbose: isVerbose)
        for member in cluster.members { drawLimit(of: member) }
    }

    /// Runs a seed to its end. Errors are part of the result.
    package static func run(seed: UInt64, mutation: Mutation? = nil, isVerbose: Bool = false)
        -> SimulationOutcome
    {
        var violation: String?
        var simulation: MemorySimulation?
        do {
            simulation = try MemorySimulation(seed: seed, mutation: mutation, isVerbose: isVerbose)
            try simulation!.run()
        } catch {
            violation = "\(error)"
        }
        let cluster = simulation?.cluster
        return SimulationOutcome(
            seed: seed, violation: violation, digest: cluster?.trace.digest ?? 0,
            answered: simulation?.answered ?? 0,
            committed: cluster?.checkers.highestCommitted.rawValue ?? 0, steps: cluster?.steps ?? 0,
            occurrences: cluster?.occurrences ?? OccurrenceCounts(), tail: cluster?.trace.tail ?? []
        )
    }

    private mutating func run() throws {
        try wait(milliseconds: 8_000)
        var changes: [Change] = [.grow]
        for _ in 0..<5 { changes.append(Change.allCases[random.below(Change.allCases.count)]) }
        for change in changes {
            let hadAlarm = hasAlarm
            // Neither an election, a short restart nor a missing link may raise or end the alarm.
            let isSteady =
                [.restart, .elect, .cutLink].contains(change) && verdict != .withinMargin
            steadyAlarm = isSteady ? hadAlarm : nil
            guard try make(change) else { continue }
            try wait(milliseconds: 1_000 * Self.settleSeconds)
            steadyAlarm = nil
            if change == .cutLink {
                connectPresentMembers()
                try wait(milliseconds: 3_000)
            }
            if hadAlarm, !hasAlarm { cluster.occurrences[.endedAlarm] += 1 }
            try check(after: change)
        }
    }

    // MARK: what is true

    private var present: [SimulatedMember] {
        cluster.running.filter { !absent.contains($0.number) && !$0.isLeaving }
    }

    private var leader: SimulatedMember? {
        present.first { $0.process!.replica.status.raftState == .leader }
    }

    private var list: [Member] { (leader ?? present[0]).process!.replica.members.list }
    private var voters: [MemberID] { list.filter { !$0.isLearner }.map(\.id) }
    private var presentVoters: [SimulatedMember] { present.filter { voters.contains($0.id) } }
    private var hasAlarm: Bool { leader?.process!.replica.v3.alarms.isOutOfSpace ?? false }
    private var counts: [Int] { present.map { $0.process!.replica.v3.memory.usedBytes } }

    /// Whether a member has a tenth of its memory free by the counts of all members.
    private func hasRoom(_ member: SimulatedMember) -> Bool {
        counts.allSatisfy { $0 <= member.storedBytesMax / 10 * 9 }
    }

    private func isFull(_ member: SimulatedMember) -> Bool {
        member.process!.replica.v3.memory.usedBytes > member.storedBytesMax
    }

    private var verdict: Verdict {
        let half = voters.count / 2
        if presentVoters.count(where: hasRoom) > half { return .safe }
        return presentVoters.count { !isFull($0) } <= half ? .atStake : .withinMargin
    }

    private func violation(_ text: String) -> Violation {
        let members = present.map {
            "m\($0.number) \($0.process!.replica.v3.memory.usedBytes) of \($0.storedBytesMax)"
        }
        return Violation(description: "\(text); \(voters.count) voters; \(members)")
    }

    private mutating func check(after change: Change) throws {
        guard let leader else { throw violation("no member leads after \(change)") }
        if isFull(leader), presentVoters.contains(where: hasRoom) {
            throw violation("the full m\(leader.number) leads after \(change)")
        }
        let expected = verdict
        if expected == .withinMargin { return }
        let isSafe = expected == .safe
        if hasAlarm == isSafe {
            throw violation(
                isSafe
                    ? "an alarm although a quorum has room, after \(change)"
                    : "no alarm although no quorum has room, after \(change)")
        }
        if !isSafe { cluster.occurrences[.quorumWithoutMemory] += 1 }
        if isSafe, present.contains(where: isFull) { cluster.occurrences[.fullMinority] += 1 }
        for member in presentVoters where verdict == expected {
            if try put("k/probe", via: member) == isSafe { continue }
            throw violation("m\(member.number) \(isSafe ? "refuses" : "accepts") a put")
        }
    }

    // MARK: changes

    /// Returns false if the change is not possible now.
    private mutating func make(_ change: Change) throws -> Bool {
        guard let leader else { throw violation("no member leads") }
        let victim = present[random.below(present.count)]
        let isVoter = voters.contains(victim.id)
        let isSpare = !isVoter || presentVoters.count - 1 > voters.count / 2
        cluster.trace.add(cluster.time.now, victim.number, "is drawn for the change \(change)")
        switch change {
        case .grow: try grow()
        case .delete:
            let all = DeleteRangeRequest(key: Bytes("k/"), rangeEnd: Bytes("k0"))
            try request(via: leader) { $0.kv.deleteRange(all, context: CallContext(), address: $1) }
            let last = CompactionRequest(
                revision: leader.process!.replica.v3.reader.currentRevision)
            try request(via: leader) { $0.kv.compact(last, context: CallContext(), address: $1) }
        case .stop where isSpare:
            absent.insert(victim.number)
            try cluster.crash(victim, restartAfter: 1 << 60)
        case .isolate where isSpare:
            absent.insert(victim.number)
            for other in cluster.members { cluster.network.cutBoth(victim, other) }
        case .bringBack:
            guard let number = absent.min() else { return false }
            absent.remove(number)
            connectPresentMembers()
            let member = cluster.members[number]
            if !member.isRunning, random.oneIn(2) { drawLimit(of: member) }
            try cluster.start(member)
        case .restart:
            try cluster.crash(victim, restartAfter: UInt64(1 + random.below(3_000)) * 1_000_000)
        case .elect where isVoter:
            leader.process!.handler.proposer.transferLeadership(to: victim.id)
        case .cutLink where victim !== leader:
            for other in present where other !== leader { cluster.network.cutBoth(victim, other) }
        case .add where list.count == voters.count: try addLearner(via: leader)
        case .promote: return try promote(via: leader)
        case .remove where voters.count > 2 && victim !== leader:
            let gone = absent.min().map { cluster.members[$0] } ?? victim
            gone.isLeaving = true
            absent.remove(gone.number)
            try request(via: leader) { $0.cluster.removeMember(gone.id, address: $1) }
        default: return false
        }
        return true
    }

    private mutating func drawLimit(of member: SimulatedMember) {
        member.storedBytesMax = Self.limits[random.below(Self.limits.count)]
        cluster.trace.add(cluster.time.now, member.number, "has \(member.storedBytesMax) bytes")
    }

    private func connectPresentMembers() {
        cluster.network.heal()
        for number in absent where cluster.members[number].isRunning {
            for other in cluster.members { cluster.network.cutBoth(cluster.members[number], other) }
        }
    }

    /// Puts keys through all voters, beyond the next limit or until a put is refused.
    private mutating func grow() throws {
        let goal = counts[0] + (random.oneIn(2) ? 64 << 10 : 128 << 10)
        while counts[0] < goal {
            let member = presentVoters[random.below(presentVoters.count)]
            let key = "k/\(token)/" + String(repeating: "-", count: 4_000)
            if try put(key, via: member) { continue }
            if verdict == .safe { throw violation("m\(member.number) refuses to grow") }
            return
        }
    }

    private mutating func addLearner(via leader: SimulatedMember) throws {
        let added = Member(
            name: "", peerURLs: [SimulatedCluster.url(cluster.members.count)], token: "",
            addedAt: leader.clock.now().wall, isLearner: true)
        try request(via: leader) { $0.cluster.addMember(added, address: $1) }
        let member = cluster.addMachine(id: added.id)
        member.wasAdded = true
        drawLimit(of: member)
        connectPresentMembers()
        try cluster.start(member)
    }

    private mutating func promote(via leader: SimulatedMember) throws -> Bool {
        guard let learner = present.first(where: { !voters.contains($0.id) }) else { return false }
        let before = verdict
        let reply = try request(via: leader) { $0.cluster.promoteMember(learner.id, address: $1) }
        if case .failed = reply { cluster.occurrences[.rejectedPromotion] += 1 }
        if before == .safe, verdict == .atStake {
            throw violation("the promotion of m\(learner.number) puts the quorum at stake")
        }
        return true
    }

    // MARK: requests and time

    /// Returns false if the put is refused for lack of space.
    private mutating func put(_ key: String, via member: SimulatedMember) throws -> Bool {
        let put = PutRequest(key: Bytes(key))
        // A proposal may be lost in a transfer of the leadership.
        for _ in 0..<3 {
            switch try request(
                via: member, { $0.kv.put(put, context: CallContext(), address: $1) })
            {
            case .v3(.success): return true
            case .v3(.failure(.databaseSpaceExceeded)), .failed(.databaseSpaceExceeded):
                return false
            default: break
            }
        }
        throw violation("a put through m\(member.number) gets no result")
    }

    @discardableResult
    private mutating func request(
        via member: SimulatedMember,
        _ send: (RequestHandler, ReplyAddress) -> Result<RequestID, ServerError>
    ) throws -> Reply {
        token += 1
        let result = send(member.process!.handler, ReplyAddress(port: port, token: token))
        if case .failure(let error) = result { return .failed(error) }
        let end = cluster.time.now + 7_000_000_000
        while try cluster.step(until: end, onEvent: { _ in }) {
            guard let reply = port.take().first(where: { [token] in $0.token == token }) else {
                continue
            }
            answered += 1
            return reply.reply
        }
        return .failed(.timeout)
    }

    private func wait(milliseconds: UInt64) throws {
        for _ in 0..<milliseconds / 500 {
            let end = cluster.time.now + 500_000_000
            while cluster.time.now < end, try cluster.step(until: end, onEvent: { _ in }) {}
            if cluster.time.now < end { cluster.time.advance(to: end) }
            if let steadyAlarm, leader != nil, hasAlarm != steadyAlarm {
                throw violation("the alarm flaps")
            }
        }
    }
}
