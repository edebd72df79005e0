//  What a member knows about the backups in the store, and which of them it may delete.

import Logging
import RuntimeCore

/// A member's view of the backup store: the backups of its own line, which of them are corrupted or
/// missing, and the other lines. It logs the changes that an operator must know about.
struct BackupInventory: Sendable {
    /// How many bytes of earlier backups are verified again after each new backup. At least one
    /// backup is verified, whatever its size.
    private static let checkedBytesMax = 256 << 20
    /// For how many more backups a store that keeps all of them should have room: a week of hours.
    private static let backupsAhead = 168

    private let settings: BackupProcedure.Settings
    private let metrics: BackupMetrics
    private let logger: Logger
    /// The backups of this member's line at the last attempt, oldest first. Only these are ever
    /// deleted.
    private(set) var own: [StoredBackup] = [] {
        didSet { if own.last != oldValue.last { earlyDeletions = EarlyDeletions() } }
    }
    /// The ID of that line.
    private(set) var line = ""
    /// The moves of that line whose backups stay, and the others.
    private var moves: [DataMove] = []
    private var formerMoves: [DataMove] = []
    /// The move of this member's data, until it is saved. It has no record until the line has been
    /// listed with a backup.
    private(set) var unsavedMove: (kind: DataMove.Kind, record: DataMove?)?
    /// The backups that stay because of `moves`, whatever the retention.
    private(set) var kept: Set<StoredBackup> = []
    /// Those of `kept` that stay even if no new backup fits beside them.
    var firmlyKept: Set<StoredBackup> {
        DataMove.kept(by: moves.filter { $0.kind != .unknown }, of: own)
    }
    var earlyDeletions = EarlyDeletions()
    /// Whether backups were deleted early since the last completed interval.
    private var isStoreFull = false
    /// The other lines at the last attempt.
    private var otherLines: [BackupLine] = []
    /// The IDs of other lines that were found to have a higher revision than this member.
    private var linesAhead: Set<String> = []
    /// Those of `linesAhead` that precede this member's line. The others may be those of a copy.
    private var linesLost: Set<String> = []
    /// The other lines that have received a new backup while this process ran, with the time of
    /// that backup. Such a line counts as in use for a day.
    private var liveLines: [String: WallTime] = [:]
    /// Backups that were reported as corrupted or missing.
    private var lost: Set<BackupName> = []
    private var hasLoggedRefusal = false
    /// The number of backups that the last warning has promised; `nil` if the retention fits.
    private var promised: Int?

    init(_ settings: BackupProcedure.Settings, metrics: BackupMetrics, logger: Logger) {
        self.settings = settings
        self.metrics = metrics
        self.logger = logger
        unsavedMove = settings.move.map { ($0, nil) }
    }

    /// Replaces the inventory with a new listing of the store, and reports what has changed.
    ///
    /// - Parameter inherited: the backups that were in the store before this process.
    mutating func update(
        _ backups: [StoredBackup], _ lines: [BackupLine], _ allMoves: [DataMove],
        _ lineage: BackupLineage, inherited: Set<BackupName>, at now: WallTime
    ) {
        let line = lines.first { $0.id == lineage.line }
        let others = lines.filter { $0.id != lineage.line }
        updateMoves(allMoves, line?.backups ?? [], lineage)
        reportMissing(from: backups, line: line, at: now)
        reportOthers(others, lineage, inherited: inherited)
        liveLines = liveLines.filter { now < $0.value.advanced(bySeconds: 86_400) }
        own = line?.backups ?? []
        self.line = lineage.line
        let later = others.count { line?.wasReplaced(by: $0) == true }
        metrics.update { $0.laterLines = later }
        hasLoggedRefusal = false
    }

    mutating func add(_ backup: StoredBackup) {
        own.removeAll { $0.name == backup.name }
        lost.remove(backup.name)
        own.append(backup)
    }

    /// Records the result of a deletion; `error` is `nil` if the backup is gone.
    mutating func noteDeletion(of backup: StoredBackup, error: BackupError?) {
        guard let error else { return own.removeAll { $0 == backup } }
        noteRefusal(error)
    }

    /// Logs the first failed deletion of an attempt. A store that locks files may refuse hundreds.
    mutating func noteRefusal(_ error: BackupError) {
        if hasLoggedRefusal { return }
        hasLoggedRefusal = true
        logger.warning("cannot delete an old backup", metadata: ["error": "\(error)"])
    }

    /// Updates the metrics when an interval has got its backup. Forgets the corrupted and missing
    /// backups that precede the oldest one within the retention.
    mutating func noteCompletion() {
        let oldest = own.first { !kept.contains($0) }?.name.index ?? 0
        lost = lost.filter { name in name.index >= oldest || kept.contains { $0.name == name } }
        metrics.note(newest: own.last)
        metrics.update {
            $0.consecutiveFailures = 0
            $0.unusable = lost.count
            $0.isStoreFull = isStoreFull
        }
        isStoreFull = false
    }

