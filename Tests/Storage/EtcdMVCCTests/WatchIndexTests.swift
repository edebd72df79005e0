//  Watchers of a key: the interval tree and the watcher group, compared with a linear search.

import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdMVCC

@Suite("Watch index", .oneAtATime)
struct WatchIndexTests {
    /// Few different keys, so that ranges touch, nest and repeat.
    private static func key(_ random: inout RandomSource) -> Bytes {
        Bytes((0..<random.below(4)).map { _ in [0x00, 0x61, 0x62, 0xFF][random.below(4)] })
    }

    private static func range(_ random: inout RandomSource) -> KeyRange {
        let start = key(&random)
        switch random.below(5) {
        case 0: return .single(start)
        case 1: return KeyRange(start: start, end: .unbounded)
        default: return KeyRange(start: start, end: .before(key(&random)))
        }
    }

    @Test("the tree returns the same ranges as a linear search, in order", arguments: 1...30)
    func tree(seed: UInt64) {
        var random = RandomSource(seed: seed)
        var tree = WatchIntervalTree(random: random.split())
        var ranges: [KeyRange: Int32] = [:]
        var nodes: [KeyRange: Int32] = [:]
        for step in 0..<600 as Range<Int32> {
            let range = Self.range(&random)
            if range.isSingle || range.isEmpty { continue }
            #expect(tree.value(of: range) == ranges[range])
            if let node = nodes.removeValue(forKey: range) {
                #expect(tree.range(at: node) == range)
                ranges[range] = nil
                tree.remove(at: node)
            } else if ranges.count < 60 || random.oneIn(2) {
                ranges[range] = step
                nodes[range] = tree.insert(range, value: step)
            }
            #expect(tree.isEmpty == ranges.isEmpty)
            let key = Self.key(&random)
            var found: [Int32] = []
            tree.forEach(containing: key) { found.append($0) }
            let expected = ranges.filter { $0.key.contains(key) }
            #expect(found.count == expected.count)
            #expect(Set(found) == Set(expected.values))
            let byValue = Dictionary(uniqueKeysWithValues: expected.map { ($1, $0) })
            let starts = found.map { byValue[$0]!.start }
            #expect(starts == starts.sorted())
        }
    }

    @Test("ten thousand ordered ranges do not make a deep tree, and a query visits few of them")
    func balance() {
        var tree = WatchIntervalTree(random: RandomSource(seed: 7))
        let keys = (0...10_000).map { number in
            Bytes(withUnsafeBytes(of: UInt32(number).bigEndian) { Array($0) })
        }
        let nodes = (0..<10_000).map { index in
            tree.insert(
                KeyRange(start: keys[index], end: .before(keys[index + 1])), value: Int32(index))
        }
        // 2 log2 n is 27 levels; a random tree has less than three times
        // that.
        #expect(tree.depth < 60)
        for index in stride(from: 0, to: 10_000, by: 97) {
            var found: [Int32] = []
            tree.forEach(containing: keys[index]) { found.append($0) }
            #expect(found == [Int32(index)])
        }
        for node in nodes { tree.remove(at: node) }
        #expect(tree.isEmpty)
    }

    @Test("the group returns every member once after any changes", arguments: 1...30)
    func group(seed: UInt64) {
        var random = RandomSource(seed: seed)
        var group = WatcherGroup(random: random.split())
        var ranges: [Int32: KeyRange] = [:]
        var next: Int32 = 0
        for _ in 0..<800 {
            if random.below(5) < 3 {
                let range = Self.range(&random)
                if range.isEmpty { continue }
                group.add(next, at: range)
                ranges[next] = range
                next += 1
            } else if let member = ranges.keys.sorted().dropFirst(random.below(20)).first {
                let range = group.range(of: member)
                #expect(range == ranges[member])
                ranges[member] = nil
                group.remove(member)
            }
            let key = Self.key(&random)
            var found: [Int32] = []
            group.forEachMember(containing: key) { found.append($0) }
            #expect(found.sorted() == ranges.filter { $0.value.contains(key) }.keys.sorted())
            if random.oneIn(50) {
                for member in ranges.keys.sorted() { group.remove(member) }
                ranges = [:]
            }
        }
    }

