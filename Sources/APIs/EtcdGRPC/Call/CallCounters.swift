//  Counters of one method, with the names of go-grpc-prometheus (Protocol/operations.md 1.5).

package import EtcdNet
import NIOCore
import RuntimeCore

/// Counts started calls, sent and received messages, and ended calls per code. Callable from any
/// thread.
package final class CallCounters: Sendable {
    private let started = Counter()
    private let sent = Counter()
    private let received = Counter()
    private let unreadable = Counter()
    private let unsent = Counter()
    private let handled = GRPCStatus.Code.allCases.map { _ in Counter() }
    /// Durations of calls; `nil` unless the metrics include them.
    let durations: Histogram?

    /// Bucket bounds of go-grpc-prometheus, in seconds.
    private static let bounds = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10]

    init(measuresDurations: Bool) {
        durations = measuresDurations ? Histogram(bounds: CallCounters.bounds) : nil
    }

    func callStarted() { started.add() }
    func messageSent() { sent.add() }
    func messageReceived() { received.add() }
    /// Counts a stream message that could not be decoded, which ends the stream.
    func messageUnreadable() { unreadable.add() }
    /// Counts a stream message that could not be sent, which ends the stream.
    func messageUnsent() { unsent.add() }

    func callEnded(_ code: GRPCStatus.Code, startedAt start: NIODeadline) {
        handled[code.rawValue].add()
        guard let durations else { return }
        durations.observe(nanoseconds: UInt64(max(0, (NIODeadline.now() - start).nanoseconds)))
    }

    package var startedCalls: UInt64 { started.total }
    package var sentMessages: UInt64 { sent.total }
    package var unreadableMessages: UInt64 { unreadable.total }
    package var unsentMessages: UInt64 { unsent.total }
    package var receivedMessages: UInt64 { received.total }
    package func endedCalls(_ code: GRPCStatus.Code) -> UInt64 { handled[code.rawValue].total }
}
