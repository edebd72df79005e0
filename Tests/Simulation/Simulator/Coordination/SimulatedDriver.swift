//  Runs the procedures that query a replica or its peers in simulated processes.

import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Logging
import RuntimeCore
import TestSupport

/// What the procedures of one process share.
final class ProcedureHost {
    /// The lines of `logger` from the level `info` on, until the scheduler takes them.
    let lines = RecordingPort<(level: Logger.Level, text: String)>()
    let port = SimulatedReplyPort(number: 0)
    var versionMonitor: SimulatedDriver<VersionMonitor>?
    var leaseInheritance: SimulatedDriver<LeaseInheritance>?
    /// Whether the process has told its peers that it stops. It runs on if the faults end first.
    var hasAnnouncedStop = false
    /// The virtual times at which a leader must know that its consensus role was paused.
    var stalls: [Range<UInt64>] = []
    private var waiters: [UInt64: (Reply) throws -> Void] = [:]
    private var tokens: UInt64 = 0

    var logger: Logger { Logger(label: "") { [lines] _ in Handler(lines: lines) } }

    /// Returns an address whose reply goes to `waiter`.
    func address(for waiter: @escaping (Reply) throws -> Void) -> ReplyAddress {
        tokens += 1
        waiters[tokens] = waiter
        return ReplyAddress(port: port, token: tokens)
    }

    func deliver(_ reply: Reply, token: UInt64) throws {
        try waiters.removeValue(forKey: token)?(reply)
    }

    private struct Handler: LogHandler {
        let lines: RecordingPort<(level: Logger.Level, text: String)>
        var metadata: Logger.Metadata = [:]
        var logLevel = Logger.Level.info

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) {
            let fields = (event.metadata ?? [:]).map { " \($0.key)=\($0.value)" }.sorted()
            _ = lines.post((event.level, "\(event.message)" + fields.joined()))
        }
    }
}

/// Gives a `Coordinator` the clock of its member, and the simulated network. All its inputs are
/// events of its process, so that they wait during a pause and end with a crash.
final class SimulatedDriver<Body: CoordinatedProcedure> {
    private var coordinator: Coordinator<Body>
    private unowned let cluster: SimulatedCluster
    private unowned let member: SimulatedMember
    private let done: (Body.Outcome) throws -> Void
    private var plannedWake: Instant?

    /// Starts a procedure in the running process of `member`.
    ///
    /// - Parameter done: must not keep the cluster, a member or a process alive.
    @discardableResult
    init(
        _ procedure: Body, on member: SimulatedMember, in cluster: SimulatedCluster,
        done: @escaping (Body.Outcome) throws -> Void = { _ in }
    ) throws {
        coordinator = Coordinator(procedure, handler: member.process!.handler)
        self.cluster = cluster
        self.member = member
        self.done = done
        try run(.start(nil))
    }

    /// Whether the procedure waits for nothing but the answer to a query.
    var isAsking: Bool { coordinator.wakeAt == nil }

    func run(_ input: Coordinator<Body>.Input) throws {
        let host = member.process!.procedures
        let output = coordinator.run(input, now: member.clock.monotonic()) {
            var token: UInt64 = 0
            let address = host.address { try self.run(.reply($0, token: token)) }
            token = address.token
            return address
        }
        if let due = coordinator.wakeAt, due != plannedWake {
            plannedWake = due
            cluster.schedule(in: member, at: member.clock.time(of: due)) {
                guard self.plannedWake == due else { return }
                self.plannedWake = nil
                try self.run(.wake)
            }
        }
        switch output {
        case nil: break
        case .send(let query, let number)?:
            cluster.send(query, from: member) { try self.run(.response($0, number: number)) }
        case .finished(let outcome)?: try done(outcome)
        }
    }
}

extension SimulatedCluster {
    /// Plans work for the running process of `member`.
    func schedule(in member: SimulatedMember, at due: UInt64, _ work: @escaping () throws -> Void) {
        guard let process = member.process else { return }
        agenda.plan(
            .work(member: member.number, process: process.incarnation, work),
            at: max(due, time.now))
    }

    /// Passes replies to the procedures of a process, and traces their log messages. They log
    /// errors only about a data inconsistency.
    func dispatchProcedures(of member: SimulatedMember, _ process: SimulatedMember.Process) throws {
        let host = process.procedures
        for reply in host.port.take() {
            let content = sabotage(reply.reply)
            schedule(in: member, at: time.now) { try host.deliver(content, token: reply.token) }
        }
        let isIntact = !plan.hashChecks.isPlanted && plan.hasOneLineage
        if isIntact, !process.replica.status.standing.outvoted.isEmpty {
            throw Violation(description: "m\(member.number) takes an intact member for outvoted")
        }
        for (level, text) in host.lines.takeAll() {
            trace.add(time.now, member.number, text)
            if text.hasPrefix("successfully checked hash") { occurrences[.comparedCompaction] += 1 }
            if text.hasPrefix("the keys agree") { occurrences[.agreedWithMajority] += 1 }
            // With that planted bug, only the check above may fail the run.
            if level >= .error, isIntact, plan.mutation != .comparesAcrossCompactions {
                throw Violation(description: "m\(member.number) reports an error: \(text)")
            }
        }
    }
}
