//  The guarantees that hold whatever an operator does: the program never discards the last copy of
//  a write, and members that serve together have the same lineage.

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

/// Ends a run whose outcome troubleshooting.md#limits lists. The run counts as neither passed nor
/// failed.
struct DocumentedLimit: Error {
    let description: String
}

/// Tracks which machines have each write. Every write of an operator run creates a new key, and no
/// key is deleted, so a set of keys stands for a set of writes.
final class OperatorChecks {
    typealias Keys = Set<Bytes>

    var acknowledged: Keys = []
    /// The machines that may move files aside: their files were corrupted, abandoned with
    /// `recover`, or copied from such a machine.
    var permitted: Set<Int> = []
    /// For each machine, the writes in a database file that was copied to it without the WAL.
    var copiedDatabases: [Int: Keys] = [:]
    /// The writes that a member lost before it voted again without catching up, in the cases that
    /// troubleshooting.md lists as a limit.
    private(set) var forgotten: Keys = []
    /// For each member, the writes that it had when an operator stopped it.
    private var held: [MemberID: Keys] = [:]
    /// The machines that know that they have lost entries, and have not caught up.
    private var behind: Set<Int> = []
    private unowned let cluster: SimulatedCluster
    /// For each machine: the disk and the time at the last start.
    private var starts: [Int: (disk: SimulatedDisk, time: UInt64)] = [:]
    /// The machines whose process has executed `--force-new-cluster`, until an operator or a
    /// supervisor starts them.
    private var forced: Set<Int> = []
    private var usedIDs: Set<MemberID> = []
    private var bootstrapped: Set<UInt64> = []
    /// For each machine, the last time at which none of its initial members had a WAL.
    private var lastEmpty: [Int: UInt64] = [:]

    init(cluster: SimulatedCluster) { self.cluster = cluster }

    // MARK: what a machine has

    func keys(of process: SimulatedMember.Process) -> Keys { Self.keys(process.replica.v3.reader) }

    private static func keys(_ reader: StoreReader) -> Keys {
        Set(((try? reader.range(RangeRequest(key: [0], rangeEnd: [0])))?.kvs ?? []).map(\.key))
    }

    /// Returns the writes in the files that are intact and have not been moved aside.
    ///
    /// - Parameter onlyCommitted: omits entries of the Raft log that a leader may still replace.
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

    /// Records the writes of a member. Call it before an operator changes the data directory.
    func noteStop(of member: SimulatedMember) {
        held[member.id, default: []].formUnion(keys(on: member.disk, onlyCommitted: false))
        behind.remove(member.number)
    }

    /// Checks whether a member may vote. Call it when the roles start. A member with outdated data
    /// votes at once if no peer has noticed, but not after it has learned that it is behind.
    func checkVoting(of member: SimulatedMember, _ local: LocalMember) throws {
        if let abstention = local.voting.abstention {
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

    /// Returns the error for lost writes. It is a documented limit if a voter has lost them from
    /// its disk, because Raft cannot preserve such writes.
    func loss(of keys: Keys, _ description: String) -> any Error {
        keys.isSubset(of: forgotten)
            ? DocumentedLimit(description: description) : Violation(description: description)
    }

    /// Throws if no machine still has one of the acknowledged writes in `before`. Files that were
    /// moved aside do not count.
    ///
    /// - Parameter followsVoters: whether the loss follows from Raft's rules: an elected leader of
    ///   the same lineage has replaced the write, or only a learner had it.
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
            "\(action) on m\(member.number) discards the last copy of \(lost.count) "
            + "acknowledged writes, such as \(first.text)"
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
            start.local.disk.record.count
                != RepairFiles(SimulatedMember.directory, in: before).record.count
        else { return }
        if let violation = lackOfPermission(of: member, start, for: "moves files aside") {
            throw violation
        }
        try check(
            keys(on: before, onlyCommitted: true), after: "a repair", on: member,
            followsVoters: start.local.disk.record.rejoin?.isLearner == true)
        if !member.hasWAL, cluster.plan.hasUsers, !member.hasCredentials {
            throw Violation(description: "m\(member.number) moves its WAL aside, and cannot rejoin")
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

    /// Updates `lastEmpty`. Call it before and after anything that may create a WAL.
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
        // The data directory now belongs to another member, or to a new cluster.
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
        if usedIDs.contains(own.id) {
            throw Violation(description: "m\(member.number) starts empty under an ID that has run")
        }
        guard bootstrapped.insert(clusterID(of: members.map(\.id))).inserted else { return }
        cluster.occurrences[.bootstrapWithAuto] += 1
        guard lastEmpty[member.number] ?? 0 >= starts[member.number]?.time ?? 0 else {
            throw Violation(description: "m\(member.number) bootstraps although a peer has data")
        }
    }

    // MARK: one lineage

    /// Whether two running members come from the same bootstrap, but have diverged since. That
    /// requires a leader that lacks committed entries.
    var hasForked: Bool {
        let replicas = cluster.members.compactMap(\.process?.replica)
        return replicas.contains { one in
            let own = one.v3.lineageID
            let related = replicas.map(\.v3.lineageID).filter { $0.value == own.value }
            return related.contains { $0.differs(from: own) }
                || one.status.conflictsWithLeader && related.count == replicas.count
        }
    }

    /// Throws if a member serves other keys than its leader had at the same revision. Skips a
    /// member that has detected the conflict, because it is about to stop serving.
    func checkLineages() throws {
        usedIDs.formUnion(cluster.members.filter(\.isRunning).map(\.id))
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
