//  Scheduled backups by the production code in each process, into a store with faults.

import EtcdBackend
import EtcdBackupPolicy
import EtcdMVCC
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore
import TestSupport

final class SimulatedBackups {
    /// A query of the procedure in one process.
    private struct Job {
        let member: SimulatedMember
        let host: SimulatedHost
        let state: State
        /// Passes the response to the procedure.
        let resume: (BackupProcedure.Event) throws -> Void
    }

    /// What the checks know of the procedure in one process.
    private final class State {
        var look: SimulatedStore.Look
        /// The backup for whose check the procedure waits.
        var checked: BackupName?
        /// The pinned database, if the run has an archive.
        var image: [UInt8]?

        init(wall: WallTime) { look = SimulatedStore.Look(began: 0, wall: wall) }
    }

    private static let unavailable = BackupProcedure.Event.failed(BackupError("no response"))

    private unowned let cluster: SimulatedCluster
    private let plan: BackupPlan
    private let calls: SimulatedCalls
    private var random: RandomSource
    private var store: SimulatedStore
    private var archive = SimulatedArchive()
    private var failsUntil: UInt64 = 0
    private var healedAt: UInt64?
    /// By member: the last process that has started its procedure.
    private var incarnations: [Int: Int] = [:]
    /// The backup line of the first saved backup. No simulated fault may start another backup line.
    private var line: String?

    init(plan: BackupPlan, cluster: SimulatedCluster, random: inout RandomSource) {
        self.plan = plan
        self.cluster = cluster
        self.random = random.split()
        calls = SimulatedCalls(portNumber: 991, cluster: cluster)
        store = SimulatedStore(clusterID: cluster.clusterID)
        if plan.archiveBytes != nil { cluster.occurrences[.archive] += 1 }
        supervise()
    }

    /// Whether the store has an intact backup from after the end of the faults.
    var hasNewBackup: Bool {
        guard let healedAt else { return false }
        return store.present.contains { $0.savedAt > healedAt && $0.corruptedAt == .max }
    }

    /// Whether the cluster's last revision can be restored.
    var isArchived: Bool {
        guard plan.archiveBytes != nil else { return true }
        guard let period = archive.periods(in: store).last else { return false }
        let oracle = cluster.checkers.oracle
        return !period.backups.isEmpty && period.revision == oracle.revision(at: oracle.index)
    }

    private var now: UInt64 { cluster.time.now }
    private var mutation: Mutation? { cluster.plan.mutation }

    /// Starts the backup procedure in each process that has published its attributes, and injects
    /// faults.
    private func supervise() {
        cluster.after(100_000_000) { [self] in
            for member in cluster.running {
                guard let process = member.process, process.isPublished,
                    incarnations.updateValue(process.incarnation, forKey: member.number)
                        != process.incarnation
                else { continue }
                try start(in: member, process)
            }
            if plan.archiveBytes != nil, now < (healedAt ?? now) + 3_000_000_000 {
                if let process = cluster.running.first?.process { archive.observe(process) }
                if random.oneIn(15) { try archive.checkRestore(in: store, cluster, &random) }
            }
            if cluster.isHealed {
                healedAt = healedAt ?? now
                limitHealedStore()
            } else {
                strike()
            }
            supervise()
        }
    }

