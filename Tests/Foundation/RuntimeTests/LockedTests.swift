//  The two kinds of locks, and the metrics that need none, on many threads.

import Glibc
import RuntimeCore
import Synchronization
import TestSupport
import Testing

@Suite("Locks", .oneAtATime)
struct LockedTests {
    private final class Shared: Sendable {
        let exclusive = Locked(0)
        let pair = ReadWriteLocked((0, 0))
        let entries = Counter()
        let failures = Counter()
        let isOver = Atomic(false)
    }

    @Test("no update is lost, and no reader sees half of one")
    func exclusion() async throws {
        let shared = Shared()
        try await onThreads(16) { _ in
            for _ in 0..<2_000 {
                shared.exclusive.withLock { $0 += 1 }
                shared.pair.write { pair in
                    pair.0 += 1
                    pair.1 += 1
                }
                if shared.pair.read({ $0.0 != $0.1 }) { shared.failures.add() }
            }
        }
        #expect(shared.exclusive.withLock { $0 } == 32_000)
        #expect(shared.pair.read { $0.1 } == 32_000)
        #expect(shared.failures.total == 0)
    }

    @Test("readers have the lock at the same time")
    func sharing() async throws {
        let shared = Shared()
        try await onThreads(4) { _ in
            shared.pair.read { _ in
                shared.entries.add()
                if !Self.wait(.seconds(30), until: { shared.entries.total == 4 }) {
                    shared.failures.add()
                }
            }
        }
        #expect(shared.failures.total == 0)
    }

    @Test("overlapping readers do not starve a writer")
    func starvation() async throws {
        let shared = Shared()
        let end = ContinuousClock.now + .seconds(30)
        try await onThreads(3) { number in
            if number == 0 {
                _ = Self.wait(.seconds(30)) { shared.entries.total >= 4 }
                return shared.pair.write { _ in
                    shared.isOver.store(true, ordering: .sequentiallyConsistent)
                }
            }
            while !shared.isOver.load(ordering: .sequentiallyConsistent) {
                guard ContinuousClock.now < end else { return shared.failures.add() }
                // A reader holds the lock until the second reader has it too, unless the second
                // reader has to wait.
                shared.pair.read { _ in
                    shared.entries.add()
                    let own = shared.entries.total
                    _ = Self.wait(.milliseconds(100)) { shared.entries.total > own }
                }
            }
        }
        #expect(shared.failures.total == 0)
    }

    #if DEBUG
        @Test("a nested read lock traps, unless it is another lock")
        func nesting() async {
            let (first, second) = (Shared(), Shared())
            #expect(first.pair.read { _ in second.pair.read { $0.0 } } == 0)
            await #expect(processExitsWith: .failure) {
                // Without Swift's handler, which takes seconds to print a backtrace.
                for number in [SIGILL, SIGTRAP] { signal(number) { _ in _exit(1) } }
                let shared = Shared()
                shared.pair.read { _ in shared.pair.read { _ in } }
            }
        }
    #endif

    @Test("an error releases the lock, and the value is freed together with the lock")
    func lifetime() {
        struct Failure: Error {}
        weak var value: Counter?
        do {
            let shared = Shared()
            #expect(throws: Failure.self) { try shared.exclusive.withLock { _ in throw Failure() } }
            #expect(throws: Failure.self) { try shared.pair.read { _ in throw Failure() } }
            #expect(throws: Failure.self) { try shared.pair.write { _ in throw Failure() } }
            shared.exclusive.withLock { $0 = 1 }
            shared.pair.write { $0.0 = 1 }
            let holder = Locked(Counter())
            value = holder.withLock { $0 }
        }
        #expect(value == nil)
    }

    @Test("a histogram counts the values of all threads")
    func histogram() async throws {
        let histogram = Histogram(bounds: [1, 2])
        try await onThreads(16) { _ in
            for _ in 0..<1_000 { for value in [1, 1.5, 2, 4] { histogram.observe(value) } }
        }
        let (cumulative, sum, count) = histogram.snapshot
        #expect(cumulative == [16_000, 48_000])
        #expect(sum == 136_000)
        #expect(count == 64_000 && histogram.count == 64_000)
    }

    /// Blocks the thread. Returns whether `condition` has become true within `limit`.
    private static func wait(_ limit: Duration, until condition: () -> Bool) -> Bool {
        let end = ContinuousClock.now + limit
        while !condition() {
            guard ContinuousClock.now < end else { return false }
            usleep(200)
        }
        return true
    }
}
