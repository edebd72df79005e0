//  Makes a corrupted WAL segment unnecessary while the member runs (Admission.md).

import EtcdWAL
import Raft
package import RuntimeCore

/// Decides the steps that retire a corrupted WAL segment: begin a new segment, and save a snapshot
/// at an entry in it. After that, startup no longer reads the corrupted segment. Both steps are
/// ordinary WAL operations, so a crash at any point is safe.
///
/// The state in memory is correct, so the member keeps serving clients and voting meanwhile.
package struct WALHealing {
    package struct Finding: Sendable {
        /// The sequence number of the corrupted segment.
        package let segment: UInt64
        package let corruption: StorageCorruption
    }

    enum Step: Equatable {
        case wait
        case leaveSegment(UInt64)
        /// Propose an entry, because a snapshot needs one and the cluster may be idle.
        case addEntry
        /// Propose an entry, and save a snapshot after it.
        case saveSnapshot
        case finish
    }

    /// A step is retried after this time, because a proposal may be lost and a disk may be full.
    private static let retryMilliseconds: UInt64 = 1_000

    let finding: Finding
    private var last: (step: Step, repeatAt: Instant)?

    init(_ finding: Finding) { self.finding = finding }

    mutating func step(_ log: DurableWAL, applied: LogIndex, now: Instant) -> Step {
        if log.firstSegment > finding.segment { return .finish }
        let step: Step =
            if log.tail.sequence == finding.segment {
                .leaveSegment(finding.segment)
            } else {
                applied.next < log.tail.firstIndex ? .addEntry : .saveSnapshot
            }
        if let last, last.step == step, now < last.repeatAt { return .wait }
        last = (step, now.advanced(byMilliseconds: Self.retryMilliseconds))
        return step
    }
}
