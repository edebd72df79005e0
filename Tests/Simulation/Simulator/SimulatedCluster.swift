//  All members under one scheduler, which runs the roles, gives each a part of its messages, and
//  delivers their output.

import EtcdAdmission
import EtcdBackend
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore
import TestSupport

/// A planned event.
enum SimulationEvent {
    /// The delivery of an encoded message.
    ///
    /// A snapshot is delivered with its database.
    case deliver(to: Int, from: Int, Bytes, database: Bytes?)
    /// Work in a process beside its roles: in the background, or for a procedure.
    case work(member: Int, process: Int, () throws -> Void)
    case snapshotOutcome(at: Int, peer: MemberID, succeeded: Bool)
    /// The output of the WAL role, after the latency of the disk.
    case logOutputs(member: Int, process: Int, [WALOutput])
    case client(Int)
    case kvClient(Int)
    case watcher(Int)
    /// The end of a pause of this member, during which a client has sent it a read.
    case resumption(Int)
    case fault
    case interruption
    case versionCheck
    case releaseChange
    case restart(Int)
    case diskHasRoom(Int)
    /// A step of a task beside the roles (`SimulatedHost`).
    case action(() throws -> Void)
}

final class SimulatedCluster {
    let plan: SimulationPlan
    let time = VirtualTime()
    var random: RandomSource
    var agenda = Agenda<SimulationEvent>()
    private(set) var members: [SimulatedMember] = []
    var network: SimulatedNetwork
    var trace: Trace
    var checkers: Checkers
    /// The cluster ID of the initial members, unless they bootstrap with `auto`.
    let clusterID: UInt64
    /// The checks of a run in which an operator makes mistakes; `nil` in other runs.
    var operatorChecks: OperatorChecks?
    /// The store and the credentials of a run in which members wait before they serve.
    var lastChecks: LastChecks?
    /// An operator cancels every downgrade.
    var cancelsDowngrades = false
    /// When a member last wrote v2 requests in the form that etcd from 3.6 on cannot read.
    var lastOldForm = VirtualTime.origin
    /// Whether the faults have ended for good.
    private(set) var isHealed = false
    var occurrences = OccurrenceCounts()
    private(set) var steps = 0

    init(plan: SimulationPlan, random: RandomSource, isVerbose: Bool) throws {
        self.plan = plan
        self.random = random
        trace = Trace(isVerbose: isVerbose)
        checkers = Checkers(plan: plan)
        let initialMembers = ClusterFormation.initialMembers(
            (0..<plan.memberCount).map { ("m\($0)", SimulatedCluster.url($0)) },
            token: SimulatedCluster.token)
        clusterID = EtcdMembership.clusterID(of: initialMembers.map(\.id))
        network = SimulatedNetwork(
            random: self.random.split(), bytesPerSecond: plan.linkBytesPerSecond)
        trace.add(time.now, nil, plan.summary)
        for number in 0..<plan.memberCount {
            let initial = initialMembers.first { $0.name == "m\(number)" }!
            let member = addMachine(id: initial.id, release: plan.releases.initialRelease(number))
            member.settings.initialMembers = initialMembers
            agenda.plan(.restart(number), at: time.now)
        }
        agenda.plan(.interruption, at: time.now + 1_000_000_000)
        if plan.releases.kind != .undecided { agenda.plan(.versionCheck, at: time.now) }
    }

    static let token = "sim"

    static func url(_ number: Int) -> String { "http://m\(number):2380" }

    /// Starts the member that an operator has added to the running cluster.
    func addMember(id: MemberID, release: Release = .newest) throws {
        let member = addMachine(id: id, release: release)
        member.wasAdded = true
        try start(member)
    }

    /// Adds a machine with an empty disk, and does not start it.
    func addMachine(id: MemberID = .none, release: Release = .newest) -> SimulatedMember {
        let (skew, drift) = (plan.clockSkewMilliseconds, plan.clockDriftPerMille)
        let clock = SimulatedClock(
            time: time, wallOffset: Int64(random.below(2 * skew + 1) - skew) * 1_000_000,
            driftPerMille: random.below(2 * drift + 1) - drift)
        if drift > 0 { occurrences[.driftingClock] += 1 }
        let number = members.count
        var settings = AdmissionSettings(
            directory: SimulatedMember.directory,
            newcomer: Newcomer(
                name: "m\(number)", peerURLs: [Self.url(number)], endpoints: [], replaces: "",
                promotes: true, maxLearners: 1, electionMilliseconds: 1_000))
        // In other runs, an injected read error would be taken for corruption.
        settings.repairs = plan.corruption != nil || !plan.hasOneLineage
        settings.repairLimit = 1_000
        settings.segmentBytes = plan.segmentBytes
        let member = SimulatedMember(
            number: number, id: id, settings: settings, release: release, time: time, clock: clock,
            plan: plan, random: random.split())
        members.append(member)
        trace.add(time.now, number, "is \(id), \(release)")
        return member
    }

