//  What a run of one seed reports.

/// The plan and result of a run.
package struct SimulationOutcome: Sendable {
    package let seed: UInt64
    package let violation: String?
    /// Set if the run has ended at a limit that the manual names.
    package var limit: String?
    /// A hash of the run. The same seed and the same code give the same digest.
    package let digest: UInt64
    package let answered: Int
    package var expiries = 0
    package var watching = WatchCounts()
    package var leasesExpired = 0
    /// Members that were replaced by, or added with, another release.
    package var releaseChanges = 0
    package var committed: UInt64 = 0
    package let steps: Int
    package let occurrences: OccurrenceCounts
    package let tail: [String]
}
