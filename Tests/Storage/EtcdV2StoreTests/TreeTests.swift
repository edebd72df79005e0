//  Large directories, images of the store, and recorded changes.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdV2Store

@Suite("Tree", .oneAtATime)
struct TreeTests {
    private func text(_ image: V2Image, partBytes: Int = 100) -> [UInt8] {
        Array(image.parts(bytes: partBytes).joined())
    }

    @Test("a directory that grows and shrinks keeps its order and its totals", arguments: 1...4)
    func largeDirectory(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        let store = V2Store()
        var deadlines: [String: Int64] = [:]
        for step in 0..<9_000 {
            let key = "/d/\(seed == 1 ? 10_000 + step % 1_500 : random.below(1_500))"
            if random.below(9_000) >= step {
                deadlines[key] = Int64(1 + random.below(100_000))
                try store.put(key, "\(step)", expires: time(deadlines[key]!))
            } else if deadlines.removeValue(forKey: key) != nil {
                try store.remove(key)
            }
            guard step % 300 == 299 else { continue }
            let listed = try store.read("/d").node.nodes.map { $0.key.dropFirst(2).text }
            #expect(listed == deadlines.keys.sorted())
            #expect(store.nextExpiration == deadlines.values.min().map { time($0) })
            guard step % 3_000 == 2_999 else { continue }
            let copy = V2Store(try V2Image(saved: LongBytes(Bytes(store.save()))))
            #expect(copy.checksum == store.checksum && copy.savedBytes == store.savedBytes)
        }
        store.deleteExpired(upTo: time(100_000))
        #expect(try store.read("/d").node.nodes.isEmpty && store.nextExpiration == nil)
    }

    @Test("the checksum covers the ASCII bytes, and the sizes are those that a start counts")
    func randomValues() throws {
        var random = RandomSource(seed: 4)
        let (store, path) = (V2Store(), Bytes("/1/\"é"))
        for round in 0..<200 {
            let value = random.mixedText()
            _ = try store.set(
                path, isDirectory: false, value: value, expiration: nil, refresh: false,
                now: time(0))
            let ascii = Bytes((path.array + value.array).filter { $0 < 0x80 })
            #expect(store.checksum == CRC32C.checksum(Bytes("/1")) &+ CRC32C.checksum(ascii))
            if round % 7 == 0 { try store.put("/\"é", expires: time(9), refresh: true) }
        }
        var events = store.history.slots.compactMap(\.self)[...]
        events = events.suffix(store.history.count)
        #expect(store.history.bytes == events.reduce(0) { $0 + $1.savedBytes })
    }

    @Test("the compared checksum survives a snapshot of etcd, and a repeated request after it")
    func meaningAfterEtcd() throws {
        var random = RandomSource(seed: 5)
        let store = V2Store()
        let pairs = (0..<100).map { number in
            let name = random.mixedText().array.filter { $0 != UInt8(ascii: "/") }.prefix(
                number % 8)
            return (Bytes(Array("/1/k\(number % 40)".utf8) + name), random.mixedText())
        }
        func write(to store: V2Store) throws {
            for (path, value) in pairs {
                _ = try store.set(
                    path, isDirectory: false, value: value, expiration: nil, refresh: false,
                    now: time(0))
            }
        }
        try write(to: store)
        let (exact, lossy) = (V2Store(), V2Store())
        try exact.recover(Bytes(store.save()))
        #expect(exact.save() == store.save() && !Bytes(store.save()).isUTF8)
        try lossy.recover(Bytes(UTF8Text.repaired(Bytes(store.save()))))
        #expect(lossy.meaningChecksum == store.meaningChecksum && lossy.image.mayHaveLostBytes)
        try write(to: lossy)
        #expect(lossy.meaningChecksum == store.meaningChecksum && lossy.nodeCount > store.nodeCount)
    }

    @Test("the compared checksum differs if a client sees a difference")
    func meaningDiffers() throws {
        let nodes: [(String, String?)] = [
            ("/a", "北京"), ("/a", "上海"), ("/北京", "a"), ("/上海", "a"), ("/a", "b"), ("/ab", ""),
            ("/ab", nil),
        ]
        let sums = try nodes.map { key, value in
            let store = V2Store()
            try store.put(key, value ?? "", dir: value == nil)
            #expect(!store.image.mayHaveLostBytes)
            return store.meaningChecksum
        }
        #expect(Set(sums).count == nodes.count)
    }

