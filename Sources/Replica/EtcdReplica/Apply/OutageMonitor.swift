//  Measures the times in which no client could renew a v2 key (V2Keys.md, "Expiry after an
//  outage").

import EtcdProto
import EtcdStateMachine
import EtcdV2Store
import Logging
import Raft
import RuntimeCore

/// Keeps a member's `V2Outages` up to date. A leader measures them, and a follower copies those of
/// its leader. So a new leader continues where the last one has ended.
struct OutageMonitor {
    private static let saveMilliseconds: UInt64 = 1_000

    private let v2State: V2State
    private let status: ReplicaStatus
    private let file: OutageFile?
    private let logger: Logger
    /// A shorter interruption is no outage. A leadership transfer takes less.
    private let toleranceMilliseconds: Int64
    private var outages: V2Outages
    private var peerLacksKeys = false
    private var appliedTerm = Term(0)
    /// When the file may be written again; `nil` until its fsync has ended.
    private var nextSave: Instant? = Instant(nanoseconds: 0)

    init(of v2State: V2State, status: ReplicaStatus, settings: ApplyRole.Settings, logger: Logger) {
        self.v2State = v2State
        self.status = status
        self.logger = logger
        file = settings.outageFile
        toleranceMilliseconds = Int64(max(500, 2 * settings.heartbeatMilliseconds + 300))
        outages = file?.read() ?? V2Outages()
        status.ownOutages = outages.encoded
    }

    private var takesWrites: Bool {
        v2State.isWritable && !v2State.rejectsBareRequests && !peerLacksKeys
    }
    private var hasExpiringKeys: Bool { v2State.nextExpiration.unixNanoseconds < .max }

    /// Updates the outages. The apply role calls this ten times a second, so its own delays count
    /// as outages, too.
    ///
    /// - Parameter peerLacksKeys: whether a peer cannot store v2 keys. Members then reject writes,
    ///   some seconds before the keys are marked as read-only.
    mutating func check(
        _ now: ClockReading, appliedTerm: Term, peerLacksKeys: Bool, _ outputs: inout [ApplyOutput]
    ) {
        self.peerLacksKeys = peerLacksKeys
        self.appliedTerm = appliedTerm
        let time = now.wall.unixMilliseconds
        if let heard = status.takeLeaderOutages(), let theirs = try? V2Outages(decoding: heard) {
            outages = theirs
        }
        // etcd reports no outages, but it proposes an expiry twice a second while a key has a TTL.
        if let served = v2State.takeLastExpiry()?.unixMilliseconds, served > outages.servedUntil {
            outages.serve(at: served)
        }
        if status.commits(at: now.monotonic), appliedTerm == status.term, takesWrites {
            lead(at: time)
        }
        status.ownOutages = outages.encoded
        saveIfDue(now.monotonic, &outputs)
    }

    private mutating func lead(at time: Int64) {
        // Each check counts as a moment of service, so even a very slow leader expires keys.
        let start = outages.servedUntil + Int64(ApplyRole.checkMilliseconds)
        if time - start > toleranceMilliseconds, hasExpiringKeys {
            // While an outage of this size still holds all keys, the log has said so already.
            let isKnown = outages.outages.last.map {
                start <= $0.end + $0.hold && time - start <= 2 * $0.length
            }
            if isKnown != true {
                let length = outages.servedUntil == 0 ? "unknown" : Self.text(time - start)
                let hold = Self.text(min(time - start, V2Outages.holdMillisecondsMax))
                logger.info(
                    "holding back the expiry of v2 keys, because clients could not renew them",
                    metadata: ["outage": "\(length)", "held-for": "\(hold)"])
            }
            outages.add(from: start, until: time, storeIndex: v2State.currentIndex)
        }
        outages.serve(at: time)
    }

    private static func text(_ milliseconds: Int64) -> String {
        DurationText.text(nanoseconds: UInt64(milliseconds) * 1_000_000)
    }

    /// Call it before the first entry of a term is applied. If this member leads that term and no
    /// key has a TTL, the time before it is no outage for the keys that clients write now.
    mutating func begin(_ term: Term, at now: WallTime) {
        guard status.raftState == .leader, term == status.term, takesWrites,
            v2State.image.nextExpiration == nil
        else { return }
        outages.serve(at: now.unixMilliseconds)
    }

    /// Returns the latest time up to which keys may be deleted now, but only so far that at most
    /// `count` keys expire; `nil` if no key is due.
    func expiry(ofFirst count: Int, now: WallTime) -> V2Image.Expiry? {
        // A leader that still replays its log does not know all keys that an outage holds.
        guard appliedTerm == status.term else { return nil }
        let served = min(outages.servedUntil, now.unixMilliseconds)
        let limit = WallTime(unixNanoseconds: served * 1_000_000)
        guard v2State.nextExpiration <= limit else { return nil }
        return v2State.image.expiry(ofFirst: count, until: limit) { expiration, modifiedIndex in
            outages.deadline(
                ofExpiration: expiration.unixMilliseconds, modifiedIndex: modifiedIndex) > served
        }
    }

    // MARK: The file

    /// Writes the file once a second, while any key has a TTL. Only its fsync is left to another
    /// thread, so the file exists before the client of the first such key gets its response.
    mutating func saveIfDue(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        guard hasExpiringKeys, outages.servedUntil > 0, let file, let nextSave, now >= nextSave
        else { return }
        self.nextSave = nil
        // After an error, such as a full disk, the next outage only looks longer.
        try? file.write(outages)
        outputs.append(
            .sync {
                try? file.sync()
                return .outagesSaved
            })
    }

    mutating func finishSave(_ now: Instant) {
        nextSave = now.advanced(byMilliseconds: Self.saveMilliseconds)
    }
}
