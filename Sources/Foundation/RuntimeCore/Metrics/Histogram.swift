//  Counters and histograms for metrics. Updated from any thread.

import Synchronization

package final class Counter: Sendable {
    private let value = Atomic<UInt64>(0)
    package init() {}
    package func add(_ amount: UInt64 = 1) {
        value.wrappingAdd(amount, ordering: .sequentiallyConsistent)
    }
    package var total: UInt64 { value.load(ordering: .sequentiallyConsistent) }
}

/// A histogram with fixed bounds. It has no lock, because all event loops update the same one.
package final class Histogram: Sendable {
    package let bounds: [Double]
    /// One counter for each bound, and a last one for the values above all bounds.
    private let buckets: [Counter]
    private let sum = Atomic<Double>(0)

    /// Creates `count` bounds from `first` on, each twice the previous one.
    package convenience init(first: Double, count: Int) {
        self.init(
            bounds: (0..<count).map { step in first * Double(UInt64(1) << UInt64(step)) })
    }

    /// Creates a histogram with these upper bounds, which must be in ascending order.
    package init(bounds: [Double]) {
        self.bounds = bounds
        buckets = (0...bounds.count).map { _ in Counter() }
    }

    package func observe(_ value: Double) {
        buckets[bounds.firstIndex { value <= $0 } ?? bounds.count].add()
        var isAdded = false
        var old = sum.load(ordering: .sequentiallyConsistent)
        while !isAdded {
            (isAdded, old) = sum.weakCompareExchange(
                expected: old, desired: old + value, ordering: .sequentiallyConsistent)
        }
    }

    /// Records a duration. The histogram stores it in seconds, the unit of Prometheus.
    package func observe(nanoseconds: UInt64) { observe(Double(nanoseconds) / 1e9) }

    /// The number of observed values.
    package var count: UInt64 { buckets.reduce(0) { $0 + $1.total } }

    /// Cumulative counts per bound, sum and count. The counts agree with each other; the sum may be
    /// slightly out of step with the counts while other threads record values.
    package var snapshot: (cumulative: [UInt64], sum: Double, count: UInt64) {
        var running: UInt64 = 0
        let cumulative = buckets.map { bucket in
            running += bucket.total
            return running
        }
        return (Array(cumulative.dropLast()), sum.load(ordering: .sequentiallyConsistent), running)
    }
}
