//  The summary that `etcd-sim` prints after its runs.

import TestSupport
import Testing

@testable import Simulator

@Suite("Simulation summary", .oneAtATime)
struct SimulationSummaryTests {
    @Test("the table has one aligned row for each total")
    func table() {
        var counts = OccurrenceCounts()
        counts[.restoredBackup] = 6
        var summary = SimulationSummary(kind: .operator)
        let digests: [UInt64] = [0xAB00, 0x00CD]
        for digest in digests {
            summary.add(
                SimulationOutcome(
                    seed: 1, violation: nil, digest: digest, answered: 70, steps: 0,
                    occurrences: counts, tail: []))
        }
        let lines = summary.table(listing: [.restoredBackup, .renaming])
        let expected = [
            "  abcd  digest of all runs",
            "     2  seeds",
            "     0  seeds that ended at a documented limit",
            "   140  acknowledged writes",
            "    12  restored backups",
            "     0  changed names",
        ]
        #expect(lines == expected)
    }

    @Test("the failures come last")
    func failuresComeLast() {
        var verdict = SimulationVerdict()
        verdict.passed = 2
        verdict.failures = ["etcd-sim --seed 7: a write is lost"]
        #expect(verdict.lines == ["2 passed, 1 failed", "etcd-sim --seed 7: a write is lost"])
    }
}
