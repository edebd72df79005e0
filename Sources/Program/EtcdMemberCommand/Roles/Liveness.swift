//  Decides whether a member is alive, for the systemd watchdog.

import RuntimeCore

/// The rule by which a member counts as hung, so that systemd's watchdog restarts it.
enum Liveness {
    /// How long the roles may make no progress. It is longer than any heartbeat interval, and than
    /// usual disk operations. A full disk and the reading of a received database do not count as a
    /// stall.
    private static let silenceMaxMilliseconds: UInt64 = 30_000

    /// Returns false if the roles have stalled.
    ///
    /// - Parameters:
    ///   - lastProgress: `ReplicaStatus.lastProgressAt`.
    ///   - waiting: the number of messages for consensus. That role takes them all at once, so a
    ///     mailbox that is more than half full means that it has stalled.
    static func isAlive(lastProgress: Instant?, waiting: Int, now: Instant) -> Bool {
        if waiting >= Limits.proposalQueueMax / 2 { return false }
        guard let lastProgress else { return true }
        return now < lastProgress.advanced(byMilliseconds: silenceMaxMilliseconds)
    }
}
