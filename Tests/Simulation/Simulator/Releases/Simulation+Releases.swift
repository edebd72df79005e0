//  The part of a run in which members change their releases, and its end.

import EtcdMembership
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import EtcdV2Store
import Raft
import RuntimeCore

extension Simulation {
    mutating func planReleaseChange() {
        cluster.agenda.plan(.releaseChange, at: cluster.time.now + releases.pause())
    }

    /// Checks that v2 writes are suspended while a member cannot store them, then replaces all
    /// members by the newest release.
    mutating func unifyReleases() throws {
        let limit = cluster.time.now + Simulation.livenessNanoseconds
        try wait(until: limit, "the v2 keys stay writable beside members without them: ") {
            $0.hasStarted
                && $0.participants.allSatisfy { !$0.release.storesV2Keys || $0.isSuspended }
                || $0.participants.allSatisfy(\.release.storesV2Keys)
        }
        try releases.finish(in: cluster)
    }

    /// Marks the v2 keys of a member as not current, once in a run, if three voters have them.
    /// `Workload` then checks that the other members reject no write.
    func loseV2Keys(of member: SimulatedMember) {
        let states = cluster.members.map { $0.process?.v2State }
        guard plan.releases.kind == .uniform, !plan.changesMembership, plan.corruption == nil,
            plan.joining == nil, states.count >= 3, cluster.occurrences[.lostV2Keys] == 0,
            cluster.checkers.v2Log.lastCarrier > 0,
            states.allSatisfy({ $0?.isCurrent == true && $0!.lastChange > 0 })
        else { return }
        cluster.trace.add(cluster.time.now, member.number, "loses its v2 keys")
        cluster.occurrences[.lostV2Keys] += 1
        member.process?.v2State.updateStatus { $0.outdate() }
    }

    /// Whether all members run, and one of them leads.
    private var hasStarted: Bool {
        leader != nil && cluster.hasStarted(\.isRunning)
    }

    private var leader: SimulatedMember? {
        participants.first { $0.process!.replica.status.raftState == .leader }
    }

    /// Writes every v2 key again, which must succeed when all members have the newest release.
    mutating func writeLast(_ limit: UInt64) throws {
        for key in 0..<plan.keyCount {
            // A member without a current copy may have suspended the keys again just before it
            // received one.
            var attempts = 3
            while try !write(key, limit) {
                attempts -= 1
                if attempts == 0 {
                    throw Violation(
                        description: "v2 key \(key) cannot be written: "
                            + (workload.lastRejection ?? "no response"))
                }
                // A small memory may just be full of uncommitted entries, so the client backs off.
                let retry = cluster.time.now + 1_000_000_000
                try wait(until: limit, "last writes do not end: ") { $0.cluster.time.now >= retry }
            }
        }
    }

    /// Returns false if the write was rejected.
    private mutating func write(_ key: Int, _ limit: UInt64) throws -> Bool {
        try wait(until: limit, "the v2 keys do not become writable: ") {
            $0.isSettled && $0.hasStarted
                && $0.cluster.checkers.v2Log.clusterVersion == Release.newest.version.line
                && $0.participants.allSatisfy { $0.servesV2Clients && $0.isWritable }
                // A member notices only at its next attempt that its disk has room again.
                && $0.participants.allSatisfy { !$0.process!.replica.status.isStorageFull }
                // A small mailbox may just be full, and would reject all attempts in one instant.
                && $0.leader?.process?.mailboxes.consensus.isEmpty == true
        }
        guard !workload.clients.isEmpty, let leader else { return true }
        let operation = workload.write(key, at: leader, cluster)
        try wait(until: limit, "last writes do not end: ") { !$0.workload.hasPending }
        let history = workload.histories[key]
        return operation < history.count && history[operation].outcome == .done
    }
}

extension SimulatedMember {
    /// Whether this member rejects v2 writes. If it has keys, an entry must have suspended them in
    /// clusters that have such entries.
    fileprivate var isSuspended: Bool {
        guard let process else { return true }
        let keys = try? process.v2State.get(
            Bytes("/1"), recursive: false, sorted: false, now: .simulationStart
        ).get().node.nodes
        let hasEntries = process.replica.members.clusterRelease.map { $0 >= .etcd36 } ?? false
        return hasEntries && keys?.isEmpty == false ? !process.v2State.isWritable : !isWritable
    }

    /// Whether this member runs and accepts v2 writes.
    fileprivate var isWritable: Bool {
        process.map { $0.handler.v2.writeError == nil } ?? false
    }
}
