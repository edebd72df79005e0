//  Raises and disarms the NOSPACE alarm, for a full database or a quorum without memory.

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
    private let electionMilliseconds: UInt64
    /// For each active alarm that may end, the time since which there has been enough room.
    private var roomSince: [MemberID: Instant] = [:]
    private var nextAttempt = Instant(nanoseconds: 0)
    /// Whether the log has last said that data is refused; `nil` if the memory was not full since.
    private var reportedRefusal: Bool?

    init(of v3: V3ReadState, members: MemberDirectory, settings: ApplyRole.Settings, logger: Logger)
    {
        self.v3 = v3
        self.members = members
        requestMilliseconds = settings.requestMilliseconds
        electionMilliseconds = settings.electionMilliseconds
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

    /// Raises the alarm if this member is full, and the voters that are up and have room are no
    /// quorum. A member that is full in a minority only logs that.
    mutating func raiseIfMemoryIsFull(_ now: Instant) -> InternalRaftRequest.Kind? {
        guard v3.memory.isFull else {
            reportedRefusal = nil
            return nil
        }
        guard v3.memory.quorum != nil else { return nil }
        let refuses = v3.memory.refusesData
        if exchange(&reportedRefusal, with: refuses) != refuses { report(refuses: refuses) }
        guard refuses, now >= nextAttempt else { return nil }
        nextAttempt = now.advanced(byMilliseconds: Self.retryMilliseconds)
        return v3.alarms.noSpaceRequest(of: members.localID, lacksMemory: true)
    }

    private func report(refuses: Bool) {
        let parts = v3.memory.parts.named.map { "\($0.kind) \(SizeText.text($0.bytes))" }
        logger.warning(
            refuses
                ? "the stored data fills its share of the memory; refusing further data"
                : "the stored data fills its share of the memory; this member may be killed",
            metadata: [
                "local-member-id": "\(members.localID)",
                "share": "\(SizeText.text(v3.memory.limit))",
                "used": "\(parts.joined(separator: ", "))",
                "next-step": "\(refuses ? StoredMemory.alarmCures : StoredMemory.cures)",
            ])
    }

    /// Disarms each alarm for which the database and the memory have had enough room for one
    /// request timeout. Because of this delay, scripts that compact, defragment and disarm still
    /// find the alarm active, as with etcd.
    mutating func disarmIfDue(_ now: Instant) -> [InternalRaftRequest.Kind] {
        let inUse = v3.usedBytes
        let ending = v3.alarms.automaticAlarms(among: members).filter {
            v3.quota.hasRoom(inUse: inUse) && hasMemory(forAlarmOf: $0)
        }
        roomSince = Dictionary(uniqueKeysWithValues: ending.map { ($0, roomSince[$0] ?? now) })
        let due = ending.filter { id in
            // A member that is up ends its own alarm first.
            let isPeer = id != members.localID && members.member(id) != nil
            let delay = requestMilliseconds + (isPeer ? 2 * electionMilliseconds : 0)
            return now >= (roomSince[id] ?? now).advanced(byMilliseconds: delay)
        }
        if due.isEmpty { return [] }
        // If a proposal is lost, it is retried after the same delay.
        for id in due { roomSince[id] = now }
        logger.info(
            "the database and the memory have room; disarming the alarm",
            metadata: [
                "current-db-size-in-use-bytes": "\(inUse)",
                "stored-memory-bytes": "\(v3.memory.usedBytes)",
            ])
        return due.map {
            .alarm(AlarmRequest(action: .deactivate, memberID: $0.rawValue, alarm: .nospace))
        }
    }

    private func hasMemory(forAlarmOf id: MemberID) -> Bool {
        let memory = v3.memory
        guard v3.alarms.withoutMemory.contains(id), members.member(id) != nil else {
            return !memory.refusesData
        }
        guard let quorum = memory.quorum else { return false }
        // The count of a raiser that is up matters too, or it would raise the alarm again.
        let raiser = quorum.peers[id]
        if raiser == .unknown { return false }
        let use = StoredMemory.Use(
            bytes: max(memory.usedBytes, raiser?.bytes ?? 0),
            limit: id == members.localID ? memory.limit : raiser?.limit ?? 0)
        return use.hasRoom(inQuorum: quorum.confirmedLimit)
    }
}
