//  The audit log: one JSON object per line, written in the background so that no event loop waits
//  for the disk. No executed request loses its record: while the file falls behind or cannot be
//  written, requests are rejected instead.

import EtcdConfig
import EtcdFrontEnd
import Glibc
import Logging
import RuntimeCore
import Synchronization

final class AuditLog: AuditTrail {
    private struct State {
        var descriptor: Int32
        /// Lines that are not written yet.
        var waiting: [UInt8] = []
        /// The size of `waiting` and of the lines that are being written.
        var backlog = 0
        /// The number of requests without a record, none of which has changed anything.
        var lost = 0
        /// How much of the first waiting line a failed write has left in the file.
        var torn = 0
        var isFailing = false
        var isWriting = false
        var mustReopen = false

        var hasRoom: Bool { backlog < Limits.auditBytesMax }
    }

    private let path: String
    private let events: ServerConfig.AuditEvents
    private let clock: any Clock
    private let background: any BackgroundPool
    private let logger: Logger
    private let state: Mutex<State>

    /// Opens the file for appending; creates it if it is missing.
    init(
        _ settings: ServerConfig.AuditSettings, clock: any Clock,
        background: any BackgroundPool, logger: Logger
    ) throws(FileError) {
        path = settings.path
        events = settings.events
        self.clock = clock
        self.background = background
        self.logger = logger
        state = Mutex(State(descriptor: try RotatingLog.open(settings.path)))
    }

    deinit { state.withLock { _ = close($0.descriptor) } }

    /// Opens the file again, because the old one may have been renamed.
    func reopen() { change { $0.mustReopen = true } }

    /// Writes the remaining records on the calling thread. Call when `background` has stopped.
    func finish() { writeAll() }

    // MARK: AuditTrail

    func admits(_ record: AuditRecord) -> Bool {
        if !needsRoom(record) || state.withLock({ $0.hasRoom }) { return true }
        // Tries again if the last write has failed.
        change { _ in }
        return false
    }

    func note(_ record: AuditRecord) {
        switch events {
        case .all: break
        case .writes: if !record.isWrite, !record.isDenied { return }
        case .denied: if !record.isDenied { return }
        }
        let line = AuditLine(record, at: clock.now().wall).bytes
        // Only requests in flight can exceed the limit, since no others are admitted.
        let isPromised = record.isAdmitted && needsRoom(record)
        change { state in
            if state.hasRoom || isPromised {
                state.waiting += line
                state.backlog += line.count
            } else {
                state.lost += 1
            }
        }
    }

    /// Logins count as writes.
    private func needsRoom(_ record: AuditRecord) -> Bool { record.isWrite || events == .all }

    /// Changes the state, and starts the writer unless it runs.
    private func change(_ body: (inout State) -> Void) {
        let mustStart = state.withLock { state in
            body(&state)
            defer { state.isWriting = true }
            return !state.isWriting
        }
        if mustStart { background.submit { [self] in writeAll() } }
    }

    // MARK: Writing, on a background thread, one at a time

    private func writeAll() {
        while writeWaiting() {}
    }

    /// Returns false if there is nothing more to write, or after an error. The lines then stay, and
    /// the next request starts another attempt.
    private func writeWaiting() -> Bool {
        let (taken, lost) = state.withLock { state in
            let lost = state.hasRoom ? state.lost : 0
            if lost > 0 {
                let time = TimestampText.microseconds(clock.now().wall)
                let line = "{\"ts\":\"\(time)\",\"lost\":\(lost)}\n".utf8
                state.waiting += line
                state.backlog += line.count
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
        let written = DescriptorLog.write(lines, to: taken.descriptor, from: taken.torn)
        let isComplete = written == lines.count
        if !isComplete, !taken.isFailing {
            logger.error(
                "cannot write the audit log",
                metadata: ["path": "\(path)", "error": "\(String(cString: strerror(errno)))"])
        }
        let whole = lines[..<written].lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0
        let rest = whole == 0 ? lines : Array(lines[whole...])
        let isReplaced = taken.mustReopen && replaceFile(taken.descriptor)
        return state.withLock { state in
            state.waiting = state.waiting.isEmpty ? rest : rest + state.waiting
            state.backlog -= whole
            state.torn = isReplaced ? 0 : written - whole
            state.isFailing = !isComplete
            state.isWriting = isComplete || isReplaced || state.mustReopen
            return state.isWriting
        }
    }

    private func replaceFile(_ old: Int32) -> Bool {
        do throws(FileError) {
            let descriptor = try RotatingLog.open(path)
            state.withLock { $0.descriptor = descriptor }
            close(old)
            return true
        } catch {
            logger.error("cannot reopen the audit log", metadata: ["error": "\(error)"])
            return false
        }
    }
}
