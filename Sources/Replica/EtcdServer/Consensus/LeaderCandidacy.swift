//  What members tell each other about their suitability as leader.

import Raft

/// A member's statement in its heartbeats and their responses.
///
/// It travels in `Message.vote`. etcd uses that field only in messages to its own storage, and
/// ignores it in those of peers; releases before 3.6 skip it as unknown. Bit 0 is always set, bit 1
/// means "not healthy", and bits 8 to 15 are the priority. Readers ignore the other bits.
struct LeaderCandidacy: Equatable {
    /// What is assumed of a member that runs etcd.
    static let standard = LeaderCandidacy(priority: 0, isHealthy: true)

    let priority: Int8
    /// False while the member's disk is full or has stalled, or is still as slow as when the member
    /// gave up its leadership for that reason.
    let isHealthy: Bool

    var field: UInt64 { UInt64(UInt8(bitPattern: priority)) << 8 | (isHealthy ? 1 : 3) }
}

extension LeaderCandidacy {
    /// Returns `nil` if the sender has made no statement.
    init?(_ message: Message) {
        guard message.vote & 1 == 1 else { return nil }
        self.init(
            priority: Int8(truncatingIfNeeded: message.vote >> 8), isHealthy: message.vote & 2 == 0)
    }
}
