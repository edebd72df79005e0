//  The leader's decisions about a follower that needs entries from the WAL: entries or a snapshot,
//  how long the WAL keeps the entries, and what the leader reports.

import EtcdWAL
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdReplica

/// A leader with 20 applied entries, none of which is in memory. Member 3 has the first 5.
private final class LagBench {
    private static let data = Bytes([UInt8](repeating: 7, count: 984))

    let bench: ConsensusBench
    /// The health that member 3 reports; `nil` if it does not respond.
    var health: MemberHealth? = []
    /// The reads that have not been finished.
    var reads: [EntryRead] = []
    var snapshotsWanted = 0
    /// The last entry that member 3 has, and the last one that it has been sent.
    private var (match, sent) = (LogIndex(5), LogIndex(5))

    /// - Parameter returns: whether member 3 has been unreachable.
    init(catchUpEntries: UInt64? = nil, returns: Bool = true, memoryBytes: Int = 64) {
        bench = ConsensusBench(catchUpEntries: catchUpEntries, memoryBytes: memoryBytes)
        bench.lead()
        while bench.lastIndex < 20 {
            bench.write(.normal(Bytes([UInt8](repeating: 7, count: memoryBytes / 256))))
        }
        bench.tick()
        if returns { bench.settle([.peerUnreachable(3)]) }
        take(bench.receive(Message(.appendResponse, from: 3, index: 5)))
    }

    var needed: LogIndex? { bench.status.retention.neededIndexes.first }
    var lag: FollowerLag? { bench.status.followerLags.first }

    var limits: [[Int]] { reads.map { $0.limit.map { [$0.snapshots, $0.plusBytes] } ?? [] } }

    private func take(_ outputs: [ConsensusOutput]) {
        reads += outputs.reads
        snapshotsWanted += outputs.snapshotsWanted.count
        for append in outputs.sent where append.to == 3 {
            sent = max(sent, append.entries.last?.index ?? 0)
        }
    }

    @discardableResult
    func refuse(_ refusal: EntryRead.Refusal) -> [ConsensusOutput] {
        let outputs = bench.settle([.entriesRead(reads.removeFirst(), .failure(refusal))])
        take(outputs)
        return outputs
    }

    /// Finishes the open read with one entry of 1 000 bytes, if there is such a read.
    func read() {
        guard let read = reads.popLast() else { return }
        let entry = Entry(term: 2, index: read.request.after.next, data: Self.data)
        let stored = StoredEntries(previousTerm: 2, entries: [entry])
        take(bench.settle([.entriesRead(read, .success(stored))]))
    }

    /// Begins a snapshot, and returns its index.
    @discardableResult
    func beginSnapshot() -> LogIndex {
        bench.settle([.snapshotReady(bench.snapshot, peer: 3)])
        sent = bench.lastIndex
        return sent
    }

    func endSnapshot(succeeded: Bool = true) {
        bench.settle([.snapshotSent(3, succeeded: succeeded)])
        if succeeded { acknowledge() } else { sent = match }
    }

    private func acknowledge() {
        match = sent
        take(bench.receive(Message(.appendResponse, from: 3, index: match)))
    }

    /// Lets time pass. In each second, clients write `writes` entries of 1 000 bytes, and member 3
    /// receives `speed` of them.
    func run(seconds: Int, writes: Int = 0, speed: Int = 0) {
        for _ in 0..<seconds {
            for _ in 0..<writes { bench.write(.normal(Self.data)) }
            for _ in 0..<10 {
                bench.receive(Message(.heartbeatResponse, from: 2))
                take(bench.tick())
                guard let health else { continue }
                let report = LeaderCandidacy(priority: 0, health: health).field
                take(bench.receive(Message(.heartbeatResponse, from: 3, vote: report)))
            }
            for _ in 0..<speed {
                read()
                acknowledge()
            }
        }
    }
}

@Suite("Followers that are behind", .oneAtATime)
struct LaggingFollowersTests {
    // MARK: entries or a snapshot

