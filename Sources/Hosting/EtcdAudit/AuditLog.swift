//  The audit log: one JSON object per line, written in the background so that no event loop waits
//  for the disk. If the disk is too slow, requests are rejected, so that a flood of requests cannot
//  hide a write. If the file cannot be written at all, requests are served, and the lost records
//  are counted. Records of anonymous requests have a size budget, so that unauthenticated clients
//  can cause neither rejections nor lost records.

package import EtcdConfig
package import EtcdRequestDispatch
import Glibc
package import Logging
package import RuntimeCore
import RuntimePosix

package final class AuditLog: AuditTrail {
    /// The interval after which the budget for anonymous requests is renewed, and their summary
    /// written.
    private static let intervalSeconds = 60
    /// The budget for the records of anonymous requests in one interval. Beyond it, or while a
    /// quarter of the backlog's room is used, anonymous requests are only counted.
    private static let anonymousBytesMax = 1 << 20
    private static let summaryHostsMax = 32
    /// A file that does not accept `chunkBytes` in this time counts as not writable.
    private static let stalledSecondsMax = 30
    /// How long a shutdown waits for a file that makes no progress.
    private static let stopTimeout = Duration.seconds(3)
    private static let chunkBytes = 64 << 10

    private struct State {
        var descriptor: Int32
        let backlogMax: Int
        /// Lines that are not written yet.
        var waiting: [UInt8] = []
        /// The size of `waiting` and of the lines that are being written.
        var backlog = 0
        /// The number of lost records that the file does not mention yet.
        var lost = 0
        var lostTotal = 0
        /// The number of bytes of the first waiting line that a failed write has already put in the
        /// file.
        var partialBytes = 0
        var isFailing = false
        var isWriting = false
        var mustReopen = false
        var seconds = 0
        var stalledSeconds = 0
        var writtenChunks = 0
        /// The size of the records of anonymous requests in this interval.
        var anonymousBytes = 0
        /// The number of anonymous requests for the next summary, and their counts for the first
        /// few hosts.
        var summarized = 0
        var summarizedHosts: [String: Int] = [:]
        var summarizedTotal = 0

        var hasRoom: Bool { backlog < backlogMax }

        mutating func append(_ line: AuditLine) {
            waiting += line.bytes
            backlog += line.bytes.count
        }

        mutating func lose(_ count: Int) {
            lost += count
            lostTotal += count
        }

        /// Returns true, and counts the anonymous request for the summary, if the budget has no
        /// room for its record. Otherwise returns false.
        mutating func summarizeIfOverBudget(_ record: AuditRecord) -> Bool {
            if anonymousBytes < AuditLog.anonymousBytesMax, backlog < backlogMax / 4 {
                return false
            }
            summarized += 1
            summarizedTotal += 1
            let host = record.remoteAddress.withoutPort
            if summarizedHosts.count < AuditLog.summaryHostsMax || summarizedHosts[host] != nil {
                summarizedHosts[host, default: 0] += 1
            }
            return true
        }

        mutating func appendSummary(at time: WallTime) {
            guard summarized > 0 else { return }
            if hasRoom {
                append(AuditLine(summarized: summarized, byHost: summarizedHosts, at: time))
            } else {
                lose(summarized)
            }
            summarized = 0
            summarizedHosts = [:]
        }
    }

    private let path: String
    private let events: ServerConfig.AuditEvents
    private let clock: any Clock
    private let background: any BackgroundPool
    private let logger: Logger
    private let state: Locked<State>

    /// Opens the file for appending; creates it if it is missing.
    package init(
        _ settings: ServerConfig.AuditSettings, clock: any Clock,
        background: any BackgroundPool, logger: Logger, memory: MemoryShares = .unlimited
    ) throws(FileError) {
        path = settings.path
        events = settings.events
        self.clock = clock
        self.background = background
        self.logger = logger
        let descriptor = try FileDescriptors.openForAppending(settings.path)
        state = Locked(State(descriptor: descriptor, backlogMax: memory.auditBytes))
    }

    deinit { state.withLock { _ = close($0.descriptor) } }

    /// Opens the file again, because the old one may have been renamed.
    package func reopen() { change { $0.mustReopen = true } }

    /// Waits until the remaining records are written, or the file fails or makes no progress.
    ///
    /// - Returns: false if a thread of `background` is still blocked by the file.
    package func finish() async -> Bool {
        change { $0.appendSummary(at: clock.now().wall) }
        var progress = (chunks: -1, time: ContinuousClock.now)
        while let chunks = state.withLock({ $0.isWriting ? $0.writtenChunks : nil }) {
            if chunks != progress.chunks { progress = (chunks, .now) }
            if ContinuousClock.now - progress.time > AuditLog.stopTimeout { break }
            try? await Task.sleep(for: .milliseconds(5))
        }
        let (unwritten, isBlocked) = state.withLock { state in
            (state.lost + state.waiting.count { $0 == UInt8(ascii: "\n") }, state.isWriting)
        }
        if unwritten > 0 || isBlocked {
            let count = "\(isBlocked ? "more than " : "")\(unwritten)"
            logger.error("lost audit records", metadata: ["count": "\(count)"])
        }
        return !isBlocked
    }

    /// Call once a second. Ends intervals, detects a stalled file, and retries a failed write.
    package func tick() {
        var problem: String?
        change { state in
            state.seconds += 1
            if state.seconds.isMultiple(of: AuditLog.intervalSeconds) {
                state.anonymousBytes = 0
                state.appendSummary(at: clock.now().wall)
                if state.isFailing { problem = "\(state.lostTotal) records are lost so far" }
            }
            state.stalledSeconds = state.isWriting ? state.stalledSeconds + 1 : 0
            if state.stalledSeconds > AuditLog.stalledSecondsMax, !state.isFailing {
                state.isFailing = true
                problem = "no progress for \(AuditLog.stalledSecondsMax) s"
            }
        }
        if let problem { reportFailure(problem) }
    }

    package func write(into text: inout MetricsText) {
        let (isFailing, lost, summarized) = state.withLock {
            ($0.isFailing, $0.lostTotal, $0.summarizedTotal)
        }
        text.gauge(
            "etcd_swift_audit_log_writable", "Whether the audit log can be written.",
            isFailing ? 0 : 1)
        text.counter(
            "etcd_swift_audit_records_lost_total", "Audit records that could not be kept.",
            UInt64(lost))
        text.counter(
            "etcd_swift_audit_records_summarized_total",
            "Anonymous requests that the audit log has only counted.", UInt64(summarized))
    }

    // MARK: AuditTrail

    package func admits(_ record: AuditRecord) -> Bool {
        !needsRoom(record) || state.withLock { $0.hasRoom || $0.isFailing }
    }

    package func note(_ record: AuditRecord) {
        switch events {
        case .all: break
        case .writes: if !record.isWrite || record.isRenewal, !record.isDenied { return }
        case .denied: if !record.isDenied { return }
        }
        if record.isAnonymous, state.withLock({ $0.summarizeIfOverBudget(record) }) { return }
        let line = AuditLine(record, at: clock.now().wall)
        // Only requests in flight can exceed the limit, since no others are admitted.
        let hasReservedRoom = record.isAdmitted && needsRoom(record)
        change(retries: false) { state in
            guard state.hasRoom || hasReservedRoom && !state.isFailing else { return state.lose(1) }
            state.append(line)
            if record.isAnonymous { state.anonymousBytes += line.bytes.count }
        }
    }

    /// Returns whether a request is rejected while the backlog is full. Authentication requests
    /// count as writes.
    private func needsRoom(_ record: AuditRecord) -> Bool { record.isWrite || events == .all }

    /// Changes the state, and starts the background writer if it is not running.
    ///
    /// - Parameter retries: whether to start the writer even if the last write has failed.
    private func change(retries: Bool = true, _ body: (inout State) -> Void) {
        let mustStart = state.withLock { state in
            body(&state)
            guard retries || !state.isFailing else { return false }
            defer { state.isWriting = true }
            return !state.isWriting
        }
        if mustStart { background.submit { [self] in writeAll() } }
    }

    // MARK: Writing, on a background thread, one at a time

    private func writeAll() {
        while writeWaiting() {}
    }

    /// Writes the waiting lines. Returns false if there is nothing more to write, or after an
    /// error. After an error the lines are kept, and the next `tick` retries.
    private func writeWaiting() -> Bool {
        let (taken, lost) = state.withLock { state in
            let lost = state.hasRoom ? state.lost : 0
            if lost > 0 {
                state.append(AuditLine(lost: lost, at: clock.now().wall))
                state.lost = 0
            }
            let taken = state
            state.waiting = []
            state.mustReopen = false
            state.isWriting = !taken.waiting.isEmpty || taken.mustReopen
            return (taken, lost)
        }
        let lines = taken.waiting
        if lines.isEmpty, !taken.mustReopen { return false }
        if lost > 0 { logger.warning("lost audit records", metadata: ["count": "\(lost)"]) }
        // Only this thread changes the descriptor.
        let (written, error) = write(lines, to: taken.descriptor, from: taken.partialBytes)
        let isComplete = error == nil
        // `tick` may have found the file stalled meanwhile.
        let wasFailing = state.withLock { exchange(&$0.isFailing, with: !isComplete) }
        if let error, !wasFailing { reportFailure(error) }
        if isComplete, wasFailing { logger.info("the audit log can be written again") }
        let whole = lines[..<written].lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0
        let rest = whole == 0 ? lines : Array(lines[whole...])
        let isReplaced = taken.mustReopen && replaceFile(taken.descriptor)
        return state.withLock { state in
            state.waiting = state.waiting.isEmpty ? rest : rest + state.waiting
            state.backlog -= whole
            state.partialBytes = isReplaced ? 0 : written - whole
            state.isWriting = isComplete || isReplaced || state.mustReopen
            return state.isWriting
        }
    }

    /// Writes `lines` from offset `start`. Returns the offset up to which they are written, and the
    /// error if that is not their end.
    private func write(_ lines: [UInt8], to descriptor: Int32, from start: Int) -> (Int, String?) {
        var end = start
        while end < lines.count {
            let chunk = Array(lines[end...].prefix(AuditLog.chunkBytes))
            let count = FileDescriptors.write(chunk, to: descriptor)
            end += count
            if count < chunk.count { return (end, String(cString: strerror(errno))) }
            state.withLock { state in
                state.stalledSeconds = 0
                state.writtenChunks += 1
            }
        }
        return (end, nil)
    }

    private func reportFailure(_ error: String) {
        logger.error(
            "cannot write the audit log; serving requests although their records may be lost",
            metadata: ["path": "\(path)", "error": "\(error)"])
    }

    private func replaceFile(_ old: Int32) -> Bool {
        do throws(FileError) {
            let descriptor = try FileDescriptors.openForAppending(path)
            state.withLock { $0.descriptor = descriptor }
            close(old)
            return true
        } catch {
            logger.error("cannot reopen the audit log", metadata: ["error": "\(error)"])
            return false
        }
    }
}
