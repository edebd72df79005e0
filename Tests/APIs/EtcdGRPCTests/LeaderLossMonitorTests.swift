//  The end of calls that require a leader.

import EtcdNet
import EtcdRequestDispatch
import NIOCore
import NIOEmbedded
import Synchronization
import TestSupport
import Testing

@testable import EtcdGRPC

private final class WatchedCall: InterruptibleCall {
    private(set) var interruptions = 0

    func interrupt(_ status: GRPCStatus) { interruptions += 1 }
}

@Suite("Leader loss monitor", .oneAtATime, .timeLimit(.minutes(1)))
struct LeaderLossMonitorTests {
    @Test("ticks without a leader do not count while there are no calls")
    func idleTime() {
        let loop = EmbeddedEventLoop()
        let memberStatus = ChangingMemberStatus()
        memberStatus.leader.store(false, ordering: .sequentiallyConsistent)
        let watch = LeaderLossMonitor(
            memberStatus: memberStatus, dispatcher: ReplyDispatchers([loop]).all[0])
        let early = WatchedCall()
        watch.add(early)
        // One tick without a leader during the call, and one after it.
        loop.advanceTime(by: .milliseconds(1_500))
        watch.remove(early)
        loop.advanceTime(by: .seconds(60))
        #expect(early.interruptions == 0)
        let late = WatchedCall()
        watch.add(late)
        loop.advanceTime(by: .milliseconds(2_500))
        #expect(late.interruptions == 0)
        loop.advanceTime(by: .milliseconds(1_500))
        #expect(late.interruptions == 1)
    }
}
