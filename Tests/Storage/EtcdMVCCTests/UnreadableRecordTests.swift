//  Records that a reader cannot get: invalid ones with a valid checksum, and compacted ones.

import EtcdBackend
import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdMVCC

@Suite("Unreadable records", .oneAtATime)
struct UnreadableRecordTests {
    /// Has the keys `a`, `b` and `c`, of the revisions 2 to 4.
    private let fixture: StoreFixture

    init() throws {
        fixture = try StoreFixture()
        for key in ["a", "b", "c"] { try fixture.put(key) }
    }

    private func corruptRecordOfB() {
        let key = RevisionKey(Revision(main: 3, sub: 0))
        fixture.backend.put(StoreBuckets.key, key: key.bytes, value: Bytes([0xFF, 0xFF]))
    }

    private func isCorruption(_ body: () throws -> Void) -> Bool {
        do {
            try body()
        } catch MVCCError.corrupt {
            return true
        } catch {
            return false
        }
        return false
    }

    @Test("watchers do not skip an invalid record")
    func history() {
        corruptRecordOfB()
        var revisions: [Int64] = []
        _ = fixture.reader.events(from: 2, through: 4, maxRevisions: 10) { event in
            revisions.append(event.modRevision)
            return true
        }
        #expect(revisions == [2])
        #expect(fixture.reader.isCorrupted)
        #expect(fixture.backend.views.corruption != nil, "the member must stop")
    }

    @Test("a put does not keep the value of an invalid record")
    func keptValue() {
        corruptRecordOfB()
        let put = PutRequest(key: Bytes("b"), ignoreValue: true)
        let isRejected = isCorruption { _ = try fixture.store.put(put, leases: fixture.leases) }
        #expect(isRejected && fixture.reader.currentRevision == 4)
    }

    @Test("a key that is not a revision is an error for a hash and for a raised revision")
    func invalidKey() {
        fixture.backend.put(StoreBuckets.key, key: Bytes("x"), value: Bytes("v"))
        let hashFails = isCorruption { _ = try fixture.reader.hashKV(at: 0) }
        let bumpFails = isCorruption { _ = try RevisionBump.apply(5, to: fixture.backend) }
        #expect(hashFails && bumpFails)
    }

    @Test("a read that a compaction overtakes fails as compacted, and not as corrupted")
    func overtaken() throws {
        let view = fixture.reader.currentView()
        try fixture.put("a")
        try fixture.compact(5)
        #expect(throws: MVCCError.compacted) { _ = try view.count(.everything, at: 4) }
        #expect(throws: MVCCError.compacted) {
            _ = try view.value(of: Revision(main: 2, sub: 0), at: 4)
        }
    }
}
