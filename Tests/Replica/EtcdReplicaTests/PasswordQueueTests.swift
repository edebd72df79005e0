//  The order in which password jobs run, and which jobs a full queue rejects.

import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

@Suite("Password queue", .oneAtATime)
struct PasswordQueueTests {
    private final class Order: Sendable {
        let numbers = Locked<[Int]>([])
    }

    /// Submits numbered jobs to a queue of four, and then runs them.
    private func run(_ sources: [(address: String, user: String)])
        -> (served: [Int], rejected: [UInt64])
    {
        let (pool, order, port) = (ManualPool(), Order(), RecordingReplyPort())
        let queue = PasswordQueue(on: pool, limit: 4)
        for (number, source) in sources.enumerated() {
            queue.submit(
                for: PasswordRequester(remoteAddress: source.address, user: source.user),
                address: ReplyAddress(port: port, token: UInt64(number))
            ) { order.numbers.withLock { $0.append(number) } }
        }
        while pool.count > 0 { pool.runFirst() }
        return (order.numbers.withLock { $0 }, port.replies.map(\.token))
    }

    @Test(
        "a job of another host, user or connection displaces one of a flood, and runs second",
        arguments: [("b:1", "u"), ("a:1", "v"), ("a:2", "u")])
    func flood(address: String, user: String) {
        let result = run(Array(repeating: ("a:1", "u"), count: 5) + [(address, user)])
        #expect(result.served == [0, 5, 1, 2])
        #expect(result.rejected == [4, 3])
    }

    @Test("eight authentications take the queue space of one job that retains its request")
    func weights() {
        let (pool, order, port) = (ManualPool(), Order(), RecordingReplyPort())
        let queue = PasswordQueue(on: pool, limit: 2)
        for number in 0...16 {
            queue.submit(
                for: PasswordRequester(remoteAddress: number < 16 ? "a:1" : "b:1"),
                address: ReplyAddress(port: port, token: UInt64(number)),
                retainsRequest: number == 16
            ) { order.numbers.withLock { $0.append(number) } }
        }
        while pool.count > 0 { pool.runFirst() }
        #expect(order.numbers.withLock { $0 } == [0, 16, 1, 2, 3, 4, 5, 6, 7])
        #expect(port.replies.map(\.token) == [15, 14, 13, 12, 11, 10, 9, 8])
    }

    @Test("all connections and users of one host share one turn")
    func manyConnections() {
        let result = run([("a:1", "u"), ("a:2", "u"), ("a:3", "v"), ("a:4", "w"), ("b:1", "u")])
        #expect(result.served == [0, 4, 2, 3])
        #expect(result.rejected == [1])
    }
}
