//  When a leader transfers the leadership: to a faster disk, to a higher priority, and before its
//  own removal.

import EtcdProto
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdReplica

/// Member 1 as the leader of members 2 and 3, with disks whose writes take a number of ticks.
private final class Trio {
    let bench: ConsensusBench
    /// The ticks that an fsync takes on each member; 0 if absent.
    var syncTicks: [MemberID: Int] = [:]
    /// The candidacy that each follower reports. A follower without one runs etcd.
    var standings: [MemberID: LeaderCandidacy] = [:]
    var silent: Set<MemberID> = []
    /// The ticks between two writes; `nil` for no writes.
    var writeInterval: Int? = 3
    private var ticks = 0
    private var completions: [(tick: Int, input: ConsensusInput)] = []

    init(priority: Int8 = 0, isProactive: Bool = true) {
        bench = ConsensusBench(priority: priority, isProactive: isProactive)
        lead()
    }

    func lead() {
        completions = []
        bench.isWriting = true
        bench.lead()
        bench.receive(Message(.appendResponse, from: 3, index: bench.lastIndex))
        bench.isWriting = false
    }

    /// Returns the first member that is told to campaign, and after how many seconds.
    func transfer(within seconds: Int) -> (to: MemberID, seconds: Int)? {
        for tick in 0..<10 * seconds {
            let order = step().sent.first { $0.kind == .timeoutNow }
            if let order { return (order.to, tick / 10) }
        }
        return nil
    }

    @discardableResult
    func step() -> [ConsensusOutput] {
        ticks += 1
        let peers = ([2, 3] as [MemberID]).filter { !silent.contains($0) }
        var outputs = bench.tick()
        if let writeInterval, ticks % writeInterval == 0 {
            outputs += bench.settle([.propose(ConsensusBench.proposal())])
        }
        for request in outputs.requests {
            guard let last = request.entries.last else { continue }
            completions.append((ticks + syncTicks[1, default: 0], .persisted(request.number)))
            for peer in peers {
                let response = Message(
                    .appendResponse, to: 1, from: peer, term: bench.status.term, index: last.index)
                completions.append((ticks + syncTicks[peer, default: 0], .messages([response])))
            }
        }
        let now = ticks
        outputs += bench.settle(completions.filter { $0.tick <= now }.map { $0.input })
        completions.removeAll { $0.tick <= now }
        for peer in peers {
            let field = standings[peer]?.field ?? 0
            outputs += bench.receive(Message(.heartbeatResponse, from: peer, vote: field))
        }
        return outputs
    }
}

private func fit(_ priority: Int8) -> LeaderCandidacy {
    LeaderCandidacy(priority: priority)
}

@Suite("Choice of the leader", .oneAtATime)
struct LeaderChoiceTests {
    private let trio = Trio()
    private var bench: ConsensusBench { trio.bench }

    @Test(
        "a candidacy survives a round trip through its encoding",
        arguments: [-100, -1, 0, 100] as [Int8])
    func encoding(priority: Int8) {
        for health in [[], .slow, [.corrupted, .stopping]] as [MemberHealth] {
            let standing = LeaderCandidacy(
                priority: priority, health: health, callers: 4, backOffSeconds: 599)
            #expect(LeaderCandidacy(Message(.heartbeat, vote: standing.field)) == standing)
        }
        #expect(LeaderCandidacy(Message(.heartbeat)) == nil)
    }

    // MARK: slow disks

    @Test(
        "a slow leader transfers the leadership to the fast follower within 10 s",
        arguments: [3, 10, 25])
    func slowLeader(interval: Int) throws {
        trio.writeInterval = interval
        trio.syncTicks = [1: 2, 2: 2]
        let transfer = try #require(trio.transfer(within: 10))
        #expect(transfer.to == 3 && transfer.seconds >= 5)
        let heartbeat = try #require(bench.tick().sent.first { $0.kind == .heartbeat })
        #expect(LeaderCandidacy(heartbeat)?.isHealthy == false)
        #expect(bench.status.slowDiskMilliseconds == 200)
    }

    @Test("the disk is reported before the transfer, wherever in a period it became slow")
    func reportedBeforeTransfer() throws {
        for quickTicks in 0..<10 {
            let trio = Trio()
            for _ in 0..<quickTicks { trio.step() }
            trio.syncTicks = [1: 1]
            try #require(trio.transfer(within: 10) != nil)
            #expect(trio.bench.status.slowDiskMilliseconds == 100)
        }
    }

