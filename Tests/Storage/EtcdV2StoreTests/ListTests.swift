//  Lists that are encoded from the tree, and the memory that they keep.

import EtcdV2Store
import RuntimeCore
import TestSupport
import Testing

@Suite("Lists", .oneAtATime)
struct ListTests {
    private func parts(_ listing: V2Listing) -> V2EventParts {
        V2EventParts(listing, now: time(0), isExact: false, strippingPrefixLength: 2)
    }

    @Test("the parts of a list are the text of its event, despite later writes", arguments: 1...6)
    func text(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        let store = V2Store()
        func write() {
            let names = (0...random.below(3)).map { _ in
                (random.below(4) == 0 ? "_" : "") + "\(random.below(seed < 4 ? 4 : 90))"
            }
            let key = "/" + names.joined(separator: "/")
            let value = String(repeating: "😀&", count: random.below(60) == 0 ? 9_000 : 1)
            switch random.below(4) {
            case 0: _ = try? store.put(key, dir: true)
            case 1: _ = try? store.put(key, value, expires: time(9))
            default: _ = try? store.put(key, value)
            }
        }
        for round in 0..<8 {
            let listing = try store.find(Bytes("/1"), recursive: round % 2 == 0)
            let expected = Array((listing.event(now: time(0)).json + "\n").utf8)
            var parts = parts(listing)
            var text = parts.next(bytes: 50)
            for _ in 0..<round * round * 4 { write() }
            while !parts.isFinished { text += parts.next(bytes: 300) }
            let isEqual = text == expected
            #expect(isEqual)
        }
    }

    @Test("a list keeps only what has changed and is not written yet")
    func memory() throws {
        let store = V2Store()
        func write(_ numbers: Range<Int>, in directory: String = "d") throws {
            for number in numbers {
                try store.put(
                    "/\(directory)/\(1_000 + number)", String(repeating: "v", count: 9_999))
            }
        }
        try write(0..<1_200)
        var parts = parts(try store.find(Bytes("/1/d"), recursive: true))
        var kept: Int { parts.oldBlocks(beside: store.image).reduce(0) { $0 + $1.bytes } }
        try write(0..<100, in: "other")
        #expect(kept == 0)
        for _ in 0..<50 { try write(300..<301) }
        #expect((10_000..<40_000).contains(kept))
        try write(0..<600)
        #expect((6_000_000..<6_400_000).contains(kept))
        _ = parts.next(bytes: 6_200_000)
        #expect(kept < 40_000)
        try store.remove("/d")
        #expect((5_700_000..<6_400_000).contains(kept))
    }

    @Test("a list keeps a value until its last part is written", arguments: [false, true])
    func partlyWrittenValue(isDeleted: Bool) throws {
        let store = V2Store()
        let keys = ["/d/a", "/d/sub/b"]
        for key in keys { try store.put(key, String(repeating: "v", count: 500_000)) }
        var parts = parts(try store.find(Bytes("/1/d"), recursive: true))
        var kept: Int { parts.oldBlocks(beside: store.image).reduce(0) { $0 + $1.bytes } }
        _ = parts.next(bytes: 100_000)
        #expect(kept == 0)
        if isDeleted {
            try store.remove("/d")
        } else {
            for key in keys { try store.put(key, "new") }
        }
        #expect((1_000_000..<1_010_000).contains(kept))
        _ = parts.next(bytes: 500_000)
        #expect((500_000..<510_000).contains(kept))
        _ = parts.next(bytes: 500_000)
        #expect(kept == 0)
    }
}
