//  Lets small writes pass large ones, whose time on the disk would otherwise delay every client.

import DequeModule
import Raft
import RuntimeCore

/// Large proposals that wait for their turn to enter the leader's log.
///
/// The caller begins a turn when everything before it is on disk. Small proposals never wait here:
/// one that arrives during a turn is in the next write, and waits for that turn at most.
///
/// While other clients write, a pause follows each turn, so that few of their writes meet one. It
/// delays only the proposals that arrive after the turn, so that it cannot cause a long queue.
struct LargeProposals {
    private var waiting: Deque<(proposal: Proposal, due: Instant)> = []
    private var waitingBytes = 0
    /// Whether small proposals have arrived in this run of the role, and when they last did.
    private var hasOthers = false
    private var othersAt: Instant?
    /// Whether the last turn was left to small proposals.
    private var hasYielded = false
    private var pauseEnd = Instant(nanoseconds: 0)
    /// When to call `nextTurn` again; `nil` unless a proposal waits for the end of a pause.
    private(set) var wakeAt: Instant?

    private static let nanosecondsAlone: UInt64 = 1_000_000_000

    /// Returns false if the proposal is small.
    static func contains(_ proposal: Proposal) -> Bool {
        size(of: proposal) >= Limits.largeProposalBytes
    }

    private static func size(of proposal: Proposal) -> Int {
        switch proposal.payload {
        case .normal(let data): data.count
        case .forwarded(let message): message.entries.reduce(0) { $0 + $1.data.count }
        case .confChange: 0
        }
    }

    /// Returns false if too many are waiting.
    mutating func add(_ proposal: Proposal) -> Bool {
        guard waitingBytes < Limits.largeProposalsWaitingMax else { return false }
        waitingBytes += Self.size(of: proposal)
        waiting.append((proposal, pauseEnd))
        return true
    }

    var isEmpty: Bool { waiting.isEmpty }

    /// Small proposals have arrived.
    mutating func othersArrived(_ now: Instant) { (hasOthers, othersAt) = (true, now) }

    mutating func endRun(_ now: Instant) {
        hasOthers = false
        // If no turn has begun, the log is writing, and the role runs again after that.
        if let wakeAt, wakeAt <= now { self.wakeAt = nil }
    }

    /// Returns the proposals of the next turn. None if small ones have just arrived, whose clients
    /// should not wait for it; the turn after that is not left to others.
    mutating func nextTurn(_ now: Instant) -> [Proposal] {
        guard let due = waiting.first?.due else { return [] }
        if now < due {
            wakeAt = due
            return []
        }
        if hasOthers, !hasYielded {
            hasYielded = true
            return []
        }
        hasYielded = false
        let isAlone = othersAt.map { now.nanoseconds(since: $0) > Self.nanosecondsAlone } ?? true
        let bytesMax = isAlone ? Limits.walGroupBytesMax : Limits.largeProposalsTurnBytes
        var bytes = 0
        var turn: [Proposal] = []
        while bytes < bytesMax, let next = removeFirst() {
            // Its client has received an error by now.
            if next.expires <= now { continue }
            bytes += Self.size(of: next)
            turn.append(next)
        }
        let pause = min(bytes, bytesMax) * 1_000_000_000 / Limits.largeProposalBytesPerSecond
        pauseEnd = isAlone ? now : now.advanced(byNanoseconds: UInt64(pause))
        return turn
    }

    mutating func removeFirst() -> Proposal? {
        guard let first = waiting.popFirst()?.proposal else { return nil }
        waitingBytes -= Self.size(of: first)
        return first
    }
}
