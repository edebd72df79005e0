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

/// Records regularly which revision is the newest, so that `Timeline` can map revisions to times.
final class TimelineRecorder: Sendable {
    /// The interval between read barriers, which confirm that the member has caught up with the
    /// cluster.
    private static let barrierNanoseconds: UInt64 = 1_000_000_000
    /// How old the last read barrier may be for a revision to be recorded.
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

    /// Records revisions until the task is cancelled. It records only while a recent read barrier
    /// proves that the member keeps up, because a lagging member would give old revisions the
    /// current time. The member's own indexes prove nothing: a follower that lags also has a low
    /// commit index.
    ///
    /// - Parameter isServing: whether the member accepts clients.
    func run(isServing: @Sendable () -> Bool) async {
        let status = handler.status
        let clock = handler.clock
        // The member has applied everything that the cluster had committed at this time.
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

    /// Records the current revision with the current time. Call it only while the member has caught
    /// up.
    func observe() {
        let revision = handler.v3.reader.currentRevision
        if timeline.observe(revision, at: handler.clock.now()) { background.submit { self.save() } }
    }

    private func save() {
        do throws(FileError) {
            try timeline.save()
        } catch {
            if hasWarned.exchange(true, ordering: .sequentiallyConsistent) { return }
            logger.warning("cannot save the times of revisions", metadata: ["error": "\(error)"])
        }
    }
}
