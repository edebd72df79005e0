//  Range requests that sort more keys than they return.

import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdMVCC

@Suite("Sorted ranges", .oneAtATime)
struct RangeSelectionTests {
    @Test("a selection has the first elements of the sorted list", arguments: [false, true])
    func selection(isDescending: Bool) {
        var random = RandomSource(seed: 5)
        for limit in [1, 2, 100, 700, 5_000, Int.max] {
            var selection = RangeSelection<Int64>(limit: limit, isDescending: isDescending)
            var all: [(value: Int, revision: Revision)] = []
            for position in 0..<4_000 {
                let value = random.below(1_000)
                let revision = Revision(main: Int64(position), sub: 0)
                selection.add(Int64(value), revision)
                all.append((value, revision))
            }
            #expect(selection.count == 4_000)
            let sorted = all.sorted { left, right in
                if left.value == right.value { return left.revision < right.revision }
                return (left.value < right.value) != isDescending
            }
            #expect(selection.takeRevisions() == sorted.prefix(limit).map(\.revision))
        }
    }

    @Test("ranges of thousands of keys are sorted and counted as a whole")
    func largeRanges() throws {
        let fixture = try StoreFixture()
        let keys = (0..<3_000).map { "key\(10_000 + $0)" }
        for position in keys.indices { try fixture.put(keys[position * 1_009 % keys.count]) }
        func range(
            _ target: RangeRequest.SortTarget, _ order: RangeRequest.SortOrder, limit: Int64,
            minModRevision: Int64 = 0
        ) throws -> RangeResponse {
            try fixture.reader.range(
                RangeRequest(
                    key: Bytes("key"), rangeEnd: Bytes("kez"), limit: limit, sortOrder: order,
                    sortTarget: target, keysOnly: true, minModRevision: minModRevision))
        }
        for limit in [1, 1_024, 1_025, 2_999, 3_000, 0] as [Int64] {
            let expected = limit == 0 ? keys.count : Int(limit)
            let last = try range(.key, .descend, limit: limit)
            #expect(last.kvs.map(\.key.text) == Array(keys.reversed()[..<expected]))
            #expect(last.count == 3_000 && last.more == (expected < 3_000))
            let newest = try range(.mod, .descend, limit: limit)
            #expect(newest.kvs.map(\.modRevision) == (0..<expected).map { Int64(3_001 - $0) })
            #expect(newest.count == 3_000 && newest.more == (expected < 3_000))
        }
        let filtered = try range(.key, .descend, limit: 9, minModRevision: 2_992)
        let names = filtered.kvs.map(\.key.text)
        #expect(filtered.kvs.allSatisfy { $0.modRevision >= 2_992 })
        #expect(names.count == 9 && names == names.sorted().reversed())
        #expect(filtered.count == 3_000 && filtered.more)
    }
}
