//  Decides when a member uploads Raft entries to the archive, and which ones (Backups.md).

package import Logging
import Raft
package import RuntimeCore

/// The state machine of the uploads. When a change has waited for this member's delay, the member
/// takes a *turn*: it lists the end of the archive, and uploads what no other member has uploaded.
/// It does no I/O: the caller executes each `Query`, and passes the result back as an `Event`.
package struct ArchiveProcedure: Procedure {
    package typealias Step = ProcedureStep<Query, Never>

    package enum Query: Sendable {
        /// Response: `backups`.
        case listBackups
        /// List a line's archive, without the segments that end before `from`. Response: `files`.
        case listArchive(line: String, from: UInt64)
        /// Wait until the member has applied all entries that are committed now. Response: `done`.
        case catchUp
        /// Remove the credentials from a segment, save it, and read it back. Response: `saved`.
        case save(ArchiveSegment)
        /// Write the file `SegmentName.closure`. Response: `done`.
        case close(line: String)
        /// Propose a new branch to Raft, which begins a new backup line. No response.
        case propose(LineageBranch)
    }

    package enum Event: ProcedureEvent {
        case wake, done
        case backups([StoredBackup])
        case files([StoredFile])
        case saved(StoredFile)
        case failed(BackupError)
    }

    /// The response for which the procedure waits.
    private enum Phase {
        case idle, listingBackups, closing
        /// The backups of the line are `nil` if the listing begins at `head`.
        case listingArchive([StoredBackup]?)
        case catchingUp([StoredBackup]?, [StoredSegment])
        case saving(first: UInt64, last: UInt64)
    }

    /// The time between two looks at the buffer.
    private static let pollNanoseconds: UInt64 = 100_000_000
    /// After this many turns, the archive is listed from the newest backup on, so that a deleted
    /// file is noticed.
    private static let turnsPerAudit = 30
    /// After this time without a gap, the next gap gets its backup quickly again.
    private static let calmNanoseconds: UInt64 = 3_600_000_000_000

    package private(set) var wakeAt: Instant?

    private let status: ArchiveStatus
    private let encrypts: Bool
    private let delay: @Sendable () -> Double
    private let lineage: @Sendable () -> BackupLineage
    private let mayGiveData: @Sendable () -> Bool
    private let logger: Logger
    private var random: RandomSource
    private var phase = Phase.idle
    private var now = Instant(nanoseconds: 0)
    private var line = ""
    /// The last index of the newest segment, if that segment was found to be restorable.
    private var head: UInt64?
    /// The number of turns in this line that have got a listing.
    private var turns = 0
    private var consecutiveFailures = 0
    /// Whether the last listing of the backups found that only encrypted files may be added.
    private var needsEncryption = false
    private var hasLoggedSkip = false
    /// Whether the line that this member leaves has a higher revision than the member.
    private var lacksWrites = false
    /// The first index of an upload that the store has corrupted, and may have refused to delete.
    private var corruptedFrom: UInt64?
    /// When to take a turn although no change is due.
    private var turnAt: Instant? = Instant(nanoseconds: 0)
    /// When to request a backup; `nil` unless this member has begun a period that has none.
    private var requestAt: Instant?
    /// The number of backups that were requested since the last calm time, and the last turn that
    /// has found a gap.
    private var requests = 0
    private var lastGap = Instant(nanoseconds: 0)

    /// - Parameters:
    ///   - encrypts: whether this member has `--backup-recipients`.
    ///   - delay: returns for how many intervals a change waits for this member's turn: at least 1,
    ///     or 0 to upload all entries at once.
    ///   - lineage: returns the member's present state, without waiting.
    ///   - mayGiveData: returns false if a majority contradicts this member. It then takes no turn,
    ///     because a segment has the revisions and hashes of its member.
    package init(
        _ status: ArchiveStatus, random: RandomSource, logger: Logger, encrypts: Bool = false,
        delay: @escaping @Sendable () -> Double, lineage: @escaping @Sendable () -> BackupLineage,
        mayGiveData: @escaping @Sendable () -> Bool = { true }
    ) {
        self.status = status
        self.random = random
        self.logger = logger
        self.encrypts = encrypts
        self.delay = delay
        self.lineage = lineage
        self.mayGiveData = mayGiveData
    }

    private var buffer: ArchiveBuffer { status.buffer }
    private var interval: UInt64 { status.intervalNanoseconds }
    private var hasGap: Bool { status.values.withLock { $0.gapSince != nil } }

    package mutating func run(_ event: Event, now instant: Instant) -> Step {
        now = instant
        switch (phase, event) {
        case (_, .wake):
            return beginTurn()
        case (.listingBackups, .backups(let all)):
            let backups = BackupLine.all(in: all).first { $0.id == line }?.backups ?? []
            needsEncryption = lineage().needsEncryption(in: all)
            let start = buffer.extent.start
            let from = backups.last { $0.name.index <= start }?.name.index ?? 0
            return request(.listArchive(line: line, from: from), .listingArchive(backups))
        case (.listingArchive(let backups), .files(let files)):
            if files.contains(where: { $0.name == SegmentName.closure(line) }) { return leave() }
            let segments = files.compactMap(StoredSegment.init).filter {
                $0.name.first != corruptedFrom
            }
            if isAhead(segments) { return request(.catchUp, .catchingUp(backups, segments)) }
            return examine(backups, segments)
        case (.catchingUp(let backups, let segments), .done):
            return examine(backups, segments)
        case (.closing, .done):
            return leave()
        case (.saving(let first, let last), .saved(let file)):
            status.values.withLock { $0.uploadedBytes += UInt64(file.size) }
            buffer.discard(through: last)
            corruptedFrom = nil
            head = head == first - 1 ? last : nil
            // Entries may have been dropped since the listing, which only another listing shows.
            if hasGap { planBackup() } else if head == nil { turnAt = now }
            return complete(pause: 0)
        case (.saving(let first, _), .failed(let error)) where error.kind == .corrupted:
            corruptedFrom = first
            return fail(error)
        case (_, .failed(let error)):
            return fail(error)
        default:
            preconditionFailure("\(event) is no response in the phase \(phase)")
        }
    }

    // MARK: Schedule

    /// Whether the oldest change has waited long enough, or the buffer fills up. In both cases a
    /// member with a longer delay acts later: with 1.25 intervals, at five full segments.
    private var isDue: Bool {
        let (extent, delay) = (buffer.extent, delay())
        if delay == 0 { return extent.bytes > 0 }
        let segmentsMax = 1 + 16 * (delay - 1)
        if Double(extent.bytes) >= Double(buffer.segmentBytes) * segmentsMax { return true }
        guard let since = extent.waitingSince else { return false }
        return Double(now.nanoseconds(since: since)) >= Double(interval) * delay
    }

    private mutating func beginTurn() -> Step {
        guard isDue || turnAt.map({ $0 <= now }) == true else { return sleep(Self.pollNanoseconds) }
        if !mayGiveData() { return sleep(interval / 2) }
        let lineage = lineage()
        if lineage.line != line {
            // Only now, because a report names the line that lacks the writes.
            if lacksWrites { status.backups.update { $0.isBehindArchive = true } }
            lacksWrites = false
            line = lineage.line
            head = nil
            turns = 0
        }
        if lineage.branch == 0 {
            // The attempt to make a backup chooses the line.
            status.values.withLock { $0.requestedBackup = 0 }
            return sleep(interval)
        }
        guard let head, turns % Self.turnsPerAudit != 0 else {
            return request(.listBackups, .listingBackups)
        }
        return request(.listArchive(line: line, from: head), .listingArchive(nil))
    }

    private mutating func request(_ query: Query, _ next: Phase) -> Step {
        phase = next
        wakeAt = nil
        return .ask(query)
    }

    private mutating func sleep(_ nanoseconds: UInt64, after step: Step = .wait) -> Step {
        phase = .idle
        wakeAt = now.advanced(byNanoseconds: nanoseconds)
        return step
    }

    private mutating func complete(pause: UInt64) -> Step {
        if consecutiveFailures > 0 { logger.info("archiving works again") }
        consecutiveFailures = 0
        status.values.withLock { $0.isRejected = false }
        return sleep(pause)
    }

    private mutating func fail(_ error: BackupError) -> Step {
        status.values.withLock {
            $0.failures += 1
            $0.isRejected = error.kind == .full
        }
        if consecutiveFailures % 60 == 0 {
            logger.error(
                "archiving failed",
                metadata: ["error": "\(error)", "see": "troubleshooting.md#archiving-failed"])
        }
        consecutiveFailures += 1
        return sleep(interval / 2)
    }

    // MARK: Listings

    /// Discards the entries that the archive has, and uploads the next ones if they are due.
    private mutating func examine(_ backups: [StoredBackup]?, _ segments: [StoredSegment]) -> Step {
        let differs = segments.contains {
            guard let own = buffer.mark(at: $0.name.last) else { return false }
            return own != $0.name.mark
        }
        if differs || isAhead(segments) {
            let revision = lineage().revision
            lacksWrites = segments.contains { $0.name.revision > revision }
            return request(.close(line: line), .closing)
        }
        let start = buffer.extent.start
        let periods = ArchivePeriod.all(backups ?? [], segments).filter { $0.end >= start }
        let restorable = periods.filter { period in
            backups == nil
                ? period.segments.contains { $0.name.last == head } : !period.backups.isEmpty
        }
        // A new archive begins at the newest backup, even if the buffer has older entries.
        if let period = turns == 0 && segments.isEmpty ? restorable.last : restorable.first {
            buffer.discard(through: period.end)
            status.values.withLock { $0.gapSince = nil }
            head = period.lastSegment?.last
            turnAt = nil
            requestAt = nil
        } else if backups == nil {
            return request(.listBackups, .listingBackups)
        } else {
            continueAfterGap(periods.first { $0.contains(start) }, from: start)
        }
        turns += 1
        let isEncrypted = segments.contains(where: \.name.isEncrypted)
        status.values.withLock { $0.isEncrypted = isEncrypted || backups == nil && $0.isEncrypted }
        // An encrypted segment tells the members without recipients to stop, so it must not wait.
        let beginsEncryption = encrypts && !segments.isEmpty && !isEncrypted
        guard isDue || beginsEncryption, let segment = buffer.segment(of: line) else {
            return complete(pause: Self.pollNanoseconds)
        }
        if !encrypts, needsEncryption || status.isEncrypted { return skipTurn() }
        let first = segment.entries[0].entry.index.rawValue
        return request(
            .save(segment), .saving(first: first, last: first + UInt64(segment.entries.count) - 1))
    }

    /// Leaves the upload to the members that encrypt. If there are none, the lag shows it.
    private mutating func skipTurn() -> Step {
        if !hasLoggedSkip {
            logger.error(
                "this member adds nothing to the archive",
                metadata: ["error": "\(BackupError.missingRecipients)"])
        }
        hasLoggedSkip = true
        return sleep(interval / 2)
    }

    private func isAhead(_ segments: [StoredSegment]) -> Bool {
        let applied = lineage().index
        return segments.contains { $0.name.last > applied }
    }

    /// Leaves a line that has entries of another cluster, such as a copy of this one.
    private mutating func leave() -> Step {
        let lineage = lineage()
        guard lineage.line == line else { return sleep(0) }
        logger.error(
            "the archive has entries of another cluster; beginning a new backup line",
            metadata: [
                "line": "\(line)",
                "see": "troubleshooting.md#the-archive-has-entries-of-another-cluster",
            ])
        turnAt = now
        let branch = LineageBranch(.random(in: 1 ... .max, using: &random), index: lineage.index)
        return sleep(interval, after: .ask(.propose(branch)))
    }

    // MARK: Gaps

    /// Handles entries that no backup precedes. They are uploaded anyway, because the buffer could
    /// overflow again before the next backup is complete.
    ///
    /// - Parameter period: the segments since the gap, if there are any.
    private mutating func continueAfterGap(_ period: ArchivePeriod?, from start: UInt64) {
        let since = status.lagsSince ?? now
        status.values.withLock { $0.gapSince = since }
        if now.nanoseconds(since: lastGap) > Self.calmNanoseconds { requests = 0 }
        head = nil
        turnAt = now.advanced(byNanoseconds: interval)
        lastGap = now
        buffer.discard(through: period?.end ?? start)
        // The member that uploads a segment makes the backup. Without new entries, none would.
        if buffer.extent.waitingSince == nil, period == nil || delay() <= 1 { planBackup() }
        guard let due = requestAt, due <= now else { return }
        logger.warning(
            "the archive has a gap; making a backup to begin a new period",
            metadata: ["see": "troubleshooting.md#the-archive-has-a-gap"])
        status.values.withLock { $0.requestedBackup = period?.start ?? start }
        requests += 1
        requestAt = nil
    }

    /// Plans a backup after a pause, in which a member that has the missing entries can upload
    /// them. The pause grows fourfold with each request, because every additional backup pushes an
    /// old one out of the retention.
    private mutating func planBackup() {
        requestAt = requestAt ?? now.advanced(byNanoseconds: interval << min(2 * requests, 16))
    }
}
