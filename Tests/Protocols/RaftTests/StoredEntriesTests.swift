//  Replication of entries that the leader must read from its disk.

import Raft
import RuntimeCore
import TestSupport
import Testing

@Suite("Entries that are not in memory", .oneAtATime)
struct StoredEntriesTests {
    /// A leader of term 6 that has applied these entries and its own, and has none in memory.
    private func leader(log terms: [UInt64]) -> Bench {
        let bench = Bench(log: terms, term: 5)
        bench.member.stored = [:]
        bench.lead()
        _ = bench.acknowledge(from: 2, index: UInt64(terms.count) + 1)
        bench.member.node.compactLog(toBytes: 0)
        return bench
    }

    /// Lets member 3 reject the first probe, with its last entry as the hint.
    private func reject(_ bench: Bench, hint: LogIndex, term: Term) -> [Message] {
        bench.step(
            Message(
                .appendResponse, from: 3, term: 6, logTerm: term, index: bench.status.lastIndex - 1,
                reject: true, rejectHint: hint))
    }

    private func provide(_ bench: Bench) -> [Message] {
        bench.member.provideEntries()
        return bench.collect()
    }

    @Test("a follower gets them one read at a time, and then continues from memory")
    func streams() throws {
        let bench = leader(log: Array(repeating: 2, count: 8))
        #expect(reject(bench, hint: 2, term: 2).isEmpty)
        try bench.member.node.propose([Bytes("new")])
        bench.step(Message(.heartbeatResponse, from: 3, term: 6))
        #expect(bench.member.entriesWanted.map(\.after) == [2])
        #expect(provide(bench).map { $0.entries.map(\.index) } == [[3, 4, 5]])
        #expect(bench.acknowledge(from: 3, index: 5).isEmpty)
        #expect(provide(bench).map { $0.entries.map(\.index) } == [[6, 7, 8]])
        #expect(provide(bench).map { $0.entries.map(\.index) } == [[9], [10]])
        #expect(bench.member.entriesWanted.isEmpty && bench.member.snapshotsWanted.isEmpty)
    }

    @Test("a lost probe is repeated without another read")
    func repeatsProbe() {
        let bench = leader(log: [2, 3, 4, 4])
        _ = reject(bench, hint: 2, term: 3)
        _ = provide(bench)
        let probes = bench.step(Message(.heartbeatResponse, from: 3, term: 6))
        #expect(probes.map(\.index) == [2] && probes.map(\.logTerm) == [3])
        #expect(probes.allSatisfy { $0.entries.isEmpty } && bench.member.entriesWanted.isEmpty)
    }

    @Test("one probe skips all entries that an old leader has never committed")
    func skipsTerm() {
        let bench = leader(log: [2, 2, 4, 4, 4, 4, 4, 4])
        _ = reject(bench, hint: 7, term: 3)
        let probes = provide(bench)
        #expect(probes.map(\.index) == [2] && probes.map(\.logTerm) == [2])
    }

    @Test("a read that a response has overtaken is not sent")
    func outdated() {
        let bench = leader(log: Array(repeating: 2, count: 8))
        _ = reject(bench, hint: 2, term: 2)
        _ = bench.acknowledge(from: 3, index: 6)
        #expect(provide(bench).isEmpty)
        #expect(provide(bench).map { $0.entries.map(\.index) } == [[7, 8, 9]])
    }

    @Test("a follower gets a snapshot if the driver has no entries, and entries after that")
    func snapshotInstead() throws {
        let bench = leader(log: [2, 2, 2])
        bench.member.stored?[2] = nil
        _ = reject(bench, hint: 1, term: 2)
        #expect(provide(bench).isEmpty && bench.member.snapshotsWanted == [3])
        bench.member.node.provideSnapshot(bench.member.currentSnapshot, to: 3)
        try bench.member.node.propose([Bytes("new")])
        bench.collect()
        _ = bench.acknowledge(from: 2, index: 5)
        bench.member.node.compactLog(toBytes: 0)
        _ = bench.acknowledge(from: 3, index: 4)
        #expect(provide(bench).map { $0.entries.map(\.index) } == [[5]])
    }
}
