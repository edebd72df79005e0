//  The consensus role beside a WAL role or an apply role that does not keep up.

import EtcdProto
import Raft
import RuntimeCore
import Synchronization
import TestSupport
import Testing

@testable import EtcdReplica

@Suite("Stalled roles", .oneAtATime)
struct StallTests {
    private let bench = ConsensusBench()

    /// Both followers acknowledge the whole Raft log.
    private func acknowledge() {
        for peer in [2, 3] as [MemberID] {
            bench.receive(Message(.appendResponse, from: peer, index: bench.lastIndex))
        }
    }

    /// Lets time pass while both followers respond. Returns after how many ticks the leader has
    /// begun a transfer; `nil` if it has not.
    private func ticksUntilTransfer(atMost limit: Int) -> Int? {
        (1...limit).first { _ in
            for peer in [2, 3] as [MemberID] {
                bench.receive(Message(.heartbeatResponse, from: peer))
            }
            return bench.tick().sent.contains { $0.kind == .timeoutNow }
        }
    }

    @Test("a leader commits without its own disk, and applies the entry only after its write")
    func commitsWithoutOwnDisk() throws {
        bench.lead()
        bench.isWriting = false
        let write = bench.settle([.propose(ConsensusBench.proposal())])
        acknowledge()
        #expect(bench.status.committed == bench.lastIndex)
        #expect(bench.status.applied < bench.lastIndex)
        bench.settle([.persisted(try #require(write.numbers.last))])
        #expect(bench.status.applied == bench.lastIndex)
    }

    @Test("a leader whose disk hangs hands over after an election timeout")
    func hangingDisk() {
        bench.lead()
        bench.isWriting = false
        let start = bench.now.monotonic
        bench.settle([.propose(ConsensusBench.proposal())])
        acknowledge()
        #expect(ticksUntilTransfer(atMost: 30) == 11)
        #expect(bench.status.lastProgressAt == start)
    }

    @Test("a pause of the process is not counted as a wait for the disk")
    func pause() {
        bench.lead()
        bench.isWriting = false
        bench.settle([.propose(ConsensusBench.proposal())])
        for _ in 0..<3 { bench.tick() }
        #expect(bench.status.waitedMilliseconds == 300)
        bench.tick(afterMilliseconds: 20_000)
        #expect(bench.status.waitedMilliseconds == 0)
        for _ in 0..<80 { bench.tick() }
        #expect(bench.status.waitedMilliseconds == 8_000)
    }

    @Test(
        "the restoration of a large snapshot is progress, unless it hangs",
        arguments: [true, false])
    func restoration(isWorking: Bool) {
        bench.status.publish(applied: 1)
        let metadata = SnapshotMetadata(
            confState: ConfState(voters: [1, 2, 3]), index: 20, term: 2)
        bench.receive(Message(.snapshot, from: 2, term: 2, snapshot: Snapshot(metadata: metadata)))
        bench.tick()
        let start = bench.now.monotonic
        for _ in 0..<1_000 {
            // Far less than an expensive entry takes: the thread mostly waits for the disk.
            if isWorking {
                bench.surroundings.applyNanoseconds.add(1_000, ordering: .sequentiallyConsistent)
            }
            bench.tick()
        }
        #expect(bench.status.lastProgressAt == (isWorking ? bench.now.monotonic : start))
        #expect(bench.status.restoresSnapshot && bench.status.waitedMilliseconds == 100_000)
        bench.status.publish(applied: 20)
        bench.settle([.applied(20)])
        bench.tick()
        #expect(!bench.status.restoresSnapshot && bench.status.waitedMilliseconds == 0)
    }

    @Test("a leader stays if the disks of the others are slow as well", arguments: [6, 12, 50])
    func allDisksSlow(ticks: Int) {
        bench.lead()
        bench.isWriting = false
        bench.settle([.propose(ConsensusBench.proposal())])
        #expect(ticksUntilTransfer(atMost: ticks) == nil)
        acknowledge()
        #expect(ticksUntilTransfer(atMost: 50) == nil)
    }

    @Test("a leader whose apply role hangs hands over after the time limit of a request")
    func hangingApply() {
        bench.lead()
        bench.isApplying = false
        bench.settle([.propose(ConsensusBench.proposal())])
        acknowledge()
        #expect(ticksUntilTransfer(atMost: 100) == 71)
    }

    @Test("a leader sends heartbeats while a membership change waits for the apply role")
    func heartbeatsDuringChange() {
        bench.lead()
        bench.isApplying = false
        bench.write(.confChange(ConfChange(id: 0, kind: .addLearnerNode, node: 4)))
        #expect(bench.tick().sent.map(\.kind) == [.heartbeat, .heartbeat])
    }

    @Test("the last voter needs a barrier for reads until it has applied what others may have")
    func lastVoter() {
        let bench = ConsensusBench(voters: [1, 2])
        bench.lead()
        bench.isApplying = false
        let removal = ConfChange(id: 0, kind: .removeNode, node: 2)
        bench.settle([.propose(ConsensusBench.proposal(.confChange(removal)))])
        let index = bench.lastIndex
        bench.write()
        bench.run([.confChangeApplied(ConfChangeV2(removal), index: index), .applied(index)])
        #expect(!bench.status.leadsUndisputed)
        bench.run([.applied(bench.lastIndex)])
        #expect(bench.status.leadsUndisputed)
    }

    // MARK: memory

    @Test("a leader holds further proposals while too many writes wait for its disk")
    func boundedWrites() throws {
        bench.lead()
        var numbers: [UInt64] = []
        for _ in 0..<Limits.backlogWritesMax + 2 {
            numbers += bench.run([.propose(ConsensusBench.proposal())]).numbers
        }
        #expect(numbers.count == Limits.backlogWritesMax)
        #expect(bench.run([.persisted(try #require(numbers.last))]).written.count == 2)
    }

    @Test("proposals are rejected when too many bytes are held")
    func boundedProposals() {
        let data = Bytes([UInt8](repeating: 7, count: 1 << 20))
        let input = ConsensusInput.propose(ConsensusBench.proposal(.normal(data)))
        #expect(bench.run(Array(repeating: input, count: Limits.backlogBytesMax >> 20)).isEmpty)
        #expect(bench.run([input]).contains { if case .failed = $0 { true } else { false } })
    }

    @Test("a follower takes no entries while too many bytes wait for its apply role")
    func boundedBytes() {
        bench.isApplying = false
        let data = Bytes([UInt8](repeating: 7, count: 1 << 20))
        let count = Limits.backlogBytesMax / data.count
        func append(_ entries: Int) -> [Entry] {
            let last = bench.lastIndex
            return bench.receive(
                Message(
                    .append, from: 2, term: 2, logTerm: last == 1 ? 1 : 2, index: last,
                    entries: (1...entries).map { Entry(term: 2, index: last + $0, data: data) },
                    commit: last + entries)
            ).written
        }
        #expect(append(count).count == count)
        #expect(append(1).isEmpty)
        bench.settle([.applied(bench.lastIndex)])
        #expect(append(1).count == 1)
    }
}
