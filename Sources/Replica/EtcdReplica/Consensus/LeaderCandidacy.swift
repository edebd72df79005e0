//  What members tell each other about their suitability as leader.

import Raft

/// The priority and health that a member reports in its heartbeats and heartbeat responses.
///
/// The report is encoded in `Message.vote`. etcd uses that field only in messages to its own
/// storage, and ignores it in messages from peers; releases before 3.6 skip it as unknown. Bit 0 is
/// always set, and bit 1 is `lacksMemory`. Bytes 1 to 3 are `priority`, `health` and `callers`, and
/// bytes 4 and 5 are `backOffSeconds`. Readers ignore the other bits.
struct LeaderCandidacy: Equatable {
    /// The values that are assumed for a member that runs etcd, which reports nothing.
    static let standard = LeaderCandidacy(priority: 0)

    var priority: Int8
    var health: MemberHealth = []
    /// The number of members that have connected to the sender's peer port; 0 if it is not known.
    var callers: UInt8 = 0
    /// The remaining seconds of the back-off for slow disks. During the back-off, a leader with a
    /// slow disk waits longer than usual before it transfers leadership.
    var backOffSeconds: UInt16 = 0
    /// Whether the sender's memory is full while another voter has room.
    var lacksMemory = false

    var isHealthy: Bool { health.isEmpty && !lacksMemory }

    var field: UInt64 {
        UInt64(backOffSeconds) << 32 | UInt64(callers) << 24 | UInt64(health.rawValue) << 16
            | UInt64(UInt8(bitPattern: priority)) << 8 | (lacksMemory ? 3 : 1)
    }
}

extension LeaderCandidacy {
    /// Decodes the report in `message`. Returns `nil` if there is none, as in messages from etcd.
    init?(_ message: Message) {
        let field = message.vote
        guard field & 1 == 1 else { return nil }
        self.init(
            priority: Int8(truncatingIfNeeded: field >> 8),
            health: MemberHealth(rawValue: UInt8(truncatingIfNeeded: field >> 16)),
            callers: UInt8(truncatingIfNeeded: field >> 24),
            backOffSeconds: UInt16(truncatingIfNeeded: field >> 32), lacksMemory: field & 2 != 0)
    }
}
