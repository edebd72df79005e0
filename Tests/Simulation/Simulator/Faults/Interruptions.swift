//  Faults that interrupt a process in the middle of its work: crashes at disk operations, I/O
//  errors and pauses.

import EtcdReplica
import Raft
import RuntimeCore

/// The kinds of interruptions in a run.
package struct InterruptionPlan: Sendable {
    package var crashesAtDisk = false
    package var diskErrors = false
    package var pausesProcesses = false
    package var pausesRoles = false
    /// Whether a firewall resets and refuses the connections to a leader.
    package var resetsConnections = false
    /// Whether interruptions hit a leader, if there is one, and most pauses outlast an election.
    package var prefersLeaders = false
    /// Whether the apply role is the only one that pauses.
    package var pausesOnlyApply = false
    /// The longest time between two interruptions.
    package var intervalMilliseconds = 1_000

    static func draw(_ random: inout RandomSource) -> InterruptionPlan {
        InterruptionPlan(
            crashesAtDisk: random.oneIn(2), diskErrors: random.oneIn(4),
            pausesProcesses: random.oneIn(4), pausesRoles: random.oneIn(4),
            intervalMilliseconds: [300, 1_000, 3_000][random.below(3)])
    }

    var summary: String {
        " diskCrashes=\(crashesAtDisk) diskErrors=\(diskErrors) resets=\(resetsConnections) "
            + "pauses=\(pausesProcesses)/\(pausesRoles) every=\(intervalMilliseconds)ms"
            + (prefersLeaders ? "/leaders" : "") + (pausesOnlyApply ? "/apply" : "")
    }
}

extension SimulatedCluster {
    /// Interrupts a random member, and plans the next interruption.
    func interrupt() {
        guard !isHealed else { return }
        let interval = 20 + random.below(plan.interruptions.intervalMilliseconds)
        agenda.plan(.interruption, at: time.now + UInt64(interval) * 1_000_000)
        let leaders = running.filter { $0.process!.replica.status.raftState == .leader }
        if plan.interruptions.resetsConnections, !leaders.isEmpty, random.oneIn(4) {
            return resetConnections(of: leaders[random.below(leaders.count)])
        }
        let victims = plan.interruptions.prefersLeaders && !leaders.isEmpty ? leaders : members
        let victim = victims[random.below(victims.count)]
        switch random.below(3) {
        case 0: planDiskFault(of: victim)
        case 1: if plan.interruptions.pausesProcesses { pause(victim, role: nil) }
        default:
            guard plan.interruptions.pausesRoles else { return }
            let role = SimulatedMember.RoleName.allCases[random.below(3)]
            pause(victim, role: plan.interruptions.pausesOnlyApply ? .apply : role)
        }
    }

    /// Lets a fault happen at one of the next operations of a member's disk.
    ///
    /// - Parameter inStart: whether the member is about to start, which takes more operations than
    ///   other work, and has the only reads.
    func planDiskFault(of member: SimulatedMember, inStart: Bool = false) {
        var faults: [DiskFaults.Fault] = []
        if plan.interruptions.crashesAtDisk { faults += [.crash, .crash, .crash] }
        if plan.interruptions.diskErrors { faults += [.errors(1), .errors(1 + random.below(20))] }
        if plan.interruptions.diskErrors, inStart { faults.append(.readError) }
        // What a simulated etcd does to its files is not atomic, and not the subject of the test.
        guard !isHealed, !faults.isEmpty, member.release.program == .etcdSwift else { return }
        let targets = DiskFaults.Target.allCases
        member.diskFaults.plan(
            faults[random.below(faults.count)],
            at: inStart ? .any : targets[random.below(targets.count)],
            after: random.below(inStart ? 30 : 8))
    }

    /// Stops one role, or the whole process as SIGSTOP does, for up to four election timeouts.
    private func pause(_ member: SimulatedMember, role: SimulatedMember.RoleName?) {
        guard member.isResponsive, let process = member.process else { return }
        let limits = plan.interruptions.prefersLeaders ? [4_000] : [100, 1_000, 4_000]
        let milliseconds = 1 + random.below(limits[random.below(limits.count)])
        let end = time.now + UInt64(milliseconds) * 1_000_000
        let subject = role.map { "\($0) role" } ?? "process"
        trace.add(time.now, member.number, "\(subject) pauses for \(milliseconds)ms")
        occurrences[role == nil ? .processPause : .rolePause] += 1
        if process.replica.status.raftState == .leader { occurrences[.leaderPause] += 1 }
        if role ?? .consensus == .consensus { process.noteStall(from: time.now, to: end) }
        if let role { process.block(role, until: end) } else { process.pause(until: end) }
        agenda.plan(.resumption(member.number), at: end)
    }
}
