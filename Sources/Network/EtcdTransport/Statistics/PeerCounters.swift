//  Totals of the traffic with one peer, for the metrics (Protocol/operations.md 1.2).

package import RuntimeCore
import Synchronization

/// Counters of one peer; totals since the transport first added it. Updated from any thread.
package final class PeerCounters: Sendable {
    package let sentBytes = Counter()
    package let receivedBytes = Counter()
    package let sentFailures = Counter()
    package let receivedFailures = Counter()
    /// How often the peer became unreachable.
    package let disconnects = Counter()
    /// Round-trip times of probes, in seconds.
    package let roundTrips = Histogram(first: 0.0001, count: 16)
    package let snapshotsSent = SnapshotCounters()
    package let snapshotsReceived = SnapshotCounters()
}

/// Counts snapshot transfers in one direction. Call `end` or `endFailed` once after each `begin`.
package final class SnapshotCounters: Sendable {
    package let failures = Counter()
    /// Durations of successful transfers, in seconds.
    package let durations = Histogram(first: 0.1, count: 10)
    private let running = Atomic<Int>(0)

    package var inFlight: Int { running.load(ordering: .sequentiallyConsistent) }

    func begin() { running.wrappingAdd(1, ordering: .sequentiallyConsistent) }

    func end(afterNanoseconds duration: UInt64) {
        running.wrappingSubtract(1, ordering: .sequentiallyConsistent)
        durations.observe(nanoseconds: duration)
    }

    func endFailed() {
        running.wrappingSubtract(1, ordering: .sequentiallyConsistent)
        failures.add()
    }
}
