//  Other threads can borrow a role, which means that they run it in place of its own thread.

import EtcdNet
import EtcdReplica
import Glibc
import NIOCore
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdMemberCommand

/// Executes the closures that it receives. The last one may return the time of a further run.
private struct ClosureRole: Role {
    typealias Input = @Sendable () -> Instant?

    var wakeAt: Instant?
    /// Not synchronized, so that overlapping runs would lose counts.
    private var count = 0

    /// Outputs the number of closures so far, or -1 for a run without any.
    mutating func run(_ inputs: [Input], now: ClockReading, outputs: inout [Int]) {
        wakeAt = nil
        for input in inputs {
            wakeAt = input()
            count = count + 1
        }
        outputs.append(inputs.isEmpty ? -1 : count)
    }
}

/// A running role thread that posts do not wake, and the outputs of its role.
private final class Host: Sendable {
    let thread = RoleThread(name: "role", clock: SystemClock())
    let mailbox = Mailbox<ClosureRole.Input>(capacity: 1 << 20)
    private let runs = Locked<[(output: Int, thread: pthread_t)]>([])

    init(afterRun: @escaping @Sendable () -> Void = {}) {
        thread.host(mailbox, clock: SystemClock()) {
            ClosureRole()
        } route: { outputs in
            self.runs.withLock { $0.append((outputs[0], pthread_self())) }
        }
        thread.start(afterRun: afterRun)
    }

    var outputs: [Int] { runs.withLock { $0.map(\.output) } }
    var lastThread: pthread_t? { runs.withLock { $0.last?.thread } }

    func post(_ input: @escaping ClosureRole.Input = { nil }) { mailbox.postReserved(input) }

    /// Waits until the role exists, and a caller has run it.
    func waitUntilBorrowed() async throws {
        try await waitUntil {
            post()
            thread.runOnCallingThread()
            return mailbox.isEmpty && lastThread == pthread_self()
        }
    }
}

@Suite("Borrowed roles", .oneAtATime, .timeLimit(.minutes(1)))
struct RoleBorrowingTests {
    @Test("a borrower runs the role once, and leaves later messages to the role's thread")
    func oneRun() async throws {
        let host = Host()
        defer { host.thread.stop() }
        try await host.waitUntilBorrowed()
        let count = try #require(host.outputs.last)
        host.post {
            host.post()
            host.thread.runOnCallingThread()
            return nil
        }
        let caller = pthread_self()
        host.thread.runOnCallingThread()
        try await waitUntil { host.outputs.last == count + 2 }
        #expect(host.outputs.suffix(2) == [count + 1, count + 2])
        #expect(host.lastThread != caller)
    }

    @Test("the role's thread wakes at the time that a borrowed run has set")
    func earlierTime() async throws {
        let host = Host()
        defer { host.thread.stop() }
        try await host.waitUntilBorrowed()
        host.post { SystemClock().monotonic().advanced(byMilliseconds: 5) }
        host.thread.runOnCallingThread()
        try await waitUntil { host.outputs.last == -1 }
    }

    @Test("no thread runs the role after a stop")
    func stop() {
        let host = Host()
        host.post()
        host.thread.stop()
        host.post()
        host.thread.runOnCallingThread()
        #expect(host.outputs == [1])
    }

    @Test("an event loop runs the role once for all posts of one of its tasks")
    func batch() async throws {
        let (host, loops) = (Host(), EventLoops(count: 2))
        let borrowers = BorrowingLoops(loops.all, role: host.thread)
        host.mailbox.onMessage { borrowers.notePost() }
        let loop = try await loops.all[1].submit { pthread_self() }.get()
        // The first posts may meet the start of the role's thread, which then takes them.
        try await waitUntil {
            let before = host.outputs
            try await loops.all[1].submit { for _ in 0..<10 { host.post() } }.get()
            try await waitUntil { host.outputs.last == (before.last ?? 0) + 10 }
            return host.outputs.count == before.count + 1 && host.lastThread == loop
        }
        host.thread.stop()
        try await loops.shutdown()
    }

    @Test("no message is lost or left waiting while several threads compete for the role")
    func competition() async throws {
        let (host, loops) = (Host(), EventLoops(count: 4))
        // The last loop stands for the threads that wake the role's own.
        let borrowers = BorrowingLoops(loops.all.dropLast(), role: host.thread)
        host.mailbox.onMessage { borrowers.notePost() }
        for round in 1...200 {
            for loop in loops.all {
                for _ in 0..<5 { loop.execute { host.post() } }
            }
            try await waitUntil { host.outputs.last == round * 20 }
        }
        host.thread.stop()
        try await loops.shutdown()
    }
}

/// A WAL role whose thread borrows an apply role after each run, for the work in `commits`.
private final class Pair: Sendable {
    let apply = Host()
    let log: Host
    private let standIn = ThreadPool(name: "standIn", threadsMax: 1)
    private let commits = Mailbox<ClosureRole.Input>(capacity: 1 << 20)

    init() {
        let afterRun = Locked<@Sendable () -> Void>({})
        log = Host { afterRun.withLock { $0 }() }
        let borrowing = ApplyBorrowing(
            apply: apply.thread, log: log.thread, standIn: standIn.submit)
        apply.mailbox.onMessage { borrowing.notePostToApply() }
        log.mailbox.onMessage { borrowing.notePostToLog() }
        afterRun.withLock { [apply, commits] in
            $0 = {
                borrowing.apply {
                    var entries: [ClosureRole.Input] = []
                    commits.drain(into: &entries)
                    for entry in entries { apply.post(entry) }
                } work: {
                    [.nothing, .loneWrite, .more][min(2, apply.mailbox.count)]
                }
            }
        }
    }

    /// Writes an entry, and then applies it.
    func write(_ entry: @escaping ClosureRole.Input) {
        commits.postReserved(entry)
        log.post()
        log.thread.wake()
    }

    func stop() async {
        log.thread.stop()
        apply.thread.stop()
        await standIn.shutdown()
    }
}

extension RoleBorrowingTests {
    @Test("the WAL is written while its thread hangs in the apply role")
    func standIn() async throws {
        let (pair, latch, hangs) = (Pair(), Latch(), Counter())
        // The first entries may meet the start of the threads.
        try await waitUntil {
            let before = pair.apply.outputs.count
            pair.write { nil }
            try await waitUntil { pair.apply.outputs.count > before }
            return pair.apply.lastThread == pair.log.lastThread
        }
        let applied = try #require(pair.apply.outputs.last)
        pair.write {
            hangs.add()
            latch.wait()
            return nil
        }
        try await waitUntil { hangs.total == 1 }
        for _ in 0..<3 {
            let written = Locked(false)
            pair.apply.post()
            pair.log.post {
                written.withLock { $0 = true }
                return nil
            }
            try await waitUntil { written.withLock { $0 } }
        }
        latch.open()
        try await waitUntil { pair.apply.outputs.last == applied + 4 }
        await pair.stop()
    }

    @Test("no message to either role is left waiting while the apply role is borrowed")
    func postsBesideBorrowedApply() async throws {
        let (pair, loops) = (Pair(), EventLoops(count: 2))
        for round in 1...300 {
            pair.write {
                pair.log.post()
                return nil
            }
            loops.all[0].execute { pair.apply.post() }
            loops.all[1].execute { pair.log.post() }
            try await waitUntil {
                pair.apply.outputs.last == 2 * round && pair.log.outputs.last == 3 * round
            }
        }
        await pair.stop()
        try await loops.shutdown()
    }
}
