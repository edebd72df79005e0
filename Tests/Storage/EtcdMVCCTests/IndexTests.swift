//  The key index, compared with a dictionary of revision lists.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdMVCC

@Suite("Key index", .oneAtATime)
struct IndexTests {
    @Test(
        "lookups, ranges, counts and compactions agree with the model",
        arguments: IndexKeys.allCases, 1...4 as ClosedRange<UInt64>)
    func agreement(keys: IndexKeys, seed: UInt64) {
        var run = IndexRun(keys: keys, seed: seed)
        for _ in 0..<500 { run.step() }
        run.checkEverything()
        run.deleteAll()
        run.checkEverything()
    }

    @Test("ascending keys fill their leaves")
    func ascendingKeysFillLeaves() {
        var index = TreeIndex()
        for number in 0..<10_000 {
            put(&index, "key\(1_000_000 + number)", Int64(number + 2))
        }
        #expect(index.keyCount == 10_000)
        #expect(index.leafCount * IndexNode.byteCount < 10_000 * 16)
    }

    @Test("keys in random order share their prefixes")
    func commonPrefixes() {
        var index = TreeIndex()
        for number in 0..<10_000 {
            put(&index, "/registry/pods/\(1_000_000 + number * 7_919 % 10_000)", Int64(number + 2))
        }
        #expect(index.keyCount == 10_000)
        #expect(index.leafCount * IndexNode.byteCount < 10_000 * 30)
        #expect(index.problems() == [])
    }

    @Test("states of any size are stored as they are")
    func states() {
        var random = RandomSource(seed: 9)
        let numbers: [Int64] = [0, 1, 127, 128, 1 << 40, .max / 2, .max, -1, .min]
        func number() -> Int64 { numbers[random.below(numbers.count)] }
        var index = TreeIndex()
        var expected: [Bytes: KeyState] = [:]
        for main in 2...2_000 as ClosedRange<Int64> {
            let key = Bytes("key\(random.below(600))")
            let revision = Revision(main: main << 20, sub: Int64(random.below(3) * 200))
            var state = KeyState(revision: revision, isTombstone: random.oneIn(5))
            if !state.isTombstone {
                state.createRevision = random.oneIn(2) ? revision.main : number()
                state.version = number()
                state.lease = number()
            }
            key.withUnsafeBytes { index.restore($0, state) }
            expected[key] = state
        }
        for (key, state) in expected {
            var stored = key.withUnsafeBytes { index.state(of: $0) }
            stored?.past = KeyIndexTable.none
            #expect(stored == state)
        }
        #expect(index.problems() == [])
    }

    @Test("a key whose last change is a deletion below the compact revision is removed")
    func deletedKeysDisappear() {
        var index = TreeIndex()
        put(&index, "a", 2)
        delete(&index, "a", 3)
        put(&index, "b", 4)
        #expect(index.compact(at: 4) == ["2.0", "3.0t"])
        #expect(index.root.summary.compactable == 0)
        #expect(Bytes("a").withUnsafeBytes { index.state(of: $0) == nil })
    }

    @Test("a deletion at the compact revision leaves the index, but its record is not removed")
    func deletionAtCompactRevisionStays() {
        var index = TreeIndex()
        put(&index, "a", 2)
        delete(&index, "a", 3)
        #expect(index.compact(at: 3) == ["2.0"])
        #expect(index.root.count == 0)
    }

    @Test("a long history is removed in portions, oldest first")
    func portions() {
        var index = TreeIndex()
        for main in 2...1_001 as ClosedRange<Int64> { put(&index, "hot", main) }
        var removed: [RevisionKey] = []
        var position = Bytes.empty
        var steps = 1
        while !index.compactNext(at: 901, from: &position, limit: 100, into: &removed) {
            steps += 1
            #expect(removed.count % 100 == 0)
        }
        #expect(steps >= 9)
        #expect(removed.map(\.revision.main) == Array(2...900))
        Bytes("hot").withUnsafeBytes {
            #expect(index.find($0, at: 900) == nil)
            #expect(index.find($0, at: 901)?.revision.main == 901)
            #expect(index.find($0, at: 1_000)?.revision.main == 1_000)
        }
    }

