//  Replays the WAL after a start, a few pieces at a time (Memory.md, "A start").

import DequeModule
import EtcdWAL
import Raft

/// Gives the Raft core the data of the entries that the start has left in the WAL. It reads one
/// piece while the apply role works on the previous one.
struct WALReplay {
    private var pieces: Deque<WALPiece>
    private var isReading = false
    /// The last entries of the two latest pieces that were read.
    private var ends: (previous: LogIndex, latest: LogIndex) = (0, 0)

    init(_ pieces: [WALPiece]) { self.pieces = Deque(pieces) }

    /// Returns the piece to read now, if any. Pass the result to `finish`.
    mutating func next(of node: borrowing RawNode) -> WALPiece? {
        guard node.hasOmittedEntries, !isReading, node.appliedIndex >= ends.previous,
            let piece = pieces.popFirst()
        else { return nil }
        isReading = true
        ends = (ends.latest, piece.last)
        return piece
    }

    mutating func finish(
        _ result: Result<[Entry], WALError>, of node: inout RawNode,
        _ outputs: inout [ConsensusOutput]
    ) {
        switch result {
        case .success(let entries):
            isReading = false
            node.complete(entries)
        case .failure(let error):
            // After a snapshot from the leader, the segment may have been deleted.
            if node.hasOmittedEntries { outputs.append(.replayFailed(error)) }
        }
    }
}
