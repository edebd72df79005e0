//  Logs and counts heartbeats and reads that are late, with etcd's messages.

import Logging
import Raft
import RuntimeCore

struct LatenessLog {
    private let settings: ConsensusRole.Settings
    private let metrics: ReplicaMetrics
    private let logger: Logger
    /// When this member last sent heartbeats as a leader.
    private var heartbeatAt: Instant?

    init(settings: ConsensusRole.Settings, metrics: ReplicaMetrics, logger: Logger) {
        self.settings = settings
        self.metrics = metrics
        self.logger = logger
    }

    /// Records a tick, and logs a warning if it is late. A leader sends its heartbeats at ticks, so
    /// late ticks may cause an election.
    ///
    /// - Parameter members: the members that this member leads; empty if it needs no followers.
    mutating func tick(_ now: Instant, leading members: [MemberProgress]) {
        defer { heartbeatAt = members.isEmpty ? nil : now }
        let expected = 2 * settings.tickMilliseconds
        guard let last = heartbeatAt, now > last.advanced(byMilliseconds: expected) else { return }
        let exceeded = now.nanoseconds(since: last) / 1_000_000 - expected
        for peer in members where peer.id != settings.localID {
            metrics.lateHeartbeats.add()
            logger.warning(
                """
                leader failed to send out heartbeat on time; took too long, leader is overloaded \
                likely from slow disk
                """,
                metadata: [
                    "to": "\(peer.id)", "heartbeat-interval": "\(settings.tickMilliseconds)ms",
                    "expected-duration": "\(expected)ms", "exceeded-duration": "\(exceeded)ms",
                ])
        }
    }

    func noteLateRead(_ context: Bytes) {
        let id = context.array.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        logger.warning(
            "waiting for ReadIndex response took too long, retrying",
            metadata: [
                "sent-request-id": "\(id)",
                "retry-timeout": "\(settings.readRetryMilliseconds)ms",
            ])
    }
}