    @Test("a leader stays if no disk is much faster", arguments: [2, 4])
    func allSlow(ticks: Int) {
        trio.writeInterval = 5
        trio.syncTicks = [1: ticks, 2: 2, 3: 2]
        #expect(trio.transfer(within: 30) == nil)
        #expect(bench.status.slowDiskMilliseconds == UInt64(100 * ticks))
        trio.syncTicks = [:]
        #expect(trio.transfer(within: 4) == nil)
        #expect(bench.status.slowDiskMilliseconds == 0)
    }

    @Test("a member with a slow disk is healthy again only when its writes stay fast")
    func recovery() throws {
        trio.syncTicks = [1: 2]
        try #require(trio.transfer(within: 10) != nil)
        trio.syncTicks = [:]
        for isHealthy in [false, true] {
            #expect(trio.transfer(within: isHealthy ? 6 : 4) == nil)
            let heartbeat = try #require(bench.tick().sent.first { $0.kind == .heartbeat })
            #expect(LeaderCandidacy(heartbeat)?.isHealthy == isHealthy)
        }
    }

    @Test("if a disk recovers soon after a transfer, all leaders wait longer before the next")
    func backOff() throws {
        trio.syncTicks = [1: 2]
        try #require(trio.transfer(within: 10) != nil)
        trio.syncTicks = [:]
        #expect(trio.transfer(within: 10) == nil)
        let heartbeat = try #require(bench.tick().sent.first { $0.kind == .heartbeat })
        let other = Trio()
        other.standings[2] = LeaderCandidacy(heartbeat)
        other.step()
        other.standings = [:]
        other.syncTicks = [1: 2]
        #expect(try #require(other.transfer(within: 35)).seconds >= 30)
    }

    @Test("short latency spikes cause no transfer")
    func hiccups() {
        for _ in 0..<5 {
            trio.syncTicks = [1: 2]
            #expect(trio.transfer(within: 3) == nil)
            trio.syncTicks = [:]
            #expect(trio.transfer(within: 3) == nil)
        }
    }

    @Test("a leader whose disk hangs stays if no election could succeed without it")
    func neededVote() {
        trio.silent = [3]
        trio.syncTicks = [1: 1_000]
        #expect(trio.transfer(within: 20) == nil)
        #expect(!bench.status.hasApplyStalled)
    }

    @Test("a leader whose apply role hangs hands over soon if a follower reports that it keeps up")
    func hangingApply() {
        trio.standings = [2: fit(0), 3: fit(1)]
        bench.isApplying = false
        #expect(trio.transfer(within: 3)?.to == 3)
    }

    @Test("neither an expensive entry nor the slow writes after it count as a stall")
    func expensiveEntry() {
        trio.standings = [2: fit(0), 3: fit(0)]
        bench.isApplying = false
        bench.isWorking = true
        #expect(trio.transfer(within: 10) == nil)
        bench.isApplying = true
        bench.isWorking = false
        trio.syncTicks = [1: 20]
        #expect(trio.transfer(within: 15) == nil)
        #expect(trio.transfer(within: 10) != nil)
    }

    @Test("a WAL that hangs counts as a stall, even while the apply role does other work")
    func workBesideHangingWAL() {
        bench.isWorking = true
        trio.syncTicks = [1: 1_000]
        #expect(trio.transfer(within: 3) != nil)
    }

    @Test("a leader whose apply role hangs stays if those of the followers hang, too")
    func allHang() {
        let stalled = LeaderCandidacy(priority: 0, health: .stalled)
        trio.standings = [2: stalled, 3: stalled]
        bench.isApplying = false
        #expect(trio.transfer(within: 20) == nil)
    }

    @Test("a corrupted member reports that it should not lead")
    func corruptedMember() throws {
        bench.status.report(StorageCorruption(.log, "a flipped bit"))
        bench.tick()
        let heartbeat = try #require(bench.tick().sent.first { $0.kind == .heartbeat })
        #expect(LeaderCandidacy(heartbeat)?.health == .corrupted)
    }

    @Test("without proactive changes, a leader hands over only where etcd's would be deposed")
    func likeEtcd() {
        let trio = Trio(isProactive: false)
        trio.standings = [2: fit(9), 3: fit(0)]
        trio.syncTicks = [1: 2]
        #expect(trio.transfer(within: 15) == nil)
        trio.bench.isApplying = false
        #expect(trio.transfer(within: 15) == nil)
        trio.syncTicks = [1: 1_000]
        #expect(trio.transfer(within: 3) != nil)
    }

    // MARK: reachability