    @Test("the checksum is the sum that earlier versions compute node by node")
    func checksum() throws {
        let store = V2Store()
        try store.put("/é/k", "vé")
        let sum = ["/1", "/1/", "/1//kv"].reduce(0) { $0 &+ CRC32C.checksum(Bytes($1)) }
        #expect(store.checksum == sum)
    }

    @Test("an image and a found directory do not see later writes")
    func isolation() throws {
        let store = V2Store()
        for number in 0..<200 { try store.put("/d/\(number)", "old") }
        let (image, saved) = (store.image, store.save())
        let listing = try store.find(Bytes("/1/d"), recursive: true)
        let listed = listing.event(now: time(0))
        for number in 100..<300 { try store.put("/d/\(number)", "new") }
        try store.remove("/d")
        while store.hasDeleted { store.releaseDeleted() }
        #expect(text(image) == saved && listing.event(now: time(0)) == listed)
    }

    @Test("a deleted directory is gone at once, and its memory is freed in steps")
    func deletion() throws {
        let store = V2Store()
        for number in 0..<5_000 { try store.put("/d/\(number)", expires: time(5)) }
        try store.remove("/d")
        #expect(store.nextExpiration == nil && store.checksum == V2Store().checksum)
        store.releaseDeleted()
        #expect(store.hasDeleted)
        store.releaseDeleted()
        #expect(!store.hasDeleted)
    }

    @Test("a text in parts is read like a whole one, and keeps bytes that are not UTF-8")
    func parts() throws {
        let store = V2Store()
        try store.recover(Bytes(SavedStoreTests.sample))
        let path = Bytes(Array("/1/".utf8) + [0xFF, 0xC3])
        _ = try store.set(
            path, isDirectory: false, value: [0x80, 0x22], expiration: nil, refresh: false,
            now: time(0))
        let whole = Bytes(text(store.image))
        for size in [1, 7, 1_000] {
            var rest = whole
            let image = try V2Image {
                defer { rest = rest.dropFirst(size) }
                return rest.isEmpty ? nil : rest.prefix(size)
            }
            #expect(V2Store(image).peek(path)?.value == [0x80, 0x22])
            #expect(try image.save() == V2Image(saved: LongBytes(whole)).save())
        }
    }

    @Test("the time of the first expirations never passes the present")
    func firstExpirations() throws {
        let store = V2Store()
        for second: Int64 in [5, 1, 4, 2, 3] { try store.put("/\(second)", expires: time(second)) }
        let times = [1, 3, 5, 9].map {
            store.image.expiry(ofFirst: $0, until: time(4)) { _, _ in false }
        }
        #expect(times.map(\.?.time) == [time(1), time(3), time(4), time(4)])
        #expect(times.map(\.?.isPartial) == [true, true, false, false])
    }

    @Test("an expiry ends before the first node that is held, also among nodes of one time")
    func heldExpirations() throws {
        let store = V2Store()
        for (name, second) in [("a", 1), ("b", 2), ("c", 2), ("d", 3)] as [(String, Int64)] {
            try store.put("/\(name)", expires: time(second))
        }
        func expiry(of count: Int, holding index: UInt64) -> Int64? {
            store.image.expiry(ofFirst: count, until: time(4)) { $1 == index }?.time.unixNanoseconds
        }
        #expect(expiry(of: 9, holding: 1) == nil)
        #expect(expiry(of: 9, holding: 4) == time(3).unixNanoseconds - 1)
        #expect(expiry(of: 2, holding: 3) == time(2).unixNanoseconds - 1)
    }

    @Test("a change that does not fit the store is rejected")
    func foreignChange() throws {
        let store = V2Store()
        try store.put("/file")
        let changes: [(V2Event.Action, String)] = [
            (.update, "/1/none"), (.delete, "/1/none"), (.set, "/1/file/k"), (.delete, "/"),
            (.set, "/1//k"),
        ]
        for (action, path) in changes {
            #expect(throws: V2Error.self) {
                try store.redo(V2Change(action, Bytes(path), time: time(0)))
            }
        }
        #expect(store.currentIndex == 1)
    }
}
