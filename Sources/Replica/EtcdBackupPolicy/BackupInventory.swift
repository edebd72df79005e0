//  What a member knows of the backups in the store, and which of them it may remove.

import Logging
import RuntimeCore

/// The backups of a member's line, the damaged ones among them, and the other lines. Logs what an
/// operator must know of them.
struct BackupInventory: Sendable {
    /// How much of the earlier backups is read again after each new one, but at least one of them.
    private static let checkedBytesMax = 256 << 20

    private let settings: BackupProcedure.Settings
    private let metrics: BackupMetrics
    private let logger: Logger
    /// The backups of this member's line at the last attempt, oldest first. No others are removed.
    private(set) var own: [StoredBackup] = []
    /// The other lines at the last attempt.
    private var otherLines: [BackupLine] = []
    /// Of these, the ones that were found ahead of this member.
    private var linesAhead: Set<String> = []
    /// Of these, the ones that have got a new backup while this process ran, with its time. They
    /// count as continued for a day.
    private var liveLines: [String: WallTime] = [:]
    /// Backups that were reported as damaged or missing.
    private var lost: Set<BackupName> = []

    init(_ settings: BackupProcedure.Settings, metrics: BackupMetrics, logger: Logger) {
        self.settings = settings
        self.metrics = metrics
        self.logger = logger
    }

    /// Takes over a list of the store.
    mutating func update(
        _ backups: [StoredBackup], line: BackupLine?, others: [BackupLine],
        _ lineage: BackupLineage,
        at now: WallTime
    ) {
        reportMissing(from: backups, line: line, at: now)
        reportOthers(others, lineage)
        liveLines = liveLines.filter { now < $0.value.advanced(bySeconds: 86_400) }
        own = line?.backups ?? []
    }

    mutating func add(_ backup: StoredBackup) {
        own.removeAll { $0.name == backup.name }
        lost.remove(backup.name)
        own.append(backup)
    }

    mutating func remove(_ backup: StoredBackup) { own.removeAll { $0 == backup } }

    /// Forgets the losses from before the oldest backup, and returns the number of the others.
    mutating func countUnusable() -> Int {
        let oldest = own.first?.name.index ?? 0
        lost = lost.filter { $0.index >= oldest }
        return lost.count
    }

    // MARK: Removing

    /// Returns those that the retention does not keep. Damaged ones do not count as kept.
    func expired(at now: WallTime) -> [StoredBackup] {
        let intact = own.filter { !lost.contains($0.name) }
        let expired = Set(settings.retention.expired(intact, by: settings.schedule, at: now))
        if expired.isEmpty { return [] }
        let older = Set(own.prefix { lost.contains($0.name) || expired.contains($0) })
        return own.filter { expired.contains($0) || older.contains($0) }
    }

    /// Returns the oldest of `backups`, until they have `bytes`.
    func oldest(of backups: [StoredBackup], bytes: Int) -> (chosen: [StoredBackup], bytes: Int) {
        var chosen: [StoredBackup] = []
        var freed = 0
        for backup in backups where freed < bytes {
            chosen.append(backup)
            freed += backup.file.size
        }
        return (chosen, freed)
    }

    /// What makes room in a full store: the removal of the line that has been idle for the longest
    /// time. Its newest backup stays while this member's line has none, or lacks its writes.
    var spaceAdvice: String {
        func keptCount(of line: BackupLine) -> Int {
            own.isEmpty || linesAhead.contains(line.id) ? 1 : 0
        }
        let lines = otherLines.filter {
            $0.backups.count > keptCount(of: $0) && liveLines[$0.id] == nil
        }
        guard let line = lines.min(by: { $0.newest.name.time < $1.newest.name.time }) else {
            return "add space"
        }
        let kept = keptCount(of: line)
        let warning = linesAhead.contains(line.id) ? " with writes that this cluster lacks" : ""
        return "add space, or give up \(line.backups.count - kept) backups of another line of "
            + "history\(warning), whose last one is \(line.newest.name), if no cluster continues "
            + "it: etcd-swift snapshot remove \(settings.url) --line \(line.id)"
            + (kept > 0 ? " --keep 1" : "")
    }

    // MARK: Checks

    /// The earlier backups that are read again, so that damage is noticed before they are needed:
    /// all of them if they are small, otherwise some at equal distances, which each backup passes
    /// as it ages.
    var dueForCheck: [StoredBackup] {
        let earlier = own.dropLast()
        guard let size = earlier.last?.file.size else { return [] }
        let count = min(earlier.count, max(1, Self.checkedBytesMax / max(1, size)))
        // The middles of as many equal parts.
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

    /// Reports backups that have disappeared, or have another size, although the retention keeps
    /// them.
    private mutating func reportMissing(
        from backups: [StoredBackup], line: BackupLine?, at now: WallTime
    ) {
        let all = Set(own).union(line?.backups ?? []).sorted { $0.order < $1.order }
        let expired = settings.retention.expired(all, by: settings.schedule, at: now)
        let explained = Set(backups).union(expired)
        for backup in all where !explained.contains(backup) {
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

    /// Reports each other line once, and again if this cluster's revision was higher in it. That
    /// remains true when this member overtakes it.
    private mutating func reportOthers(_ others: [BackupLine], _ lineage: BackupLineage) {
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
                    "found backups of another line of history; only `snapshot remove` removes them",
                    metadata: fields)
            }
            if lineage.isBehind(highest), linesAhead.insert(line.id).inserted {
                logger.error(
                    "revision went back: a backup has writes that this cluster lacks",
                    metadata: fields)
            }
        }
        otherLines = others
        linesAhead.formIntersection(others.map(\.id))
        metrics.update {
            $0.otherLines = others.count
            $0.revisionWentBack = !linesAhead.isEmpty
        }
    }
}
