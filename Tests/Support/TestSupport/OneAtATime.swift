//  Runs tests one after the other and limits their time, also under a plain `swift test`.

import Dispatch
import RuntimeCore
package import Testing

/// A trait that every suite has (`scripts/lint.py` checks it).
///
/// Swift Testing starts all tests at once, and `.serialized` only orders those of one suite. The
/// long computations of some tests would then occupy all threads, and other tests would miss their
/// timeouts.
///
/// A test case that hangs ends the process with its name. The trait `.timeLimit` can only cancel a
/// task, which ends neither an endless loop nor a wait for a lock or a thread.
package struct OneAtATime: SuiteTrait, TestTrait, TestScoping {
    /// Tests wait for each other before their cases begin, where the time limit does not run yet.
    private static let tests = AsyncLock()
    private static let cases = AsyncLock()
    private static let limitMinutes = 5

    package var isRecursive: Bool { true }

    package func scopeProvider(for test: Test, testCase: Test.Case?) -> OneAtATime? {
        test.isSuite ? nil : self
    }

    package func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
    ) async throws {
        let lock = testCase == nil ? OneAtATime.tests : OneAtATime.cases
        await lock.lock()
        defer { lock.unlock() }
        let limit = DispatchWorkItem {
            preconditionFailure("\(test.name) has not ended in \(OneAtATime.limitMinutes) minutes")
        }
        defer { limit.cancel() }
        if testCase != nil {
            let deadline = DispatchTime.now() + .seconds(60 * OneAtATime.limitMinutes)
            DispatchQueue.global().asyncAfter(deadline: deadline, execute: limit)
        }
        try await function()
    }
}

extension Trait where Self == OneAtATime {
    package static var oneAtATime: OneAtATime { OneAtATime() }
}

/// A lock for which tasks wait without a thread.
private final class AsyncLock: Sendable {
    /// `nil` while the lock is free.
    private let waiters = Locked<[CheckedContinuation<Void, Never>]?>(nil)

    func lock() async {
        await withCheckedContinuation { continuation in
            waiters.withLock { waiters in
                if waiters?.append(continuation) == nil {
                    waiters = []
                    continuation.resume()
                }
            }
        }
    }

    func unlock() {
        waiters.withLock { waiters in
            if waiters?.isEmpty == false { waiters?.removeFirst().resume() } else { waiters = nil }
        }
    }
}
