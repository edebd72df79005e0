//  The guarantees that hold whatever an operator does: the program gives up no last copy of a
//  write, and members that serve together have one history.

import EtcdAdmission
import EtcdBackend
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdStateMachine
import EtcdWAL
import Raft
import RuntimeCore
import TestSupport

/// Ends a run whose outcome start.md lists under "Limits". It is counted apart, and is no failure.
struct DocumentedLimit: Error {
    let description: String
}

/// Each write of such a run has a key of its own, and none is deleted, so a set of keys says which
/// writes a machine has.
final class Custody {
    typealias Keys = Set<Bytes>

    var acknowledged: Keys = []
    /// The machines whose files have been broken, or given up with `recover`, and those that have
    /// got a copy of such files.
    var permitted: Set<Int> = []
    /// By machine, the writes in a database file that it has got without its log.
    var copiedDatabases: [Int: Keys] = [:]
    /// The writes that a member has lost, if it has voted afterwards without having caught up, and
    /// start.md lists that as a limit.
    private(set) var forgotten: Keys = []
    /// By member, the writes that it has had when an operator has stopped it.
    private var held: [MemberID: Keys] = [:]
    /// The machines that know that they have lost entries, and have not caught up.
    private var behind: Set<Int> = []
    private unowned let cluster: SimulatedCluster
    /// By machine: the disk and the time at the last start.
    private var starts: [Int: (disk: SimulatedDisk, time: UInt64)] = [:]
    /// The machines whose process has executed `--force-new-cluster`, until an operator or a
    /// supervisor starts them.
    private var forced: Set<Int> = []
    private var founded: Set<MemberID> = []
    private var formed: Set<UInt64> = []
    /// The last time at which none of these initial members had a log.
    private var lastEmpty: [Int: UInt64] = [:]

    init(cluster: SimulatedCluster) { self.cluster = cluster }

    // MARK: what a machine has

    func keys(of process: SimulatedMember.Process) -> Keys { Self.keys(process.replica.v3.reader) }

    private static func keys(_ reader: StoreReader) -> Keys {
        Set(((try? reader.range(RangeRequest(key: [0], rangeEnd: [0])))?.kvs ?? []).map(\.key))
    }

    /// Returns the writes in the files that are in their place and intact.
    ///
    /// - Parameter onlyCommitted: omits entries of the log that a leader may still replace.
    func keys(on disk: SimulatedDisk, onlyCommitted: Bool) -> Keys {
        let (copy, directory) = (SimulatedDisk(copying: disk), SimulatedMember.directory)
        var keys = Self.databaseKeys(on: copy)
        guard
            let log = try? Bootstrap.open(
                directory, in: copy, segmentBytes: cluster.plan.segmentBytes)
        else { return keys }
        for entry in onlyCommitted ? log.committed : log.entries[...] where entry.kind == .normal {
            if case .internalRequest(let request)? = try? EntryPayload.decode(entry.data),
                case .put(let put) = request.kind
            {
                keys.insert(put.key)
            }
        }
        return keys
    }

    static func keys(inDatabase image: [UInt8]) -> Keys {
        let disk = SimulatedDisk()
        try? disk.createDirectory(SimulatedMember.directory.snapshots, permissions: 0o700)
        disk[SimulatedMember.directory.database] = image
        return databaseKeys(on: disk)
    }

    private static func databaseKeys(on disk: SimulatedDisk) -> Keys {
        guard
            let backend = try? Backend.openReadOnly(
                path: SimulatedMember.directory.database, in: disk, buckets: V3State.buckets)
        else { return [] }
        defer { backend.close() }
        guard backend.check().isEmpty, let store = try? MVCCStore.open(backend: backend) else {
            return []
        }
        return keys(store.reader)
    }

