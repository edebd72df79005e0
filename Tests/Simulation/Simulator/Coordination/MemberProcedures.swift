//  The procedures that the daemon runs at startup, in the background and before a stop.

import EtcdMembership
import EtcdReplica
import EtcdRequests
import Raft
import RuntimeCore

/// The corruption checks of a run.
package struct HashCheckPlan: Sendable {
    package var checksAtStart = false
    package var checksPeriodically = false
    package var checksCompactions = false
    /// Whether the members that run etcd-swift compare their data (`KeyComparison`).
    package var compares = false
    /// Whether the run changes the data of a member. Otherwise no check may report a data
    /// inconsistency.
    package var isPlanted = false

    static func draw(_ random: inout RandomSource) -> HashCheckPlan {
        var plan = HashCheckPlan(
            checksAtStart: random.oneIn(3), checksPeriodically: random.oneIn(3),
            checksCompactions: random.oneIn(3))
        plan.compares = plan.checksPeriodically || plan.checksCompactions
        return plan
    }

    var summary: String {
        " hashes=\(checksAtStart)/\(checksPeriodically)/\(checksCompactions)/\(compares)"
    }
}

extension SimulatedMember {
    /// Whether the member has a `--compare-interval`.
    var comparesKeys: Bool {
        plan.corruption != nil
            || release.program == .etcdSwift && (plan.hashChecks.compares || !plan.hasOneLineage)
    }
}

extension SimulatedCluster {
    /// Much shorter than in the daemon, since runs are short.
    static let versionCheckMilliseconds: UInt64 = 400
    private static let hashCheckMilliseconds: UInt64 = 700

    /// Starts the procedures of a new process.
    func startProcedures(of member: SimulatedMember) throws {
        guard let process = member.process else { return }
        let (handler, logger) = (process.handler, process.procedures.logger)
        let period = SimulatedCluster.hashCheckMilliseconds
        process.procedures.leaseInheritance = try SimulatedDriver(
            LeaseInheritance(handler: handler, logger: logger), on: member, in: self)
        if plan.releases.kind != .undecided {
            var monitor = VersionMonitor(handler: handler, holdsVersion: false, logger: logger)
            monitor.periodMilliseconds = SimulatedCluster.versionCheckMilliseconds
            monitor.isEtcd = member.release.program == .etcd
            process.procedures.versionMonitor = try SimulatedDriver(monitor, on: member, in: self)
        }
        let checks = CorruptionChecks(
            periodMilliseconds: plan.hashChecks.checksPeriodically ? period : 0,
            compactionMilliseconds: plan.hashChecks.checksCompactions ? period : 0)
        let comparison = KeyComparison(
            periodMilliseconds: !member.comparesKeys ? 0 : plan.hasOneLineage ? period : 10_000,
            checks: checks, handler: handler, logger: logger)
        try SimulatedDriver(comparison, on: member, in: self)
        if plan.hashChecks.checksAtStart {
            // Unlike in the daemon, the roles run in the meantime.
            let check = KeyComparison(
                atStartupAmong: handler.members.list, handler: handler, logger: logger)
            try SimulatedDriver(check, on: member, in: self) {
                if case .mustNotStart(let reason) = $0 { throw Violation(description: reason) }
            }
        }
    }

    /// Stops a member as SIGTERM does, and starts it again.
    func restartGracefully(_ member: SimulatedMember, after nanoseconds: UInt64) throws {
        guard let process = member.process else { return }
        trace.add(time.now, member.number, "is asked to stop")
        process.procedures.hasAnnouncedStop = true
        let transfer = LeadershipTransfer(
            handler: process.handler,
            heartbeatMilliseconds: process.replica.configuration.heartbeatMilliseconds,
            logger: process.procedures.logger)
        try SimulatedDriver(transfer, on: member, in: self) {
            [unowned self, unowned member, unowned process] isTransferred in
            try dispatchProcedures(of: member, process)
            if plan.hasOneLineage {
                try checkers.oracle.checkState(of: process, member: member.number, "before a stop")
            }
            trace.add(time.now, member.number, "stops")
            occurrences[.gracefulStop] += 1
            if isTransferred { occurrences[.transferBeforeStop] += 1 }
            member.stop()
            agenda.plan(.restart(member.number), at: time.now + nanoseconds)
        }
    }
}
