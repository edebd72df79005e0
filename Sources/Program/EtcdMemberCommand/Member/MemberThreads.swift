//  The threads of a member for blocking work (Threads.md).

import EtcdAudit
import EtcdConfig
import Logging
import NIOCore
import NIOPosix
import RuntimeCore
import RuntimePosix

/// One pool for each kind of work, so that slow work of one kind does not delay the others.
struct MemberThreads: Sendable {
    /// The size of the pools for CPU-bound work. At least 2, so that one long task does not block
    /// all others.
    private static let computingThreadsMax = max(2, Processors.current.count)

    /// Sends, receives and preloads databases, and computes the console's findings. It is a
    /// SwiftNIO pool, because the transport needs that type.
    let background = NIOThreadPool(numberOfThreads: 2)
    let passwords = ThreadPool(name: "passwords", threadsMax: computingThreadsMax)
    /// Runs scans of the whole database, and defragmentation.
    let scans = ThreadPool(name: "scans", threadsMax: 1)
    let reads = ThreadPool(name: "reads", threadsMax: computingThreadsMax)
    /// Encodes long responses and metrics, apart from `reads`, whose work may take seconds.
    let responses = ThreadPool(name: "responses", threadsMax: computingThreadsMax)
    /// Runs reads that must wait for the disk. They use little CPU, so it has at least 16 threads.
    let coldReads = ThreadPool(name: "coldReads", threadsMax: max(16, computingThreadsMax))
    /// Runs the fsync of each database commit.
    let syncs = ThreadPool(name: "syncs", threadsMax: 1)
    /// Reads entries for followers from the WAL, and is the stand-in of `ApplyBorrowing`.
    let walReads = ThreadPool(name: "walReads", threadsMax: 1)
    /// Measures the free disk space, and checks the password for joins.
    let checks = ThreadPool(name: "checks", threadsMax: 1)

    init() { background.start() }

    /// Ends the threads. Does not wait for long work, such as a hash of a large database: nobody
    /// needs its result any more, and unfinished files are treated as after a crash.
    ///
    /// - Returns: false if work is still running, which may yet use an event loop.
    func shutdown(within limit: Duration = .seconds(1)) async -> Bool {
        let (outcomes, outcome) = AsyncStream<Bool>.makeStream()
        Task {
            try? await background.shutdownGracefully()
            let pools = [passwords, scans, reads, responses, coldReads, syncs, walReads, checks]
            for threads in pools { await threads.shutdown() }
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

extension NIOThreadPool: BackgroundPool {
    /// Ignores work after the shutdown.
    package func submit(_ work: @escaping @Sendable () -> Void) {
        submit { (state: WorkItemState) in
            guard case .active = state else { return }
            CrashReport.prepareThread()
            work()
        }
    }
}

/// The audit log with its own writer thread, so that slow client requests cannot delay it.
struct MemberAudit: Sendable {
    let log: AuditLog
    private let writer: ThreadPool

    /// - Parameter loop: runs the audit log's timer, once a second.
    init(
        _ settings: ServerConfig.AuditSettings, loop: any EventLoop, clock: any Clock,
        logger: Logger
    ) throws(FileError) {
        writer = ThreadPool(name: "audit", threadsMax: 1)
        let log = try AuditLog(
            settings, clock: clock, background: writer, logger: logger,
            memory: AvailableMemory.shares())
        loop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { _ in log.tick() }
        self.log = log
    }

    /// Writes the remaining records. If the file blocks the writer thread, does not wait for it.
    func finish() async {
        if await log.finish() { await writer.shutdown() }
    }
}
