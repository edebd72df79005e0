//  The condition for keep-alives to the service manager.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdMemberCommand

@Suite("Liveness", .oneAtATime)
struct LivenessTests {
    private static let cases: [(UInt64?, Int, Bool)] = [
        (nil, 0, true),
        (nil, Limits.proposalQueueMax / 2, false),
        (0, 0, true),
        (29_999, Limits.proposalQueueMax / 2 - 1, true),
        (30_000, 0, false),
        (0, Limits.proposalQueueMax / 2, false),
    ]

    @Test("roles that do not tick or do not process their messages are not alive", arguments: cases)
    func isAlive(silence: UInt64?, waiting: Int, expected: Bool) {
        let lastProgress = Instant(nanoseconds: 1_000_000_000)
        let now = lastProgress.advanced(byMilliseconds: silence ?? 0)
        #expect(
            Liveness.isAlive(
                lastProgress: silence == nil ? nil : lastProgress, waiting: waiting, now: now)
                == expected)
    }
}
