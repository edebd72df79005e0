//  Makes the scheduled backups of a member.

package import EtcdConfig
import EtcdServer
package import Logging
import Raft
package import RuntimeCore

/// Looks once in each interval whether the cluster has a backup, and makes it if not. Confined to
/// one task; time comes from the caller.
package struct BackupTask {
    /// What a backup needs of the member.
    package struct Member: Sendable {
        /// The member's position and the number of voters; `nil` if it has no turn.
        package let turn: @Sendable () -> (position: Int, voters: Int)?
        /// The members that the alarm CORRUPT names; 0 stands for all of them.
        package let suspects: @Sendable () -> [UInt64]
        /// Returns the member's history, with all writes acknowledged before.
        package let history: @Sendable () async throws -> BackupHistory
        /// Returns the present state.
        package let open: @Sendable () async throws -> BackupImage

        package init(
            turn: @escaping @Sendable () -> (position: Int, voters: Int)?,
            suspects: @escaping @Sendable () -> [UInt64] = { [] },
            history: @escaping @Sendable () async throws -> BackupHistory,
            open: @escaping @Sendable () async throws -> BackupImage
        ) {
            self.turn = turn
            self.suspects = suspects
            self.history = history
            self.open = open
        }
    }

    /// Between two messages about the progress of a backup.
    private static let reportNanoseconds: UInt64 = 10_000_000_000
    /// How often backups are removed for space until a new one has been saved. If that does not
    /// help, something else takes the space.
    private static let earlyRemovalsMax = 2

    private let schedule: BackupSchedule
    private let retention: BackupRetention
    private let store: any BackupStore
    private let member: Member
    private let metrics: BackupMetrics
    private let clock: any Clock
    private let logger: Logger
    private let recordArrival: @Sendable (UInt64) -> Void
    /// The member may be a copy of the one that made the backups before this log index.
    private var arrival: UInt64?
    /// Until then, other members may continue the line from before the arrival.
    private var waitsUntil: WallTime?
    /// The start of the last interval that has a backup.
    private var completed: WallTime?
    /// The last known starts. A snapshot from a leader of etcd has none.
    private var starts: [MemberStart] = []
    /// The backups of this member's line at the last look, oldest first. No others are removed.
    private var own: [StoredBackup] = []
    /// The starts whose backups other lines descend from, too. Those backups are kept.
    private var sharedStarts: Set<UInt64> = []
    /// The ids of the other lines at the last look.
    private var otherLines: Set<String> = []
    /// Of these, the ones that were found ahead of this member.
    private var linesAhead: Set<String> = []
    /// Backups that were reported as damaged or missing.
    private var lost: Set<BackupName> = []
    /// Since the last interval with a backup.
    private var earlyRemovals = 0
    /// Those that the log has named.
    private var reportedSuspects: [UInt64] = []

    /// - Parameters:
    ///   - arrival: the log index since which the member has run in its present place; `nil` if
    ///     it has arrived with this start.
    ///   - recordArrival: saves that index for later starts.
    package init(
        _ settings: BackupSettings, store: any BackupStore, member: Member, arrival: UInt64? = 0,
        recordArrival: @escaping @Sendable (UInt64) -> Void = { _ in }, metrics: BackupMetrics,
        clock: any Clock, logger: Logger
    ) {
        self.arrival = arrival
        self.recordArrival = recordArrival
        schedule = BackupSchedule(intervalNanoseconds: settings.intervalNanoseconds)
        retention = settings.retention
        self.store = store
        self.member = member
        self.metrics = metrics
        self.clock = clock
        self.logger = logger
    }

    /// Makes the backup if it is due.
    ///
    /// - Returns: when to call again.
    package mutating func run() async -> WallTime {
        let now = clock.now().wall
        let start = schedule.start(of: now)
        // A short pause: leaders and reachable members change.
        let later = schedule.turn(1, of: 9, from: now)
        guard let (position, voters) = member.turn() else { return later }
        noteSuspects()
        let next = start.advanced(byNanoseconds: schedule.intervalNanoseconds)
        if completed == start { return schedule.turn(position, of: voters, from: next) }
        let turn = schedule.turn(position, of: voters, from: start)
        if now < turn { return turn }
        do {
            guard let newest = try await findOrMakeBackup(at: now, voters: voters) else {
                return later
            }
            let oldest = own.first?.name.origin?.index ?? 0
            lost = lost.filter { $0.origin?.index ?? 0 >= oldest }
            metrics.note(newest: newest)
            metrics.update {
                $0.consecutiveFailures = 0
                $0.unusable = lost.count
                $0.isStoreFull = earlyRemovals > 0
            }
            completed = start
            earlyRemovals = 0
            return schedule.turn(position, of: voters, from: next)
        } catch {
            if Task.isCancelled { return later }
            metrics.noteFailure()
            logger.error("backup failed", metadata: ["url": "\(store.url)", "error": "\(error)"])
            return later
        }
    }

    /// Returns the verified backup of the interval that contains `now`; `nil` while this member
    /// leaves it to the others.
    private mutating func findOrMakeBackup(
        at now: WallTime, voters: Int
    ) async throws -> StoredBackup? {
        let backups = try await store.backups()
        // After the list, so that it is not older than any backup of this cluster in it.
        let history = try await currentHistory()
        let lines = BackupLine.all(in: backups)
        let arrived = arrivalIndex(in: history)
        let line = history.ownLine(among: lines.filter { $0.newest.order.0 >= arrived })
        if line == nil, voters > 1, let former = history.ownLine(among: lines),
            waitsForOthers(toContinue: former, at: now, voters: voters)
        {
            metrics.note(newest: former.newest)
            return nil
        }
        let others = lines.filter { $0.id != line?.id }
        let start = schedule.start(of: now)
        reportMissing(from: backups, line: line, at: now)
        reportOthers(others, history)
        sharedStarts = history.starts(sharedWith: others)
        if completed == nil, own.isEmpty {
            metrics.note(newest: line?.backups.last { $0.name.time < start })
        }
        own = line?.backups ?? []
        // Its maker may have stopped before the check, or failed to remove it after the check.
        if let newest = own.last, schedule.start(of: newest.name.time) == start,
            !isSuspect(newest), await verify(newest)
        {
            return newest
        }
        if member.suspects().contains(where: { $0 == 0 || $0 == history.member }) {
            throw BackupError("the alarm CORRUPT says that this member's keys may be wrong")
        }
        let backup = try await makeBackup(history.name(at: now, in: line, beside: others))
        own.removeAll { $0.name == backup.name }
        lost.remove(backup.name)
        own.append(backup)
        await checkEarlier(own.dropLast())
        await remove(expired(own, at: now))
        return backup
    }

    private mutating func arrivalIndex(in history: BackupHistory) -> UInt64 {
        // A higher one belongs to a log that has been replaced.
        if let arrival, arrival <= history.index { return arrival }
        arrival = history.index
        recordArrival(history.index)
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

    private mutating func currentHistory() async throws -> BackupHistory {
        var history = try await member.history()
        if !history.starts.isEmpty {
            starts = history.starts
        } else if starts.isEmpty {
            starts = [
                MemberStart(
                    id: .random(in: 1 ... .max), index: history.index, revision: history.revision)
            ]
        }
        history.starts = starts
        return history
    }

    // MARK: Corruption

    /// Reports a new alarm. The backup of this interval may be one of a damaged member, so it is
    /// checked again.
    private mutating func noteSuspects() {
        let suspects = member.suspects()
        if suspects == reportedSuspects { return }
        reportedSuspects = suspects
        if suspects.isEmpty { return }
        completed = nil
        logger.error(
            "backups since the last clean corruption check are suspect; removing no backups",
            metadata: [
                "url": "\(store.url)",
                "member-ids": .array(suspects.map { .string(String($0, radix: 16)) }),
            ])
    }

    private func isSuspect(_ backup: StoredBackup) -> Bool {
        member.suspects().contains { UInt16(truncatingIfNeeded: $0) == backup.name.origin?.member }
    }

    /// False during the alarm CORRUPT: the older backups may be the only right ones.
    private var mayRemove: Bool { member.suspects().isEmpty }

    // MARK: Saving

    private mutating func makeBackup(_ name: BackupName) async throws -> StoredBackup {
        let began = clock.monotonic()
        let image = try await member.open()
        let damage = try await image.check()
        if let first = damage.first {
            throw BackupError(
                "the database of this member has \(damage.count) errors, such as: \(first)")
        }
        let file = try await saveMakingRoom(image, as: name)
        guard let backup = StoredBackup(file) else { preconditionFailure("\(name) is a name") }
        let seconds = Double(clock.monotonic().nanoseconds(since: began)) / 1e9
        metrics.update { $0.durationSeconds = seconds }
        logger.info(
            "saved backup",
            metadata: [
                "url": "\(store.url)/\(name)", "revision": "\(name.revision)",
                "size": "\(SizeText.text(file.size))", "took": "\(seconds)s",
            ])
        return backup
    }

    private mutating func saveMakingRoom(
        _ image: BackupImage, as name: BackupName
    ) async throws -> StoredFile {
        let size = image.size + BackupTransfer.digestBytes
        var isFirst = true
        while true {
            do throws(BackupError) {
                return try await save(image, as: name)
            } catch {
                guard error.kind == .full else { throw error }
                let free = await store.reclaimSpace()
                // A quota can leave less than the file system reports.
                let missing = free.flatMap { $0 < size ? size - $0 : nil }
                let mayFit = isFirst && free != nil && missing == nil
                isFirst = false
                if mayFit { continue }
                if await makeRoom(missing ?? size, atLeast: missing ?? size / 2) { continue }
                throw BackupError(
                    "\(error); no more backups can be removed safely: add space, or remove files")
            }
        }
    }

    private func save(
        _ image: BackupImage, as name: BackupName
    ) async throws(BackupError) -> StoredFile {
        var reportedAt = clock.monotonic()
        return try await store.save(image, as: name.description) { step, bytes in
            let time = clock.monotonic()
            if time.nanoseconds(since: reportedAt) < Self.reportNanoseconds { return }
            reportedAt = time
            logger.info(
                "\(step)",
                metadata: [
                    "url": "\(store.url)/\(name)", "progress": "\(100 * bytes / image.size)%",
                ])
        }
    }

    // MARK: Removing

    /// Returns those that the retention does not keep. Damaged ones do not count as kept.
    private func expired(_ backups: [StoredBackup], at now: WallTime) -> [StoredBackup] {
        let intact = backups.filter { !lost.contains($0.name) }
        let expired = Set(retention.expired(intact, by: schedule, at: now))
        if expired.isEmpty { return [] }
        let older = Set(backups.prefix { lost.contains($0.name) || expired.contains($0) })
        return backups.filter { (expired.contains($0) || older.contains($0)) && !isShared($0) }
    }

    private func isShared(_ backup: StoredBackup) -> Bool {
        backup.name.origin.map { sharedStarts.contains($0.start) } ?? true
    }

    /// Removes the oldest backups before their time, after it has verified the minimum of newer
    /// ones.
    ///
    /// - Returns: false if it has removed none, because they have less than `atLeast` bytes.
    private mutating func makeRoom(_ bytes: Int, atLeast: Int) async -> Bool {
        guard retention != .all, earlyRemovals < Self.earlyRemovalsMax else { return false }
        var older = own
        var verified = 0
        while verified < BackupRetention.minimum, let backup = older.popLast() {
            if await verify(backup) { verified += 1 }
        }
        var chosen: [StoredBackup] = []
        var freed = 0
        for backup in older where freed < bytes && !isShared(backup) {
            chosen.append(backup)
            freed += backup.file.size
        }
        guard freed >= atLeast, mayRemove else { return false }
        earlyRemovals += 1
        logger.warning(
            "backup store is full; removing the oldest backups before their time",
            metadata: ["url": "\(store.url)", "count": "\(chosen.count)"])
        await remove(chosen)
        return true
    }

    private mutating func remove(_ backups: [StoredBackup]) async {
        for backup in backups where mayRemove {
            do throws(BackupError) {
                try await store.remove(backup.file.name)
                own.removeAll { $0 == backup }
            } catch {
                logger.warning("cannot remove an old backup", metadata: ["error": "\(error)"])
            }
        }
    }

    // MARK: Checks

    /// Reads earlier backups again, so that damage is noticed before they are needed: all of them
    /// if they are small, otherwise some at equal distances, which each backup passes as it ages.
    private mutating func checkEarlier(_ backups: ArraySlice<StoredBackup>) async {
        guard let size = backups.last?.file.size else { return }
        let count = min(backups.count, max(1, BackupTransfer.checkedBytesMax / max(1, size)))
        for position in 0..<count where !Task.isCancelled {
            // The middles of as many equal parts.
            let offset = (2 * position + 1) * backups.count / (2 * count)
            _ = await verify(backups[backups.startIndex + offset])
        }
    }

    /// Returns whether a backup could be read and is intact. Reports it if not.
    private mutating func verify(_ backup: StoredBackup) async -> Bool {
        do throws(BackupError) {
            try await store.check(backup.file)
            lost.remove(backup.name)
            return true
        } catch {
            if error.kind == .damaged {
                report(backup, "an earlier backup cannot be used", ["error": "\(error)"])
            } else if !Task.isCancelled {
                logger.warning("cannot read an earlier backup", metadata: ["error": "\(error)"])
            }
            return false
        }
    }

    /// Reports backups that have disappeared, or have another size, although the retention keeps
    /// them.
    private mutating func reportMissing(
        from backups: [StoredBackup], line: BackupLine?, at now: WallTime
    ) {
        let all = Set(own).union(line?.backups ?? []).sorted { $0.order < $1.order }
        let explained = Set(backups).union(retention.expired(all, by: schedule, at: now))
        for backup in all where !explained.contains(backup) {
            report(
                backup, "an earlier backup is missing or has another size",
                ["url": "\(store.url)/\(backup.file.name)"])
        }
    }

    /// Reports a lost backup, once.
    private mutating func report(
        _ backup: StoredBackup, _ problem: Logger.Message, _ fields: Logger.Metadata
    ) {
        guard lost.insert(backup.name).inserted else { return }
        metrics.update { $0.lost += 1 }
        logger.error(problem, metadata: fields)
    }

    /// Reports each other line once, and again if this cluster's revision was higher in it. That
    /// remains true when this member overtakes it.
    private mutating func reportOthers(_ others: [BackupLine], _ history: BackupHistory) {
        for line in others {
            guard let highest = line.backups.max(by: { $0.name.revision < $1.name.revision })?.name
            else { continue }
            let fields: Logger.Metadata = [
                "url": "\(store.url)/\(highest)", "line": "\(line.id)",
                "backup-revision": "\(highest.revision)", "revision": "\(history.revision)",
            ]
            if !otherLines.contains(line.id) {
                logger.warning(
                    "found backups of another line of history; they are never removed",
                    metadata: fields)
            }
            if history.isBehind(highest), linesAhead.insert(line.id).inserted {
                logger.error(
                    "revision went back: a backup has writes that this cluster lacks",
                    metadata: fields)
            }
        }
        otherLines = Set(others.map(\.id))
        linesAhead.formIntersection(otherLines)
        metrics.update {
            $0.otherLines = otherLines.count
            $0.revisionWentBack = !linesAhead.isEmpty
        }
    }
}
