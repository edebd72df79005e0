//  What a member knows of the backups in the store, and which of them it may remove.

import Logging
import RuntimeCore

/// The backups of a member's line, the damaged ones among them, and the other lines. Logs what an
/// operator must know of them.
struct BackupInventory: Sendable {
    /// How much of the earlier backups is read again after each new one, but at least one of them.
    private static let checkedBytesMax = 256 << 20

    private let settings: BackupRole.Settings
    private let metrics: BackupMetrics
    private let logger: Logger
    /// The backups of this member's line at the last look, oldest first. No others are removed.
    private(set) var own: [StoredBackup] = []
    /// The starts whose backups other lines descend from, too. Those backups are kept.
    private var sharedStarts: Set<UInt64> = []
    /// The ids of the other lines at the last look.
    private var otherLines: Set<String> = []
    /// Of these, the ones that were found ahead of this member.
    private var linesAhead: Set<String> = []
    /// Backups that were reported as damaged or missing.
    private var lost: Set<BackupName> = []

    init(_ settings: BackupRole.Settings, metrics: BackupMetrics, logger: Logger) {
        self.settings = settings
        self.metrics = metrics
        self.logger = logger
    }

    /// Takes over a list of the store.
    mutating func update(
        _ backups: [StoredBackup], line: BackupLine?, others: [BackupLine],
        _ history: BackupHistory,
        at now: WallTime
    ) {
        reportMissing(from: backups, line: line, at: now)
        reportOthers(others, history)
        sharedStarts = history.starts(sharedWith: others)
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
        let oldest = own.first?.name.origin?.index ?? 0
        lost = lost.filter { $0.origin?.index ?? 0 >= oldest }
        return lost.count
    }

    // MARK: Removing

    /// Returns those that the retention does not keep. Damaged ones do not count as kept.
    func expired(at now: WallTime) -> [StoredBackup] {
        let intact = own.filter { !lost.contains($0.name) }
        let expired = Set(settings.retention.expired(intact, by: settings.schedule, at: now))
        if expired.isEmpty { return [] }
        let older = Set(own.prefix { lost.contains($0.name) || expired.contains($0) })
        return own.filter { (expired.contains($0) || older.contains($0)) && !isShared($0) }
    }

    /// Returns the oldest of `backups` that may be removed, until they have `bytes`.
    func oldest(of backups: [StoredBackup], bytes: Int) -> (chosen: [StoredBackup], bytes: Int) {
        var chosen: [StoredBackup] = []
        var freed = 0
        for backup in backups where freed < bytes && !isShared(backup) {
            chosen.append(backup)
            freed += backup.file.size
        }
        return (chosen, freed)
    }

    private func isShared(_ backup: StoredBackup) -> Bool {
        backup.name.origin.map { sharedStarts.contains($0.start) } ?? true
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
        if error.kind == .damaged {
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
    private mutating func reportOthers(_ others: [BackupLine], _ history: BackupHistory) {
        for line in others {
            guard let highest = line.backups.max(by: { $0.name.revision < $1.name.revision })?.name
            else { continue }
            let fields: Logger.Metadata = [
                "url": "\(settings.url)/\(highest)", "line": "\(line.id)",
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
