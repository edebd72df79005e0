//  Decides which proposals enter the Raft core now, which wait, and which are rejected.

import DequeModule
import EtcdProto
import EtcdStateMachine
import Raft
import RuntimeCore

/// The proposals on their way to the Raft core, for the consensus role.
///
/// A proposal that this member drops fails at once, on the member that has proposed it. So its
/// client knows that the request has had no effect, and never will.
///
/// The parameter `isOpen` of the methods says whether the core may take proposals now.
struct ProposalAdmission {
    /// The most bytes of the held proposals and the uncommitted entries together.
    var bytesMax = Int.max
    var forwarded = ForwardedProposals()

    private let localID: MemberID
    private let takesNotices: @Sendable (MemberID) -> Bool
    /// Proposals that wait until the core is open, oldest first; at most `Limits.proposalQueueMax`.
    private var held: Deque<Proposal> = []
    private var heldBytes = 0
    private var changes: MembershipProposals
    /// Consecutive normal proposals of this run, which the core receives in one call.
    private var batch: (data: [Bytes], ids: [UInt64]) = ([], [])

    init(settings: ConsensusRole.Settings, sensors: ConsensusRole.Sensors) {
        localID = settings.localID
        takesNotices = sensors.takesNotices
        changes = MembershipProposals(electionMilliseconds: settings.electionMilliseconds)
    }

    var isEmpty: Bool { held.isEmpty && changes.isEmpty }
    var hasChanges: Bool { !changes.isEmpty }

    // MARK: arrival

    /// Adds a normal proposal of this member to the batch, or holds it.
    mutating func take(
        _ proposal: Proposal, _ data: Bytes, isOpen: Bool, _ node: borrowing RawNode,
        _ now: Instant, _ outputs: inout [ConsensusOutput]
    ) {
        let isLeader = node.isLeader
        let term = node.term
        guard held.isEmpty, isOpen, isLeader || now < proposal.expires,
            proposal.forwarding == .allowed
                || (isLeader && proposal.forwarding == .leaderOnly(term))
        else { return hold(proposal, node, &outputs) }
        batch.data.append(data)
        batch.ids.append(proposal.id)
    }

    mutating func proposeBatch(_ node: inout RawNode, _ outputs: inout [ConsensusOutput]) {
        if batch.ids.isEmpty { return }
        node.limitUncommitted(toBytes: bytesMax - heldBytes)
        do throws(ProposalError) {
            try node.propose(batch.data)
            if !node.isLeader { forwarded.add(batch.ids, term: node.term) }
        } catch {
            outputs.append(.failed(batch.ids, ServerError(error)))
        }
        batch.data.removeAll(keepingCapacity: true)
        batch.ids.removeAll(keepingCapacity: true)
    }

    /// Passes a proposal that a follower has forwarded to the core, or holds it.
    mutating func take(
        forwarded message: Message, isOpen: Bool, _ node: inout RawNode, _ now: Instant,
        _ outputs: inout [ConsensusOutput]
    ) {
        if isOpen, !message.proposesConfChange { return step(message, &node, &outputs) }
        let expires = now.advanced(byMilliseconds: Limits.requestTimeoutMilliseconds)
        hold(Proposal(id: 0, payload: .forwarded(message), expires: expires), node, &outputs)
    }

    /// Queues a proposal until the core can take it, or rejects it. Without a leader, a request
    /// waits until there is one or until its timeout, as clients of etcd expect.
    mutating func hold(
        _ proposal: Proposal, _ node: borrowing RawNode, _ outputs: inout [ConsensusOutput]
    ) {
        let waiting = heldBytes + node.uncommittedBytes
        // As in the core, a proposal of any size is accepted if nothing else waits.
        let fits = waiting == 0 || waiting + proposal.size <= bytesMax
        if proposal.forwarding != .allowed {
            outputs.append(.failed([proposal.id], .notLeader))
        } else if proposal.changesMembership {
            if !changes.add(proposal) { refuse(proposal, &outputs) }
        } else if fits, held.count < Limits.proposalQueueMax, heldBytes < Limits.backlogBytesMax {
            held.append(proposal)
            heldBytes += proposal.size
        } else {
            refuse(proposal, &outputs)
        }
    }

