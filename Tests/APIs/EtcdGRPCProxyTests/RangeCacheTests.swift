//  The cache of responses to serializable ranges.

import EtcdProto
import NIOCore
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPCProxy

@Suite("Range cache", .oneAtATime)
struct RangeCacheTests {
    private let cache = RangeCache(ageMax: .seconds(10))
    private let one = RangeRequest(key: Bytes("b"), serializable: true)
    private let some = RangeRequest(key: Bytes("a"), rangeEnd: Bytes("c"), serializable: true)
    private let all = RangeRequest(key: Bytes("x"), rangeEnd: [0], serializable: true)

    private func fill(revision: Int64 = 5) {
        for request in [one, some, all] {
            cache.add(
                RangeResponse(header: ResponseHeader(revision: revision), count: 1), to: request)
        }
    }

    private var kept: [Bool] { [one, some, all].map { cache.response(to: $0) != nil } }

    @Test(
        "a write evicts the responses that contain its keys",
        arguments: [
            (KeySpan(Bytes("b")), [false, false, true]),
            (KeySpan(Bytes("a")), [true, false, true]),
            (KeySpan(Bytes("c")), [true, true, true]),
            (KeySpan(Bytes("z")), [true, true, false]),
            (KeySpan(Bytes("b"), Bytes("c")), [false, false, true]),
            (KeySpan(Bytes("c"), Bytes("x")), [true, true, true]),
            (KeySpan(Bytes("0"), [0]), [false, false, false]),
        ])
    func writes(written: KeySpan, expected: [Bool]) {
        fill()
        #expect(kept == [true, true, true])
        cache.remove([written])
        #expect(kept == expected)
    }

    @Test("a response from before the latest write is not served from the cache")
    func late() {
        cache.remove([KeySpan(Bytes("b"))], revision: 6)
        fill(revision: 5)
        #expect(kept == [false, false, false])
        fill(revision: 6)
        #expect(kept == [true, true, true])
    }

    @Test("requests that differ in any field have their own responses, for a limited time")
    func lookUp() {
        let now = NIODeadline.now()
        cache.add(RangeResponse(count: 1), to: one, now: now)
        var other = one
        other.keysOnly = true
        #expect(cache.response(to: other, now: now) == nil)
        #expect(cache.response(to: one, now: now)?.count == 1)
        #expect(cache.response(to: one, now: now + .seconds(10)) == nil)
    }

    @Test("a full cache is emptied")
    func bounds() {
        for number in 0...RangeCache.entriesMax {
            cache.add(
                RangeResponse(), to: RangeRequest(key: Bytes("\(number)"), serializable: true))
        }
        #expect(cache.count == 1)
    }
}
