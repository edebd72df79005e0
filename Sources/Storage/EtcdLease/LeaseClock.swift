//  The time that leases have used up, across all leaders (MVCCAndWatch.md, "Leases across
//  leaders").

/// A clock that runs while the cluster has a leader, and that only log entries advance.
///
/// It never runs ahead of real time: a leader adds the time for which it has led, and the time
/// after its last record is lost. Readings are in nanoseconds.
package struct LeaseClock: Sendable, Hashable {
    /// The term of the last entry.
    var term: UInt64
    /// Whether the leader of that term has made a record. One that has not may run etcd, and so
    /// renew leases without removing their recorded ends.
    var isKept = false
    /// The reading when that term began.
    var termStart: UInt64 = 0
    var reading: UInt64 = 0

    /// Returns the reading at a time of the current term.
    func reading(at time: UInt64) -> UInt64 { termStart.addingSaturated(time) }
}

extension LeaseClock {
    /// The form in the database.
    package var numbers: [UInt64] { [term, isKept ? 1 : 0, termStart, reading] }

    package init?(numbers: [UInt64]) {
        guard numbers.count == 4 else { return nil }
        self.init(
            term: numbers[0], isKept: numbers[1] != 0, termStart: numbers[2], reading: numbers[3])
    }
}

extension UInt64 {
    /// Returns `max` instead of overflowing, since TTLs in a database may have any value.
    func addingSaturated(_ other: UInt64) -> UInt64 {
        let (sum, overflows) = addingReportingOverflow(other)
        return overflows ? .max : sum
    }
}
