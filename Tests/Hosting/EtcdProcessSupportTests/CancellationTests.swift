//  Requests that ignore the cancellation of their task.

import EtcdProcessSupport
import TestSupport
import Testing

@Suite("Cancellation", .oneAtATime, .timeLimit(.minutes(1)))
struct CancellationTests {
    @Test("a cancelled task does not wait for a request that cannot be cancelled")
    func cancellation() async {
        let (releases, release) = AsyncStream.makeStream(of: Void.self)
        let isRequested = AsyncStream.makeStream(of: Void.self)
        let deaf = Task.detached { for await _ in releases {} }
        let requesting = Task {
            await unlessCancelled { () async -> Int? in
                isRequested.continuation.yield()
                await deaf.value
                return 1
            }
        }
        for await _ in isRequested.stream { break }
        requesting.cancel()
        #expect(await requesting.value == nil)
        release.finish()
        await deaf.value
        #expect(await unlessCancelled { () async -> Int? in 2 } == 2)
    }
}
