//  Alarms that members or operators raise and disarm (Protocol/grpc-v3.md 10): stored in the
//  database, identical on every member.

package import EtcdBackend
package import EtcdMembership
package import EtcdProto
package import Raft
import RuntimeCore
import Synchronization

/// The set of active alarms. Only the apply role changes it; any thread may read it.
package final class Alarms: Sendable {
    static let bucket = Bucket(name: Bytes("alarm"), number: 3, isSequential: false)

    /// The value of a NOSPACE alarm whose cause is the memory. All other values are empty.
    private static let memoryMark = Bytes("memory")

    /// The active alarms, sorted by kind and then by member.
    private let active = Locked<[AlarmMember]>([])
    /// The alarms that clients, or other members for their quota, have raised since this member's
    /// startup.
    private let raisedByClients = Locked<[AlarmMember]>([])
    private let lackingMemory = Locked<[MemberID]>([])
    private let hadBothKinds = Atomic(false)

    package init() {}

    /// Returns the active alarms of this kind; all of them for `.none`.
    package func list(_ kind: AlarmType) -> [AlarmMember] {
        active.withLock { $0.filter { kind == .none || $0.alarm == kind } }
    }

    package var isOutOfSpace: Bool { isActive(.nospace) }
    package var isCorrupt: Bool { isActive(.corrupt) }
    package var isAnyActive: Bool { isOutOfSpace || isCorrupt }

    /// The members that have raised NOSPACE because their memory is full. Unlike a full database,
    /// that also stops the growth of v2 keys and users.
    package var withoutMemory: [MemberID] { lackingMemory.withLock { $0 } }

    /// Whether NOSPACE and CORRUPT have been active together, and one of them still is. etcd before
    /// 3.6 then enforces at most one of them.
    var hasHadBothKinds: Bool { hadBothKinds.load(ordering: .sequentiallyConsistent) }

    private func isActive(_ kind: AlarmType) -> Bool {
        active.withLock { $0.contains { $0.alarm == kind } }
    }

    package func contains(_ alarm: AlarmMember) -> Bool { active.withLock { $0.contains(alarm) } }

    /// Returns the request that raises the NOSPACE alarm for `member`; `nil` if that alarm is
    /// already active.
    ///
    /// - Parameter lacksMemory: whether the cause is the memory, and not the quota.
    package func noSpaceRequest(of member: MemberID, lacksMemory: Bool = false)
        -> InternalRaftRequest.Kind?
    {
        let alarm = AlarmMember(memberID: member.rawValue, alarm: .nospace)
        if lacksMemory ? withoutMemory.contains(member) : contains(alarm) { return nil }
        var request = AlarmRequest(action: .activate, memberID: alarm.memberID, alarm: alarm.alarm)
        request.lacksMemory = lacksMemory
        return .alarm(request)
    }

    /// Returns the members whose NOSPACE alarms this member may end automatically: its own, those
    /// that the memory has caused, and those of members that have left the cluster or belonged to
    /// the cluster of a restored snapshot. An alarm that a client has raised stays.
    package func automaticAlarms(among members: MemberDirectory) -> [MemberID] {
        list(.nospace).filter { alarm in
            let id = MemberID(alarm.memberID)
            if members.isRemoved(id) { return true }
            if raisedByClients.withLock({ $0.contains(alarm) }) { return false }
            return id == members.localID || members.member(id) == nil || withoutMemory.contains(id)
        }.map { MemberID($0.memberID) }
    }

    // MARK: apply role

    func activate(_ alarm: AlarmMember, byClient: Bool, lacksMemory: Bool, in backend: Backend) {
        if byClient, !lacksMemory {
            raisedByClients.withLock { if !$0.contains(alarm) { $0.append(alarm) } }
        }
        let isNew = active.withLock { active in
            guard !active.contains(alarm) else { return false }
            active.append(alarm)
            active.sort { Alarms.order($0) < Alarms.order($1) }
            return true
        }
        if isNew { backend.put(Alarms.bucket, key: Alarms.key(alarm), value: .empty) }
        if lacksMemory, case let member = MemberID(alarm.memberID), !withoutMemory.contains(member)
        {
            lackingMemory.withLock { $0.append(member) }
            backend.put(Alarms.bucket, key: Alarms.key(alarm), value: Self.memoryMark)
        }
        noteKinds()
    }

    /// Disarms an alarm. Returns false if it was not active.
    func deactivate(_ alarm: AlarmMember, in backend: Backend) -> Bool {
        let wasActive = active.withLock { active in
            guard let position = active.firstIndex(of: alarm) else { return false }
            active.remove(at: position)
            return true
        }
        raisedByClients.withLock { raised in raised.removeAll { $0 == alarm } }
        if alarm.alarm == .nospace {
            lackingMemory.withLock { $0.removeAll { $0.rawValue == alarm.memberID } }
        }
        if wasActive { backend.delete(Alarms.bucket, key: Alarms.key(alarm)) }
        noteKinds()
        return wasActive
    }

    private func noteKinds() {
        if isOutOfSpace == isCorrupt {
            hadBothKinds.store(isCorrupt, ordering: .sequentiallyConsistent)
        }
    }

    /// Replaces all alarms by those of the database. Skips records that cannot be decoded.
    package func recover(from backend: Backend) {
        var found: [AlarmMember] = []
        var lacking: [MemberID] = []
        backend.scan(Alarms.bucket, from: .empty, to: nil) { key, value in
            guard let alarm = try? AlarmMember(decoding: Bytes(Array(key))) else { return true }
            found.append(alarm)
            if Bytes(Array(value)) == Self.memoryMark { lacking.append(MemberID(alarm.memberID)) }
            return true
        }
        lackingMemory.withLock { [lacking] in $0 = lacking }
        found.sort { Alarms.order($0) < Alarms.order($1) }
        active.withLock { $0 = found }
        noteKinds()
    }

    /// Deletes the alarms of these kinds from a database that no member uses, and returns them.
    package static func remove(_ kinds: [AlarmType], from backend: Backend) -> [AlarmMember] {
        let alarms = Alarms()
        alarms.recover(from: backend)
        return kinds.flatMap(alarms.list).filter { alarms.deactivate($0, in: backend) }
    }

    private static func key(_ alarm: AlarmMember) -> Bytes {
        var bytes: [UInt8] = []
        alarm.encode(into: &bytes)
        return Bytes(bytes)
    }

    private static func order(_ alarm: AlarmMember) -> (Int64, UInt64) {
        (Int64(alarm.alarm.rawValue), alarm.memberID)
    }
}