    @Test("counting a past revision reads a limited number of keys, and the current one none")
    func countedParts() {
        var index = TreeIndex()
        for number in 0..<5_000 { put(&index, "key\(1_000 + number)", Int64(number + 2)) }
        let all = TreeIndex.Bounds(lower: nil, upper: nil)
        let present = index.count(all, at: 5_001, most: 1)
        #expect(present.keys == 5_000 && present.resume == nil)
        for number in 0..<5_000 { put(&index, "key\(1_000 + number)", Int64(number + 5_002)) }
        for (main, expected) in [(5_001, 5_000), (2_501, 2_500), (1, 0)] as [(Int64, Int)] {
            var parts: [Int] = []
            var rest = KeyRange.everything
            while true {
                let part = rest.withBounds { index.count($0, at: main, most: 500) }
                parts.append(part.keys)
                guard let resume = part.resume else { break }
                rest = KeyRange(start: Bytes(resume), end: .unbounded)
            }
            #expect(parts.reduce(0, +) == expected)
            #expect(parts.count >= 8)
            // At most one leaf more than requested.
            #expect(parts.allSatisfy { $0 < 700 })
        }
    }

    @Test("versions and create revisions start again after a deletion")
    func generations() {
        var index = TreeIndex()
        #expect(put(&index, "a", 2).version == 1)
        let second = put(&index, "a", 3)
        #expect(second.version == 2 && second.createRevision == 2)
        #expect(second.previous?.revision.main == 2)
        delete(&index, "a", 4)
        let again = put(&index, "a", 5)
        #expect(again.version == 1 && again.createRevision == 5 && again.previous == nil)
    }

    @Test("removed records are returned in order of revision")
    func compactedRecords() {
        var random = RandomSource(seed: 4)
        for (previous, main) in [(-1, 1), (0, 5), (10, 100_000), (99_000, 100_000)]
            as [(
                Int64, Int64
            )]
        {
            var records = CompactedRecords(previous: previous, main: main)
            var expected: [Revision] = []
            for sub in 0..<500 as Range<Int64> {
                let revision = Revision(main: Int64(random.below(Int(main))) + 1, sub: sub)
                records.append(RevisionKey(revision, isTombstone: sub % 3 == 0))
                expected.append(revision)
            }
            #expect(records.count == 500)
            var taken: [RevisionKey] = []
            while records.count > 0 { taken += records.take(1 + random.below(50)) }
            #expect(taken.map(\.revision) == expected.sorted())
            #expect(taken.allSatisfy { $0.isTombstone == ($0.revision.sub % 3 == 0) })
        }
    }

    @Test("ranges have the meaning of the API")
    func ranges() {
        let keys = ["", "a", "a\0", "ab", "b", "b\u{7f}", "c"]
        let table: [(String, String, [String])] = [
            ("a", "", ["a"]), ("a", "b", ["a", "a\0", "ab"]), ("b", "\0", ["b", "b\u{7f}", "c"]),
            ("\0", "\0", Array(keys.dropFirst())), ("b", "a", []), ("b", "b", []),
        ]
        for (key, end, expected) in table {
            let range = KeyRange(key: Bytes(key), rangeEnd: Bytes(end))
            #expect(keys.filter { range.contains(Bytes($0)) } == expected)
            #expect(range.isEmpty == expected.isEmpty)
            #expect(range.isSingle == end.isEmpty)
        }
    }