    // MARK: Moves

    private mutating func updateMoves(
        _ listed: [DataMove], _ backups: [StoredBackup], _ lineage: BackupLineage
    ) {
        var all = listed.filter { $0.line == lineage.line }
        if let move = unsavedMove, move.record == nil, let last = backups.last?.name {
            unsavedMove?.record = DataMove(move.kind, of: lineage, after: last, earlier: all)
            logger.warning(
                move.kind == .unknown
                    ? "the former place of the data is unknown; keeping the last backups for now"
                    : "the data has moved or was copied; keeping the last backups from before",
                metadata: [
                    "url": "\(settings.url)/\(last)", "see": "backup.md#a-copy-of-a-data-directory",
                ])
        }
        if let own = unsavedMove?.record, own.line == lineage.line, !all.contains(own) {
            all.append(own)
        }
        moves = DataMove.counting(all)
        formerMoves = all.filter { !moves.contains($0) }
        kept = DataMove.kept(by: moves, of: backups)
    }

    /// Records the result of saving `unsavedMove`. After an error, as in a full store, this member
    /// alone respects the move until a later attempt has saved it.
    mutating func noteSavedMove(error: BackupError?) {
        guard let error else { return unsavedMove = nil }
        logger.warning("cannot record the move of the data", metadata: ["error": "\(error)"])
    }

    // MARK: Deleting

    /// Returns the backups that the retention no longer keeps. Corrupted backups do not count
    /// towards the number to keep.
    func expired(at now: WallTime) -> [StoredBackup] {
        let intact = own.filter { !lost.contains($0.name) }
        let expired = Set(settings.retention.expired(intact, by: settings.schedule, at: now))
        if expired.isEmpty { return [] }
        let older = Set(own.prefix { lost.contains($0.name) || expired.contains($0) })
        return own.filter {
            (expired.contains($0) || older.contains($0))
                && (!kept.contains($0) || lost.contains($0.name))
        }
    }

    /// Returns the part of the archive that the deletion of a backup has made useless: from the end
    /// of an earlier move, or from 0, to the next backup. `nil` if an earlier backup needs it.
    func unusedSegments(after deleted: StoredBackup) -> (next: BackupName, end: UInt64)? {
        let earlier = own.prefix { $0.order < deleted.order }
        guard earlier.allSatisfy(kept.contains), earlier.count < own.count else { return nil }
        let ends = moves.filter { !DataMove.kept(by: [$0], of: own).isDisjoint(with: earlier) }
            .map(\.end)
        return (own[earlier.count].name, ends.max() ?? 0)
    }

    /// Returns a move whose record can be deleted, and forgets it. A record beyond the limits stays
    /// while it alone explains the gap in the archive after its backup.
    mutating func takeObsoleteMove() -> DataMove? {
        let place = formerMoves.firstIndex { former in
            guard let backup = own.first(where: { former.follows($0.name) }) else { return true }
            return moves.contains { $0.follows(backup.name) }
        }
        return place.map { formerMoves.remove(at: $0) }
    }

    mutating func noteEarlyDeletion(count: Int) {
        isStoreFull = true
        logger.warning(
            "backup store is full; deleting the oldest backups early",
            metadata: [
                "url": "\(settings.url)", "count": "\(count)", "recommended": "\(spaceAdvice)",
            ])
    }

    /// Warns when the store is too small for the retention, long before the store is full. Warns
    /// again when the room has shrunk by a tenth.
    mutating func checkRetention(_ search: RoomSearch) {
        let possible = search.capacity
        let wanted =
            settings.retention.count(by: settings.schedule) ?? own.count + Self.backupsAhead
        if possible >= wanted { promised = nil }
        guard possible < wanted, possible + possible / 10 < promised ?? .max else { return }
        promised = possible
        logger.warning(
            "the backup retention does not fit into the store",
            metadata: [
                "url": "\(settings.url)", "room-for-backups": "\(possible)",
                "backup-size": "\(SizeText.text(search.backupBytes))",
                "recommended": "add space, use another disk, or keep fewer by --backup-retention",
            ])
    }