    func keys(of machines: [SimulatedMember], onlyCommitted: Bool = false) -> Keys {
        machines.reduce(into: []) { keys, machine in
            keys.formUnion(self.keys(on: machine.disk, onlyCommitted: onlyCommitted))
            keys.formUnion(machine.process.map(self.keys(of:)) ?? [])
        }
    }

    // MARK: the last copy

    /// Call it before an operator changes the files of a machine.
    func noteStop(of member: SimulatedMember) {
        held[member.id, default: []].formUnion(keys(on: member.disk, onlyCommitted: false))
        behind.remove(member.number)
    }

    /// Call it when the roles start. An older copy that no peer has noticed votes at once, but a
    /// member that has once known better must not.
    func checkVoting(of member: SimulatedMember, _ local: LocalMember) throws {
        if let abstention = local.abstention {
            if abstention == .lostEntries { behind.insert(member.number) }
            return
        }
        if behind.contains(member.number) {
            throw Violation(description: "m\(member.number) votes after a restart, but is behind")
        }
        forgotten.formUnion(lostKeys(of: member))
    }

    /// Call it when a member that is behind votes because the quorum needs it. That may lose only
    /// writes which no voter has.
    func noteNeeded(_ member: SimulatedMember) {
        let voters = cluster.members.filter { $0.process?.replica.members.isLocalLearner == false }
        forgotten.formUnion(lostKeys(of: member).subtracting(keys(of: voters)))
    }

    func noteServing(_ member: SimulatedMember) { behind.remove(member.number) }

    private func lostKeys(of member: SimulatedMember) -> Keys {
        held[member.id]?.subtracting(keys(on: member.disk, onlyCommitted: false)) ?? []
    }

    /// Returns the error for lost writes. Raft cannot keep those that a voter has forgotten.
    func loss(of keys: Keys, _ description: String) -> any Error {
        keys.isSubset(of: forgotten)
            ? DocumentedLimit(description: description) : Violation(description: description)
    }

    /// Throws if a write that a machine had is now in its place on none.
    ///
    /// - Parameter followsVoters: whether Raft has the last word: an elected leader of the same
    ///   history has replaced the write, or only a learner has had it.
    func check(
        _ before: Keys, after action: String, on member: SimulatedMember,
        followsVoters: Bool = false
    ) throws {
        var lost = before.intersection(acknowledged)
        for machine in [member] + cluster.members where !lost.isEmpty {
            lost.subtract(machine.process.map(keys(of:)) ?? [])
            if !lost.isEmpty { lost.subtract(keys(on: machine.disk, onlyCommitted: false)) }
        }
        guard let first = lost.min() else { return }
        let text =
            "\(action) on m\(member.number) takes the last copy of \(lost.count) "
            + "acknowledged writes out of its place, such as \(first.text)"
        throw followsVoters ? loss(of: lost, text) : Violation(description: text)
    }

    func noteStart(of member: SimulatedMember) {
        starts[member.number] = (SimulatedDisk(copying: member.disk), cluster.time.now)
        if !exchange(&member.restartsItself, with: false) { forced.remove(member.number) }
        noteDisks()
    }

    /// Checks what a process that has ended without roles has done to the files.
    func checkFiles(of member: SimulatedMember, _ start: SimulatedMember.Start) throws {
        guard start.local.opened == nil, let before = starts[member.number]?.disk,
            start.local.record.count
                != RepairFiles(SimulatedMember.directory, in: before).record.count
        else { return }
        if let violation = lackOfPermission(of: member, start, for: "moves files aside") {
            throw violation
        }
        try check(
            keys(on: before, onlyCommitted: true), after: "a repair", on: member,
            followsVoters: start.local.record.rejoin?.isLearner == true)
        if !member.hasWAL, cluster.plan.hasUsers, !member.hasLogin {
            throw Violation(description: "m\(member.number) moves its log aside, and cannot return")
        }
    }

