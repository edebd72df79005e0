//  The totals of several runs, and the table in which `etcd-sim` prints them.

/// The totals of several runs of one kind.
package struct SimulationSummary: Sendable {
    package private(set) var ran = 0
    /// The number of runs that ended at a documented limit. They have neither passed nor failed.
    package private(set) var limits = 0
    package private(set) var occurrences = OccurrenceCounts()
    private let kind: RunKind
    private var answered = 0
    private var expiries = 0
    private var watching = WatchCounts()
    private var leasesExpired = 0
    private var releaseChanges = 0
    private var committed: UInt64 = 0
    /// Does not depend on the order in which the runs end.
    private var digest: UInt64 = 0

    package init(kind: RunKind) { self.kind = kind }

    package mutating func add(_ outcome: SimulationOutcome) {
        ran += 1
        if outcome.limit != nil { limits += 1 }
        occurrences += outcome.occurrences
        answered += outcome.answered
        expiries += outcome.expiries
        watching += outcome.watching
        leasesExpired += outcome.leasesExpired
        releaseChanges += outcome.releaseChanges
        committed += outcome.committed
        digest ^= outcome.digest
    }

    /// Returns the lines of a table with the totals, followed by the counts of `listed`. The values
    /// come first and are right-aligned, so that each stands next to its label.
    package func table(listing listed: [Occurrence]) -> [String] {
        var rows: [(value: String, label: String)] = []
        rows.append((String(digest, radix: 16), "digest of all runs"))
        rows.append(("\(ran)", "seeds"))
        if kind == .operator {
            rows.append(("\(limits)", "seeds that ended at a documented limit"))
            rows.append(("\(answered)", "acknowledged writes"))
        } else if kind == .memory {
            rows.append(("\(answered)", "answered requests"))
        } else {
            rows.append(("\(answered)", "answered requests"))
            rows.append(("\(committed)", "committed entries"))
            rows.append(("\(expiries)", "expired v2 keys"))
            rows.append(("\(leasesExpired)", "expired leases"))
            rows.append(("\(watching.events)", "watch events"))
            rows.append(("\(watching.resumed)", "watches resumed at another member"))
            rows.append(("\(watching.compacted)", "watches cancelled by a compaction"))
            rows.append(("\(watching.drained)", "full outboxes of watch streams"))
            rows.append(("\(releaseChanges)", "changes of a member's release"))
        }
        for occurrence in listed {
            rows.append(("\(occurrences[occurrence])", occurrence.rawValue))
        }
        let width: Int = rows.map { $0.value.count }.max() ?? 0
        return rows.map { row -> String in
            let padding = String(repeating: " ", count: width - row.value.count)
            return "  \(padding)\(row.value)  \(row.label)"
        }
    }
}

/// The last lines that `etcd-sim` prints. `scripts/runner/simulation.py` parses them.
package struct SimulationVerdict: Sendable {
    package var passed = 0
    /// One line for each failure.
    package var failures: [String] = []

    package init() {}

    /// The failures come last, so that they stay on the screen.
    package var lines: [String] { ["\(passed) passed, \(failures.count) failed"] + failures }
}
