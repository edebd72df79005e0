//  Readers on other threads while the owner writes, commits and compacts.

import EtcdBackend
import EtcdProto
import RuntimeCore
import Synchronization
import TestSupport
import Testing

@testable import EtcdMVCC

@Suite("Concurrent reads", .oneAtATime)
struct StoreConcurrencyTests {
    /// Shared by the writer and the readers.
    private final class Stage: Sendable {
        let reader = Locked<StoreReader?>(nil)
        let isOver = Atomic<Bool>(false)
    }

    @Test("a read sees complete writes only, and misses no record")
    func readersAndWriter() async throws {
        let stage = Stage()
        try await withThrowingTaskGroup(of: Int.self) { group in
            group.addTask {
                try await Self.write(stage)
                return 0
            }
            for seed in 1...3 as ClosedRange<UInt64> {
                group.addTask { try await Self.read(stage, seed: seed) }
            }
            var reads = 0
            for try await count in group { reads += count }
            #expect(reads > 0)
        }
    }

    /// Otherwise a read of the current revision would fail as compacted instead of starting again.
    @Test("a reader that meets a compaction in the index also sees its revision")
    func compactionIsPublishedAtOnce() async throws {
        let reader = try StoreFixture().reader
        let last: Int64 = 20_000
        let writer = Task { for revision in 1...last { reader.publishCompaction(revision) } }
        var disagreements = 0
        while reader.compactRevision < last {
            await Task.yield()
            for _ in 0..<100 {
                let met = reader.state.read { $0.compactRevision }
                if reader.compactRevision < met { disagreements += 1 }
            }
        }
        await writer.value
        #expect(disagreements == 0)
    }

    /// Every transaction writes its number to sixteen keys, and deletes or creates two others.
    private static func write(_ stage: Stage) async throws {
        defer { stage.isOver.store(true, ordering: .sequentiallyConsistent) }
        let fixture = try StoreFixture()
        var random = RandomSource(seed: 9)
        for number in 0..<800 {
            await Task.yield()
            var operations = (0..<14).map { RequestOp.put("k\(10 + $0)", "\(number)") }
            operations.append(
                number % 2 == 0 ? .put("k90", "\(number)") : .delete("k90"))
            operations.append(.put("k91", "\(number)"))
            _ = try fixture.txn(TxnRequest(success: operations))
            if number == 0 { stage.reader.withLock { $0 = fixture.reader } }
            if random.oneIn(40) { try fixture.backend.commit() }
            if random.oneIn(25), !fixture.store.hasCompaction {
                let back = Int64(random.below(3))
                let revision = fixture.reader.currentRevision - back
                if revision > fixture.reader.compactRevision {
                    try fixture.store.beginCompaction(at: revision)
                }
            }
            if fixture.store.hasCompaction { _ = fixture.store.compactStep(limit: 40) }
        }
    }

    private static func read(_ stage: Stage, seed: UInt64) async throws -> Int {
        var random = RandomSource(seed: seed)
        var reads = 0
        var newest: Int64 = 0
        while !stage.isOver.load(ordering: .sequentiallyConsistent) {
            // There can be fewer threads than tasks.
            await Task.yield()
            guard let reader = stage.reader.withLock({ $0 }) else { continue }
            let request = RangeRequest(
                key: Bytes("k"), rangeEnd: Bytes("l"),
                sortOrder: random.oneIn(2) ? .descend : .none)
            let now = try reader.range(request)
            let revision = try #require(now.header?.revision)
            #expect(revision >= newest)
            newest = revision
            check(now, at: revision)
            reads += 1
            let back = max(revision - Int64(random.below(3)), 2)
            do throws(MVCCError) {
                check(
                    try reader.range(
                        RangeRequest(key: Bytes("k"), rangeEnd: Bytes("l"), revision: back)),
                    at: back)
                _ = try reader.hashKV(at: back)
            } catch {
                #expect(error == .compacted)
            }
            let txn = try reader.readTxn(TxnRequest(success: [.range("k10"), .range("k91")]))
            let pair = txn.responses.compactMap { $0.response?.range?.kvs.first?.modRevision }
            #expect(pair.count == 2 && pair[0] == pair[1])
        }
        return reads
    }

    /// Revision 2 is the first transaction, with number 0.
    private static func check(_ response: RangeResponse, at revision: Int64) {
        let number = "\(revision - 2)"
        #expect(response.count == (revision % 2 == 0 ? 16 : 15))
        #expect(response.kvs.count == Int(response.count))
        #expect(response.kvs.allSatisfy { $0.value.text == number && $0.modRevision == revision })
    }
}
