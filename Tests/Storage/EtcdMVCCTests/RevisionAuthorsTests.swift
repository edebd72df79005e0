//  The stamps of revisions, against a dictionary.

import EtcdBackend
import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdMVCC

@Suite("Authors of revisions", .oneAtATime)
struct RevisionAuthorsTests {
    private func attach(to fixture: StoreFixture) -> RevisionAuthors {
        let authors = RevisionAuthors(views: fixture.backend.views)
        fixture.store.authors = authors
        return authors
    }

    private func storedRevisions(_ fixture: StoreFixture) -> Set<Int64> {
        var revisions: Set<Int64> = []
        fixture.backend.scan(StoreBuckets.key, from: .empty, to: nil) { key, _ in
            revisions.insert(RevisionKey(key)?.revision.main ?? 0)
            return true
        }
        return revisions
    }

    @Test(
        "a stamp lasts exactly as long as a record of its revision",
        arguments: 0..<6 as Range<UInt64>)
    func model(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        let fixture = try StoreFixture()
        var authors = attach(to: fixture)
        var stamps: [Int64: Stamp] = [:]
        for round in 0..<8 {
            // In some rounds, the store acts like etcd, which neither adds nor removes stamps.
            let isEtcd = round < 7 && random.oneIn(3)
            if isEtcd { fixture.store.authors = nil }
            for _ in 0..<20 + random.below(150) {
                let first = random.below(40)
                let operations = (first..<first + 1 + random.below(3)).map { number in
                    random.oneIn(5)
                        ? RequestOp(
                            request: .deleteRange(DeleteRangeRequest(key: Bytes("\(number)"))))
                        : RequestOp(request: .put(PutRequest(key: Bytes("\(number)"))))
                }
                let before = fixture.reader.currentRevision
                _ = try fixture.store.txn(TxnRequest(success: operations), leases: fixture.leases)
                guard !isEtcd, fixture.reader.currentRevision > before, !random.oneIn(9) else {
                    continue
                }
                let stamp = Stamp(
                    time: Int64(1 + random.below(1 << 40)),
                    author: Author(user: "u\(random.below(12))", isExpiry: random.oneIn(9)))
                stamps[before + 1] = stamp
                authors.record(stamp, of: before + 1, in: fixture.backend)
            }
            let current = fixture.reader.currentRevision
            try fixture.store.beginCompaction(
                at: max(fixture.reader.compactRevision + 1, current - Int64(random.below(15))))
            while !fixture.store.compactStep(limit: 1 + random.below(200)) {}
            if isEtcd || random.oneIn(2) {
                authors.save(to: fixture.backend)
                try fixture.reopen()
                authors = attach(to: fixture)
            }
            if isEtcd { continue }
            let stored = storedRevisions(fixture)
            var reader = authors.reader
            for revision in 1...current {
                let expected = stored.contains(revision) ? stamps[revision] : nil
                #expect(reader.stamp(of: revision) == expected, "revision \(revision)")
            }
        }
    }

    @Test("a time selects the last revision that is not later")
    func search() throws {
        let fixture = try StoreFixture()
        let authors = attach(to: fixture)
        for revision: Int64 in 2...400 {
            authors.record(
                Stamp(time: revision / 2 * 10, author: Author()), of: revision, in: fixture.backend)
        }
        var reader = authors.reader
        for time: Int64 in [5, 10, 19, 20, 1_275, 1_280, 9_999] {
            #expect(reader.lastRevision(at: time, in: 1...400) == min(400, time / 10 * 2 + 1))
        }
        #expect(reader.lastRevision(at: 9_999, in: 7...9) == 9)
        #expect(reader.verifiedRevision(at: 1_275, in: 1...400) == 255)
        #expect(reader.verifiedRevision(at: 5, in: 1...400) == nil)
    }

    @Test("a time selects nothing after a clock was wrong", arguments: [3_600_000, -3_600_000])
    func wrongClock(error: Int64) throws {
        let fixture = try StoreFixture()
        let authors = attach(to: fixture)
        for revision: Int64 in 2...400 {
            let time = 10_000_000 + revision * 1_000 + (revision == 300 ? error : 0)
            authors.record(Stamp(time: time, author: Author()), of: revision, in: fixture.backend)
        }
        var reader = authors.reader
        #expect(reader.verifiedRevision(at: 10_250_000, in: 1...400) == nil)
        #expect(reader.verifiedRevision(at: 10_350_000, in: 1...400) == nil)
        #expect(reader.verifiedRevision(at: 10_250_000, in: 1...299) == 250)
    }
}