    /// The advice for a full store: add space, or delete the other line that has been unused for
    /// the longest time. The suggested command keeps that line's newest backup if this member's
    /// line has no backup yet, or if the cluster lacks writes of that line.
    var spaceAdvice: String {
        if metrics.reportsLoss {
            return "add space, and keep the other backup lines, because this cluster lacks their "
                + "data; see troubleshooting.md#revision-went-back"
        }
        func keptCount(of line: BackupLine) -> Int {
            own.isEmpty || linesAhead.contains(line.id) ? 1 : 0
        }
        let lines = otherLines.filter {
            $0.backups.count > keptCount(of: $0) && liveLines[$0.id] == nil
        }
        guard let line = lines.min(by: { $0.newest.name.time < $1.newest.name.time }) else {
            let later = own.reversed().prefix { !kept.contains($0) }.count
            let count = max(BackupSchedule.Retention.minimum, later)
            if count >= own.count { return "add space" }
            return "add space, or, if this cluster is no copy, delete its backups from before its "
                + "data moved: etcd-swift snapshot remove \(settings.url) --line \(self.line) "
                + "--keep \(count)"
        }
        let keep = keptCount(of: line)
        let warning = linesAhead.contains(line.id) ? " with writes that this cluster lacks" : ""
        let count = line.backups.count - keep
        return
            "add space, or, if no cluster uses "
            + (count == 1 ? "it, delete 1 backup " : "them, delete \(count) backups ")
            + "of another backup line\(warning) (its newest backup is "
            + "\(line.newest.name)): etcd-swift snapshot remove \(settings.url) --line \(line.id)"
            + (keep > 0 ? " --keep 1" : "")
    }

    // MARK: Checks

    /// The earlier backups to verify again, so that corruption is noticed before a restore needs
    /// them. If the backups are small, all of them are verified. Otherwise those at evenly spaced
    /// positions in the line are; every backup moves through these positions as it ages.
    var dueForCheck: [StoredBackup] {
        let earlier = own.dropLast()
        guard let size = earlier.last?.file.size else { return [] }
        let count = min(earlier.count, max(1, Self.checkedBytesMax / max(1, size)))
        // Divide the backups into `count` equal parts, and take the middle of each.
        return (0..<count).map { earlier[(2 * $0 + 1) * earlier.count / (2 * count)] }
    }

    /// Records the result of a check; `error` is `nil` if the backup is intact.
    mutating func noteCheck(of backup: StoredBackup, error: BackupError?) {
        guard let error else {
            lost.remove(backup.name)
            return
        }
        if error.kind == .corrupted {
            report(backup, "an earlier backup cannot be used", ["error": "\(error)"])
        } else {
            logger.warning("cannot read an earlier backup", metadata: ["error": "\(error)"])
        }
    }

    /// Reports backups that have disappeared or changed their size, although the retention keeps
    /// them.
    private mutating func reportMissing(
        from backups: [StoredBackup], line: BackupLine?, at now: WallTime
    ) {
        let all = Set(own).union(line?.backups ?? []).sorted { $0.order < $1.order }
        let expired = settings.retention.expired(all, by: settings.schedule, at: now)
        let explained = Set(backups).union(expired)
        // If the retention does not fit, another member may have deleted the oldest backups early.
        let early = promised == nil ? [] : all.dropLast(BackupSchedule.Retention.minimum)
        let oldest = line?.backups.first { !kept.contains($0) }?.name
        let deleted = early.prefix { $0.name != oldest }.count
        for backup in all.dropFirst(deleted) where !explained.contains(backup) {
            report(
                backup, "an earlier backup is missing or has another size",
                ["url": "\(settings.url)/\(backup.file.name)"])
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

    /// Logs a warning once for each other backup line. Also logs an error once if that line had
    /// this cluster's ID and a higher revision before this member's line began. The metric for that
    /// error stays set when the revision overtakes the line's: the writes are still missing.
    private mutating func reportOthers(
        _ others: [BackupLine], _ lineage: BackupLineage, inherited: Set<BackupName>
    ) {
        let isNewLine = !inherited.contains { $0.line == lineage.line }
        for line in others {
            guard let highest = line.backups.max(by: { $0.name.revision < $1.name.revision })?.name
            else { continue }
            let fields: Logger.Metadata = [
                "url": "\(settings.url)/\(highest)", "line": "\(line.id)",
                "backup-revision": "\(highest.revision)", "revision": "\(lineage.revision)",
            ]
            if let known = otherLines.first(where: { $0.id == line.id }) {
                if known.newest.order < line.newest.order {
                    liveLines[line.id] = line.newest.name.time
                }
            } else {
                logger.warning(
                    "found backups of another backup line; keeping them",
                    metadata: fields)
            }
            if lineage.isBehind(highest) { linesAhead.insert(line.id) }
            if isNewLine, inherited.contains(where: { $0.line == line.id && lineage.isBehind($0) }),
                linesLost.insert(line.id).inserted, metrics.lossReport != .dismissed
            {
                var fields = fields
                fields["recommended"] =
                    "check the volumes; see troubleshooting.md#revision-went-back"
                logger.error(
                    "revision went back: a backup has writes that this cluster lacks",
                    metadata: fields)
            }
        }
        otherLines = others
        linesAhead.formIntersection(others.map(\.id))
        linesLost.formIntersection(linesAhead)
        metrics.update {
            $0.otherLines = others.count
            $0.revisionWentBack = !linesLost.isEmpty
            if others.isEmpty { $0.isBehindArchive = false }
        }
    }
}
