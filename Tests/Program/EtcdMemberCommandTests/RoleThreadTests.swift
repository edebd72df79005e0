//  Mailboxes, and the threads that run roles.

import EtcdReplica
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdMemberCommand

/// Outputs its inputs, and -1 for each run without any.
private struct Echo: Role {
    var wakeAt: Instant?
    mutating func run(_ inputs: [Int], now: ClockReading, outputs: inout [Int]) {
        outputs += inputs
        if inputs.isEmpty {
            wakeAt = nil
            outputs.append(-1)
        }
    }
}

/// Returns a thread that each post wakes.
private func makeThread(
    for mailbox: Mailbox<Int>, build: @escaping @Sendable () -> Echo,
    route: @escaping @Sendable ([Int]) -> Void
) -> RoleThread {
    let thread = RoleThread(name: "test", clock: SystemClock())
    thread.host(mailbox, clock: SystemClock(), build: build, route: route)
    mailbox.onMessage { thread.wake() }
    return thread
}

@Suite("Role threads", .oneAtATime)
struct ThreadTests {
    @Test("all messages arrive once and in order, and none is left", arguments: 1...4)
    func delivers(posters: Int) async {
        let each = 5_000
        let seen = Locked<[Int]>([])
        let done = Latch()
        let mailbox = Mailbox<Int>(capacity: posters * each)
        let thread = makeThread(for: mailbox) {
            // Without `wakeAt`, so that a missed message would stay in the mailbox.
            Echo()
        } route: { outputs in
            let count = seen.withLock { seen in
                seen += outputs
                return seen.count
            }
            if count == posters * each { done.open() }
        }
        thread.start()
        await withTaskGroup { group in
            for poster in 0..<posters {
                group.addTask {
                    for number in 0..<each { _ = mailbox.post(poster * each + number) }
                }
            }
        }
        done.wait()
        thread.stop()
        let all = seen.withLock { $0 }
        #expect(all.sorted() == Array(0..<posters * each))
        for poster in 0..<posters {
            let own = all.filter { $0 / each == poster }
            #expect(own == own.sorted())
        }
    }

    @Test("a mailbox is idle only while no message waits and its role is between two runs")
    func idleness() {
        let mailbox = Mailbox<Int>(capacity: 1)
        let (began, mayEnd) = (Latch(), Latch())
        let thread = makeThread(for: mailbox) {
            Echo()
        } route: { _ in
            began.open()
            mayEnd.wait()
        }
        #expect(!mailbox.isIdle)
        thread.start()
        #expect(mailbox.post(1))
        began.wait()
        #expect(mailbox.isEmpty && !mailbox.isIdle)
        mayEnd.open()
        thread.stop()
        #expect(mailbox.isIdle)
        #expect(mailbox.post(2) && !mailbox.isIdle)
    }

    @Test("a thread that is stopped processes the earlier messages, and no later ones")
    func stops() {
        let seen = Locked<[Int]>([])
        let mailbox = Mailbox<Int>(capacity: 10)
        let thread = makeThread(for: mailbox) {
            Echo()
        } route: { outputs in
            seen.withLock { $0 += outputs }
        }
        thread.start()
        #expect(mailbox.post(1))
        thread.stop()
        #expect(mailbox.post(2))
        #expect(seen.withLock { $0 } == [1])
    }

    @Test("the values from which a role was built are released when the role runs")
    func releasesBuilders() {
        final class Source: Sendable {}
        var source: Source? = Source()
        weak let observed = source
        let done = Latch()
        let mailbox = Mailbox<Int>(capacity: 1)
        let thread = makeThread(for: mailbox) { [source] in
            withExtendedLifetime(source) { Echo() }
        } route: { _ in
            done.open()
        }
        source = nil
        #expect(observed != nil)
        thread.start()
        #expect(mailbox.post(1))
        done.wait()
        #expect(observed == nil)
        thread.stop()
    }

    @Test("a role runs when its `wakeAt` has passed")
    func wakes() {
        let done = Latch()
        let mailbox = Mailbox<Int>(capacity: 1)
        let thread = makeThread(for: mailbox) {
            Echo(wakeAt: SystemClock().now().monotonic.advanced(byMilliseconds: 5))
        } route: { outputs in
            if outputs == [-1] { done.open() }
        }
        thread.start()
        done.wait()
        thread.stop()
    }

    @Test("a full mailbox rejects messages, except for reserved ones")
    func bounds() {
        let mailbox = Mailbox<Int>(capacity: 2)
        #expect(mailbox.post(1) && mailbox.post(2))
        #expect(!mailbox.post(3))
        mailbox.postReserved(4)
        #expect(mailbox.count == 3)
    }
}
