//  Raises and disarms this member's NOSPACE alarm, for a full database or a full memory.

import EtcdMembership
import EtcdProto
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// Decides on the NOSPACE alarm for the apply role. Its methods return the requests to propose.
struct SpaceAlarm {
    /// The pause before the alarm for the memory is proposed again, in case it was lost.
    private static let retryMilliseconds: UInt64 = 1_000

    private let v3: V3ReadState
    private let members: MemberDirectory
    private let requestMilliseconds: UInt64
    private let logger: Logger
    /// The time since which there has been enough room; set only while the alarm is still active.
    private var roomSince: Instant?
    private var nextAttempt = Instant(nanoseconds: 0)
    /// Whether the log has said that the memory is full, since it last was not.
    private var hasReported = false

    init(of v3: V3ReadState, members: MemberDirectory, settings: ApplyRole.Settings, logger: Logger)
    {
        self.v3 = v3
        self.members = members
        requestMilliseconds = settings.requestMilliseconds
        self.logger = logger
    }

    /// Raises the alarm, because this member's database has outgrown its quota.
    func raiseForQuota() -> InternalRaftRequest.Kind? {
        guard let request = v3.alarms.noSpaceRequest(of: members.localID) else { return nil }
        logger.warning(
            "database space exceeded; raising the alarm",
            metadata: ["quota-size-bytes": "\(v3.quota.bytes ?? 0)"])
        return request
    }

    /// Raises the alarm if the stored data has outgrown its share of the memory.
    mutating func raiseIfMemoryIsFull(_ now: Instant) -> InternalRaftRequest.Kind? {
        guard v3.memory.isFull else {
            hasReported = false
            return nil
        }
        guard now >= nextAttempt else { return nil }
        nextAttempt = now.advanced(byMilliseconds: Self.retryMilliseconds)
        if !exchange(&hasReported, with: true) {
            let parts = v3.memory.parts.named.map { "\($0.kind) \(SizeText.text($0.bytes))" }
            logger.warning(
                "the stored data fills its share of the memory; refusing further data",
                metadata: [
                    "local-member-id": "\(members.localID)",
                    "share": "\(SizeText.text(v3.memory.limit))",
                    "used": "\(parts.joined(separator: ", "))",
                    "next-step": "\(StoredMemory.cures)",
                ])
        }
        return v3.alarms.noSpaceRequest(of: members.localID, lacksMemory: true)
    }

    /// Disarms the alarm when the database and the memory have had enough room for one request
    /// timeout. Because of this delay, scripts that compact, defragment and disarm still find the
    /// alarm active, as with etcd.
    mutating func disarmIfDue(_ now: Instant) -> [InternalRaftRequest.Kind] {
        let inUse = v3.usedBytes
        let requests = v3.alarms.spaceRequests(among: members)
        guard !requests.isEmpty, v3.quota.hasRoom(inUse: inUse), hasMemory else {
            roomSince = nil
            return []
        }
        let since = roomSince ?? now
        roomSince = since
        if now < since.advanced(byMilliseconds: requestMilliseconds) { return [] }
        // If the proposal is lost, it is retried after the same delay.
        roomSince = now
        logger.info(
            "database has room again; disarming the alarm",
            metadata: [
                "current-db-size-in-use-bytes": "\(inUse)",
                "stored-memory-bytes": "\(v3.memory.usedBytes)",
            ])
        return requests
    }

    /// The margin of the memory is needed only to end an alarm that the memory has caused.
    private var hasMemory: Bool {
        v3.alarms.withoutMemory.contains(members.localID) ? v3.memory.hasRoom : !v3.memory.isFull
    }
}
