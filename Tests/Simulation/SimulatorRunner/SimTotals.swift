//  The sums over several runs of the simulator.

import Simulator

struct SimTotals {
    private(set) var ran = 0
    private(set) var failed = 0
    private(set) var limits = 0
    private(set) var occurrences = OccurrenceCounts()
    private var answered = 0
    private var expiries = 0
    private var watching = WatchCounts()
    private var leasesExpired = 0
    private var releaseChanges = 0
    private var committed: UInt64 = 0
    /// Does not depend on the order in which the runs end.
    private var digest: UInt64 = 0

    mutating func add(_ outcome: SimulationOutcome) {
        ran += 1
        if outcome.violation != nil { failed += 1 }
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

    var summary: String {
        "\(ran) seeds, \(answered) operations, \(committed) entries, "
            + "\(expiries) TTLs and \(leasesExpired) leases ended, "
            + "\(watching.events) watch events (\(watching.resumed) watches resumed, "
            + "\(watching.compacted) overtaken by compactions, \(watching.drained) outboxes "
            + "were full), \(releaseChanges) changes of releases, "
            + "digest \(String(digest, radix: 16))"
    }
}
