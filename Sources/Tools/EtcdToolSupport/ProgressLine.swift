//  Shows the progress of a long operation on a terminal.

import Glibc
import NIOCore
import NIOPosix
import RuntimeCore
import RuntimePosix

/// A progress indicator: one line on standard error, which is rewritten until the operation ends.
///
/// It appears only on a terminal, and only from one second after the process began its first
/// operation. Other output erases the line until its next update.
package final class ProgressLine: Sendable {
    private struct State {
        var done = 0
        var total = 0
        var isFinished = false
    }

    private static let delay = TimeAmount.seconds(1)
    private static let interval = TimeAmount.milliseconds(200)
    /// When the first operation began.
    private static let start = NIODeadline.now()
    private static let isTerminal =
        isatty(STDERR_FILENO) == 1 && getenv("TERM").map { String(cString: $0) } != "dumb"

    /// The description of the operation, such as `saving the snapshot`.
    private let action: String
    /// What is counted, such as `keys`; empty for bytes.
    private let unit: String
    private let clock: any Clock
    private let began: Instant
    private let state: Locked<State>
    private let updates = Locked<RepeatedTask?>(nil)

    /// Starts to show the progress of an operation. Call `finish` at its end.
    ///
    /// - Parameters:
    ///   - total: the amount of work in all; 0 if it is not known.
    ///   - done: returns the amount done so far. If it is `nil`, call `advance` instead.
    package convenience init(
        _ action: String, of total: Int = 0, unit: String = "",
        done: (@Sendable () -> Int)? = nil
    ) {
        self.init(action, of: total, unit: unit, clock: SystemClock())
        guard Self.isTerminal else { return }
        let delay = Self.start + Self.delay - .now()
        // An event loop updates the line, because the operation may block all threads that run
        // Swift tasks.
        let task = MultiThreadedEventLoopGroup.singleton.next().scheduleRepeatedTask(
            initialDelay: max(delay, Self.interval), delay: Self.interval
        ) { [weak self] _ in
            guard let self else { return }
            if let done { state.withLock { $0.done = done() } }
            show()
        }
        updates.withLock { $0 = task }
    }

    init(_ action: String, of total: Int, unit: String, clock: any Clock) {
        self.action = action
        self.unit = unit
        self.clock = clock
        began = clock.monotonic()
        state = Locked(State(total: total))
    }

    /// - Parameters:
    ///   - done: the amount so far.
    ///   - total: 0 if it is not known.
    package func advance(to done: Int, of total: Int) {
        state.withLock {
            $0.done = done
            $0.total = total
        }
    }

    /// Removes the line.
    package func finish() {
        updates.withLock { $0.take() }?.cancel()
        state.withLock { state in
            state.isFinished = true
            ToolOutput.showProgress(nil)
        }
    }

    private func show() {
        state.withLock { state in
            if !state.isFinished { ToolOutput.showProgress(text(state)) }
        }
    }

    // MARK: Text

    /// The current line, such as `saving the snapshot: 30 % of 100 MB, 10 MB/s, 7s left`.
    var text: String { state.withLock { text($0) } }

    private func text(_ state: State) -> String {
        let nanoseconds = clock.monotonic().nanoseconds(since: began)
        guard state.done > 0 else { return "\(action): \(Self.seconds(Double(nanoseconds) / 1e9))" }
        let rate = Double(state.done) / (Double(max(1, nanoseconds)) / 1e9)
        var text = "\(action): "
        if state.total > 0 {
            text += "\(min(100, 100 * state.done / state.total)) % of \(amount(state.total))"
        } else {
            text += amount(state.done)
        }
        text += ", " + (unit.isEmpty ? SizeText.text(Int(rate)) : "\(Int(rate))") + "/s"
        if state.total > state.done {
            text += ", \(Self.seconds(Double(state.total - state.done) / rate)) left"
        }
        return text
    }

    private func amount(_ count: Int) -> String {
        unit.isEmpty ? SizeText.text(count) : "\(count) \(unit)"
    }

    private static func seconds(_ seconds: Double) -> String {
        DurationText.text(nanoseconds: UInt64(seconds.rounded(.up)) * 1_000_000_000)
    }
}

extension ProgressLine {
    /// Shows the line while `body` runs. The progress is the number of bytes of files that `body`
    /// has read or copied.
    ///
    /// - Parameter total: the size of these files; 0 if it is not known.
    package static func during<Result, Failure: Error>(
        _ action: String, of total: Int = 0, _ body: () throws(Failure) -> Result
    ) throws(Failure) -> Result {
        let line = ofFiles(action, total)
        defer { line.finish() }
        return try body()
    }

    /// Shows the line while `body` waits for a response over the network.
    package static func duringRequest<Result, Failure: Error>(
        _ action: String, _ body: () async throws(Failure) -> Result
    ) async throws(Failure) -> Result {
        let line = ofFiles(action, 0)
        defer { line.finish() }
        return try await body()
    }

    private static func ofFiles(_ action: String, _ total: Int) -> ProgressLine {
        let start = ProcessedBytes.total
        return ProgressLine(action, of: total) { ProcessedBytes.total - start }
    }
}
