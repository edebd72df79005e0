//  The decisions of a member about scheduled backups: when it makes one, and which it removes.

package import Logging
package import RuntimeCore

/// Checks once in each interval whether the cluster has a backup, and makes it if not.
///
/// Each `.wake` begins an attempt, and there is no `wakeAt` until that has ended.
package struct BackupProcedure: Procedure {
    package typealias Step = ProcedureStep<Query, Never>

    package struct Settings: Sendable {
        /// The place of the backups, for messages.
        package let url: String
        let schedule: BackupSchedule
        let retention: BackupSchedule.Retention

        package init(url: String, intervalNanoseconds: Int64, retention: BackupSchedule.Retention) {
            self.url = url
            schedule = BackupSchedule(intervalNanoseconds: intervalNanoseconds)
            self.retention = retention
        }
    }

    package enum Query: Sendable {
        /// Response: `backups`.
        case list
        /// Read the member's history, with all writes acknowledged before. Response: `lineage`.
        case readLineage
        /// Pin the present state of the database, and check it. Response: `opened`.
        case openDatabase
        /// Save that state, read it back, and remove the file if it differs. After a success,
        /// release the state. Response: `saved`.
        case save(BackupName)
        /// Read a file, and compare it with its digest. Response: `done`.
        case check(StoredFile)
        /// Remove incomplete files. Response: `free`.
        case reclaimSpace
        /// Response: `done`.
        case remove(StoredFile)
        /// Put this request into the log. No response.
        case propose(LineageBranch)
    }

    package enum Event: ProcedureEvent {
        case wake
        case done
        case backups([StoredBackup])
        case lineage(BackupLineage)
        /// The size that the backup will have, and the errors in the database.
        case opened(size: Int, corruption: [String])
        case saved(StoredFile)
        /// `nil` if it is not known.
        case free(bytes: Int?)
        case failed(BackupError)
    }

    /// A backup that is being made.
    private struct Draft {
        let name: BackupName
        let began: Instant
        var size = 0
        /// The error of the last attempt, for which the store had no room.
        var noRoom: BackupError?
    }

    /// The removal of backups before their time.
    private struct Shortage {
        let draft: Draft
        /// The bytes to free, and those without which no backup is removed.
        let wanted: Int
        let required: Int
        /// Those before the verified ones.
        var older: [StoredBackup]
        var verified = 0
    }

    /// The response for which the procedure waits.
    private enum Phase {
        case idle, listing
        case readingLineage([StoredBackup])
        /// If it is not intact, this member makes the backup of this name.
        case checkingNewest(StoredBackup, otherwise: BackupName, member: UInt64)
        case opening(Draft)
        case saving(Draft)
        case reclaiming(Draft, BackupError)
        case checkingMinimum(StoredBackup, Shortage)
        case checkingEarlier(StoredBackup, rest: ArraySlice<StoredBackup>)
        /// With a draft, the removals make room for it.
        case removing(StoredBackup, rest: ArraySlice<StoredBackup>, Draft?)
    }

    /// The longest sleep, because the wall clock may be set in the meantime.
    private static let pauseMaxNanoseconds: Int64 = 60_000_000_000
    /// How often backups are removed for space until a new one has been saved. If that does not
    /// help, something else takes the space.
    private static let earlyRemovalsMax = 2
    /// The time in which the original of a copy completes a backup that is due.
    private static let backupNanosecondsMax: UInt64 = 3_600_000_000_000

    package private(set) var wakeAt: Instant?
    /// The time of the next attempt by the wall clock.
    package private(set) var nextAttempt = WallTime(unixNanoseconds: 0)

    private let settings: Settings
    private let slot: @Sendable () -> (position: Int, voters: Int)?
    private let suspects: @Sendable () -> [UInt64]
    private let metrics: BackupMetrics
    private let clock: any Clock
    private let logger: Logger
    private var random: RandomSource
    private var inventory: BackupInventory
    private var phase = Phase.idle
    /// The time and the slot of the last attempt.
    private var attempt = (time: WallTime(unixNanoseconds: 0), position: 0, voters: 0)
    /// Whether that attempt began after `aloneAt`.
    private var isAlone = false
    /// Whether it found a backup of a twin: another running process with the id of this member.
    private var hasTwin = false
    /// The clocks at the current event.
    private var now = ClockReading(
        monotonic: Instant(nanoseconds: 0), wall: WallTime(unixNanoseconds: 0))
    /// The start of the last interval that has a backup.
    private var completed: WallTime?
    /// Distinguishes the backups of this process from those of a copy of the member.
    private let process: UInt32
    /// The last known branch. A snapshot from a leader of etcd may lack it.
    private var branch: UInt32 = 0
    /// The backups at the first attempt, and the line that this member leaves to its twin.
    private var inherited: Set<BackupName>?
    private var sharedLine: String?
    /// The member may be a copy. From this time on, the store shows whether its original runs.
    private var aloneAt = Instant(nanoseconds: .max)
    /// Whether this process has saved a backup before that time, and not yet applied the retention.
    private var owesRemoval = false
    /// How often backups were removed for space since the last interval with a backup.
    private var earlyRemovals = 0
    /// The suspects that were logged last.
    private var reportedSuspects: [UInt64] = []

    /// - Parameters:
    ///   - slot: returns the member's position and the number of voters; `nil` if it has no slot.
    ///   - suspects: returns the members that the alarm CORRUPT names; 0 stands for all of them.
    package init(
        _ settings: Settings, metrics: BackupMetrics, random: RandomSource, clock: any Clock,
        logger: Logger, slot: @escaping @Sendable () -> (position: Int, voters: Int)?,
        suspects: @escaping @Sendable () -> [UInt64]
    ) {
        self.settings = settings
        self.metrics = metrics
        var random = random
        process = UInt32(truncatingIfNeeded: random.next())
        self.random = random
        self.clock = clock
        self.logger = logger
        self.slot = slot
        self.suspects = suspects
        inventory = BackupInventory(settings, metrics: metrics, logger: logger)
    }

    private var schedule: BackupSchedule { settings.schedule }

    package mutating func run(_ event: Event, now instant: Instant) -> Step {
        now = ClockReading(monotonic: instant, wall: clock.now().wall)
        var error: BackupError?
        if case .failed(let failure) = event { error = failure }
        switch (phase, event) {
        case (_, .wake):
            return beginAttempt()
        case (.listing, .backups(let backups)):
            // After the list, so that it is not older than any backup of this cluster in it.
            return request(.readLineage, .readingLineage(backups))
        case (.readingLineage(let backups), .lineage(let lineage)):
            return examine(backups, lineage)
        case (.checkingNewest(let newest, let name, let member), _):
            inventory.noteCheck(of: newest, error: error)
            guard error == nil else { return open(name, of: member) }
            return owesRemoval ? removeExpired() : complete()
        case (.opening(var draft), .opened(let size, let corruption)):
            if let first = corruption.first {
                return fail(
                    "the database of this member has \(corruption.count) errors, such as: \(first)")
            }
            draft.size = size
            return save(draft)
        case (.saving(let draft), .saved(let file)):
            return finish(draft, as: file)
        case (.saving(let draft), .failed(let failure)) where failure.kind == .full:
            return request(.reclaimSpace, .reclaiming(draft, failure))
        case (.reclaiming(let draft, let failure), .free(let bytes)):
            return findRoom(for: draft, after: failure, free: bytes)
        case (.checkingMinimum(let backup, var shortage), _):
            inventory.noteCheck(of: backup, error: error)
            if error == nil { shortage.verified += 1 }
            return makeRoom(shortage)
        case (.checkingEarlier(let backup, let rest), _):
            inventory.noteCheck(of: backup, error: error)
            return checkEarlier(rest)
        case (.removing(let backup, let rest, let draft), _):
            if let error {
                logger.warning("cannot remove an old backup", metadata: ["error": "\(error)"])
            } else {
                inventory.remove(backup)
            }
            return remove(rest, for: draft)
        case (_, .failed(let failure)):
            return fail(failure.description)
        default:
            preconditionFailure("\(event) is no response in the phase \(phase)")
        }
    }

    private mutating func request(_ query: Query, _ next: Phase) -> Step {
        phase = next
        wakeAt = nil
        return .ask(query)
    }

    // MARK: Schedule

    private mutating func beginAttempt() -> Step {
        attempt.time = now.wall
        guard let (position, voters) = slot() else { return sleepBriefly() }
        attempt.position = position
        attempt.voters = voters
        noteSuspects()
        let start = schedule.start(of: attempt.time)
        isAlone = now.monotonic >= aloneAt
        if completed == start, !(owesRemoval && isAlone) { return sleepUntilNextInterval() }
        let due = schedule.slot(position, of: voters, from: start)
        if attempt.time < due { return sleep(until: due) }
        return request(.list, .listing)
    }

    /// Ends an attempt after which the last backup of the line is the verified one of the interval.
    private mutating func complete() -> Step {
        let unusable = inventory.countUnusable()
        metrics.note(newest: inventory.own.last)
        metrics.update {
            $0.consecutiveFailures = 0
            $0.unusable = unusable
            $0.isStoreFull = earlyRemovals > 0
        }
        completed = schedule.start(of: attempt.time)
        earlyRemovals = 0
        return sleepUntilNextInterval()
    }

    private mutating func fail(_ reason: String) -> Step {
        metrics.noteFailure()
        logger.error("backup failed", metadata: ["url": "\(settings.url)", "error": "\(reason)"])
        return sleepBriefly()
    }

    private mutating func sleepUntilNextInterval() -> Step {
        let next = schedule.start(of: attempt.time).advanced(
            byNanoseconds: schedule.intervalNanoseconds)
        return sleep(until: schedule.slot(attempt.position, of: attempt.voters, from: next))
    }

    /// A short pause: leaders and reachable members change.
    private mutating func sleepBriefly() -> Step {
        sleep(until: schedule.slot(1, of: 9, from: attempt.time))
    }

    /// Ends the attempt, with `step` as its last one.
    private mutating func sleep(until time: WallTime, after step: Step = .wait) -> Step {
        let pause = min(time.unixNanoseconds - now.wall.unixNanoseconds, Self.pauseMaxNanoseconds)
        phase = .idle
        nextAttempt = time
        wakeAt = now.monotonic.advanced(byNanoseconds: UInt64(max(0, pause)))
        return step
    }

    // MARK: Lines

    /// Finds the member's line, and in it the backup of the interval.
    private mutating func examine(_ backups: [StoredBackup], _ lineage: BackupLineage) -> Step {
        let lines = BackupLine.all(in: backups)
        let line = lines.first { $0.id == lineage.line }
        let name = lineage.name(at: attempt.time, process: process)
        let names = line?.backups.map(\.name) ?? []
        let inherited = self.inherited ?? Set(backups.map(\.name))
        if self.inherited == nil {
            let interval = max(schedule.intervalNanoseconds, interval(of: names))
            expectOriginal(within: 2 * UInt64(interval))
        }
        self.inherited = inherited
        hasTwin = names.contains {
            $0.isMade(by: lineage.member) && $0.writer != name.writer && !inherited.contains($0)
        }
        let isOlder =
            !hasTwin && names.contains { $0.index > lineage.index || lineage.isBehind($0) }
        if lineage.branch == 0 || isOlder || sharedLine == lineage.line {
            return beginLine(lineage)
        }
        branch = lineage.branch
        let others = lines.filter { $0.id != lineage.line }
        let start = schedule.start(of: attempt.time)
        if completed == nil, inventory.own.isEmpty {
            metrics.note(newest: line?.backups.last { $0.name.time < start })
        }
        inventory.update(backups, line: line, others: others, lineage, at: attempt.time)
        guard let newest = line?.newest, schedule.start(of: newest.name.time) == start,
            !isSuspect(newest), !hasTwin
        else { return open(name, of: lineage.member) }
        // Its maker may have stopped before the check, or failed to remove it after the check.
        return request(
            .check(newest.file), .checkingNewest(newest, otherwise: name, member: lineage.member))
    }

    /// Proposes a branch, and tries again when the log should have it.
    private mutating func beginLine(_ lineage: BackupLineage) -> Step {
        if lineage.branch != 0 || branch == 0 { branch = .random(in: 1 ... .max, using: &random) }
        let next = min(now.wall.advanced(bySeconds: 1), schedule.slot(1, of: 9, from: now.wall))
        return sleep(
            until: next, after: .ask(.propose(LineageBranch(branch, index: lineage.index))))
    }

    /// Leaves a line that a twin uses, too. Neither knows which of them is the copy, so each saves
    /// one last backup in it, by which the other one notices.
    private mutating func leave(_ line: String) -> Step {
        logger.error(
            "a copy of this member uses the same backup URL; beginning a new line of history",
            metadata: ["url": "\(settings.url)", "line": "\(line)"])
        sharedLine = line
        completed = nil
        return sleepBriefly()
    }

    /// Returns the nanoseconds between the last two backups of a line, which show the interval of
    /// an original with other settings; 0 if the next one is overdue by that measure.
    private func interval(of names: [BackupName]) -> Int64 {
        let times = names.suffix(2).map(\.time.unixNanoseconds)
        guard times.count == 2 else { return 0 }
        let interval = times[1] - times[0]
        return attempt.time.unixNanoseconds - times[1] <= interval ? interval : 0
    }

    private mutating func expectOriginal(within nanoseconds: UInt64) {
        aloneAt = min(aloneAt, now.monotonic.advanced(byNanoseconds: nanoseconds))
    }

    // MARK: Corruption

    /// Reports a new alarm. The backup of this interval may be one of a damaged member, so it is
    /// checked again.
    private mutating func noteSuspects() {
        let suspects = self.suspects()
        if suspects == reportedSuspects { return }
        reportedSuspects = suspects
        if suspects.isEmpty { return }
        completed = nil
        logger.error(
            "backups since the last clean corruption check are suspect; removing no backups",
            metadata: [
                "url": "\(settings.url)",
                "member-ids": .array(suspects.map { .string(String($0, radix: 16)) }),
            ])
    }

    private func isSuspect(_ backup: StoredBackup) -> Bool {
        suspects().contains { backup.name.isMade(by: $0) }
    }

    /// False during the alarm CORRUPT: the older backups may be the only right ones. False, too,
    /// while they may be those of a running original.
    private var mayRemove: Bool { suspects().isEmpty && isAlone && !hasTwin }

    // MARK: Saving

    private mutating func open(_ name: BackupName, of member: UInt64) -> Step {
        if suspects().contains(where: { $0 == 0 || $0 == member }) {
            return fail("the alarm CORRUPT says that this member's keys may be wrong")
        }
        expectOriginal(within: Self.backupNanosecondsMax)
        return request(.openDatabase, .opening(Draft(name: name, began: now.monotonic)))
    }

    private mutating func save(_ draft: Draft) -> Step {
        request(.save(draft.name), .saving(draft))
    }

    private mutating func finish(_ draft: Draft, as file: StoredFile) -> Step {
        guard let backup = StoredBackup(file) else { preconditionFailure("\(file.name) is a name") }
        let seconds = Double(now.monotonic.nanoseconds(since: draft.began)) / 1e9
        metrics.update { $0.durationSeconds = seconds }
        logger.info(
            "saved backup",
            metadata: [
                "url": "\(settings.url)/\(draft.name)", "revision": "\(draft.name.revision)",
                "size": "\(SizeText.text(file.size))", "took": "\(seconds)s",
            ])
        inventory.add(backup)
        if hasTwin { return leave(draft.name.line) }
        return checkEarlier(inventory.dueForCheck[...])
    }

    private mutating func checkEarlier(_ backups: ArraySlice<StoredBackup>) -> Step {
        guard let backup = backups.first else { return removeExpired() }
        return request(.check(backup.file), .checkingEarlier(backup, rest: backups.dropFirst()))
    }

    // MARK: Removing

    private mutating func removeExpired() -> Step {
        owesRemoval = !isAlone
        return remove(inventory.expired(at: attempt.time)[...], for: nil)
    }

    private mutating func findRoom(for draft: Draft, after error: BackupError, free: Int?) -> Step {
        // A quota can leave less than the file system reports.
        let missing = free.flatMap { $0 < draft.size ? draft.size - $0 : nil }
        let mayFit = draft.noRoom == nil && free != nil && missing == nil
        var draft = draft
        draft.noRoom = error
        if mayFit { return save(draft) }
        guard settings.retention != .all, earlyRemovals < Self.earlyRemovalsMax else {
            return giveUp(draft)
        }
        return makeRoom(
            Shortage(
                draft: draft, wanted: missing ?? draft.size, required: missing ?? draft.size / 2,
                older: inventory.own))
    }

    /// Removes the oldest backups before their time, after it has verified the minimum of newer
    /// ones. Removes none if they have less than the required bytes.
    private mutating func makeRoom(_ shortage: Shortage) -> Step {
        var shortage = shortage
        if shortage.verified < BackupSchedule.Retention.minimum,
            let backup = shortage.older.popLast()
        {
            return request(.check(backup.file), .checkingMinimum(backup, shortage))
        }
        let (chosen, freed) = inventory.oldest(of: shortage.older, bytes: shortage.wanted)
        guard freed >= shortage.required else { return giveUp(shortage.draft) }
        guard isAlone else {
            return fail(
                "\(shortage.draft.noRoom?.description ?? ""); after a start, the oldest backups "
                    + "are removed only when an interval has shown that no other process with this "
                    + "member's data writes to the store. Wait for the next backup, or add space")
        }
        guard mayRemove else { return giveUp(shortage.draft) }
        earlyRemovals += 1
        logger.warning(
            "backup store is full; removing the oldest backups before their time",
            metadata: [
                "url": "\(settings.url)", "count": "\(chosen.count)",
                "recommended": "\(inventory.spaceAdvice)",
            ])
        return remove(chosen[...], for: shortage.draft)
    }

    private mutating func giveUp(_ draft: Draft) -> Step {
        fail(
            "\(draft.noRoom?.description ?? ""); no more backups can be removed safely: "
                + inventory.spaceAdvice)
    }

    private mutating func remove(_ backups: ArraySlice<StoredBackup>, for draft: Draft?) -> Step {
        if let backup = backups.first, mayRemove {
            return request(
                .remove(backup.file), .removing(backup, rest: backups.dropFirst(), draft))
        } else if let draft {
            return save(draft)
        } else {
            return complete()
        }
    }
}
