//  Decides when a member makes a scheduled backup, and which old backups it deletes.

package import Logging
package import RuntimeCore

/// The state machine of scheduled backups. Once in each backup interval, it checks whether the
/// store has a backup for that interval, and makes one if not. It does no I/O: the caller executes
/// each `Query`, and passes the result back as an `Event`.
///
/// The event `.wake` begins an attempt, and `wakeAt` is `nil` until the attempt has ended.
package struct BackupProcedure: Procedure {
    package typealias Step = ProcedureStep<Query, Never>

    /// The longest sleep. It is limited because the wall clock may be changed in the meantime.
    private static let pauseMaxNanoseconds: Int64 = 60_000_000_000
    /// The time that another process with this member's data is given to complete a due backup, and
    /// so to reveal that it exists.
    private static let backupNanosecondsMax: UInt64 = 3_600_000_000_000

    package private(set) var wakeAt: Instant?
    /// The time of the next attempt by the wall clock.
    package private(set) var nextAttempt = WallTime(unixNanoseconds: 0)

    private let settings: Settings
    private let slot: @Sendable () -> (position: Int, voters: Int)?
    private let suspects: @Sendable () -> [UInt64]
    private let metrics: BackupMetrics
    private let archive: ArchiveStatus?
    private let clock: any Clock
    private let logger: Logger
    private var random: RandomSource
    private var inventory: BackupInventory
    private var phase = Phase.idle
    /// The time and the slot of the last attempt.
    private var attempt = (time: WallTime(unixNanoseconds: 0), position: 0, voters: 0)
    /// Whether the last attempt began at or after `aloneAt`.
    private var isAlone = false
    /// Whether the last attempt found a backup of a twin: another running process with the ID of
    /// this member, such as one that was started on a copy of its data directory.
    private var hasTwin = false
    /// The clocks at the current event.
    private var now = ClockReading(
        monotonic: Instant(nanoseconds: 0), wall: WallTime(unixNanoseconds: 0))
    /// The start of the last interval that has a backup.
    private var completed: WallTime?
    /// The Raft index that the newest backup must contain, because the archive has a gap before it.
    private var requiredIndex: UInt64?
    /// Distinguishes the backups of this process from those of a copy of the member.
    private let process: UInt32
    /// The last known branch. It is remembered because a snapshot from a leader that runs etcd may
    /// lack it.
    private var branch: UInt32 = 0
    /// The backups that were already in the store at the first attempt of this process.
    private var inherited: Set<BackupName>?
    /// The backup line that this member must leave, because a twin writes to it, too.
    private var sharedLine: String?
    /// The time by which a twin would have revealed itself with a backup. No backup is deleted
    /// before that time, because this member may be a copy, and the backups may belong to the
    /// original.
    private var aloneAt = Instant(nanoseconds: .max)
    /// Whether the deletion of expired backups was postponed because `aloneAt` had not been
    /// reached.
    private var owesRemoval = false
    /// Whether the present attempt has yet to complete its interval. If not, it only makes room.
    private var isTurn = false
    /// Whether this member has begun a backup in the present attempt.
    private var hasOwnBackup = false
    /// When to look for room again, after the archive has got none.
    private var searchAt = Instant(nanoseconds: 0)
    /// Whether the last attempt found that only encrypted backups may be added.
    private var needsEncryption = false
    /// The lines of the last listing whose clusters ran with the settings of this member.
    private var predecessors: Set<String> = []
    /// The suspects at the last attempt, so that each change is logged once.
    private var reportedSuspects: [UInt64] = []
    private var idleReason = ""

    /// - Parameters:
    ///   - slot: returns the member's position and the number of voters; `nil` if it has no slot.
    ///   - suspects: returns the members whose keys may be wrong, according to the alarm CORRUPT or
    ///     a comparison of the members; 0 stands for all of them.
    package init(
        _ settings: Settings, metrics: BackupMetrics, archive: ArchiveStatus? = nil,
        random: RandomSource, clock: any Clock,
        logger: Logger, slot: @escaping @Sendable () -> (position: Int, voters: Int)?,
        suspects: @escaping @Sendable () -> [UInt64]
    ) {
        self.settings = settings
        self.metrics = metrics
        self.archive = archive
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
        case (.listing, .backups(let backups, let moves, let predecessors)):
            self.predecessors = predecessors
            // Read the lineage after the list, so that it is not older than any listed backup of
            // this cluster.
            return request(.readLineage, .readingLineage(backups, moves))
        case (.readingLineage(let backups, let moves), .lineage(let lineage)):
            return examine(backups, moves, lineage)
        case (.savingMove(let name, let member), _):
            inventory.noteSavedMove(error: error)
            return checkNewest(otherwise: name, member: member)
        case (.removingMove, _):
            if let error { inventory.noteRefusal(error) }
            return remove([], for: nil)
        case (.checkingNewest(let newest, let name, let member), _):
            inventory.noteCheck(of: newest, error: error)
            guard error == nil else { return open(name, of: member) }
            if newest.name.writer != name.writer {
                explain(.info, "the store already has the backup of this interval")
            }
            return owesRemoval ? removeExpired() : complete()
        case (.saving(var draft), .opened(let size, let corruption)):
            if let first = corruption.first {
                return fail(
                    "the database of this member has "
                        + (corruption.count == 1
                            ? "an error: \(first)"
                            : "\(corruption.count) errors, such as: \(first)"))
            }
            draft.size = size
            return proceed(draft)
        case (.saving(let draft), .saved(let file)):
            return finish(draft, as: file)
        case (.saving(var draft), .failed(let failure)) where failure.kind == .full:
            draft.rejections.append(failure)
            return request(.reclaimSpace, .measuring(draft))
        case (.watching, .space(let space)):
            guard assess(space, for: nil)?.isUrgent == true,
                now.monotonic >= searchAt
            else { return rest() }
            return request(.list, .listing)
        case (.measuring(let draft), .space(let space)):
            guard let search = assess(space, for: draft) else { return proceed(draft) }
            return request(.listSegments(line: inventory.line), .listingSegments(search, draft))
        case (.listingSegments(var search, let draft), .segments(let segments)):
            search.add(inventory.own, segments, except: inventory.kept)
            inventory.checkRetention(search)
            let earlier = inventory.earlyDeletions
            if case .skip = search.verdict(after: earlier, now: now.monotonic, by: schedule) {
                search.add(inventory.own, segments, except: inventory.firmlyKept)
            }
            return makeRoom(search, for: draft)
        case (.checkingMinimum(let backup, var search, let draft), _):
            inventory.noteCheck(of: backup, error: error)
            if error == nil { search.verified += 1 } else { search.candidates -= 1 }
            return makeRoom(search, for: draft)
        case (.checkingEarlier(let backup, let rest), _):
            inventory.noteCheck(of: backup, error: error)
            return checkEarlier(rest)
        case (.removing(_, _, let draft), .failed(let failure)) where draft != nil || !isTurn:
            // A refused deletion has cost no backup, so the next attempt may repeat it.
            inventory.earlyDeletions = EarlyDeletions()
            return fail("the store is full, and an old backup cannot be deleted: \(failure)")
        case (.removing(let backup, let rest, let draft), _):
            inventory.noteDeletion(of: backup, error: error)
            guard error == nil, let (next, end) = inventory.unusedSegments(after: backup) else {
                return remove(rest, for: draft)
            }
            return request(
                .removeSegments(before: next, after: end), .removingSegments(rest: rest, draft))
        case (.removingSegments(let rest, let draft), _):
            if let error { inventory.noteRefusal(error) }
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
        hasOwnBackup = false
        if let index = archive?.takeBackupRequest() {
            requiredIndex = index
            completed = nil
        }
        guard let (position, voters) = slot() else {
            explain(.warning, "it is a learner, or has no leader; only voting members make backups")
            return sleepBriefly()
        }
        attempt.position = position
        attempt.voters = voters
        noteSuspects()
        isAlone = now.monotonic >= aloneAt
        let isCompleted = completed == schedule.start(of: attempt.time)
        isTurn =
            attempt.time >= nextSlot || requiredIndex != nil
            || isCompleted && owesRemoval && isAlone
        if isTurn { return request(.list, .listing) }
        if inherited == nil { explain(.info, "its first turn is at \(CivilDate(nextSlot).text())") }
        // The archive uses up the room for the next backup, which old backups must then give back.
        return archive == nil ? rest() : request(.measure, .watching)
    }

    /// The member's slot in the first interval that has no backup.
    private var nextSlot: WallTime {
        let start = schedule.start(of: attempt.time)
        let skipped = completed == start ? schedule.intervalNanoseconds : 0
        return schedule.slot(
            attempt.position, of: attempt.voters, from: start.advanced(byNanoseconds: skipped))
    }

    /// Ends a successful attempt: the newest backup of the line is from this interval, and
    /// verified.
    private mutating func complete() -> Step {
        inventory.noteCompletion()
        completed = schedule.start(of: attempt.time)
        requiredIndex = nil
        isTurn = false
        return request(.measure, .measuring(nil))
    }

    /// Logs why this member makes no backup, unless the reason is the same as before.
    private mutating func explain(_ level: Logger.Level, _ reason: String) {
        if reason == idleReason { return }
        idleReason = reason
        logger.log(
            level: level, "this member makes no backup now", metadata: ["reason": "\(reason)"])
    }

    private mutating func fail(_ reason: String) -> Step {
        guard isTurn else {
            logger.warning("cannot make room for the next backup", metadata: ["error": "\(reason)"])
            searchAt = now.monotonic.advanced(byNanoseconds: schedule.shortageNanoseconds / 10)
            return rest()
        }
        metrics.noteFailure()
        logger.error("backup failed", metadata: ["url": "\(settings.url)", "error": "\(reason)"])
        return sleepBriefly()
    }

    /// Sleeps until the next slot, or for one interval of the archive.
    private mutating func rest() -> Step {
        let next = archive.map { now.wall.advanced(byNanoseconds: Int64($0.intervalNanoseconds)) }
        return sleep(until: min(nextSlot, next ?? nextSlot))
    }

    /// Ends the attempt, and schedules a retry after a tenth of the interval, at most ten minutes.
    /// The leader and the reachable members may have changed by then.
    private mutating func sleepBriefly() -> Step {
        sleep(until: schedule.slot(1, of: 9, from: attempt.time))
    }

    /// Ends the attempt, schedules the next one for `time`, and returns `step`.
    private mutating func sleep(until time: WallTime, after step: Step = .wait) -> Step {
        let pause = min(time.unixNanoseconds - now.wall.unixNanoseconds, Self.pauseMaxNanoseconds)
        phase = .idle
        nextAttempt = time
        wakeAt = now.monotonic.advanced(byNanoseconds: UInt64(max(0, pause)))
        return step
    }

    // MARK: Lines

    /// Decides, from the backups in the store, whether to begin a new backup line, to verify the
    /// existing backup of this interval, or to make a backup.
    private mutating func examine(
        _ backups: [StoredBackup], _ moves: [DataMove], _ lineage: BackupLineage
    ) -> Step {
        let lines = BackupLine.all(in: backups)
        let line = lines.first { $0.id == lineage.line }
        let name = lineage.name(at: attempt.time, process: process)
        let names = line?.backups.map(\.name) ?? []
        let inherited = self.inherited ?? Set(backups.map(\.name))
        if self.inherited == nil {
            let interval = max(
                schedule.intervalNanoseconds, line?.lastInterval(at: attempt.time) ?? 0)
            expectOriginal(within: 2 * UInt64(interval))
        }
        self.inherited = inherited
        hasTwin = names.contains {
            $0.isMade(by: lineage.member) && $0.writer != name.writer && !inherited.contains($0)
        }
        let isOlder =
            !hasTwin && names.contains { $0.index > lineage.index || lineage.isBehind($0) }
        // The revision of a member with wrong keys says nothing about its cluster.
        if isOlder, suspects().contains(lineage.member) { return open(name, of: lineage.member) }
        if lineage.branch == 0 || isOlder || sharedLine == lineage.line {
            return beginLine(lineage)
        }
        branch = lineage.branch
        let start = schedule.start(of: attempt.time)
        if completed == nil, inventory.own.isEmpty {
            metrics.note(newest: line?.backups.last { $0.name.time < start })
        }
        needsEncryption = lineage.needsEncryption(in: backups, predecessors: predecessors)
        inventory.update(backups, lines, moves, lineage, inherited: inherited, at: attempt.time)
        guard let move = inventory.unsavedMove else {
            return checkNewest(otherwise: name, member: lineage.member)
        }
        return request(.saveMove(move.record), .savingMove(name, member: lineage.member))
    }

    /// Verifies the backup of this interval if there is a usable one, and otherwise makes it.
    private mutating func checkNewest(otherwise name: BackupName, member: UInt64) -> Step {
        guard isTurn else { return request(.measure, .measuring(nil)) }
        // A member without recipients stops only when it finds an encrypted backup, so a plain one
        // must not keep the others from making that.
        guard let newest = inventory.own.last,
            schedule.start(of: newest.name.time) == schedule.start(of: attempt.time),
            newest.name.index >= requiredIndex ?? 0, !isSuspect(newest), !hasTwin,
            newest.name.isEncrypted || !settings.encrypts
        else { return open(name, of: member) }
        // The member that made this backup may have stopped before verifying it, or may have failed
        // to delete it after a failed verification.
        return request(
            .check(newest.file), .checkingNewest(newest, otherwise: name, member: member))
    }

    /// Begins a new backup line: proposes a branch to Raft, and schedules a retry for when the
    /// proposal should be applied.
    private mutating func beginLine(_ lineage: BackupLineage) -> Step {
        explain(.info, "it waits until the cluster has committed a new backup line")
        if lineage.branch != 0 || branch == 0 { branch = .random(in: 1 ... .max, using: &random) }
        let next = min(now.wall.advanced(bySeconds: 1), schedule.slot(1, of: 9, from: now.wall))
        return sleep(
            until: next, after: .ask(.propose(LineageBranch(branch, index: lineage.index))))
    }

    /// Leaves a backup line to which a twin writes, too. Neither process knows which of them is the
    /// copy, so both leave. Each has first saved one last backup in the line, so that the other
    /// process notices the conflict as well.
    private mutating func leave(_ line: String) -> Step {
        logger.error(
            "a copy of this member uses the same backup URL; beginning a new backup line",
            metadata: ["url": "\(settings.url)", "line": "\(line)"])
        sharedLine = line
        completed = nil
        return sleepBriefly()
    }

    private mutating func expectOriginal(within nanoseconds: UInt64) {
        aloneAt = min(aloneAt, now.monotonic.advanced(byNanoseconds: nanoseconds))
    }

    // MARK: Corruption

    /// Logs new suspects. The backup of this interval may come from one of them, so the interval no
    /// longer counts as completed.
    private mutating func noteSuspects() {
        let suspects = self.suspects()
        if suspects == reportedSuspects { return }
        reportedSuspects = suspects
        if suspects.isEmpty { return }
        completed = nil
        logger.error(
            "backups since the last clean corruption check are suspect; deleting no backups",
            metadata: [
                "url": "\(settings.url)",
                "member-ids": .array(suspects.map { .string(String($0, radix: 16)) }),
            ])
    }

    private func isSuspect(_ backup: StoredBackup) -> Bool {
        suspects().contains { backup.name.isMade(by: $0) }
    }

    /// Whether backups may be deleted. False while the alarm CORRUPT or a comparison of the members
    /// names a suspect, because the older backups may be the only correct ones. Also false while
    /// they may belong to a twin.
    private var mayRemove: Bool { suspects().isEmpty && isAlone && !hasTwin }

    // MARK: Saving

    private mutating func open(_ name: BackupName, of member: UInt64) -> Step {
        if suspects().contains(where: { $0 == 0 || $0 == member }) {
            return fail(
                "the alarm CORRUPT or a comparison of the members says that this member's keys may "
                    + "be wrong")
        }
        if !settings.encrypts, needsEncryption || archive?.isEncrypted == true {
            return fail(BackupError.missingRecipients.description)
        }
        expectOriginal(within: Self.backupNanosecondsMax)
        hasOwnBackup = true
        return request(.openDatabase, .saving(Draft(name: name, began: now.monotonic)))
    }

    /// Saves the draft if there is one, and otherwise ends the attempt.
    private mutating func proceed(_ draft: Draft?) -> Step {
        if let draft { return request(.save(draft.name), .saving(draft)) }
        return isTurn ? complete() : rest()
    }

    private mutating func finish(_ draft: Draft, as file: StoredFile) -> Step {
        guard let backup = StoredBackup(file) else { preconditionFailure("\(file.name) is a name") }
        let seconds = Double(now.monotonic.nanoseconds(since: draft.began)) / 1e9
        metrics.update { $0.durationSeconds = seconds }
        logger.info(
            "saved backup",
            metadata: [
                "url": "\(settings.url)/\(file.name)", "revision": "\(backup.name.revision)",
                "size": "\(SizeText.text(file.size))", "took": "\(seconds)s",
            ])
        inventory.add(backup)
        idleReason = ""
        if hasTwin { return leave(draft.name.line) }
        return checkEarlier(inventory.dueForCheck[...])
    }

    private mutating func checkEarlier(_ backups: ArraySlice<StoredBackup>) -> Step {
        guard let backup = backups.first else { return removeExpired() }
        return request(.check(backup.file), .checkingEarlier(backup, rest: backups.dropFirst()))
    }

    // MARK: Deleting

    private mutating func removeExpired() -> Step {
        owesRemoval = !isAlone
        return remove(inventory.expired(at: attempt.time)[...], for: nil)
    }

    /// Compares the space with what is needed, and ends a wait if it suffices. Returns `nil` if the
    /// store neither tells its space, nor has rejected a file.
    private mutating func assess(_ space: BackupSpace?, for draft: Draft?) -> RoomSearch? {
        guard space != nil || draft != nil || archive?.isRejected == true else { return nil }
        let estimate = space?.databaseBytes ?? (draft == nil ? inventory.own.last?.file.size : nil)
        var search = RoomSearch(
            backupBytes: max(draft?.size ?? 0, estimate ?? 0),
            pendingBytes: archive?.pendingBytes ?? 0, spareBytes: space?.spareBytes)
        search.hasOwnBackup = hasOwnBackup
        if search.missingBytes > 0 { return search }
        // A quota can leave less than the file system reports.
        if let draft, draft.rejections.count > 1 { search.spareBytes = nil }
        inventory.earlyDeletions = EarlyDeletions(bytes: inventory.earlyDeletions.bytes)
        return search
    }

    /// Deletes the oldest backups as `search` decides, although the retention would keep them.
    /// First verifies the newer backups that are always kept.
    private mutating func makeRoom(_ search: RoomSearch, for draft: Draft?) -> Step {
        let servesArchive = archive != nil && (hasOwnBackup || search.isUrgent)
        guard search.missingBytes > 0, draft != nil || servesArchive else { return proceed(draft) }
        let problem = draft?.rejections.last?.description ?? "\(settings.url) is full"
        let advice = "add space, or see troubleshooting.md#backup-store-is-full"
        let verdict = search.verdict(
            after: inventory.earlyDeletions, now: now.monotonic, by: schedule)
        switch settings.retention == .all ? .skip : verdict {
        case .wait(let end):
            inventory.earlyDeletions.waitsUntil = end
            let seconds = end.nanoseconds(since: now.monotonic) / 1_000_000_000 + 1
            return fail(
                "\(problem); something else has taken the space, so old backups are deleted only "
                    + "if that lasts for another \(seconds) s; \(advice)")
        case .delete where !isAlone:
            return fail(
                "\(problem); after a restart, the deletion of old backups pauses for up to two "
                    + "backup intervals; \(advice)")
        case .delete(let count, let then) where mayRemove:
            if let backup = search.unverified {
                return request(.check(backup.file), .checkingMinimum(backup, search, draft))
            }
            inventory.earlyDeletions = then
            inventory.noteEarlyDeletion(count: count)
            return remove(search.oldest(count)[...], for: draft)
        default:
            inventory.earlyDeletions.waitsUntil = nil
            return fail(
                "\(problem); no more backups can be deleted safely: \(inventory.spaceAdvice)")
        }
    }

    private mutating func remove(_ backups: ArraySlice<StoredBackup>, for draft: Draft?) -> Step {
        guard mayRemove else { return proceed(draft) }
        if let backup = backups.first {
            return request(
                .remove(backup.file), .removing(backup, rest: backups.dropFirst(), draft))
        }
        guard draft == nil, let move = inventory.takeObsoleteMove() else { return proceed(draft) }
        return request(.remove(StoredFile(name: move.description, size: 0)), .removingMove)
    }
}