    @Test("a single key of any length is found", arguments: [0, 1, 1_024, 1_025, 100_000])
    func lengths(count: Int) {
        var group = WatcherGroup(random: RandomSource(seed: 1))
        let key = Bytes([UInt8](repeating: 0x61, count: count))
        let others = [
            Bytes(key.array + [0]), Bytes(key.array + [0x61]), Bytes(key.array.dropLast()),
        ]
        group.add(0, at: .single(Bytes("b")))
        group.add(1, at: .single(key))
        group.add(2, at: .single(key))
        var found: [Int32] = []
        for other in others where other != key {
            group.forEachMember(containing: other) { found.append($0) }
        }
        #expect(found == [])
        group.remove(1)
        group.forEachMember(containing: key) { found.append($0) }
        #expect(found == [2])
        #expect(group.range(of: 2).contains(key))
    }

    @Test("the events of a write are matched with every range, in order", arguments: 1...10)
    func match(seed: UInt64) {
        var random = RandomSource(seed: seed)
        var group = WatcherGroup(random: random.split())
        var ranges: [KeyRange] = []
        while ranges.count < 40 {
            let range = Self.range(&random)
            if range.isEmpty { continue }
            group.add(Int32(ranges.count), at: range)
            ranges.append(range)
        }
        for _ in 0..<20 {
            let events = (0..<random.below(9)).map { position in
                let key = Self.key(&random)
                return StoreEvent(
                    isDelete: false, key: key, record: .heap(key), modRevision: 1,
                    sub: Int64(position),
                    createRevision: 1)
            }
            var found: [Int32: [Int32]] = [:]
            for match in group.match(events) {
                group.forEachMember(of: match.place) { found[$0] = match.events }
            }
            for (member, range) in ranges.enumerated() {
                let expected = events.indices.filter { range.contains(events[$0].key) }
                #expect(found[Int32(member)] ?? [] == expected.map { Int32($0) })
            }
        }
    }
}

@Suite("Number table", .oneAtATime)
struct NumberTableTests {
    /// Few different hashes, at the end of the table as well, so that searches wrap around.
    @Test("finds the same numbers as a dictionary", arguments: 1...20)
    func table(seed: UInt64) {
        var random = RandomSource(seed: seed)
        var table = NumberTable()
        var known: [Int32: UInt32] = [:]
        for step in 0..<2_000 as Range<Int32> {
            let hash = [0, 1, 1 << 30, .max - 1, .max][random.below(5)] as UInt32
            // The table grows and shrinks.
            if random.below(10) < (step / 400 % 2 == 0 ? 7 : 2) {
                table.insert(step, hash: hash)
                known[step] = hash
            } else if let number = known.keys.min() {
                table.remove(number, hash: known.removeValue(forKey: number)!)
            }
            #expect(table.count == known.count)
            var seen: [Int32] = []
            let none = table.first(hash: hash) { number in
                seen.append(number)
                return false
            }
            #expect(none == nil)
            #expect(seen.sorted() == known.filter { $0.value == hash }.keys.sorted())
        }
        #expect(table.numbers.sorted() == known.keys.sorted())
    }
}

@Suite("Encoded watch events", .oneAtATime)
struct EncodedEventsTests {
    private func frames(_ sizes: [Int]) -> EncodedEvents {
        // An event adds four bytes to its record, so the sizes are in units of five bytes.
        let records = sizes.map { Bytes([UInt8](repeating: 1, count: 5 * $0 - 4)) }
        return EncodedEvents(records.map { EncodedEvent(isDelete: false, kv: .heap($0)) })
    }

