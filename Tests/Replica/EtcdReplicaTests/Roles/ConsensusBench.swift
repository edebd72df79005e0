//  The consensus role of member 1. Tests provide the messages of its peers; the WAL and the state
//  machine complete all requests at once.

import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import Synchronization
import TestSupport

@testable import EtcdReplica

final class ConsensusBench {
    /// What the role can see of its member.
    final class Surroundings: Sendable {
        /// Unknown for absent members.
        let links = Locked<[MemberID: PeerLink]>([:])
        let applyNanoseconds = Atomic<UInt64>(0)
    }

    let status = ReplicaStatus()
    let surroundings = Surroundings()
    let databases = SnapshotDatabases()
    let log = RecordedLog()
    /// Whether the apply role uses the processor.
    var isWorking = false
    /// If false, committed entries are not applied.
    var isApplying = true
    /// If false, writes of the WAL do not complete.
    var isWriting = true
    /// The index of the last entry in the Raft log.
    private(set) var lastIndex: LogIndex = 1
    private var role: ConsensusRole
    private(set) var now = ManualClock.start

    /// A follower with a Raft log that starts after a snapshot at index 1. Each tick drops
    /// the applied entries from memory.
    init(
        voters: [MemberID] = [1, 2, 3], learners: [MemberID] = [], priority: Int8 = 0,
        isProactive: Bool = true, catchUpEntries: UInt64? = 0, memoryBytes: Int = .max
    ) {
        var sensors = ConsensusRole.Sensors()
        sensors.link = { [surroundings] id in surroundings.links.withLock { $0[id] } }
        sensors.applyNanoseconds = { [surroundings] in
            surroundings.applyNanoseconds.load(ordering: .sequentiallyConsistent)
        }
        sensors.snapshotTransfer = { [databases] in databases.transfer(to: $0) }
        let confState = ConfState(voters: voters, learners: learners)
        let node = RawNode(
            configuration: RaftConfiguration(id: 1, preVote: false),
            random: RandomSource(seed: 1),
            hardState: HardState(term: 1, vote: .none, commit: 1),
            snapshot: SnapshotMetadata(confState: confState, index: 1, term: 1), entries: [],
            applied: 1)
        role = ConsensusRole(
            settings: ConsensusRole.Settings(
                localID: 1, tickMilliseconds: 100, electionTicks: 10, advancesFirstElection: false,
                preVote: false, firstReadContext: 0, catchUpEntries: catchUpEntries,
                leaderPriority: priority, changesLeaderProactively: isProactive,
                memory: MemoryShares(memoryBytes: memoryBytes)), sensors: sensors,
            node: node, confState: confState, status: status, metrics: ReplicaMetrics(),
            logger: log.logger, now: now.monotonic)
    }

    /// Sets which of member 1 and a peer has dialled the other.
    func link(_ id: MemberID, outbound: Bool = true, inbound: Bool = true) {
        surroundings.links.withLock { $0[id] = PeerLink(outbound: outbound, inbound: inbound) }
    }

    // MARK: running

    /// Runs the role once, without completing its requests.
    @discardableResult
    func run(_ inputs: [ConsensusInput]) -> [ConsensusOutput] {
        var outputs: [ConsensusOutput] = []
        role.run(inputs, now: now, outputs: &outputs)
        for case .append(let request) in outputs {
            if let last = request.entries.last { lastIndex = last.index }
        }
        return outputs
    }

    /// Runs the role until the WAL and the state machine are idle.
    @discardableResult
    func settle(_ inputs: [ConsensusInput]) -> [ConsensusOutput] {
        var all: [ConsensusOutput] = []
        var next = inputs
        repeat {
            let outputs = run(next)
            all += outputs
            next = outputs.flatMap { responses(to: $0) }
        } while !next.isEmpty
        return all
    }

    private func responses(to output: ConsensusOutput) -> [ConsensusInput] {
        switch output {
        case .append(let request):
            return request.number > 0 && isWriting ? [.persisted(request.number)] : []
        case .apply(let entries):
            guard isApplying, let last = entries.last else { return [] }
            status.publish(applied: last.index)
            guard last.kind == .confChange, let change = try? ConfChange(decoding: last.data)
            else { return [.applied(last.index)] }
            return [
                .confChangeApplied(ConfChangeV2(change), index: last.index),
                .applied(last.index),
            ]
        default:
            return []
        }
    }

    @discardableResult
    func tick(afterMilliseconds delay: UInt64 = 100) -> [ConsensusOutput] {
        now = now.advanced(byMilliseconds: delay)
        if isWorking {
            surroundings.applyNanoseconds.add(50_000_000, ordering: .sequentiallyConsistent)
        }
        return settle([])
    }

    /// - Parameter message: has the current term by default.
    @discardableResult
    func receive(_ message: Message) -> [ConsensusOutput] {
        var message = message
        message.to = 1
        if message.term == 0 { message.term = status.term }
        return settle([.messages([message])])
    }

    // MARK: leading

    /// Starts an election at once.
    @discardableResult
    func campaign() -> [ConsensusOutput] {
        // Updates the published term, which the message needs.
        settle([])
        return receive(Message(.timeoutNow, from: 2))
    }

    /// Wins an election with the vote of member 2, which then has the complete Raft log.
    func lead() {
        campaign()
        win()
    }

    /// Member 2 votes for the candidate.
    func win() {
        receive(Message(.voteResponse, from: 2))
        receive(Message(.appendResponse, from: 2, index: lastIndex))
    }

    /// Commits and applies an entry, with the acknowledgement of member 2.
    func write(_ payload: Proposal.Payload = .normal(Bytes("x"))) {
        settle([.propose(ConsensusBench.proposal(payload))])
        receive(Message(.appendResponse, from: 2, index: lastIndex))
    }

    static let never = Instant(nanoseconds: .max)

    static func proposal(_ payload: Proposal.Payload = .normal(Bytes("x"))) -> Proposal {
        Proposal(id: 1, payload: payload, expires: never)
    }

    /// A snapshot of the state machine.
    var snapshot: Snapshot {
        Snapshot(metadata: SnapshotMetadata(index: lastIndex, term: status.term))
    }
}

extension [ConsensusOutput] {
    var sent: [Message] {
        flatMap { output -> [Message] in
            if case .send(let messages) = output { messages } else { [] }
        }
    }

    /// Requests to the WAL.
    var requests: [WALRequest] {
        compactMap { if case .append(let request) = $0 { request } else { nil } }
    }

    var numbers: [UInt64] { requests.map(\.number) }
    var written: [Entry] { requests.flatMap(\.entries) }

    var confirmedReads: [UInt64] {
        flatMap { output -> [UInt64] in
            if case .readConfirmed(_, let ids) = output { ids } else { [] }
        }
    }

    var applied: [Entry] {
        flatMap { output -> [Entry] in
            if case .apply(let entries) = output { entries } else { [] }
        }
    }

    var restored: [Snapshot] {
        compactMap { if case .restore(let snapshot) = $0 { snapshot } else { nil } }
    }

    var confStates: [ConfState] {
        compactMap { if case .confState(let state) = $0 { state } else { nil } }
    }

    var reads: [EntryRead] {
        compactMap { if case .readEntries(let read) = $0 { read } else { nil } }
    }

    var snapshotsWanted: [MemberID] {
        compactMap { if case .snapshotWanted(let peer) = $0 { peer } else { nil } }
    }
}