    @Test("a follower that returns, or that loses much ground, may get a smaller snapshot")
    func margins() {
        let memoryBytes = 128 << 20
        let inflight = MemoryShares(memoryBytes: memoryBytes).inflightBytes
        for (returns, margin) in [(true, Limits.logCacheBytes), (false, inflight)] {
            let late = LagBench(catchUpEntries: nil, returns: returns, memoryBytes: memoryBytes)
            #expect(late.limits == [[1, margin]])
            late.read()
            #expect(late.limits == [[3, inflight]])
            late.refuse(.snapshotIsSmaller)
            #expect(late.snapshotsWanted == 1)
        }
    }

    @Test("a follower that has caught up holds nothing")
    func catchesUp() {
        let leader = LagBench()
        leader.run(seconds: 2, speed: 20)
        #expect(leader.snapshotsWanted == 0 && leader.lag == nil && leader.needed == nil)
        #expect(leader.bench.log.count(containing: "follower has caught up") == 1)
    }

    @Test("the operator's number of entries replaces the sizes", arguments: [14, 15] as [UInt64])
    func catchUpEntries(number: UInt64) {
        let leader = LagBench(catchUpEntries: number)
        #expect(leader.snapshotsWanted == (number < 15 ? 1 : 0))
        #expect(leader.limits == (number < 15 ? [] : [[]]))
        leader.read()
        #expect(leader.limits.joined().isEmpty)
    }