    /// Returns the machine that has this member ID. If there are several, prefers a running one.
    func member(_ id: MemberID) -> SimulatedMember? {
        members.first { $0.id == id && $0.isRunning } ?? members.first { $0.id == id }
    }

    /// The members that run and are not paused.
    var running: [SimulatedMember] { members.filter(\.isResponsive) }

    // MARK: scheduling

    /// Runs a role, or advances the time to the next event. Returns false if there is none before
    /// `end`.
    func step(until end: UInt64, onEvent: (SimulationEvent) throws -> Void) throws -> Bool {
        steps += 1
        var choices: [(SimulatedMember, SimulatedMember.RoleName)] = []
        var next = agenda.nextTime ?? .max
        for member in members {
            for role in SimulatedMember.RoleName.allCases {
                guard let ready = member.readyAt(role) else { continue }
                if ready <= time.now { choices.append((member, role)) }
                next = min(next, ready)
            }
        }
        if choices.isEmpty {
            guard next <= end else { return false }
            time.advance(to: max(next, time.now))
        } else {
            let (member, role) = choices[random.below(choices.count)]
            try run(role, of: member)
            // Work takes time as well, so that the clocks of a busy cluster advance.
            time.advance(to: time.now + UInt64(random.below(20_000)))
        }
        while let event = agenda.due(time.now) { try handle(event, onEvent) }
        return true
    }

    /// Returns the process of a member that an event is for, if it can handle the event now. If the
    /// process is paused, plans the event again.
    ///
    /// - Parameter incarnation: the startup that the event belongs to; `nil` for any.
    func process(of number: Int, incarnation: Int? = nil, for event: SimulationEvent)
        -> SimulatedMember.Process?
    {
        guard let process = members[number].process,
            incarnation ?? process.incarnation == process.incarnation
        else { return nil }
        if process.pausedUntil <= time.now { return process }
        // Clients may be served before the process has read what peers have sent during its pause.
        let delay =
            if case .deliver = event { UInt64(plan.latencyMicrosecondsMax) * 1_000 } else {
                UInt64(0)
            }
        agenda.plan(event, at: process.pausedUntil + delay)
        return nil
    }

    private func handle(_ event: SimulationEvent, _ onEvent: (SimulationEvent) throws -> Void)
        throws
    {
        switch event {
        case .deliver(let to, let from, let bytes, let database):
            if !members[to].isRunning {
                members[to].start?.local.contacts.noteCaller([members[from].peerURL])
            }
            guard let process = process(of: to, for: event) else { return }
            try deliver(bytes, database, from: members[from], to: members[to], process)
        case .work(let number, let incarnation, let work):
            guard let process = process(of: number, incarnation: incarnation, for: event)
            else { return }
            try work()
            try dispatch(from: members[number], process)
        case .snapshotOutcome(let number, let peer, let succeeded):
            process(of: number, for: event)?.mailboxes.consensus.postReserved(
                .snapshotSent(peer, succeeded: succeeded))
        case .logOutputs(let number, let incarnation, let outputs):
            guard let process = process(of: number, incarnation: incarnation, for: event)
            else { return }
            observe(outputs, of: members[number])
            process.router.route(outputs)
            try dispatch(from: members[number], process)
        case .action(let action):
            try action()
        case .interruption:
            interrupt()
        case .restart(let number):
            try start(members[number])
        case .diskHasRoom(let number):
            members[number].disk.capacity = Int.max
            trace.add(time.now, number, "disk has room again")
        case .versionCheck:
            checkVersions()
        case .client, .kvClient, .watcher, .resumption, .fault, .releaseChange:
            try onEvent(event)
        }
    }

    private func run(_ role: SimulatedMember.RoleName, of member: SimulatedMember) throws {
        guard let process = member.process else { return }
        switch role {
        case .consensus: try runConsensus(of: member, process)
        case .log: runWALRole(of: member, process)
        case .apply: try runApply(of: member, process)
        }
        try dispatch(from: member, process)
    }

    private func runConsensus(of member: SimulatedMember, _ process: SimulatedMember.Process)
        throws
    {
        var inputs = somePrefix(of: process.mailboxes.consensus)
        var outputs: [ConsensusOutput] = []
        translate(&inputs, of: member)
        let closed = process.noteClosedEntries(inputs)
        sabotageCatchUp(&inputs)
        process.roles.consensus.run(inputs, now: member.clock.now(), outputs: &outputs)
        try checkSentEntries(outputs, of: member, closed: closed)
        sabotage(&outputs, of: member, process)
        observe(outputs, of: member)
        process.router.route(outputs)
        if plan.hasOneLineage { try checkers.observe(process.replica.status, of: member) }
    }