    @Test("record keys have etcd's format and order")
    func revisionKeys() {
        let key = RevisionKey(Revision(main: 0x0102, sub: 3), isTombstone: true).bytes
        #expect(key == [0, 0, 0, 0, 0, 0, 1, 2, 0x5F, 0, 0, 0, 0, 0, 0, 0, 3, 0x74])
        let revisions = [(1, 0), (1, 1), (2, 0), (255, 9), (256, 0), (Int64.max, 0)]
            .map { Revision(main: $0.0, sub: $0.1) }
        let keys = revisions.map { RevisionKey($0).bytes }
        #expect(keys == keys.sorted())
        #expect(
            keys.compactMap { $0.withUnsafeBytes { RevisionKey($0) } }.map(\.revision) == revisions)
        #expect(RevisionKey(revisions[0]).bytes.count == RevisionKey.length)
        #expect(
            Bytes(Array(repeating: 0xFF, count: 17)).withUnsafeBytes { RevisionKey($0) } == nil)
    }

    @Test("an entry's lease can be set and removed, also for long keys")
    func leases() {
        for key in ["short", String(repeating: "long", count: 500)] {
            var index = TreeIndex()
            put(&index, key, 2, lease: 7)
            let replaced = put(&index, key, 3, lease: 0)
            #expect(replaced.previous?.lease == 7)
            #expect(put(&index, key, 4, lease: 8).previous?.lease == 0)
            #expect(put(&index, key, 5, lease: 9).previous?.lease == 8)
            delete(&index, key, 6)
            #expect(put(&index, key, 7, lease: 1).previous == nil)
        }
    }
}

@discardableResult
private func put(_ index: inout TreeIndex, _ key: String, _ main: Int64, lease: Int64 = 0)
    -> TreeIndex.Written
{
    Bytes(key).withUnsafeBytes {
        index.put($0, at: Revision(main: main, sub: 0), lease: lease)
    }
}

private func delete(_ index: inout TreeIndex, _ key: String, _ main: Int64) {
    Bytes(key).withUnsafeBytes { index.delete($0, at: Revision(main: main, sub: 0)) }
}

extension TreeIndex {
    /// Compacts all keys and returns what was removed.
    mutating func compact(at main: Int64) -> [String] {
        var removed: [RevisionKey] = []
        var position = Bytes.empty
        while !compactNext(at: main, from: &position, limit: 100, into: &removed) {}
        return removed.map {
            "\($0.revision.main).\($0.revision.sub)\($0.isTombstone ? "t" : "")"
        }
    }

    var leafCount: Int {
        func leaves(_ node: IndexNode) -> Int {
            node.isLeaf ? 1 : (0..<node.count).reduce(0) { $0 + leaves(node.child($1)) }
        }
        return leaves(root)
    }

    /// Returns violated invariants of the tree.
    func problems() -> [String] {
        var problems: [String] = []
        func check(
            _ node: IndexNode, above lower: [UInt8]?, below upper: [UInt8]?, mayBeEmpty: Bool
        ) {
            let sum = node.isLeaf ? IndexLeaf(node).computeSummary() : node.computeSummary()
            if sum.live != node.summary.live { problems.append("live") }
            if sum.compactable != node.summary.compactable { problems.append("compactable") }
            if sum.maxMain > node.summary.maxMain { problems.append("maxMain") }
            if node.count == 0, !mayBeEmpty { problems.append("empty node") }
            let keys = (0..<node.count).map {
                node.isLeaf ? IndexLeaf(node).key($0) : Array(node.key($0))
            }
            if node.isLeaf {
                for (slot, key) in keys.enumerated() {
                    let found = key.withUnsafeBytes { IndexLeaf(node).search($0) }
                    if found != (slot, true) { problems.append("search") }
                }
            } else if node.prefixLength > 0 {
                let bounds = [lower, upper].map { $0?.prefix(node.prefixLength) }
                if bounds[0] == nil || bounds[0] != bounds[1] { problems.append("prefix") }
            }
            for (slot, key) in keys.enumerated() {
                if slot > 0 || node.isLeaf {
                    if let lower, Bytes(key) < Bytes(lower) { problems.append("below") }
                    if let upper, Bytes(key) >= Bytes(upper) { problems.append("above") }
                }
                if slot > 0, Bytes(keys[slot - 1]) >= Bytes(key) { problems.append("order") }
                guard !node.isLeaf else { continue }
                if node.child(slot).level != node.level - 1 { problems.append("level") }
                check(
                    node.child(slot), above: slot == 0 ? lower : key,
                    below: slot + 1 < node.count ? keys[slot + 1] : upper,
                    mayBeEmpty: node.count == 1)
            }
        }
        check(root, above: nil, below: nil, mayBeEmpty: true)
        return problems
    }
}
