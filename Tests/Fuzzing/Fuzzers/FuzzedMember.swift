//  A member with the three roles of production, for targets that start it from corrupted files or
//  send it messages.

import EtcdBackend
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdWAL
import Raft
import RuntimeCore
import Simulator
import TestSupport

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdStateMachine

/// A running member. Messages to its peers are dropped.
final class FuzzedMember {
    static let directory = DataDirectory(root: "/data", walDirectory: "")
    static let segmentBytes = 2_048

    /// Whether the member has ended, by request or after it has reported a failure.
    private(set) var hasStopped = false
    /// The last entry that the WAL has received.
    private(set) var last: (index: LogIndex, term: Term)
    /// The latest context that the member has sent with a heartbeat.
    private(set) var context = Bytes.empty

    private let disk: ExactDisk
    private let clock: ManualClock
    private let replica: Replica
    private var consensus: ConsensusRole
    private var log: WALRole
    private var apply: ApplyRole
    private var consensusInputs: [ConsensusInput] = []
    private var logInputs: [WALInput] = []
    private var applyInputs: [ApplyInput] = []

    var id: MemberID { replica.members.localID }
    var term: Term { replica.status.term }

    static func members(_ ids: [MemberID]) -> [Member] {
        ids.map { Member(id: $0, peerURLs: ["http://m\($0):2380"]) }
    }

    /// Creates the WAL of member 1 in a new cluster.
    static func createWAL(on disk: ExactDisk, members ids: [MemberID]) -> OpenedWAL {
        succeeding {
            try Bootstrap.create(
                directory, in: disk, localID: 1, clusterID: 7, initialMembers: members(ids),
                segmentBytes: segmentBytes)
        }
    }

    /// Creates a database without keys that contains the entries up to `index`.
    static func createDatabase(at path: String, on disk: ExactDisk, upTo index: LogIndex) throws {
        try disk.createDirectory(directory.snapshots, permissions: 0o700)
        let backend = try Backend.open(
            path: path, in: disk, buckets: V3State.buckets, settings: Backend.Settings())
        defer { backend.close() }
        DatabaseRecords.setApplied(index, 0, ConfState(), in: backend)
        try backend.commit()
    }

    /// Starts from the files on `disk`. Returns `nil` if the startup reports an error.
    static func start(on disk: ExactDisk) -> FuzzedMember? {
        do {
            let opened = try Bootstrap.open(directory, in: disk, segmentBytes: segmentBytes)
            let v2State = V2State()
            let cluster = try Bootstrap.restoreState(of: opened, into: v2State)
            let v3State = try Bootstrap.openV3State(
                directory, in: disk, snapshot: opened.snapshotMetadata, cluster: cluster,
                settings: V3State.Settings(checkpointsLeases: true, bcryptCost: 4),
                random: RandomSource(seed: 1))
            let member = FuzzedMember(opened, cluster, v2State, v3State, on: disk)
            member.settle()
            return member
        } catch {
            return nil
        }
    }

    /// Creates and starts member 1 of a new cluster.
    static func create(on disk: ExactDisk, members ids: [MemberID]) -> FuzzedMember {
        createWAL(on: disk, members: ids).wal.close()
        guard let member = start(on: disk) else {
            preconditionFailure("a new member does not start")
        }
        return member
    }

    private init(
        _ opened: OpenedWAL, _ cluster: Cluster, _ v2State: V2State, _ v3State: V3State,
        on disk: ExactDisk
    ) {
        let clock = ManualClock()
        let start = opened.snapshotMetadata
        let replica = Replica(
            configuration: ReplicaConfiguration(
                name: "m1", clientURLs: ["http://m1:2379"], snapshotCount: 8,
                snapshotCatchUpEntries: 2, snapshotDirectory: Self.directory.snapshots),
            localID: opened.localID, clusterID: opened.clusterID, snapshot: start,
            v2State: v2State, v3: v3State.views, cluster: cluster, clock: clock, logger: .silent)
        self.disk = disk
        self.clock = clock
        self.replica = replica
        last = (opened.entries.last?.index ?? start.index, opened.entries.last?.term ?? start.term)
        consensus = replica.makeConsensusRole(
            Replica.ConsensusStart(opened), random: RandomSource(seed: 1))
        log = replica.makeWALRole(wal: opened.wal, snapshotter: opened.snapshotter)
        apply = replica.makeApplyRole(v3: v3State)
    }

    // MARK: running

    /// Passes an input to the consensus role. The other roles do not run.
    func receive(_ input: ConsensusInput) {
        consensusInputs.append(input)
        runConsensus()
    }

