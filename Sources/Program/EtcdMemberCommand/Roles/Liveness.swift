//  Decides whether a member is alive, for the systemd watchdog.

import RuntimeCore

enum Liveness {
    /// Longer than any heartbeat interval, and than a role is usually busy with the disk. A full
    /// disk does not count as a stall, nor does reading a received database.
    private static let silenceMaxMilliseconds: UInt64 = 30_000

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
