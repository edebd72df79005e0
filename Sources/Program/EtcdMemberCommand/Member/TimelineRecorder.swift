//  Observes the newest revision for the member's timeline.

import EtcdMVCC
import EtcdPeerServices
import EtcdProcessSupport
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Logging
import NIOCore
import Raft
import RuntimeCore
import Synchronization

final class TimelineRecorder: Sendable {
    /// The time from one barrier to the next.
    private static let barrierNanoseconds: UInt64 = 1_000_000_000
    /// How far an observation may be behind the cluster.
    private static let lagNanosecondsMax: UInt64 = 2_000_000_000

    private let timeline: Timeline
    private let handler: RequestHandler
    private let queries: MemberQueries
    private let background: any BackgroundPool
    private let logger: Logger
    private let hasWarned = Atomic<Bool>(false)

    init(
        _ timeline: Timeline, handler: RequestHandler, loop: any EventLoop,
        background: any BackgroundPool, logger: Logger
    ) {
        self.timeline = timeline
        self.handler = handler
        queries = MemberQueries(handler: handler, loop: loop)
        self.background = background
        self.logger = logger
    }

    /// Observes until the task is cancelled, but only while a recent barrier proves that the member
    /// keeps up: otherwise it would give old revisions the present time. Its own indexes prove
    /// nothing, because the commit index of a follower whose log lags stays low as well.
    ///
    /// - Parameter isServing: whether the member accepts clients.
    func run(isServing: @Sendable () -> Bool) async {
        let status = handler.status
        let clock = handler.clock
        // The member has all that the cluster had committed at this time.
        var confirmed: Instant?
        func lag() -> UInt64 { confirmed.map { clock.monotonic().nanoseconds(since: $0) } ?? .max }
        repeat {
            guard isServing(), status.leader != .none else { continue }
            if lag() >= Self.barrierNanoseconds {
                let start = clock.monotonic()
                if !status.leadsUndisputed {
                    guard await queries.barrier() else { continue }
                }
                confirmed = start
            }
            if lag() < Self.lagNanosecondsMax { observe() }
        } while (try? await Task.sleep(for: .milliseconds(Timeline.intervalMilliseconds))) != nil
        background.submit { self.save() }
    }

    /// Call only while the member has caught up.
    func observe() {
        let revision = handler.v3.reader.currentRevision
        if timeline.observe(revision, at: handler.clock.now()) { background.submit { self.save() } }
    }

    private func save() {
        do throws(FileError) {
            try timeline.save()
        } catch {
            if hasWarned.exchange(true, ordering: .relaxed) { return }
            logger.warning("cannot save the times of revisions", metadata: ["error": "\(error)"])
        }
    }
}