    @Test("encoded events decode to the same events")
    func content() {
        let history = PlainHistory()
        let events =
            history.write([(Bytes("a"), Bytes("1"))])
            + history.write([(Bytes("a"), Bytes("2")), (Bytes("b"), Bytes(""))])
            + history.write([(Bytes("a"), nil)])
        let encoded = EncodedEvents(events.map { $0.encoded() })
        #expect(encoded.count == 4)
        #expect(encoded.byteCount == (0..<4).reduce(0) { $0 + encoded[$1].byteCount })
        #expect(encoded.decoded.map(\.text) == ["a=1#2", "a=2#3", "b=#3", "-a#4"])
        #expect(encoded.decoded.map(\.kv?.version) == [1, 2, 1, 0])
        #expect(encoded.decoded.map(\.prevKV) == [nil, nil, nil, nil])
        let previous = history.previousValue(of: Bytes("a"), before: 4)
        let withPrevious = EncodedEvents([events[3].encoded(previous: previous)])
        #expect(withPrevious.decoded.map(\.text) == ["-a#4<2#3"])
    }

    @Test("each event is encoded once for all watchers, and its previous value is read once")
    func sharing() throws {
        let fixture = WatchFixture()
        for stream: UInt64 in 1...4 { fixture.open(stream) }
        fixture.put("a", "1")
        fixture.create(1, .init("a"))
        fixture.create(2, .init("a", to: "b"))
        fixture.create(3, .init("a", prevKV: true))
        fixture.create(4, .init("", to: "\0", prevKV: true))
        for stream: UInt64 in 1...4 { _ = fixture.take(stream) }
        fixture.put("a", "2")
        let single = (1...4).map { fixture.encoded(UInt64($0)) }
        #expect(single[0] === single[1])
        #expect(single[2] === single[3])
        #expect(single[0] !== single[2])
        #expect(fixture.history.previousReads == 1)
        fixture.write([(Bytes("a"), Bytes("3")), (Bytes("b"), Bytes("1"))])
        let several = (1...4).map { fixture.encoded(UInt64($0)) }
        #expect(several[0] === several[1])
        #expect(several[3]?.decoded.first == several[2]?.decoded.first)
        #expect(several.map { $0?.count } == [1, 1, 1, 2])
        #expect(fixture.history.previousReads == 2)
    }

    @Test("equal watchers share events during the catch-up")
    func sharedHistory() {
        let fixture = WatchFixture()
        for number in 0..<10 { fixture.put("a", "\(number)") }
        for stream: UInt64 in 1...3 {
            fixture.open(stream)
            fixture.create(stream, .init("a", from: stream == 3 ? 4 : 2))
        }
        fixture.settle()
        let got = (1...3).map { fixture.encoded(UInt64($0)) }
        #expect(got[0] === got[1])
        #expect(got.map { $0?.count } == [10, 10, 8])
        #expect(fixture.history.passes.count == 1)
    }

    @Test(
        "fragments are split between events and respect the limit, except for a single event",
        arguments: [
            ([3, 3, 3], 10, [0..<3]),
            ([3, 3, 4], 10, [0..<2, 2..<3]),
            ([3, 3, 3, 3], 7, [0..<2, 2..<4]),
            ([20, 1, 1], 10, [0..<1, 1..<3]),
            ([1, 20, 1], 10, [0..<1, 1..<2, 2..<3]),
            ([20], 10, [0..<1]),
            ([10], 10, [0..<1]),
        ])
    func fragments(sizes: [Int], limit: Int, expected: [Range<Int>]) {
        #expect(frames(sizes).fragments(below: 5 * limit) == expected)
    }
}

extension WatchFixture {
    /// The events of the latest delivery to the stream.
    fileprivate func encoded(_ streamID: UInt64) -> EncodedEvents? {
        guard case .events(_, _, _, let events) = take(streamID).last else { return nil }
        return events
    }
}

extension WatchIntervalTree {
    /// The number of nodes on the longest path.
    fileprivate var depth: Int { longestPath(from: root) }

    private func longestPath(from index: Int32) -> Int {
        if index == Self.none { return 0 }
        let node = nodes[Int(index)]
        return 1 + max(longestPath(from: node.left), longestPath(from: node.right))
    }
}