    @Test(
        "a preferred or faster member leads only when it is connected in both directions",
        arguments: [true, false], [true, false])
    func oneWay(isOutbound: Bool, isSlow: Bool) {
        trio.standings = [3: fit(isSlow ? 0 : 9)]
        if isSlow { trio.syncTicks = [1: 2, 2: 2] }
        bench.link(3, outbound: isOutbound, inbound: !isOutbound)
        #expect(trio.transfer(within: 20) == nil)
        bench.link(3)
        #expect(trio.transfer(within: 12)?.to == 3)
    }

    @Test("a preferred member does not lead while fewer members reach it")
    func fewerCallers() {
        bench.link(2)
        bench.link(3)
        trio.standings = [3: LeaderCandidacy(priority: 9, callers: 1)]
        #expect(trio.transfer(within: 20) == nil)
        trio.standings[3]?.callers = 2
        #expect(trio.transfer(within: 12)?.to == 3)
    }

    // MARK: a stop

    @Test(
        "a stopping leader tries the healthy follower, then the other one unless it stops too",
        arguments: [.corrupted, .stalled, .stopping] as [MemberHealth])
    func stop(fault: MemberHealth) {
        trio.standings = [2: LeaderCandidacy(priority: 9, health: fault), 3: fit(0)]
        trio.writeInterval = nil
        trio.step()
        let orders = bench.settle([.stopping]).sent.filter { $0.kind == .timeoutNow }
        #expect(orders.map(\.to) == [3])
        #expect(trio.transfer(within: 2)?.to == (fault == .stopping ? 3 : 2))
    }

    @Test("a leader that stops prefers a slow member to one that nobody can dial")
    func stopBesideClosedPort() {
        trio.standings = [2: fit(9), 3: LeaderCandidacy(priority: 0, health: .slow)]
        trio.writeInterval = nil
        bench.link(2, outbound: false)
        trio.step()
        #expect(bench.settle([.stopping]).sent.first { $0.kind == .timeoutNow }?.to == 3)
    }

    // MARK: followers that hang

