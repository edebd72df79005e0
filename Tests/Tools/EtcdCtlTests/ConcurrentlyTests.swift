//  The limit of requests in flight, and what happens after an error.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdCtl

@Suite(.oneAtATime) struct ConcurrentlyTests {
    private struct Refusal: RequestFailure {
        var message = "denied"
    }

    @Test("all work ends, and no more runs at once than its weight permits")
    func limit() async {
        let running = Locked((now: 0, most: 0))
        var ended: [Int] = []
        let failure = await Concurrently(weightMax: 13).forEach(0..<200, weight: { _ in 3 }) {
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
        let failure = await Concurrently(weightMax: 4).forEach(0..<200) {
            number async throws(Refusal) in
            begun.withLock { $0.append(number) }
            if number >= 10 { throw Refusal() }
        } ended: { number, _ in
            ended.append(number)
        }
        #expect(failure != nil && ended.sorted() == Array(0..<10))
        #expect(begun.withLock { $0.count } <= 14)
    }

    @Test("work that a rate limit refuses is repeated, but not for ever", arguments: [3, 0])
    func rateLimit(period: Int) async {
        let attempts = Locked(0)
        var ended: [Int] = []
        let failure = await Concurrently(weightMax: 16, pause: .zero).forEach(0..<60) {
            _ async throws(Refusal) in
            let attempt = attempts.withLock {
                $0 += 1
                return $0
            }
            if period == 0 || attempt % period != 0 {
                throw Refusal(message: "etcdserver: too many requests")
            }
        } ended: { number, _ in
            ended.append(number)
        }
        #expect(ended.sorted() == (period == 0 ? [] : Array(0..<60)))
        #expect((failure != nil) == (period == 0))
    }
}
