//  The decisions of a member about scheduled backups: when it makes one, and which it removes.

package import Logging
package import RuntimeCore

/// Looks once in each interval whether the cluster has a backup, and makes it if not.
///
/// The caller responds to each request with one input. A run without inputs begins a look, unless
/// one is in progress; there is no `wakeAt` until it has ended.
package struct BackupRole: Role, Sendable {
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

    package enum Output: Sendable {
        /// Response: `backups`.
        case list
        /// Read the member's history, with all writes acknowledged before. Response: `history`.
        case readHistory
        /// Pin the present state of the database, and check it. Response: `opened`.
        case openDatabase
        /// Save that state, read it back, and remove the file if it differs. Response: `saved`.
        case save(BackupName)
        /// Read a file, and compare it with its digest. Response: `done`.
        case check(StoredFile)
        /// Remove incomplete files. Response: `free`.
        case reclaimSpace
        /// Response: `done`.
        case remove(StoredFile)
        /// Release the pinned state. No response.
        case closeDatabase
        /// Save this index as the `arrival` of later starts. No response.
        case recordArrival(UInt64)
    }

    package enum Input: Sendable {
        case done
        case backups([StoredBackup])
        case history(BackupHistory)
        /// The size that the backup will have, and the errors in the database.
        case opened(size: Int, damage: [String])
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

    /// The response for which the role waits.
    private enum Step {
        case idle, listing
        case readingHistory([StoredBackup])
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

    package private(set) var wakeAt: Instant? = Instant(nanoseconds: 0)
    /// The time of the next look by the wall clock.
    package private(set) var nextLook = WallTime(unixNanoseconds: 0)

    private let settings: Settings
    private let turn: @Sendable () -> (position: Int, voters: Int)?
    private let suspects: @Sendable () -> [UInt64]
    private let metrics: BackupMetrics
    private let logger: Logger
    private var random: RandomSource
    private var inventory: BackupInventory
    private var step = Step.idle
    /// The time and the turn of the last look.
    private var look = (time: WallTime(unixNanoseconds: 0), position: 0, voters: 0)
    /// The clocks and the outputs of the current run.
    private var now = ClockReading(
        monotonic: Instant(nanoseconds: 0), wall: WallTime(unixNanoseconds: 0))
    private var outputs: [Output] = []
    /// The member may be a copy of the one that made the backups before this log index.
    private var arrival: UInt64?
    /// Until then, other members may continue the line from before the arrival.
    private var waitsUntil: WallTime?
    /// The start of the last interval that has a backup.
    private var completed: WallTime?
    /// The last known starts. A snapshot from a leader of etcd has none.
    private var starts: [MemberStart] = []
    /// Since the last interval with a backup.
    private var earlyRemovals = 0
    /// Those that the log has named.
    private var reportedSuspects: [UInt64] = []

    /// - Parameters:
    ///   - arrival: the log index since which the member has run in its present place; `nil` if
    ///     it has arrived with this start.
    ///   - turn: returns the member's position and the number of voters; `nil` if it has no turn.
    ///   - suspects: returns the members that the alarm CORRUPT names; 0 stands for all of them.
    package init(
        _ settings: Settings, arrival: UInt64?, metrics: BackupMetrics, random: RandomSource,
        logger: Logger, turn: @escaping @Sendable () -> (position: Int, voters: Int)?,
        suspects: @escaping @Sendable () -> [UInt64]
    ) {
        self.settings = settings
        self.arrival = arrival
        self.metrics = metrics
        self.random = random
        self.logger = logger
        self.turn = turn
        self.suspects = suspects
        inventory = BackupInventory(settings, metrics: metrics, logger: logger)
    }

    private var schedule: BackupSchedule { settings.schedule }

    package mutating func run(_ inputs: [Input], now: ClockReading, outputs: inout [Output]) {
        self.now = now
        if inputs.isEmpty, case .idle = step { beginLook() }
        for input in inputs { handle(input) }
        outputs += self.outputs
        self.outputs = []
    }

    private mutating func handle(_ input: Input) {
        var error: BackupError?
        if case .failed(let failure) = input { error = failure }
        switch (step, input) {
        case (.listing, .backups(let backups)):
            // After the list, so that it is not older than any backup of this cluster in it.
            request(.readHistory, .readingHistory(backups))
        case (.readingHistory(let backups), .history(let history)):
            examine(backups, withKnownStarts(history))
        case (.checkingNewest(let newest, let name, let member), _):
            inventory.noteCheck(of: newest, error: error)
            if error == nil { complete() } else { open(name, of: member) }
        case (.opening(var draft), .opened(let size, let damage)):
            if let first = damage.first {
                return fail(
                    "the database of this member has \(damage.count) errors, such as: \(first)")
            }
            draft.size = size
            save(draft)
        case (.saving(let draft), .saved(let file)):
            finish(draft, as: file)
        case (.saving(let draft), .failed(let failure)) where failure.kind == .full:
            request(.reclaimSpace, .reclaiming(draft, failure))
        case (.reclaiming(let draft, let failure), .free(let bytes)):
            findRoom(for: draft, after: failure, free: bytes)
        case (.checkingMinimum(let backup, var shortage), _):
            inventory.noteCheck(of: backup, error: error)
            if error == nil { shortage.verified += 1 }
            makeRoom(shortage)
        case (.checkingEarlier(let backup, let rest), _):
            inventory.noteCheck(of: backup, error: error)
            checkEarlier(rest)
        case (.removing(let backup, let rest, let draft), _):
            if let error {
                logger.warning("cannot remove an old backup", metadata: ["error": "\(error)"])
            } else {
                inventory.remove(backup)
            }
            remove(rest, for: draft)
        case (_, .failed(let failure)):
            fail(failure.description)
        default:
            preconditionFailure("\(input) is no response in the step \(step)")
        }
    }

    private mutating func request(_ output: Output, _ next: Step) {
        outputs.append(output)
        step = next
        wakeAt = nil
    }

    // MARK: Schedule

    private mutating func beginLook() {
        look.time = now.wall
        guard let (position, voters) = turn() else { return sleepBriefly() }
        (look.position, look.voters) = (position, voters)
        noteSuspects()
        let start = schedule.start(of: look.time)
        if completed == start { return sleepUntilNextInterval() }
        let due = schedule.turn(position, of: voters, from: start)
        if look.time < due { return sleep(until: due) }
        request(.list, .listing)
    }

    /// Ends a look after which the last backup of the line is the verified one of the interval.
    private mutating func complete() {
        let unusable = inventory.countUnusable()
        metrics.note(newest: inventory.own.last)
        metrics.update {
            $0.consecutiveFailures = 0
            $0.unusable = unusable
            $0.isStoreFull = earlyRemovals > 0
        }
        completed = schedule.start(of: look.time)
        earlyRemovals = 0
        sleepUntilNextInterval()
    }

    private mutating func fail(_ reason: String) {
        metrics.noteFailure()
        logger.error("backup failed", metadata: ["url": "\(settings.url)", "error": "\(reason)"])
        sleepBriefly()
    }

    private mutating func sleepUntilNextInterval() {
        let next = schedule.start(of: look.time).advanced(
            byNanoseconds: schedule.intervalNanoseconds)
        sleep(until: schedule.turn(look.position, of: look.voters, from: next))
    }

    /// A short pause: leaders and reachable members change.
    private mutating func sleepBriefly() { sleep(until: schedule.turn(1, of: 9, from: look.time)) }

    private mutating func sleep(until time: WallTime) {
        let pause = min(time.unixNanoseconds - now.wall.unixNanoseconds, Self.pauseMaxNanoseconds)
        step = .idle
        nextLook = time
        wakeAt = now.monotonic.advanced(byNanoseconds: UInt64(max(0, pause)))
    }

    // MARK: Lines

    /// Finds the member's line, and in it the backup of the interval.
    private mutating func examine(_ backups: [StoredBackup], _ history: BackupHistory) {
        let lines = BackupLine.all(in: backups)
        let arrived = arrivalIndex(in: history)
        let line = history.ownLine(among: lines.filter { $0.newest.order.0 >= arrived })
        if line == nil, look.voters > 1, let former = history.ownLine(among: lines),
            waitsForOthers(toContinue: former, at: look.time, voters: look.voters)
        {
            metrics.note(newest: former.newest)
            return sleepBriefly()
        }
        let others = lines.filter { $0.id != line?.id }
        let start = schedule.start(of: look.time)
        if completed == nil, inventory.own.isEmpty {
            metrics.note(newest: line?.backups.last { $0.name.time < start })
        }
        inventory.update(backups, line: line, others: others, history, at: look.time)
        let name = history.name(at: look.time, in: line, beside: others)
        guard let newest = line?.newest, schedule.start(of: newest.name.time) == start,
            !isSuspect(newest)
        else { return open(name, of: history.member) }
        // Its maker may have stopped before the check, or failed to remove it after the check.
        request(
            .check(newest.file), .checkingNewest(newest, otherwise: name, member: history.member))
    }

    private mutating func arrivalIndex(in history: BackupHistory) -> UInt64 {
        // A higher one belongs to a log that has been replaced.
        if let arrival, arrival <= history.index { return arrival }
        arrival = history.index
        outputs.append(.recordArrival(history.index))
        return history.index
    }

    /// Returns whether some voter has not yet had its turn to continue a line.
    private mutating func waitsForOthers(
        toContinue line: BackupLine, at now: WallTime, voters: Int
    ) -> Bool {
        let start = schedule.start(of: now)
        let next = start.advanced(byNanoseconds: schedule.intervalNanoseconds)
        let isDone = line.newest.name.time >= start
        let limit = schedule.turn(voters, of: voters, from: next)
        // The minimum, because the clock may have been set back.
        let end = min(
            waitsUntil ?? (isDone ? limit : schedule.turn(voters, of: voters, from: now)), limit)
        waitsUntil = end
        return now < end
    }

    private mutating func withKnownStarts(_ history: BackupHistory) -> BackupHistory {
        var history = history
        if !history.starts.isEmpty {
            starts = history.starts
        } else if starts.isEmpty {
            starts = [
                MemberStart(
                    id: max(1, random.next()), index: history.index, revision: history.revision)
            ]
        }
        history.starts = starts
        return history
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
        suspects().contains { UInt16(truncatingIfNeeded: $0) == backup.name.origin?.member }
    }

    /// False during the alarm CORRUPT: the older backups may be the only right ones.
    private var mayRemove: Bool { suspects().isEmpty }

    // MARK: Saving

    private mutating func open(_ name: BackupName, of member: UInt64) {
        if suspects().contains(where: { $0 == 0 || $0 == member }) {
            return fail("the alarm CORRUPT says that this member's keys may be wrong")
        }
        request(.openDatabase, .opening(Draft(name: name, began: now.monotonic)))
    }

    private mutating func save(_ draft: Draft) { request(.save(draft.name), .saving(draft)) }

    private mutating func finish(_ draft: Draft, as file: StoredFile) {
        guard let backup = StoredBackup(file) else { preconditionFailure("\(file.name) is a name") }
        let seconds = Double(now.monotonic.nanoseconds(since: draft.began)) / 1e9
        metrics.update { $0.durationSeconds = seconds }
        logger.info(
            "saved backup",
            metadata: [
                "url": "\(settings.url)/\(draft.name)", "revision": "\(draft.name.revision)",
                "size": "\(SizeText.text(file.size))", "took": "\(seconds)s",
            ])
        outputs.append(.closeDatabase)
        inventory.add(backup)
        checkEarlier(inventory.dueForCheck[...])
    }

    private mutating func checkEarlier(_ backups: ArraySlice<StoredBackup>) {
        guard let backup = backups.first else {
            return remove(inventory.expired(at: look.time)[...], for: nil)
        }
        request(.check(backup.file), .checkingEarlier(backup, rest: backups.dropFirst()))
    }

    // MARK: Removing

    private mutating func findRoom(for draft: Draft, after error: BackupError, free: Int?) {
        // A quota can leave less than the file system reports.
        let missing = free.flatMap { $0 < draft.size ? draft.size - $0 : nil }
        let mayFit = draft.noRoom == nil && free != nil && missing == nil
        var draft = draft
        draft.noRoom = error
        if mayFit { return save(draft) }
        guard settings.retention != .all, earlyRemovals < Self.earlyRemovalsMax else {
            return giveUp(draft)
        }
        makeRoom(
            Shortage(
                draft: draft, wanted: missing ?? draft.size, required: missing ?? draft.size / 2,
                older: inventory.own))
    }

    /// Removes the oldest backups before their time, after it has verified the minimum of newer
    /// ones. Removes none if they have less than the required bytes.
    private mutating func makeRoom(_ shortage: Shortage) {
        var shortage = shortage
        if shortage.verified < BackupSchedule.Retention.minimum,
            let backup = shortage.older.popLast()
        {
            return request(.check(backup.file), .checkingMinimum(backup, shortage))
        }
        let (chosen, freed) = inventory.oldest(of: shortage.older, bytes: shortage.wanted)
        guard freed >= shortage.required, mayRemove else { return giveUp(shortage.draft) }
        earlyRemovals += 1
        logger.warning(
            "backup store is full; removing the oldest backups before their time",
            metadata: ["url": "\(settings.url)", "count": "\(chosen.count)"])
        remove(chosen[...], for: shortage.draft)
    }

    private mutating func giveUp(_ draft: Draft) {
        fail(
            "\(draft.noRoom?.description ?? ""); no more backups can be removed safely: add space, "
                + "or remove files")
    }

    private mutating func remove(_ backups: ArraySlice<StoredBackup>, for draft: Draft?) {
        if let backup = backups.first, mayRemove {
            request(.remove(backup.file), .removing(backup, rest: backups.dropFirst(), draft))
        } else if let draft {
            save(draft)
        } else {
            complete()
        }
    }
}
