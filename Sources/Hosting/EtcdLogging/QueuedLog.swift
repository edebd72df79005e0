//  Writes log lines on a thread of their own, so that a destination that accepts nothing, such as a
//  pipe without a reader, stops neither requests nor the end of the process.

import Dispatch
import EtcdConfig
import Glibc
import Logging
import NIOPosix
import RuntimeCore
import RuntimePosix
import Synchronization

/// A bounded queue in front of a destination. Lines that do not fit are dropped and counted.
/// Callable from any thread; lives until the process ends.
package final class QueuedLog: LogDestination {
    private struct State {
        var bytes = 0
        /// The number of dropped lines that the log does not mention yet.
        var dropped = 0
        /// Whether a writer has timed out waiting for the file since the queue was last empty.
        var isBehind = false
    }

    private static let bytesMax = MemoryShares.unlimited.logQueueBytes
    private static let fileWriteTimeout = DispatchTimeInterval.milliseconds(100)
    private static let flushTimeout = DispatchTimeInterval.seconds(2)
    /// Counts the unwritten lines of all queues, so that `flush` can wait for them.
    private static let unwritten: DispatchGroup = {
        atexit { QueuedLog.flush() }
        return DispatchGroup()
    }()
    /// Retains every queue, because its thread runs until the process ends.
    private static let all = Locked<[QueuedLog]>([])
    private static let droppedLines = Atomic<UInt64>(0)

    private let destination: any LogDestination
    private let isFile: Bool
    /// The logger that reports dropped lines. It bypasses the queue, so only `thread` may use it.
    private let reporter: Logger
    private let thread = NIOThreadPool(numberOfThreads: 1)
    private let state = Locked(State())

    /// - Parameter isJSON: the format of the line that reports dropped ones.
    init(_ destination: any LogDestination, isJSON: Bool = true) {
        self.destination = destination
        isFile = destination.isRegularFile
        let sink = LogSink([destination], level: .warning)
        reporter = Logger(sink, isJSON: isJSON, clock: SystemClock())
        thread.start()
        Self.all.withLock { $0.append(self) }
    }

    /// The lines that all queues have dropped since the start of the process.
    package static var droppedTotal: UInt64 { droppedLines.load(ordering: .sequentiallyConsistent) }

    /// Waits for a limited time until all queues are empty. `exit` calls it; `_exit` does not.
    package static func flush() { _ = unwritten.wait(timeout: .now() + flushTimeout) }

    /// Writes the reason why the program exits to standard error, after the queued log lines, and
    /// masks the credentials in URLs. A reader that does not accept the text cannot keep the
    /// process alive.
    package static func reportFailure(_ text: String) {
        flush()
        let log = QueuedLog(DescriptorLog(descriptor: STDERR_FILENO))
        log.write(Array(Secrets.hidden(in: text).utf8), level: .error)
    }

    /// Queues a line, or drops it if the queue is full. For a regular file, also waits until the
    /// line is written, so that the line survives a kill. If the file stalls, only the first call
    /// waits, briefly; later calls do not wait until the file has caught up.
    func write(_ line: [UInt8], level: Logger.Level) {
        let waits: Bool? = state.withLock { state in
            guard state.bytes == 0 || state.bytes + line.count <= Self.bytesMax else {
                state.dropped += 1
                Self.droppedLines.add(1, ordering: .sequentiallyConsistent)
                return nil
            }
            state.bytes += line.count
            return isFile && !state.isBehind
        }
        guard let waits else { return }
        let written = waits ? DispatchSemaphore(value: 0) : nil
        Self.unwritten.enter()
        thread.submit { [self] _ in
            CrashReport.prepareThread()
            destination.write(line, level: level)
            release(line.count)
            written?.signal()
            Self.unwritten.leave()
        }
        if written?.wait(timeout: .now() + Self.fileWriteTimeout) == .timedOut {
            state.withLock { $0.isBehind = $0.bytes > 0 }
        }
    }

    /// Frees the queue space of a written line. Logs the number of dropped lines once the queue is
    /// empty.
    private func release(_ bytes: Int) {
        let dropped = state.withLock { state in
            state.bytes -= bytes
            return state.bytes == 0 ? exchange(&state, with: State()).dropped : 0
        }
        guard dropped > 0 else { return }
        reporter.warning(
            "dropped log lines because the destination did not accept them in time",
            metadata: ["count": .stringConvertible(dropped)])
    }
}