    private func runWALRole(of member: SimulatedMember, _ process: SimulatedMember.Process) {
        var inputs: [WALInput] = []
        var outputs: [WALOutput] = []
        process.mailboxes.log.drain(into: &inputs)
        process.roles.log.run(inputs, now: member.clock.now(), outputs: &outputs)
        let end = time.now + diskLatency() + slowness(of: member, outputs)
        process.block(.log, until: end)
        agenda.plan(
            .logOutputs(member: member.number, process: process.incarnation, outputs), at: end)
    }

    private func runApply(of member: SimulatedMember, _ process: SimulatedMember.Process) throws {
        var inputs = somePrefix(of: process.mailboxes.apply)
        var outputs: [ApplyOutput] = []
        for case .entries(let entries) in inputs where plan.hasOneLineage {
            occurrences[.largeValue] += entries.count {
                $0.data.count >= 1 << 20 && $0.index > checkers.highestCommitted
            }
            try checkers.applied(entries, by: member, now: time.now)
        }
        let takesSnapshot = inputs.contains { if case .restore = $0 { true } else { false } }
        let replaced = takesSnapshot ? operatorChecks?.keys(of: process) : nil
        let lineage = takesSnapshot ? process.replica.v3.lineageID : .unknown
        let moment = sabotage(&inputs, of: member, at: member.clock.now())
        let received = try interpret(&inputs, by: member)
        process.roles.apply.run(inputs, now: moment, outputs: &outputs)
        if member.diskFaults.crashImage != nil { return }
        if let received { process.replaceUnknownBucket(by: received) }
        if takesSnapshot { sabotage(process.v2State, of: member) }
        sabotage(&outputs, of: member, process)
        interruptHealing(of: member, outputs)
        process.router.route(try outputs.map { try member.release.translate($0) })
        try dispatch(from: member, process)
        if let replaced {
            let isOwn =
                lineage.value == process.replica.v3.lineageID.value
                && !process.replica.configuration.refusesSnapshots
            try operatorChecks?.check(
                replaced, after: "a snapshot", on: member, followsVoters: isOwn)
        }
        if plan.hasOneLineage {
            try checkApplied(by: member, process, takesSnapshot: takesSnapshot)
        }
    }

    /// Takes a random part of the messages, as if the others had arrived later.
    private func somePrefix<Input>(of mailbox: Mailbox<Input>) -> [Input] {
        var inputs: [Input] = []
        mailbox.drain(into: &inputs, limit: 1 + random.below(max(1, mailbox.count)))
        return inputs
    }

    private func diskLatency() -> UInt64 {
        1_000 * UInt64(1 + random.below(plan.diskMicrosecondsMax))
    }

    /// Checks the state that was just applied.
    private func checkApplied(
        by member: SimulatedMember, _ process: SimulatedMember.Process, takesSnapshot: Bool
    ) throws {
        if member.process !== process { return }
        if plan.releases.kind != .undecided, member.release.storesV2Keys {
            try checkers.v2Log.compareKeys(of: process, member: member.number)
            traceV2Keys(of: process, member: member.number)
        }
        if takesSnapshot {
            try checkers.oracle.checkState(
                of: process, member: member.number, "after a snapshot")
            return
        }
        let index = process.v3State.appliedIndex
        let revision = process.replica.v3.reader.currentRevision
        if index <= checkers.oracle.index, revision != checkers.oracle.revision(at: index) {
            throw Violation(
                description: "m\(member.number) is at revision \(revision) after index \(index), "
                    + "which makes \(checkers.oracle.revision(at: index))")
        }
    }

    // MARK: outputs

    private func observe(_ outputs: [ConsensusOutput], of member: SimulatedMember) {
        for case .append(let request) in outputs { member.willWrite(request) }
        for case .restore(let snapshot) in outputs {
            trace.add(time.now, member.number, "takes snapshot \(snapshot.metadata.index)")
            occurrences[.receivedSnapshot] += 1
            member.diskSnapshot = snapshot.metadata.index
            beginRestore(on: member)
        }
        for case .readEntries in outputs { occurrences[.readEntries] += 1 }
    }

    private func observe(_ outputs: [WALOutput], of member: SimulatedMember) {
        for output in outputs {
            switch output {
            case .persisted(let number): member.wrote(upTo: number)
            case .snapshotSaved(let metadata): member.diskSnapshot = metadata.index
            case .storageFull(let reason):
                trace.add(time.now, member.number, reason == nil ? "disk usable" : "disk full")
                if reason != nil { occurrences[.fullWAL] += 1 }
            case .failed: break
            }
        }
    }

