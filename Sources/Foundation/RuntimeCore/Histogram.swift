//  Counters and histograms for metrics. Updated from any thread.

import Synchronization

package final class Counter: Sendable {
    private let value = Atomic<UInt64>(0)
    package init() {}
    package func add(_ amount: UInt64 = 1) { value.wrappingAdd(amount, ordering: .relaxed) }
    package var total: UInt64 { value.load(ordering: .relaxed) }
}

/// A histogram with fixed bounds.
package final class Histogram: Sendable {
    private struct Content {
        var counts: [UInt64]
        var sum: Double = 0
        var count: UInt64 = 0
    }

    package let bounds: [Double]
    private let content: Locked<Content>

    /// Creates `count` bounds from `first` on, each twice the previous one.
    package convenience init(first: Double, count: Int) {
        self.init(
            bounds: (0..<count).map { step in first * Double(UInt64(1) << UInt64(step)) })
    }

    /// `bounds` must ascend.
    package init(bounds: [Double]) {
        self.bounds = bounds
        content = Locked(Content(counts: Array(repeating: 0, count: bounds.count)))
    }

    package func observe(_ value: Double) {
        content.withLock { content in
            content.sum += value
            content.count += 1
            if let bucket = bounds.firstIndex(where: { value <= $0 }) {
                content.counts[bucket] += 1
            }
        }
    }

    /// Records a duration. The histogram stores it in seconds, the unit of Prometheus.
    package func observe(nanoseconds: UInt64) { observe(Double(nanoseconds) / 1e9) }

    /// The number of observed values.
    package var count: UInt64 { content.withLock { $0.count } }

    /// Cumulative counts per bound, sum and count at one moment.
    package var snapshot: (cumulative: [UInt64], sum: Double, count: UInt64) {
        content.withLock { content in
            var running: UInt64 = 0
            let cumulative = content.counts.map { count in
                running += count
                return running
            }
            return (cumulative, content.sum, content.count)
        }
    }
}