    private func start(in member: SimulatedMember, _ process: SimulatedMember.Process) throws {
        let (replica, connectivity) = (process.replica, process.connectivity)
        let metrics = BackupMetrics(intervalNanoseconds: plan.intervalNanoseconds)
        let status = replica.configuration.archive.map {
            ArchiveStatus($0, intervalNanoseconds: 300_000_000, backups: metrics)
        }
        let procedure = BackupProcedure(
            BackupProcedure.Settings(
                url: "store", intervalNanoseconds: plan.intervalNanoseconds,
                retention: mutation == .keepsTooFewBackups ? .newest(2) : plan.retention,
                move: mutation == nil && process.incarnation % 3 == 2 ? .files : nil),
            metrics: metrics,
            archive: status, random: random.split(), clock: member.clock, logger: .silent,
            slot: { replica.backupSlot { connectivity.activeSince($0) != nil } },
            suspects: { replica.backupSuspects })
        let (host, state) = (cluster.host(member), State(wall: member.clock.now().wall))
        try host.drive(
            procedure,
            perform: { [self] query, resume in
                perform(query, Job(member: member, host: host, state: state, resume: resume))
            })
        guard let status else { return }
        let uploads = ArchiveProcedure(
            status, random: random.split(), logger: .silent,
            delay: { replica.archiveDelay { connectivity.activeSince($0) != nil } },
            lineage: { replica.backupLineage })
        try host.drive(
            uploads,
            perform: { [self] query, resume in
                if status.requestsBackup { cluster.occurrences[.archiveGap] += 1 }
                try perform(query, by: member, host, resume)
            })
    }

    private func perform(
        _ query: ArchiveProcedure.Query, by member: SimulatedMember, _ host: SimulatedHost,
        _ resume: @escaping (ArchiveProcedure.Event) throws -> Void
    ) throws {
        let failure = ArchiveProcedure.Event.failed(BackupError("no response"))
        func request(_ effect: @escaping () -> ArchiveProcedure.Event) {
            host.after(latency()) { [self] in
                let response = isLost() ? failure : effect()
                host.after(latency()) { [self] in try resume(isLost() ? failure : response) }
            }
        }
        switch query {
        case .listBackups: request { [self] in .backups(store.present.map(\.backup)) }
        case .listArchive(_, let index):
            request { [self] in
                .files(archive.segments.filter { $0.name.last >= index }.map(\.file))
            }
        case .save(let segment):
            let redacted = member.process!.replica.withoutCredentials(segment)
            request { [self] in store.capacity == .max ? .saved(archive.save(redacted)) : failure }
        case .catchUp:
            calls.send(to: member, { $0.reads.linearizableBarrier(address: $1) }) { result in
                host.after(0) { try resume((try? result.get()) == nil ? failure : .done) }
            }
        case .close, .propose:
            throw Violation(description: "m\(member.number) rejects the archive of its own cluster")
        }
    }

    // MARK: faults

    private func strike() {
        switch random.below(40) {
        case 0 where plan.fails: failsUntil = now + UInt64(random.below(3_000_000_000))
        case 1 where plan.fills, 2 where plan.fills: fillStore()
        case 3: store.capacity = .max
        case 4 where plan.corrupts, 5 where plan.corrupts:
            let own = store.present.filter { $0.savedAt > 0 }.suffix(3)
            if let file = own.randomElement(using: &random) { corrupt(file.backup.file.name) }
        case 6 where cluster.plan.clockJumps:
            // The clock jumps further than in other faults: beyond every retention, and back.
            let member = cluster.members[random.below(cluster.members.count)]
            let jump = Int64(random.oneIn(2) ? 20 : -20) * 1_000_000_000
            cluster.trace.add(now, member.number, "clock is wrong by \(jump / 1_000_000)ms")
            member.clock.jump(by: jump)
            cluster.after(2_000_000_000) { member.clock.jump(by: -jump) }
        default: break
        }
    }

    /// Keeps the store full for some seconds after the other faults. A member deletes backups early
    /// only if it has run for two intervals and the store has more than two, which is rare before.
    private func limitHealedStore() {
        guard plan.fills, let healedAt, now < healedAt + 4_000_000_000,
            store.present.count(where: { $0.savedAt > 0 }) > 2
        else { return store.capacity = .max }
        if store.capacity == .max { fillStore() }
    }

    private func fillStore() {
        cluster.trace.add(now, nil, "the store fills up")
        store.capacity = store.usedBytes + random.below(SimulatedStore.fileBytes)
    }

