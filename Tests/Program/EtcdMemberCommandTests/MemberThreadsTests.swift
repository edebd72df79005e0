//  How the thread pools of a member shut down.

import EtcdProcessSupport
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdMemberCommand

@Suite("Member threads", .oneAtATime, .timeLimit(.minutes(1)))
struct MemberThreadsTests {
    @Test("idle pools end")
    func idle() async {
        #expect(await MemberThreads().shutdown(within: .seconds(50)))
    }

    @Test("a stop does not wait for long work")
    func longWork() async {
        let (threads, begun, end) = (MemberThreads(), Latch(), Latch())
        threads.scans.submit {
            begun.open()
            end.wait()
        }
        begun.wait()
        #expect(await !threads.shutdown(within: .milliseconds(20)))
        end.open()
    }
}
