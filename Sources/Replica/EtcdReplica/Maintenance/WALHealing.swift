//  Makes a damaged part of the log unnecessary while the member runs (Repair.md, "The log").

import EtcdWAL
import Raft
package import RuntimeCore

/// Decides the steps after which no start reads a damaged segment: a new segment, and a snapshot of
/// an entry in it. Both are ordinary operations of the log, so a crash may interrupt them anywhere.
///
/// The state in memory is right, so the member serves and votes meanwhile.
package struct WALHealing {
    package struct Finding: Sendable {
        /// The sequence number of the damaged segment.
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

    /// A step is repeated after this time, because a proposal may be lost and a disk may be full.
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
