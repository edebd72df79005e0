//  Delays membership changes until they can take effect without interrupting the cluster.

import EtcdProto
import Raft
import RuntimeCore

/// A queue of proposed membership changes that the Raft core has not received yet. Normal proposals
/// do not wait behind them.
///
/// The removal of the leader waits until leadership has been transferred. Otherwise the cluster
/// would have no leader for an election timeout, because members drop the messages of a removed
/// member.
struct MembershipProposals {
    enum Step {
        case propose(Proposal)
        case transferLeadership(to: MemberID)
    }

    private static let waitingMax = 1_024

    /// After this time a removal is proposed even though the transfer has not succeeded.
    private let transferMilliseconds: UInt64
    private var waiting: [Proposal] = []
    /// The leadership transfer that the first proposal waits for.
    private var transfer: (from: MemberID, deadline: Instant)?
    /// The index of the last removal that this member has proposed as the leader.
    private var removalIndex = LogIndex(0)

    init(electionMilliseconds: UInt64) { transferMilliseconds = 2 * electionMilliseconds }

    var isEmpty: Bool { waiting.isEmpty }

    /// Queues a proposal. Returns false if the queue is full.
    mutating func add(_ proposal: Proposal) -> Bool {
        guard waiting.count < Self.waitingMax else { return false }
        waiting.append(proposal)
        return true
    }

    /// Removes and returns the proposals at the front whose time is over.
    mutating func removeExpired(_ now: Instant) -> [Proposal] {
        let expired = Array(waiting.prefix { $0.expires <= now })
        waiting.removeFirst(expired.count)
        if !expired.isEmpty { transfer = nil }
        return expired
    }

    /// Returns what to do next; `nil` to wait. Call it only while the core takes proposals.
    ///
    /// - Parameters:
    ///   - hasAppliedInTerm: whether this member has applied the first entry of the leader. Before
    ///     that, a new leader would drop the change, or not send its result to this member.
    ///   - successor: the member that should lead if the leader is to be removed, if any.
    mutating func next(
        _ now: Instant, raft: RaftStatus, hasAppliedInTerm: Bool, successor: MemberID?
    ) -> Step? {
        guard let first = waiting.first else { return nil }
        // The core would drop a change that follows an uncommitted removal, so such a change waits.
        // But a second removal is passed on and dropped, as in etcd: each removal was validated
        // without the other, and together they could leave no quorum.
        let isRemoving = raft.commit < removalIndex && removalIndex <= raft.lastIndex
        if isRemoving, first.removedMember == nil { return nil }
        if let transfer {
            let isDone = raft.leader != transfer.from && hasAppliedInTerm
            guard isDone || now >= transfer.deadline else { return nil }
        } else if first.removedMember == raft.leader, let successor {
            transfer = (raft.leader, now.advanced(byMilliseconds: transferMilliseconds))
            return .transferLeadership(to: successor)
        }
        transfer = nil
        if first.removedMember != nil, raft.raftState == .leader {
            removalIndex = raft.lastIndex.next
        }
        return .propose(waiting.removeFirst())
    }
}

extension Message {
    /// Whether this is a forwarded membership change, which is the only entry of its message.
    var proposesConfChange: Bool { kind == .propose && entries.first?.kind == .confChange }
}

extension Proposal {
    var changesMembership: Bool {
        switch payload {
        case .normal: false
        case .confChange: true
        case .forwarded(let message): message.proposesConfChange
        }
    }

    fileprivate var removedMember: MemberID? {
        var change: ConfChange?
        if case .confChange(let own) = payload { change = own }
        if case .forwarded(let message) = payload, let entry = message.entries.first {
            change = try? ConfChange(decoding: entry.data)
        }
        return change?.kind == .removeNode ? change?.node : nil
    }
}
