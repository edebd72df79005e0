//  When automatic compaction drops revisions, and which.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdReplica

@Suite("Automatic compaction", .oneAtATime)
struct AutoCompactorTests {
    private static let minute: UInt64 = 60_000

    /// A leader with one revision per second, whose compactions succeed at once.
    ///
    /// - Returns: the compactions, in seconds: when, and up to which revision.
    private func compactions(
        _ mode: AutoCompactor.Mode, seconds: ClosedRange<Int>,
        needsSpace: (_ second: Int, _ compacted: Int64) -> Bool = { _, _ in false }
    ) -> [(at: Int, revision: Int64)] {
        var compactor = AutoCompactor(mode: mode)
        var compactions: [(at: Int, revision: Int64)] = []
        for tenth in 0..<seconds.upperBound * 10 {
            let second = tenth / 10
            let revision = compactor.check(
                now: Instant(nanoseconds: UInt64(tenth) * 100_000_000),
                isLeader: seconds.contains(second), currentRevision: Int64(second),
                needsSpace: needsSpace(second, compactions.last?.revision ?? 0))
            guard let revision else { continue }
            compactions.append((second, revision))
            compactor.compacted(to: revision)
        }
        return compactions
    }

    @Test("mode quota keeps everything while there is space")
    func enoughSpace() {
        #expect(compactions(.quota(milliseconds: 10 * Self.minute), seconds: 0...7_200).isEmpty)
    }

    @Test("mode quota compacts when space is needed, but keeps revisions below the minimum age")
    func shortOfSpace() {
        let found = compactions(
            .quota(milliseconds: 10 * Self.minute), seconds: 0...7_200,
            needsSpace: { second, _ in second >= 5_000 })
        #expect(found.first?.at == 5_000)
        #expect(found.count > 20)
        #expect(found.allSatisfy { $0.revision <= $0.at - 600 })
        // The history is at most a tenth longer than that age.
        #expect(found.allSatisfy { $0.revision >= $0.at - 600 - 61 })
    }

    @Test("after a compaction that has freed enough, mode quota waits for the next need")
    func sawtooth() {
        let found = compactions(
            .quota(milliseconds: Self.minute), seconds: 0...7_200,
            needsSpace: { second, compacted in second - Int(compacted) > 1_000 })
        #expect((6...8).contains(found.count))
    }

    @Test("a member knows the revision of one period ago when it begins to lead")
    func newLeader() {
        let found = compactions(
            .quota(milliseconds: 10 * Self.minute), seconds: 3_000...3_100,
            needsSpace: { _, _ in true })
        #expect(found.first?.at == 3_000)
    }

    @Test("mode revision compacts every five minutes, once there are more revisions than it keeps")
    func revisions() {
        let found = compactions(.revision(400), seconds: 0...1_000)
        #expect(found.map(\.at) == [600, 900])
        #expect(found.map(\.revision) == [200, 500])
    }

    @Test("mode periodic compacts once per period, whether space is needed or not")
    func periodic() {
        let found = compactions(.periodic(milliseconds: 30 * Self.minute), seconds: 0...7_200)
        #expect(found.map(\.at) == [1_980, 3_780, 5_580])
        #expect(found.allSatisfy { $0.revision == $0.at - 1_800 })
    }
}