    // MARK: release

    /// Drops the proposals that have waited too long. This member's own clients have timed out by
    /// then, but those of a follower still wait.
    mutating func dropExpired(_ now: Instant, _ outputs: inout [ConsensusOutput]) {
        var expired = changes.removeExpired(now)
        while let first = held.first, first.expires <= now {
            heldBytes -= first.size
            expired.append(held.removeFirst())
        }
        for proposal in expired {
            if case .forwarded(let message) = proposal.payload { refuse(message, &outputs) }
        }
    }

    /// Passes the held proposals to the core, which must be open. Returns true if there were any.
    mutating func releaseHeld(_ node: inout RawNode, _ outputs: inout [ConsensusOutput]) -> Bool {
        if held.isEmpty { return false }
        while let proposal = held.popFirst() {
            heldBytes -= proposal.size
            pass(proposal, &node, &outputs)
        }
        return true
    }

    /// Takes the next step for the waiting membership changes. The core must be open. Returns false
    /// if there is no step.
    ///
    /// - Parameter successor: the member that should lead if the leader is to be removed, if any.
    mutating func releaseChange(
        _ node: inout RawNode, successor: MemberID?, _ status: ReplicaStatus, _ now: Instant,
        _ outputs: inout [ConsensusOutput]
    ) -> Bool {
        if node.admitsConfChangeSoon { return false }
        let step = changes.next(
            now, raft: node.status, hasAppliedInTerm: node.hasAppliedInTerm, successor: successor)
        switch step {
        case .propose(let proposal)?:
            let isDropped = node.dropsConfChange
            pass(proposal, &node, &outputs)
            if isDropped { refuse(proposal, &outputs) }
        case .transferLeadership(let successor)?:
            status.publish(partingTerm: node.term)
            node.transferLeadership(to: successor)
        case nil: return false
        }
        return true
    }

    private mutating func pass(
        _ proposal: Proposal, _ node: inout RawNode, _ outputs: inout [ConsensusOutput]
    ) {
        node.limitUncommitted(toBytes: bytesMax - heldBytes)
        do throws(ProposalError) {
            switch proposal.payload {
            case .normal(let data):
                try node.propose([data])
            case .confChange(let change):
                try node.proposeConfChange(kind: .confChange, data: Bytes(change.encoded))
            case .forwarded(let message):
                step(message, &node, &outputs)
            }
            if !node.isLeader { forwarded.add([proposal.id], term: node.term) }
        } catch {
            outputs.append(.failed([proposal.id], ServerError(error)))
        }
    }

    /// Passes a forwarded proposal to the core. A leader appends all of its entries or none, and an
    /// open follower forwards them to its own leader.
    private func step(_ message: Message, _ node: inout RawNode, _ outputs: inout [ConsensusOutput])
    {
        node.limitUncommitted(toBytes: bytesMax - heldBytes)
        let last = node.lastIndex
        node.step(message)
        if node.isLeader, node.lastIndex == last { refuse(message, &outputs) }
    }

    // MARK: refusal

    private func refuse(_ proposal: Proposal, _ outputs: inout [ConsensusOutput]) {
        if case .forwarded(let message) = proposal.payload { return refuse(message, &outputs) }
        outputs.append(.failed([proposal.id], .tooManyRequests))
    }

    /// Tells the proposer of a forwarded message that its entries are dropped. If the proposer runs
    /// etcd, its clients time out, as they do with a leader that runs etcd.
    func refuse(_ message: Message, _ outputs: inout [ConsensusOutput]) {
        let isOwn = message.from == localID
        guard isOwn || takesNotices(message.from) else { return }
        let ids = message.entries.compactMap(\.requestID)
        if ids.isEmpty { return }
        outputs.append(
            isOwn
                ? .failed(ids, .tooManyRequests)
                : .send([MemberNotice.refusal(ids).message(from: localID, to: message.from)]))
    }
}

extension ServerError {
    fileprivate init(_ error: ProposalError) {
        self = if case .uncommittedBytesExceeded = error { .tooManyRequests } else { .noLeader }
    }
}