    /// Runs all roles until none has an input.
    func settle() {
        for _ in 0..<1_000 {
            runConsensus()
            runWALRole()
            runApply()
            let isIdle = consensusInputs.isEmpty && logInputs.isEmpty && applyInputs.isEmpty
            if isIdle || hasStopped { return }
        }
        promise(false, "the roles never become idle")
    }

    func advance(milliseconds: UInt64) {
        clock.advance(milliseconds: milliseconds)
        settle()
    }

    private func runConsensus() {
        if hasStopped { return }
        var outputs: [ConsensusOutput] = []
        consensus.run(exchange(&consensusInputs, with: []), now: clock.now(), outputs: &outputs)
        for output in outputs {
            switch output {
            case .append(let request):
                if let start = request.snapshot?.metadata { last = (start.index, start.term) }
                if let entry = request.entries.last { last = (entry.index, entry.term) }
                logInputs.append(.append(request))
            case .send(let messages):
                context = messages.last { $0.kind == .heartbeat }?.context ?? context
            case .apply(let entries): applyInputs.append(.entries(entries))
            case .restore(let snapshot): applyInputs.append(.restore(snapshot))
            case .confState(let state): applyInputs.append(.confState(state))
            case .snapshotWanted(let peer): applyInputs.append(.snapshotWanted(peer))
            default: break
            }
        }
    }

    func runWALRole() {
        if hasStopped { return }
        var outputs: [WALOutput] = []
        log.run(exchange(&logInputs, with: []), now: clock.now(), outputs: &outputs)
        for output in outputs {
            switch output {
            case .persisted(let number): consensusInputs.append(.persisted(number))
            case .snapshotSaved(let metadata): consensusInputs.append(.snapshotSaved(metadata))
            case .failed: hasStopped = true
            default: break
            }
        }
    }

    func runApply() {
        if hasStopped { return }
        var outputs: [ApplyOutput] = []
        apply.run(exchange(&applyInputs, with: []), now: clock.now(), outputs: &outputs)
        for output in outputs {
            switch output {
            case .consensus(let input): consensusInputs.append(input)
            case .log(let input): logInputs.append(input)
            case .background(let work): applyInputs.append(work())
            case .syncDatabase(let sync): applyInputs.append(.databaseSynced(sync))
            case .event(.failed), .event(.removed): hasStopped = true
            default: break
            }
        }
    }

    /// Ends the process at once. Its files keep what it has written.
    func kill() {
        hasStopped = true
        disk.files.endProcess()
    }

    // MARK: using the state

    /// Reads all keys, writes if this is the only voter, defragments, and lets short leases expire.
    func use() {
        receive(.messages([Message(.timeoutNow, to: id, from: 2, term: term)]))
        advance(milliseconds: 100)
        if hasStopped { return }
        let reader = replica.v3.reader
        reader.readEverything()
        var compaction = CompactionRequest()
        compaction.revision = reader.currentRevision
        var role = AuthRoleAddRequest()
        role.name = "r"
        let requests: [InternalRaftRequest.Kind] = [
            .put(PutRequest(key: Bytes("a"), value: Bytes("1"), prevKV: true)),
            .put(PutRequest(key: Bytes("b"), ignoreValue: true, ignoreLease: true)),
            .compaction(compaction),
            .deleteRange(DeleteRangeRequest(key: Bytes("c"), rangeEnd: [0], prevKV: true)),
            .authRoleAdd(role),
            .v2(V2Request(method: .post, path: Bytes("/1/a"))),
        ]
        for request in requests {
            var data: [UInt8] = []
            InternalRaftRequest(header: RequestHeader(id: 1), kind: request).encode(into: &data)
            receive(.propose(Proposal(Bytes(data), expires: Instant(nanoseconds: .max))))
        }
        applyInputs.append(.defragment(ReplyAddress(port: RecordingReplyPort(), token: 1)))
        for milliseconds: UInt64 in [100, 10_000, 100] { advance(milliseconds: milliseconds) }
    }
}

extension StoreReader {
    /// Reads the keys and the hash of the oldest and the newest revision.
    func readEverything() {
        for revision in [max(compactRevision, 1), currentRevision] {
            _ = try? range(RangeRequest(key: [0], rangeEnd: [0], revision: revision))
            _ = try? range(
                RangeRequest(key: [0], rangeEnd: [0], revision: revision, keysOnly: true))
            _ = try? hashKV(at: revision)
        }
    }
}