    @Test(
        "a hanging follower reports a stall only if its leader is healthy",
        arguments: [true, false])
    func leftBehind(isHealthy: Bool) {
        let bench = ConsensusBench()
        bench.isWriting = false
        let entries = [Entry(term: 2, index: 2)]
        bench.receive(
            Message(.append, from: 2, term: 2, logTerm: 1, index: 1, entries: entries, commit: 2))
        let field = LeaderCandidacy(priority: 0, health: isHealthy ? [] : .stalled).field
        for tick in 1...80 {
            bench.receive(Message(.heartbeat, from: 2, vote: field))
            bench.tick()
            if tick == 60 { #expect(!bench.status.hasApplyStalled) }
        }
        #expect(bench.status.hasApplyStalled == isHealthy)
        #expect(bench.status.slowDiskMilliseconds == 8_000)
    }

    // MARK: priorities

    @Test("the highest priority leads after a stable period, which doubles with each attempt")
    func priority() throws {
        trio.writeInterval = nil
        trio.standings = [2: fit(1), 3: fit(2)]
        let first = try #require(trio.transfer(within: 12))
        #expect(first.to == 3 && first.seconds >= 10)
        bench.receive(Message(.heartbeat, from: 3, term: bench.status.term.next))
        trio.standings[2] = fit(0)
        trio.lead()
        let second = try #require(trio.transfer(within: 22))
        #expect(second.to == 3 && second.seconds >= 20)
    }

    @Test("an etcd member has the default priority", arguments: [-1, 0] as [Int8])
    func besideEtcd(own: Int8) {
        #expect((Trio(priority: own).transfer(within: 12) != nil) == (own < 0))
    }

    @Test("a preferred member does not lead while it is slow, unhealthy or keeps failing")
    func unsuitable() {
        trio.standings = [3: fit(9)]
        trio.syncTicks = [3: 2]
        #expect(trio.transfer(within: 15) == nil)
        trio.syncTicks = [:]
        trio.standings = [3: LeaderCandidacy(priority: 9, health: .corrupted)]
        #expect(trio.transfer(within: 15) == nil)
        trio.standings = [3: fit(9)]
        for _ in 0..<3 {
            #expect(trio.transfer(within: 8) == nil)
            trio.silent = [3]
            #expect(trio.transfer(within: 1) == nil)
            trio.silent = []
        }
        #expect(trio.transfer(within: 13)?.to == 3)
    }

    @Test("a slow leader hands over even to the lowest priority")
    func lowestPriority() {
        trio.standings = [2: fit(-100), 3: fit(-99)]
        trio.syncTicks = [1: 2]
        #expect(trio.transfer(within: 10)?.to == 3)
    }

    @Test(
        "a preferred follower requests a transfer only from a leader that runs etcd",
        arguments: [true, false])
    func request(isEtcd: Bool) {
        let bench = ConsensusBench(priority: 1)
        bench.status.publish(applied: 1)
        var requests = 0
        for _ in 0..<300 {
            bench.receive(Message(.heartbeat, from: 2, term: 2, vote: isEtcd ? 0 : fit(0).field))
            requests += bench.tick().sent.count { $0.kind == .transferLeader }
        }
        #expect(requests == (isEtcd ? 1 : 0))
    }

    @Test("a preferred follower requests no transfer from etcd until it has caught up")
    func requestWhileBehind() {
        let bench = ConsensusBench(priority: 1)
        bench.status.publish(applied: 1)
        for commit in [9, 1] as [LogIndex] {
            var requests = 0
            for _ in 0..<300 {
                bench.receive(Message(.heartbeat, from: 2, term: 2))
                bench.receive(Message(.append, from: 2, logTerm: 1, index: 1, commit: commit))
                requests += bench.tick().sent.count { $0.kind == .transferLeader }
            }
            #expect(requests == (commit == 1 ? 1 : 0))
        }
    }

    @Test("a stopping member gives up the leadership of this term and of all later ones")
    func partingTerm() {
        #expect(bench.status.partingTerm == 0)
        bench.settle([.stopping])
        #expect(bench.status.partingTerm > bench.status.term.next)
    }

    // MARK: membership

    private static let removal = ConfChange(id: 7, kind: .removeNode, node: 1)

    @Test("a leader hands over, and then forwards its own removal", arguments: [true, false])
    func removalOfLeader(isForwarded: Bool) {
        bench.isWriting = true
        let entry = Entry(term: 0, index: 0, kind: .confChange, data: Bytes(Self.removal.encoded))
        let input: ConsensusInput =
            isForwarded
            ? .messages([Message(.propose, to: 1, from: 3, entries: [entry])])
            : .propose(ConsensusBench.proposal(.confChange(Self.removal)))
        let started = bench.settle([input])
        #expect(started.written.isEmpty && started.sent.map(\.kind) == [.timeoutNow])
        let (last, term) = (bench.lastIndex, bench.status.term)
        #expect(bench.status.partingTerm == term)
        let elected = bench.receive(
            Message(
                .append, from: 2, term: term.next, logTerm: term, index: last,
                entries: [Entry(term: term.next, index: last.next)], commit: last))
        #expect(elected.sent.map(\.kind) == [.appendResponse])
        let committed = bench.receive(Message(.heartbeat, from: 2, commit: last.next))
        #expect(committed.sent.filter { $0.kind == .propose }.flatMap(\.entries) == [entry])
    }

    @Test("a leader is removed even if its transfer fails")
    func removalWithoutTransfer() {
        bench.isWriting = true
        bench.settle([.propose(ConsensusBench.proposal(.confChange(Self.removal)))])
        var written: [Entry] = []
        for _ in 0..<21 {
            bench.receive(Message(.heartbeatResponse, from: 2))
            written += bench.tick().written
        }
        #expect(written.map(\.kind) == [.confChange])
    }

    @Test(
        "a membership change waits for an uncommitted removal, unless it is a removal too",
        arguments: [true, false])
    func changeAfterRemoval(isRemoval: Bool) {
        bench.isWriting = true
        let changes = [
            ConfChange(id: 1, kind: .removeNode, node: 3),
            ConfChange(id: 2, kind: isRemoval ? .removeNode : .updateNode, node: 2),
        ]
        var outputs = bench.settle(
            changes.map { ConsensusInput.propose(ConsensusBench.proposal(.confChange($0))) })
        outputs += bench.receive(Message(.appendResponse, from: 2, index: bench.lastIndex))
        let written = outputs.written.count { $0.kind == .confChange }
        #expect(written == (isRemoval ? 1 : 2))
    }

    @Test("a change waits until the leader has applied the previous one, which is committed")
    func changeAfterChange() {
        bench.isWriting = true
        bench.isApplying = false
        let first = ConfChange(id: 1, kind: .removeNode, node: 3)
        bench.write(.confChange(first))
        let index = bench.lastIndex
        let second = ConfChange(id: 2, kind: .addLearnerNode, node: 4)
        bench.settle([.propose(ConsensusBench.proposal(.confChange(second)))])
        let outputs = bench.settle([
            .confChangeApplied(ConfChangeV2(first), index: index), .applied(index),
        ])
        #expect(outputs.written.map(\.kind) == [.confChange])
    }
}
