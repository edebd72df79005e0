//  The threads of a member for blocking work (Threads.md).

import EtcdAudit
import EtcdConfig
import EtcdService
import Logging
import NIOCore
import RuntimeCore

/// One pool for each kind of work, so that slow work of one kind does not delay the others.
struct MemberThreads: Sendable {
    /// Sends, receives and preloads databases.
    let background = BackgroundThreads()
    let passwords = BackgroundThreads()
    /// Also for defragmentation.
    let scans = BackgroundThreads(count: 1)
    let reads = BackgroundThreads()
    /// Encodes long responses. Apart from `reads`, whose work may take seconds.
    let responses = BackgroundThreads(startsLater: true)
    /// More threads than processors, because they wait for the disk.
    let coldReads = BackgroundThreads(count: 16, startsLater: true)
    /// For syncs of the database, one per commit.
    let syncs = BackgroundThreads(count: 1)

    /// Ends the threads. Does not wait for long work, such as a hash of a large database: nobody
    /// needs its result any more, and unfinished files are treated as after a crash.
    ///
    /// - Returns: false if work is still running, which may yet use an event loop.
    func shutdown(within limit: Duration = .seconds(1)) async -> Bool {
        let (outcomes, outcome) = AsyncStream<Bool>.makeStream()
        Task {
            for threads in [background, passwords, scans, reads, responses, coldReads, syncs] {
                await threads.shutdown()
            }
            outcome.yield(true)
        }
        let timer = Task {
            try await Task.sleep(for: limit)
            outcome.yield(false)
        }
        defer { timer.cancel() }
        return await outcomes.first { _ in true } ?? false
    }
}

/// The audit log with a thread of its own, so that no client can delay it by slow work.
struct MemberAudit: Sendable {
    let log: AuditLog
    private let writer: BackgroundThreads

    /// - Parameter loop: runs the timer of the log.
    init(
        _ settings: ServerConfig.AuditSettings, loop: any EventLoop, clock: any Clock,
        logger: Logger
    ) throws(FileError) {
        writer = BackgroundThreads(count: 1, startsLater: true)
        let log = try AuditLog(settings, clock: clock, background: writer, logger: logger)
        loop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { _ in log.tick() }
        self.log = log
    }

    /// Writes the remaining records. Does not wait for a thread that the file blocks.
    func finish() async {
        if await log.finish() { await writer.shutdown() }
    }
}
