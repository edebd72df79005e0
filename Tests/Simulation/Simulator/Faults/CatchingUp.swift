//  The checks of followers that are behind: they catch up over a slow link with at most one
//  snapshot from each leader, and get no closed entry.

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

/// A last part of a run, in which a follower returns while a client writes steadily.
struct CatchUpPlan: Sendable {
    /// How long the follower is cut off. After half a minute, the leader deletes its entries.
    let absenceSeconds: Int
    /// How many times faster than the writes its link is.
    let speed: Int
    let restoreSeconds: UInt64
    /// The second of its return at which the leader crashes, if it does.
    let crashSecond: Int?

    /// Returns `nil` for a run without this part.
    static func draw(_ random: inout RandomSource, for plan: SimulationPlan) -> CatchUpPlan? {
        guard plan.memberCount > 1, plan.releases.kind != .mixed, plan.joining == nil,
            plan.backups == nil, plan.leadership == nil,
            plan.mutation == .readsNoEntries || plan.mutation == nil && random.oneIn(2)
        else { return nil }
        return CatchUpPlan(
            absenceSeconds: [3, 35][random.below(2)], speed: 2 + random.below(3),
            restoreSeconds: random.oneIn(3) ? 70 : 0,
            crashSecond: random.oneIn(3) ? random.below(60) : nil)
    }

    /// Makes the memory small, and lets only the bandwidth limit the follower.
    func shape(_ plan: inout SimulationPlan) {
        plan.catchUp = self
        plan.memoryBytes = 64 << 10
        plan.segmentBytes = min(plan.segmentBytes, 16_384)
        plan.snapshotCount = min(plan.snapshotCount, 50)
        plan.latencyMicrosecondsMax = min(plan.latencyMicrosecondsMax, 20_000)
        plan.diskMicrosecondsMax = min(plan.diskMicrosecondsMax, 20_000)
        plan.lossOneIn = 0
        plan.mailboxCapacity = nil
        plan.kv.usesAuth = false
        plan.kv.writesLargeValues = false
        plan.kv.valueBytesMax = min(plan.kv.valueBytesMax, 200)
    }

    var summary: String {
        " absence=\(absenceSeconds)s speed=\(speed) restore=\(restoreSeconds)s "
            + "crash=\(crashSecond ?? -1)"
    }
}

extension Simulation {
    private static let second: UInt64 = 1_000_000_000

    /// Cuts off a follower, and lets it return over a link on which a snapshot takes 40 seconds.
    /// In that time, the writes fill the leader's memory, and more than `--max-wals` segments.
    mutating func checkCatchingUp() throws {
        guard let part = plan.catchUp, let first = currentLeader,
            first.process!.replica.members.list.count(where: { !$0.isLearner }) >= 3,
            let follower = participants.first(where: { $0 !== first })
        else { return }
        cluster.trace.add(cluster.time.now, follower.number, "is cut off")
        for other in cluster.members { cluster.network.cutBoth(follower, other) }
        for _ in 0..<part.absenceSeconds { try write(bytesPerSecond: 4_000) }
        let link = max(4_000, first.process!.replica.v3.backend.sizeBytes / 40)
        cluster.trace.add(cluster.time.now, follower.number, "returns with \(link) bytes/s")
        cluster.network.heal()
        cluster.network.bytesPerSecond[follower.number] = link
        follower.restoreSeconds = part.restoreSeconds
        follower.snapshotsSent = [:]
        for second in 0..<1_000 {
            let goal = cluster.checkers.highestCommitted
            if second == part.crashSecond, let leader = currentLeader {
                try cluster.crash(leader, restartAfter: Self.second)
            }
            try write(bytesPerSecond: link / part.speed)
            if let (term, count) = follower.snapshotsSent.filter({ $0.value > 1 }).min(by: <) {
                throw Violation(
                    description: "m\(follower.number) gets \(count) snapshots in term \(term)")
            }
            if follower.process?.replica.status.applied ?? 0 >= goal {
                cluster.occurrences[.slowCatchUp] += 1
                return try cluster.checkers.oracle.checkState(
                    of: follower.process!, member: follower.number, "after catching up")
            }
        }
        throw Violation(description: "m\(follower.number) does not catch up")
    }

    /// Lets the leader put two values in the next second.
    private mutating func write(bytesPerSecond: Int) throws {
        for _ in 0..<2 {
            // The rest of the entry and of its message takes about 100 bytes.
            let value = Bytes([UInt8](repeating: 0x61, count: bytesPerSecond / 2 - 100))
            if let process = currentLeader?.process {
                _ = process.handler.kv.put(
                    PutRequest(key: Bytes("steady"), value: value), context: CallContext(),
                    address: process.procedures.address { _ in })
            }
            let end = cluster.time.now + Self.second / 2
            try wait(until: end + Self.livenessNanoseconds, "time stands still: ") {
                $0.cluster.time.now >= end
            }
        }
    }
}

extension SimulatedCluster {
    func beginRestore(on member: SimulatedMember) {
        guard member.restoreSeconds > 0 else { return }
        member.process?.beginRestore(
            until: time.now + member.restoreSeconds * 1_000_000_000,
            onOwnClock: member.clock.monotonic().advanced(
                byMilliseconds: member.restoreSeconds * 1_000))
    }

    /// Checks that a leader sends no closed entry (Ordering.md, *closed log*).
    ///
    /// - Parameter closed: the last entry that this process had closed before these outputs.
    func checkSentEntries(
        _ outputs: [ConsensusOutput], of member: SimulatedMember, closed: LogIndex
    ) throws {
        guard let start = member.process?.startIndex else { return }
        let log = checkers.v2Log
        // An earlier process has closed the entries before the snapshot of this one.
        let knowsVersion = plan.hasOneLineage && log.versionIndex <= start
        for case .send(let messages) in outputs {
            for append in messages where append.kind == .append {
                let wrong = append.entries.first {
                    $0.index <= closed
                        || knowsVersion && $0.index <= start
                            && log.isBare[$0.index] == log.clusterVersion.hasV2KeysEntries
                }
                guard let wrong else { continue }
                throw Violation(
                    description: "m\(member.number) sends the closed entry \(wrong.index)")
            }
        }
    }
}

extension SimulatedMember.Process {
    /// Records which entries these inputs close, and returns the last one that was closed before.
    func noteClosedEntries(_ inputs: [ConsensusInput]) -> LogIndex {
        let before = closedIndex
        for case .closeLog(let index) in inputs { closedIndex = max(closedIndex, index) }
        return before
    }
}
