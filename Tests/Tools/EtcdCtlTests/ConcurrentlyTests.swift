//  The limit of requests in flight, and what happens after an error.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdCtl

@Suite(.oneAtATime) struct ConcurrentlyTests {
    private struct Refusal: Error {}

    @Test("all work ends, and no more runs at once than its weight permits")
    func limit() async {
        let running = Locked((now: 0, most: 0))
        var ended: [Int] = []
        let failure = await Concurrently.forEach(0..<200, weight: { _ in 3 }, weightMax: 12) {
            number async throws(Refusal) in
            running.withLock { $0 = ($0.now + 1, max($0.most, $0.now + 1)) }
            await Task.yield()
            running.withLock { $0.now -= 1 }
            return -number
        } ended: {
            ended.append($0 - $1)
        }
        #expect(failure == nil && ended.sorted() == (0..<200).map { 2 * $0 })
        #expect(running.withLock { $0.most } <= 4)
    }

    @Test("no work begins after an error, and all that has begun is reported")
    func failure() async {
        let begun = Locked<[Int]>([])
        var ended: [Int] = []
        let failure = await Concurrently.forEach(0..<200, weightMax: 4) { number async throws(Refusal) in
            begun.withLock { $0.append(number) }
            if number >= 10 { throw Refusal() }
        } ended: { number, _ in
            ended.append(number)
        }
        #expect(failure != nil && ended.sorted() == Array(0..<10))
        #expect(begun.withLock { $0.count } <= 14)
    }
}