    /// Changes, truncates or deletes a file.
    private func corrupt(_ name: String) {
        cluster.trace.add(now, nil, "\(name) is corrupted")
        cluster.occurrences[.corruptedBackup] += 1
        store.corrupt(name, size: SimulatedStore.fileBytes / (random.oneIn(3) ? 2 : 1), at: now)
        if random.oneIn(4) { store.remove(name, at: now) }
    }

    /// Draws whether a request to the store, or its response, is lost.
    private func isLost() -> Bool {
        guard plan.fails, !cluster.isHealed, now < failsUntil || random.oneIn(30) else {
            return false
        }
        cluster.occurrences[.storeError] += 1
        return true
    }

    private func latency() -> UInt64 {
        UInt64(1 + random.below(!cluster.isHealed && random.oneIn(20) ? 1_500 : 20)) * 1_000_000
    }

    // MARK: requests

    private func run(_ job: Job, _ event: BackupProcedure.Event) throws {
        let checked = job.state.checked.take()
        if case .failed(let error) = event {
            if mutation == .stopsBackups { return }
            if let checked, error.kind == .corrupted { job.state.look.corrupted.insert(checked) }
        }
        try job.resume(event)
    }

    private func respond(_ event: BackupProcedure.Event, to job: Job) {
        job.host.after(latency()) { [self] in try run(job, event) }
    }

    /// Sends a request to the store. It may take effect although the member receives an error.
    ///
    /// - Parameter effect: returns the response, or `nil` if it goes on with another request.
    private func request(_ job: Job, _ effect: @escaping () throws -> BackupProcedure.Event?) {
        job.host.after(latency()) { [self] in
            guard let response = isLost() ? Self.unavailable : try effect() else { return }
            respond(isLost() ? Self.unavailable : response, to: job)
        }
    }

    private func perform(_ query: BackupProcedure.Query, _ job: Job) {
        switch query {
        case .list:
            job.state.look = SimulatedStore.Look(began: now, wall: job.host.clock.now().wall)
            request(job) { [self] in
                .backups(
                    store.present.map(\.backup),
                    moves: store.moves.filter { !$0.isRemoved }.map(\.move))
            }
        case .saveMove(let move):
            request(job) { [self] in
                if store.usedBytes >= store.capacity { return .failed(BackupError("no space")) }
                guard let move else { return .done }
                store.moves.append((move, now, false))
                cluster.trace.add(now, job.member.number, "saves \(move)")
                return .done
            }
        case .readLineage: readLineage(job)
        case .openDatabase: openDatabase(job)
        case .save(let name): request(job) { [self] in try save(name, job) }
        case .check(let file):
            job.state.checked = BackupName(file.name)
            request(job) { [self] in check(file.name) }
        case .measure, .reclaimSpace:
            let free = max(0, min(store.capacity - store.usedBytes, 1 << 40))
            // With an archive, a member keeps room for the next backup and for its entries.
            if plan.archiveBytes != nil, free < 2 * SimulatedStore.fileBytes {
                job.state.look.lacksRoom = true
            }
            let space = BackupSpace(freeBytes: free, databaseBytes: SimulatedStore.fileBytes)
            respond(.space(random.oneIn(2) ? space : nil), to: job)
        case .listSegments: request(job) { [self] in .segments(archive.segments) }
        case .remove(let file): request(job) { [self] in try remove(file.name, job) }
        case .removeSegments(let oldest, let end):
            request(job) { [self] in try removeSegments(before: oldest, after: end, job) }
        case .propose(let branch): job.member.process?.handler.maintenance.propose(branch)
        }
    }