    @Test(
        "a slow snapshot and a slow restore are followed by entries",
        arguments: [nil, 3] as [UInt64?])
    func oneSnapshot(catchUpEntries: UInt64?) {
        let leader = LagBench(catchUpEntries: catchUpEntries)
        if catchUpEntries == nil { leader.refuse(.snapshotIsSmaller) }
        let snapshot = leader.beginSnapshot()
        leader.run(seconds: 70, writes: 1)
        #expect(leader.needed == snapshot && leader.lag?.step == .snapshot)
        leader.health = .restoring
        leader.endSnapshot()
        leader.run(seconds: 70, writes: 1)
        #expect(leader.needed == snapshot && leader.lag?.step == .restore)
        #expect(leader.lag?.entries == 140 && leader.reads.map(\.limit?.snapshots) == [3])
        leader.health = []
        leader.run(seconds: 100, writes: 1, speed: 2)
        #expect(leader.needed ?? 0 > snapshot + 190 && leader.lag?.problem == nil)
        #expect(
            leader.lag?.rates == FollowerLag.Rates(received: 2_000, written: 1_000, gains: true))
        leader.run(seconds: 45, writes: 1, speed: 2)
        #expect(leader.snapshotsWanted == 1 && leader.lag == nil && leader.needed == nil)
    }

    @Test("entries are not sent if the log was closed during their read")
    func closedMeanwhile() {
        let leader = LagBench()
        leader.bench.settle([.closeLog(6)])
        leader.read()
        #expect(leader.snapshotsWanted == 1)
    }

    @Test("a corrupted segment is left, so that the entries after the snapshot can be read")
    func corrupted() {
        let leader = LagBench()
        let outputs = leader.refuse(.wal(.corrupted(segment: 4, reason: "a flipped bit")))
        #expect(outputs.contains { if case .corruptedSegment(4) = $0 { true } else { false } })
        let logged = leader.bench.log.fields(of: "follower needs a snapshot")
        #expect(leader.snapshotsWanted == 1 && logged.map { $0["reason"] } == ["a flipped bit"])
    }

    // MARK: what the WAL keeps

    @Test("a follower that keeps losing ground is reported, holds nothing, and can recover")
    func losing() {
        let leader = LagBench()
        leader.run(seconds: 31, writes: 3, speed: 2)
        #expect(leader.lag?.problem == .slow && leader.needed != nil)
        #expect(
            leader.lag?.rates == FollowerLag.Rates(received: 2_000, written: 3_000, gains: false))
        #expect(leader.bench.log.count(containing: "follower cannot catch up") == 1)
        leader.run(seconds: 30, writes: 3, speed: 2)
        #expect(leader.needed == nil)
        leader.run(seconds: 15, writes: 1, speed: 2)
        #expect(leader.lag?.problem == nil && leader.needed != nil)
    }

    @Test("one burst of writes does not cost a follower its entries")
    func burst() {
        let leader = LagBench()
        leader.run(seconds: 5, writes: 30, speed: 2)
        for _ in 0..<12 {
            leader.run(seconds: 10, writes: 1, speed: 2)
            #expect(leader.needed != nil && leader.lag?.problem == nil)
        }
    }

    @Test(
        "a follower that has stopped, or whose restore hangs, holds nothing",
        arguments: [true, false])
    func silent(hasStopped: Bool) {
        let leader = LagBench()
        leader.run(seconds: 1, speed: 1)
        leader.health = hasStopped ? nil : [.restoring, .stalled]
        leader.run(seconds: 20)
        #expect(leader.needed == 6 && (leader.lag == nil) == hasStopped)
        leader.run(seconds: hasStopped ? 11 : 56)
        #expect(leader.needed == nil && leader.lag?.problem == (hasStopped ? nil : .stalled))
    }

    @Test("a new leader keeps the entries of a follower that drops appends during its restore")
    func restoresAtElection() {
        let bench = ConsensusBench()
        bench.lead()
        let report = LeaderCandidacy(priority: 0, health: .restoring).field
        for _ in 0..<3 {
            bench.write()
            bench.receive(Message(.heartbeatResponse, from: 3, vote: report))
            bench.tick()
        }
        #expect(bench.status.retention.neededIndexes == [1])
    }

    @Test("a follower with a full backlog tells each new leader where its Raft log ends")
    func respondsToProbe() {
        let bench = ConsensusBench(memoryBytes: 64)
        bench.isApplying = false
        let entries = [Entry(term: 2, index: 2)]
        bench.receive(
            Message(.append, from: 2, term: 2, logTerm: 1, index: 1, entries: entries, commit: 2))
        let hints = ([2, 3, 3] as [Term]).map {
            bench.receive(Message(.append, from: 2, term: $0, logTerm: 2, index: 9)).sent.map(
                \.rejectHint)
        }
        #expect(hints == [[], [2], []])
    }

    @Test("a former leader keeps nothing")
    func steppedDown() {
        let leader = LagBench()
        leader.run(seconds: 1)
        #expect(leader.needed == 5)
        leader.bench.receive(Message(.heartbeat, from: 2, term: 3))
        #expect(leader.needed == nil && leader.lag == nil)
    }

    // MARK: problems

    @Test("a link that is slower than the writes is reported during the snapshot")
    func slowSnapshot() {
        let leader = LagBench()
        leader.refuse(.wal(.missing))
        leader.beginSnapshot()
        for (bytes, problem) in [(2_000, .slow), (4_000, nil)] as [(Int, FollowerLag.Problem?)] {
            for _ in 0..<31 {
                leader.bench.databases.noteSent(bytes, to: 3, isComplete: false)
                leader.run(seconds: 1, writes: 3)
            }
            #expect(leader.lag?.problem == problem)
        }
    }

    @Test("snapshots that keep failing, and full disks, are reported")
    func problems() {
        let leader = LagBench()
        for problem in [nil, .failingSnapshots] as [FollowerLag.Problem?] {
            leader.refuse(.wal(.missing))
            leader.beginSnapshot()
            leader.endSnapshot(succeeded: false)
            leader.run(seconds: 1)
            #expect(leader.lag?.problem == problem && leader.needed == 20)
        }
        leader.bench.databases.noteSent(1 << 20, to: 3, isComplete: false)
        leader.run(seconds: 15)
        #expect(leader.lag?.step == .snapshot && leader.lag?.rates == nil)
        #expect(leader.bench.log.count(containing: "follower needs a snapshot") == 1)
        leader.refuse(.wal(.missing))
        leader.beginSnapshot()
        leader.run(seconds: 1, writes: 1)
        leader.bench.status.retention.shortages.add()
        leader.endSnapshot()
        leader.refuse(.wal(.missing))
        leader.run(seconds: 1)
        #expect(leader.lag?.problem == .leaderDisk)
        leader.health = .full
        leader.run(seconds: 1)
        #expect(leader.lag?.problem == .fullDisk)
        leader.health = []
        leader.beginSnapshot()
        leader.run(seconds: 1, writes: 5)
        leader.endSnapshot()
        leader.read()
        leader.run(seconds: 1)
        #expect(leader.lag?.step == .entries && leader.lag?.problem == nil)
    }

    @Test("a snapshot that the leader cannot make is not blamed on the follower")
    func noSnapshot() {
        let leader = LagBench()
        leader.refuse(.wal(.missing))
        leader.run(seconds: 31)
        #expect(leader.lag?.problem == .failingSnapshots)
    }
}