    /// With `new` and `existing`, a member moves files aside or changes the membership only after a
    /// checksum or read error of its own. Returns the violation if this one has had none.
    func lackOfPermission(
        of member: SimulatedMember, _ start: SimulatedMember.Start? = nil, for action: String
    ) -> Violation? {
        let state = (start ?? member.start)?.local.settings.clusterState
        if state == .auto || permitted.contains(member.number) { return nil }
        return Violation(
            description: "m\(member.number) \(action), although no checksum has failed")
    }

    // MARK: new clusters

    /// Call it before and after a disk may have got a log.
    func noteDisks() {
        for member in cluster.members where member.settings.clusterState == .auto {
            let expected = member.settings.initialMembers.compactMap {
                cluster.machine(at: $0.peerURLs)
            }
            if !expected.contains(where: \.hasWAL) { lastEmpty[member.number] = cluster.time.now }
        }
    }

    func noteOpened(_ mode: BootstrapMode, by member: SimulatedMember) {
        if mode == .restart(forcesNewCluster: true) { forced.insert(member.number) }
        // These files are of another member, or of a cluster of their own.
        if mode != .restart(forcesNewCluster: false) { behind.remove(member.number) }
    }

    /// Checks the files that a process is about to open or create.
    func check(_ mode: BootstrapMode, of member: SimulatedMember) throws {
        noteDisks()
        if mode == .restart(forcesNewCluster: true), forced.contains(member.number) {
            throw Violation(
                description: "m\(member.number) restarts itself, and forces a new cluster again")
        }
        guard case .newCluster(let own, let members) = mode,
            member.start?.local.settings.clusterState == .auto
        else { return }
        if founded.contains(own.id) {
            throw Violation(description: "m\(member.number) starts empty under an id that has run")
        }
        guard formed.insert(clusterID(of: members.map(\.id))).inserted else { return }
        cluster.occurrences[.formationWithAuto] += 1
        guard lastEmpty[member.number] ?? 0 >= starts[member.number]?.time ?? 0 else {
            throw Violation(description: "m\(member.number) forms a cluster beside data")
        }
    }

    // MARK: one history

    /// Whether two members that run have begun together, and have parted since. That takes a leader
    /// which lacks committed entries.
    var hasForked: Bool {
        let replicas = cluster.members.compactMap(\.process?.replica)
        return replicas.contains { one in
            let own = one.v3.lineageID
            let related = replicas.map(\.v3.lineageID).filter { $0.value == own.value }
            return related.contains { $0.differs(from: own) }
                || one.status.conflictsWithLeader && related.count == replicas.count
        }
    }

    /// Throws if a member serves other keys than its leader had at the same revision. One
    /// that has noticed it is about to stop serving.
    func checkLineages() throws {
        founded.formUnion(cluster.members.filter(\.isRunning).map(\.id))
        for member in cluster.members where member.isServing {
            guard let own = member.process?.replica, own.status.raftState == .follower,
                !own.status.conflictsWithLeader,
                let leader = cluster.receiver(own.status.leader, of: member), leader.isServing,
                let theirs = leader.process?.replica, theirs.status.term == own.status.term,
                let hash = try? own.v3.reader.hashKV(at: 0),
                let other = try? theirs.v3.reader.hashKV(at: own.v3.reader.currentRevision),
                hash.compactRevision == other.compactRevision, hash.hash != other.hash
            else { continue }
            let text =
                "m\(member.number) and its leader m\(leader.number) serve different keys at "
                + "revision \(own.v3.reader.currentRevision)"
            // Only a database from another cluster has writes that one of the two lacks.
            let shared = keys(of: [member]).intersection(keys(of: [leader]))
            let copied = [member, leader].compactMap { copiedDatabases[$0.number] }
            if copied.contains(where: { !$0.isSubset(of: shared) }) {
                throw DocumentedLimit(description: text)
            }
            throw Violation(description: text)
        }
    }
}

extension SimulatedMember {
    var hasWAL: Bool { (try? Bootstrap.hasWAL(Self.directory, in: disk)) == true }
}