    private func openDatabase(_ job: Job) {
        let opened = BackupProcedure.Event.opened(size: SimulatedStore.fileBytes, corruption: [])
        guard plan.archiveBytes != nil, let process = job.member.process else {
            return respond(opened, to: job)
        }
        let address = process.procedures.address { [self] reply in
            guard case .database(let pinned, _, _) = reply else {
                return respond(Self.unavailable, to: job)
            }
            job.state.image = pinned.image
            respond(job.state.image == nil ? Self.unavailable : opened, to: job)
        }
        if process.handler.maintenance.openDatabase(address: address) != nil {
            respond(Self.unavailable, to: job)
        }
    }

    private func removeSegments(before oldest: BackupName, after end: UInt64, _ job: Job) throws
        -> BackupProcedure.Event
    {
        let known = store.present.filter { 0 < $0.savedAt && $0.savedAt < job.state.look.began }
        // A backup that stays for a move needs the archive only up to the end of that move.
        let moved = known.filter { file in
            store.binding(in: job.state.look).contains {
                $0.follows(file.backup.name) && $0.end > end
            }
        }
        if let needing = known.first(where: {
            $0.index < oldest.index
                && ($0.index > end || end == 0 || moved.map(\.index).contains($0.index))
        }) {
            throw Violation(
                description: "m\(job.member.number) removes the segments of \(needing.backup.name)")
        }
        archive.removeSegments(after: end, through: oldest.index)
        return .done
    }

    private func readLineage(_ job: Job) {
        calls.send(to: job.member, { $0.reads.linearizableBarrier(address: $1) }) { [self] result in
            job.host.after(0) { [self] in
                guard case .success = result,
                    var lineage = job.member.process?.replica.backupLineage
                else { return try run(job, Self.unavailable) }
                if mutation == .continuesOtherLine { lineage.branch = SimulatedStore.otherBranch }
                job.state.look.line = lineage.line
                try run(job, .lineage(lineage))
            }
        }
    }

    /// Writes a file, and reads it back with a second request.
    private func save(_ name: BackupName, _ job: Job) throws -> BackupProcedure.Event? {
        if let line, line != name.line {
            throw Violation(description: "m\(job.member.number) begins a second line of backups")
        }
        line = name.line
        let file = StoredFile(name: name.description, size: SimulatedStore.fileBytes)
        job.state.look.lacksRoom = store.capacity - store.usedBytes < file.size
        if job.state.look.lacksRoom { return .failed(BackupError("no space", kind: .full)) }
        cluster.trace.add(now, job.member.number, "saves \(name)")
        cluster.occurrences[.savedBackup] += 1
        store.write(file, at: now)
        archive.images[name] = job.state.image
        // It may replace a corrupted file of the same name.
        job.state.look.corrupted.remove(name)
        let rarity = mutation == .trustsCorruptedBackups ? 2 : 5
        if plan.corrupts, !cluster.isHealed, random.oneIn(rarity) { corrupt(file.name) }
        request(job) { [self] in
            let response = check(file.name)
            if case .done = response { return .saved(file) }
            store.remove(file.name, at: now)
            return response
        }
        return nil
    }

    private func check(_ name: String) -> BackupProcedure.Event {
        guard let file = store.file(name) else { return .failed(BackupError("no such file")) }
        if file.corruptedAt == .max || mutation == .trustsCorruptedBackups { return .done }
        return .failed(BackupError("its SHA-256 does not match", kind: .corrupted))
    }

    private func remove(_ name: String, _ job: Job) throws -> BackupProcedure.Event {
        for place in store.moves.indices where store.moves[place].move.description == name {
            store.moves[place].isRemoved = true
        }
        guard let file = store.file(name) else { return .done }
        if let objection = store.objection(toRemoving: file, in: job.state.look, by: plan) {
            throw Violation(description: "m\(job.member.number) removes a backup, but \(objection)")
        }
        cluster.trace.add(now, job.member.number, "removes \(name)")
        cluster.occurrences[job.state.look.lacksRoom ? .earlyRemoval : .expiredBackup] += 1
        store.remove(name, at: now)
        return .done
    }
}
