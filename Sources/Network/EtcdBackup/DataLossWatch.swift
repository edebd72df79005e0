//  Reports a cluster that lacks the data of the backups in its store.

package import EtcdBackupPolicy
package import Logging
package import RuntimeCore

extension DataLossReport {
    package func write(to store: any BackupStore) async throws(BackupError) {
        try await store.write(fileName, text: "This line lacks the data of another.\n")
    }

    package func dismiss(in store: any BackupStore) async throws(BackupError) {
        try await store.write(dismissalName, text: "\(fileName) is dismissed.\n")
    }
}

/// Opens the `DataLossReport` of a member's cluster, and notices its dismissal. It never restores
/// or deletes anything. Use it from one task only.
///
/// A cluster is reported if it has bootstrapped empty beside the backups of another line, as
/// members do that have all lost their data, or if its revision went back behind a backup or an
/// archive of its own cluster ID. Lines without data, and those of its copies, do not count.
package struct DataLossWatch: Sendable {
    private let store: any BackupStore
    private let metrics: BackupMetrics
    private let logger: Logger
    private let lineage: @Sendable () async throws -> BackupLineage
    /// The Unix time before which this process has made no backup.
    private let startSeconds: Int
    /// Whether the cluster was empty and had no backup at `startSeconds`; `nil` until that is
    /// known.
    private var isNewCluster: Bool?
    /// The IDs of the lines in the first listing.
    private var inherited: Set<String> = []
    /// The IDs of the lines that are known to have no data that this cluster has lost.
    private var unrelated: Set<String> = []
    /// The member's line at the first listing, if the member had all of it, and the files that
    /// recorded members and moves in it.
    private var continued: (line: String, marks: Set<String>)?
    /// The value of `metrics.otherLines` at the last update.
    private var otherLines = 0
    private let bootstrapID: UInt64
    private let clock: any Clock
    private let intervalNanoseconds: UInt64
    /// When to call `link` again. A lifecycle rule or a late mount of the store may lose the file.
    private var linkAt = Instant(nanoseconds: 0)

    /// Create it before the member's first backup.
    ///
    /// - Parameters:
    ///   - bootstrapID: the member ID that derives from the settings.
    ///   - intervalNanoseconds: the backup interval.
    package init(
        store: any BackupStore, metrics: BackupMetrics, clock: any Clock, logger: Logger,
        bootstrapID: UInt64, intervalNanoseconds: Int64,
        lineage: @escaping @Sendable () async throws -> BackupLineage
    ) {
        self.store = store
        self.metrics = metrics
        self.logger = logger
        self.bootstrapID = bootstrapID
        self.clock = clock
        self.intervalNanoseconds = UInt64(intervalNanoseconds)
        self.lineage = lineage
        startSeconds = CivilDate(clock.now().wall).unixSeconds
    }

    /// Updates the report. Call it every few seconds, also after an error. After its first success,
    /// it lists the store only while a loss is reported, or if the other lines have changed.
    package mutating func update() async throws {
        let lineCount = metrics.otherLines
        if lineCount != otherLines || clock.monotonic() >= linkAt { try? await link() }
        guard isNewCluster == nil || metrics.reportsLoss || lineCount != otherLines else { return }
        let files = try await store.files()
        let lineage = try await lineage()
        // A report names the line, which a forced new cluster has yet to choose.
        if lineage.branch == 0 { return }
        let listing = StoreListing(files)
        let own = Set(lineage.peers + [bootstrapID])
        if isNewCluster == nil { inherited = try await findInherited(in: listing, lineage) }
        // A line stays unrelated if its cluster gets its first data while this one runs.
        unrelated.formUnion(listing.lines.filter(listing.isEmpty).map(\.id))
        // Without a sign of a copy, higher revisions there show that this machine was reverted.
        if let (line, marks) = continued, line != lineage.line,
            !listing.marks(ofLine: line, except: own).isSubset(of: marks)
        {
            unrelated.insert(line)
        }
        let earlier = listing.lines.filter { line in
            line.backups.contains { CivilDate($0.name.time).unixSeconds < startSeconds }
        }
        let others = listing.lines.filter { $0.id != lineage.line }
        let sources = others.filter { !unrelated.contains($0.id) }
        // Lines that appear later count only if they are older, as after a late mount of the store.
        let preceding = sources.filter { line in
            inherited.contains(line.id) || earlier.contains { $0.id == line.id }
        }
        let resumed = earlier.first { $0.id == lineage.line }
        let isNew = isNewCluster ?? (lineage.beganEmpty && resumed == nil)
        let isLost =
            isNew && !preceding.isEmpty
            ? true
            : try await isBehind(
                preceding.filter { mayHaveLost($0, resumed: resumed, in: listing, lineage) },
                lineage)
        isNewCluster = isNew
        otherLines = lineCount

        let report = DataLossReport(line: lineage.line)
        let reported = DataLossReport.open(in: files).map(\.line)
        let originals = sources.filter { !listing.isCopy($0, of: lineage, own: own) }
        let candidates = Set(originals.map(\.id)).subtracting(reported)
        if files.contains(where: { $0.name == report.dismissalName }) {
            metrics.lossReport = .dismissed
        } else if reported.contains(lineage.line), !originals.isEmpty {
            raise(candidates, lineage, files)
        } else if isLost {
            raise(candidates, lineage, files)
            try await report.write(to: store)
        } else {
            // An open report would mark this line as the wrong one after the next loss.
            if reported.contains(lineage.line) { try await report.dismiss(in: store) }
            metrics.lossReport = metrics.hasFoundLoss && !others.isEmpty ? .dismissed : .absent
        }
    }

    /// Returns the IDs of the lines in the first listing. Sets `continued`.
    private mutating func findInherited(in listing: StoreListing, _ lineage: BackupLineage)
        async throws -> Set<String>
    {
        let line = listing.lines.first { $0.id == lineage.line }
        var end: ArchivePeriod?
        if let line { end = try await store.lastPeriod(of: line) }
        if end?.end ?? 0 <= lineage.index, end?.revision ?? 0 <= lineage.revision {
            continued = (lineage.line, listing.marks(ofLine: lineage.line, except: []))
        }
        return Set(listing.lines.map(\.id))
    }

    /// Returns whether the higher revisions of another line would be writes that this cluster has
    /// lost, and not those of a copy.
    ///
    /// - Parameter resumed: the member's line, if it has backups from before this process.
    private func mayHaveLost(
        _ line: BackupLine, resumed: BackupLine?, in listing: StoreListing, _ lineage: BackupLineage
    ) -> Bool {
        let own = Set(lineage.peers + [bootstrapID])
        guard line.newest.name.cluster == lineage.clusterText else { return false }
        if let resumed {
            // The cluster is back on its volumes from before that line, or has run beside it.
            let last = resumed.backups.last { CivilDate($0.name.time).unixSeconds < startSeconds }
            return !listing.isElsewhere(line, own: own)
                && last.map { $0.name.time <= line.backups[0].name.time } == true
        }
        // The copy of a single member has a quorum, so it continues the line of a stopped original.
        let isOriginal =
            lineage.peers.isEmpty && !lineage.isForced && lineage.member == bootstrapID
            && line.backups.allSatisfy { $0.name.isMade(by: bootstrapID) }
        return !(isOriginal && listing.isShared(line, own: own))
            && !listing.isCopy(line, of: lineage, own: own)
    }

    /// Writes the file by which a successor of this cluster recognizes its line.
    private mutating func link() async throws {
        let now = clock.monotonic()
        linkAt = now
        let lineage = try await lineage()
        if lineage.branch == 0 { return }
        let name = LossCheck.linkName(of: lineage, bootstrapID: bootstrapID)
        if try await !store.list(prefix: name).contains(where: { $0.name == name }) {
            let text = "A member of this line has the settings of this ID.\n"
            try await store.write(name, text: text)
        }
        linkAt = now.advanced(byNanoseconds: intervalNanoseconds)
    }

    /// Returns whether one of these lines has writes that the member's line lacks.
    private func isBehind(_ lines: [BackupLine], _ lineage: BackupLineage) async throws -> Bool {
        for line in lines {
            // New writes may have overtaken the lost revisions since.
            if metrics.hasFoundLoss || metrics.lossReport == .open { return true }
            if try await store.lastPeriod(of: line).revision > lineage.inheritedRevision {
                return true
            }
        }
        return false
    }

    /// - Parameter candidates: the lines that may have the lost data.
    private func raise(_ candidates: Set<String>, _ lineage: BackupLineage, _ files: [StoredFile]) {
        if metrics.lossReport == .open { return }
        metrics.lossReport = .open
        // `--line` overrides the restore's check for another cluster, so it names only our own.
        let names = Set(files.map(\.name))
        let own = BackupLine.all(in: files.compactMap(StoredBackup.init)).filter {
            candidates.contains($0.id)
                && ($0.newest.name.cluster == lineage.clusterText
                    || LossCheck.hasRun($0, as: bootstrapID, names))
        }
        let isMoved = files.contains {
            DataMove($0.name).map { candidates.contains($0.line) } == true
        }
        let doubt = own.isEmpty ? "another cluster" : isMoved ? "a copy of this cluster" : nil
        let dismissal = doubt.map {
            "if \($0) has made those backups, run etcd-swift snapshot dismiss --line "
                + "\(lineage.line) \(store.url). Otherwise, "
        }
        let restore = DataLossReport.restoreCommand(candidates: Set(own.map(\.id)))
        logger.error(
            "this cluster lacks the data of earlier backups",
            metadata: [
                "url": "\(store.url)", "see": "troubleshooting.md#revision-went-back",
                "recommended": .string(
                    "\(dismissal ?? "")to get that data back, and discard all writes since, stop "
                        + "all members, and run \(restore)"),
            ])
    }
}