    /// Carries out what a process has passed to its listeners, unless it has crashed on the way.
    func dispatch(from member: SimulatedMember, _ process: SimulatedMember.Process) throws {
        guard member.process === process else { return }
        if member.diskFaults.crashImage != nil { return crashAtDisk(member) }
        for rejection in process.rejections.takeAll() { occurrences[rejection] += 1 }
        for message in process.sent.takeAll().joined() { send(message, from: member) }
        try dispatchProcedures(of: member, process)
        for work in process.background.take() {
            schedule(in: member, at: time.now + diskLatency(), work)
        }
        for event in process.events.takeAll() where member.process === process {
            try handle(event, of: member, process)
        }
    }

    private func handle(
        _ event: ReplicaEvent, of member: SimulatedMember, _ process: SimulatedMember.Process
    ) throws {
        switch event {
        case .published:
            if !exchange(&process.isPublished, with: true) { try acceptClients(on: member) }
        case .termStarted:
            try process.procedures.versionMonitor?.run(.termStarted)
            try process.procedures.leaseInheritance?.run(.termStarted)
        case .removed: try stopRoles(of: member, .removed("a membership change removed it"))
        case .failed(let reason):
            try stopRoles(of: member, .failed(BootstrapError(description: reason)))
        }
    }

    // MARK: network

    private func deliver(
        _ bytes: Bytes, _ database: Bytes?, from sender: SimulatedMember,
        to target: SimulatedMember,
        _ process: SimulatedMember.Process
    ) throws {
        let message: Message
        do {
            message = try Message(decoding: bytes)
        } catch {
            throw Violation(description: "a member sent what cannot be read: \(error)")
        }
        // The checks of the transport before a message is delivered.
        let from = message.from
        guard message.to == target.id, !process.replica.members.isRemoved(from),
            // A request for a transfer names the transferee as its sender.
            try admits(sender, as: message.kind == .transferLeader ? sender.id : from, at: target)
        else { return }
        if let snapshot = message.snapshot, let database = sabotage(database, for: target) {
            // The database is durable before the message is delivered. A full disk rejects it.
            let path = DatabaseRecords.receivedPath(
                snapshot.metadata.index, in: SimulatedMember.directory.snapshots)
            let stored: Void? = try? target.disk.replaceAtomically(
                path, temporary: path + ".tmp", with: database.array, permissions: 0o600)
            if target.diskFaults.crashImage != nil { return crashAtDisk(target) }
            if stored == nil { return }
        }
        process.received[from] = ((process.received[from]?.bytes ?? 0) + bytes.count, time.now)
        process.connectivity.set(from, Instant(nanoseconds: 0))
        if sender.id == from { process.connectivity.note(sender) }
        if !process.mailboxes.deliver([message]) {
            occurrences[.droppedMessage] += 1
        }
    }

    // MARK: crashes and starts

    /// Kills the process of a member, or cuts the power of its machine, between two runs of roles.
    func crash(_ member: SimulatedMember, restartAfter nanoseconds: UInt64) throws {
        if let process = member.process, plan.hasOneLineage {
            try checkers.oracle.checkState(of: process, member: member.number, "before a crash")
        }
        end(member, "between two runs")
        agenda.plan(.restart(member.number), at: time.now + nanoseconds)
    }

    func crashAtDisk(_ member: SimulatedMember) {
        if member.start?.local.isRepairing == true, !member.isRunning {
            occurrences[.crashInRepair] += 1
        }
        if !member.isRunning { occurrences[.crashInStart] += 1 }
        end(member, "at an operation of its disk")
        planRestart(of: member)
    }

    private func end(_ member: SimulatedMember, _ moment: String) {
        let isKill = random.oneIn(3)
        trace.add(time.now, member.number, "\(isKill ? "is killed" : "loses power") \(moment)")
        occurrences[isKill ? .kill : .powerLoss] += 1
        if let process = member.process, process.roles.apply.isSavingV2Keys {
            let isOld = !process.replica.members.clusterRelease.hasV2KeysEntries
            occurrences[isOld ? .crashInOldV2Save : .crashInV2Save] += 1
        }
        if isKill { member.kill() } else { member.losePower() }
        if isKill { refuseConnections(to: member) }
    }

    func planRestart(of member: SimulatedMember) {
        let pause = UInt64(1 + random.below(1_000)) * 1_000_000
        agenda.plan(.restart(member.number), at: time.now + pause)
    }

    /// Ends all faults, and starts the members that are down. Pauses end by themselves.
    func heal() throws {
        // A graceful stop cannot be cancelled, so end it as a supervisor does after its timeout.
        for member in running where member.process?.procedures.hasAnnouncedStop == true {
            try crash(member, restartAfter: 0)
        }
        trace.add(time.now, nil, "everything heals")
        isHealed = true
        network.heal()
        for member in members {
            member.disk.capacity = .max
            member.diskFaults.cancel()
            try start(member)
        }
    }
}
