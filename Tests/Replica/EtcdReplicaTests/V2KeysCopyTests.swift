//  How copies of the v2 keys reach other members, backups and new clusters (V2Keys.md).

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdV2Store
import EtcdWAL
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

/// What the members other than the first one run.
private struct Peers: PeerConnectivity {
    var keys: [MemberID: PeerV2Keys]

    func activeSince(_ id: MemberID) -> Instant? { keys[id].map { _ in Instant(nanoseconds: 0) } }
    func link(to id: MemberID) -> PeerLink? { nil }
    func release(of id: MemberID) -> SemanticVersion? { nil }
    func lineage(of id: MemberID) -> LineageID? { nil }
    func v2Keys(of id: MemberID) -> PeerV2Keys { keys[id] ?? .unknown }
}

@Suite("Copies of v2 keys", .oneAtATime)
struct V2KeysCopyTests {
    private let put = V2Request(method: .put, path: Bytes("/1/a"), value: Bytes("v"))

    // MARK: tools

    private let directory = DataDirectory(root: "/data", walDirectory: "")

    private let newMembers = [
        Member(id: 8, peerURLs: ["http://h:1"]), Member(id: 9, peerURLs: ["http://i:1"]),
    ]

    /// Restores the database of a member that has written the key `a` in a cluster of this version,
    /// and returns the disk, the record of the backup, and the keys in the first snapshot.
    private func restoredDisk(version: String) throws -> (
        SimulatedDisk, SavedV2Keys, inSnapshot: V2State
    ) {
        var member = V2Member()
        let disk = member.fixture.disk
        let request = V2Request(method: .put, path: Bytes("/1/a"), value: Bytes("1"))
        let write: InternalRaftRequest.Kind = version < "3.6" ? .v2(request) : .put("a", "1")
        member.apply(.clusterVersionSet(version), write, .suspend, term: 2)
        member.send(.stop)
        let record = try #require(
            try SavedV2Keys.load(unlocked: directory.database, in: disk))
        let corruption = try Bootstrap.restore(
            directory, in: disk, localID: 8, initialMembers: newMembers, revisionBump: 0)
        #expect(corruption == nil)
        let (opened, state) = (try Bootstrap.open(directory, in: disk), V2State())
        defer { opened.wal.close() }
        #expect(try Bootstrap.restoreState(of: opened, into: state).members == newMembers)
        return (disk, record, state)
    }

    /// Starts the apply role with these keys of the first snapshot, after a change of the database.
    private func start(
        _ state: V2State, on disk: SimulatedDisk, change: (Backend) throws -> Void = { _ in }
    )
        throws
    {
        let (cluster, metadata) = (
            Cluster(members: newMembers),
            SnapshotMetadata(confState: ConfState(voters: [8, 9]), index: 2, term: 1)
        )
        let backend = try Backend.open(
            path: directory.database, in: disk, buckets: V3State.buckets, settings: .init())
        try change(backend)
        try backend.commit()
        backend.close()
        let v3State = try Bootstrap.openV3State(
            directory, in: disk, snapshot: metadata, cluster: cluster,
            settings: V3State.Settings(), random: RandomSource(seed: 1))
        let replica = Replica(
            configuration: ReplicaConfiguration(name: "h", clientURLs: []), localID: 8,
            clusterID: 7, snapshot: metadata, v2State: state, v3: v3State.views, cluster: cluster,
            clock: ManualClock(), logger: .silent)
        _ = replica.makeApplyRole(v3: v3State)
    }

    @Test(
        "a restored backup contains the v2 keys, before 3.6 also where etcd reads them",
        arguments: ["3.5.0", "3.7.0"])
    func backup(version: String) throws {
        let (disk, _, state) = try restoredDisk(version: version)
        #expect((state.peek(Bytes("/1/a")) != nil) == (version == "3.5.0"))
        // The new cluster has this version while a member has not run.
        try start(state, on: disk) { DatabaseRecords.setClusterVersion("3.0.0", in: $0) }
        #expect(state.isWritable && state.peek(Bytes("/1/a")) == Bytes("1"))
        #expect(state.peek(Bytes("/0/members/8/raftAttributes")) != nil)
        #expect(state.peek(Bytes("/0/members/1/raftAttributes")) == nil)
    }

    @Test(
        "before 3.6, the record that a restore by etcd has left is ignored",
        arguments: [LogIndex(2), 100])
    func restoredByEtcd(applied: LogIndex) throws {
        let (disk, record, _) = try restoredDisk(version: "3.5.0")
        let (state, confState) = (V2State(), ConfState(voters: [8, 9]))
        let snapshot = Snapshot(
            metadata: SnapshotMetadata(confState: confState, index: 2, term: 1),
            data: ClusterRecords.saved(Cluster(members: newMembers)))
        _ = try state.restore(snapshot).get()
        try start(state, on: disk) { backend in
            try record.save(in: backend)
            DatabaseRecords.setApplied(applied, applied > 2 ? 2 : 1, confState, in: backend)
        }
        #expect(state.isWritable && state.peek(Bytes("/1/a")) == nil)
        #expect(state.peek(Bytes("/0/members/8/raftAttributes")) != nil)
    }

    @Test("a member without a current copy makes its backup last, and a restore warns of it")
    func outdatedBackup() throws {
        var member = V2Member()
        member.apply(.version37, .put("a", "1"))
        member.lead(in: 1)
        let replica = member.fixture.replica
        #expect(replica.backupSlot { _ in true }?.position == 0)
        member.state.updateStatus { $0.outdate() }
        #expect(replica.backupSlot { _ in true }?.position == 1)
        member.send(.stop)
        let warning = try Bootstrap.restore(
            directory, in: member.fixture.disk, localID: 8, initialMembers: newMembers,
            revisionBump: 0)
        #expect(warning?.description.contains("no current copy") == true)
    }

    @Test("the Raft log of a copied database contains its last v2 requests")
    func copiedDatabase() throws {
        let disk = SimulatedDisk()
        let opened = try Bootstrap.create(
            directory, in: disk, localID: 1, clusterID: 7, initialMembers: [])
        var member = V2Member(on: disk)
        member.apply(.version37, .put("a", "1"))
        member.send(.stop)
        let copy = "/data/copy"
        try disk.replaceAtomically(
            copy, temporary: "/data/tmp", with: disk.contents(of: directory.database),
            permissions: 0o600)
        let later = [Entry.v3(.put("b", "2"), at: 3), Entry.put(bytes: 1, at: 4)]
        try opened.wal.append(
            entries: member.log + later, hardState: HardState(term: 1, vote: 1, commit: 4),
            mustSync: true)
        opened.wal.close()
        #expect(try Bootstrap.replay(directory, into: copy, in: disk).last == 4)
        let backend = try Backend.openReadOnly(path: copy, in: disk, buckets: V3State.buckets)
        defer { backend.close() }
        let record = try #require(try SavedV2Keys.load(from: backend))
        let store = V2Store(record.image)
        #expect(store.peek(Bytes("/1/a"))?.value == Bytes("1"))
        #expect(store.peek(Bytes("/1/b"))?.value == Bytes("2"))
        #expect(record.status.index == 4 && record.status.isCurrent)
    }

    // MARK: decisions

    private func check(
        _ peers: [MemberID: PeerV2Keys], suspended: Bool, leads: Bool = true,
        isInUse: Bool = true, isCurrent: Bool = true, servesV2: Bool = true, voters: UInt64 = 3
    ) throws -> [String] {
        let fixture = ReplicaFixture(
            members: (1...voters).map { Member(id: MemberID($0), peerURLs: ["http://\($0):1"]) },
            servesV2: servesV2)
        let replica = fixture.replica
        let handler = RequestHandler(
            replica, consensus: fixture.consensus, apply: fixture.apply,
            pools: BlockingWorkPools(ImmediatePool()), connectivity: Peers(keys: peers))
        fixture.replica.members.update { $0.version = "3.7.0" }
        #expect((handler.v2.writeError != nil) == peers.values.contains(.unsupported))
        if isInUse {
            replica.v2State.noteKeysEntry(at: 1)
            replica.v2State.updateStatus { $0.lastChange = 1 }
        }
        if !isCurrent { replica.v2State.updateStatus { $0.outdate() } }
        if suspended { fixture.replica.v2State.updateStatus { $0.suspension = "test" } }
        if leads {
            fixture.replica.status.publish(leader: 1, raftState: .leader)
            fixture.replica.status.publish(leadsUntil: Instant(nanoseconds: .max))
        }
        handler.v2.checkCopies()
        #expect(fixture.consensus.messages.isEmpty && fixture.apply.messages.isEmpty, "not started")
        fixture.replica.status.publish(applied: 1)
        handler.v2.checkCopies()
        return try fixture.consensus.proposals.compactMap { proposal in
            if case .normal(let data) = proposal.payload { try payload(data) } else { nil }
        }
            + fixture.apply.messages.map { message in
                if case .shareV2Keys(let task) = message { "\(task)" } else { "\(message)" }
            }
            + fixture.consensus.messages.compactMap { message in
                switch message {
                case .transferLeadership(let successor): "transfer to \(successor)"
                default: nil
                }
            }
    }

    @Test("a member without its copy refuses a backup only while another may have a better one")
    func refusedBackup() {
        func error(_ peers: [MemberID: PeerV2Keys], lastChange: LogIndex) -> String? {
            let fixture = ReplicaFixture(
                members: (1...3).map { Member(id: MemberID($0), peerURLs: ["http://\($0):1"]) })
            let handler = RequestHandler(
                fixture.replica, consensus: fixture.consensus, apply: fixture.apply,
                pools: BlockingWorkPools(ImmediatePool()), connectivity: Peers(keys: peers))
            #expect(handler.v2.backupError == nil)
            fixture.replica.v2State.updateStatus {
                $0.outdate()
                $0.lastChange = lastChange
            }
            return handler.v2.backupError?.text
        }
        let outdated = PeerV2Keys.stored(lastChange: 5, isCurrent: false)
        let current = PeerV2Keys.stored(lastChange: 5, isCurrent: true)
        #expect(error([2: current], lastChange: 0)?.contains("; ask") == true)
        #expect(error([2: outdated, 3: .unsupported], lastChange: 1)?.contains("; ask") == true)
        #expect(error([2: outdated], lastChange: 5)?.contains("start or remove") == true)
        #expect(error([2: outdated, 3: .unsupported], lastChange: 5) == nil, "the best copy")
        #expect(error([2: .unsupported], lastChange: 0) == nil, "there have never been v2 keys")
    }

    @Test("one lost copy does not suspend the keys, also while another member is down")
    func lostCopy() throws {
        let current = PeerV2Keys.stored(lastChange: 5, isCurrent: true)
        let lost = PeerV2Keys.stored(lastChange: 0, isCurrent: false)
        func steps(_ peers: [MemberID: PeerV2Keys], leads: Bool, voters: UInt64 = 3) throws
            -> [String]
        {
            try check(peers, suspended: false, leads: leads, isCurrent: false, voters: voters)
        }
        #expect(try steps([2: current, 3: current], leads: false).isEmpty)
        #expect(try steps([2: current], leads: false).isEmpty)
        #expect(try steps([:], leads: false).isEmpty, "no member has reported yet")
        #expect(try steps([2: lost], leads: true).isEmpty, "member 3 would delay the copy")
        #expect(try steps([3: current], leads: true) == ["transfer to 3"])
        #expect(try check([2: lost, 3: current], suspended: false) == ["send([2])"])
        #expect(try check([2: lost], suspended: false) == ["send([2])"])
        #expect(try check([2: lost], suspended: false, voters: 2) == ["send([2])"])
        #expect(try steps([2: current], leads: false, voters: 2).isEmpty)
        #expect(try steps([2: lost, 3: lost], leads: true) == ["choose"])
    }

    @Test("every member suspends the keys when it knows a member without them")
    func decisions() throws {
        let stored = PeerV2Keys.stored(lastChange: 1, isCurrent: true)
        let mixed: [MemberID: PeerV2Keys] = [2: stored, 3: .unsupported]
        let reason = "suspend: etcd 3.6 and later cannot store them, and runs on 3"
        #expect(try check(mixed, suspended: false, leads: false) == [reason])
        #expect(try check(mixed, suspended: true).isEmpty)
        #expect(try check([2: stored], suspended: false).isEmpty)
        #expect(try check([2: stored], suspended: true).isEmpty, "member 3 has not reported")
        #expect(try check([2: stored, 3: stored], suspended: true) == ["resume"])
        let lost = PeerV2Keys.stored(lastChange: 0, isCurrent: false)
        #expect(try check([2: stored, 3: lost], suspended: true) == ["send([3])", "resume"])
        #expect(try check([2: lost, 3: lost], suspended: true) == ["send([2, 3])"], "no quorum")
        #expect(try check([2: lost, 3: .unsupported], suspended: true) == ["send([2])"])
        #expect(try check([2: stored, 3: stored], suspended: true, leads: false).isEmpty)
    }

    @Test("the Raft log gets no entry for v2 keys that are not in use", arguments: [true, false])
    func unused(leads: Bool) throws {
        func entries(_ peers: [MemberID: PeerV2Keys], isCurrent: Bool, servesV2: Bool) throws -> Int
        {
            try check(
                peers, suspended: false, leads: leads, isInUse: false, isCurrent: isCurrent,
                servesV2: servesV2
            ).count
        }
        let empty = PeerV2Keys.stored(lastChange: 0, isCurrent: true)
        let used = PeerV2Keys.stored(lastChange: 5, isCurrent: true)
        #expect(try entries([2: empty, 3: .unsupported], isCurrent: true, servesV2: true) == 0)
        #expect(try entries([2: empty, 3: .unsupported], isCurrent: false, servesV2: true) == 0)
        #expect(try entries([2: empty, 3: .unknown], isCurrent: false, servesV2: true) == 0)
        #expect(try entries([2: empty, 3: empty], isCurrent: false, servesV2: false) == 0)
        // A copy is needed for clients of this member, or for the keys of the others.
        #expect(try entries([2: empty, 3: empty], isCurrent: false, servesV2: true) == 1)
        #expect(
            try entries([2: empty, 3: used], isCurrent: false, servesV2: false) == (leads ? 1 : 0))
    }

    @Test("the member with the best copy becomes the leader before its copy is sent to all")
    func best() throws {
        let peers: [MemberID: PeerV2Keys] = [
            2: .stored(lastChange: 9, isCurrent: false), 3: .stored(lastChange: 4, isCurrent: true),
        ]
        let fixture = ReplicaFixture(
            members: (1...3).map { Member(id: MemberID($0), peerURLs: ["http://\($0):1"]) })
        let handler = RequestHandler(
            fixture.replica, consensus: fixture.consensus, apply: fixture.apply,
            pools: BlockingWorkPools(ImmediatePool()), connectivity: Peers(keys: peers))
        fixture.replica.members.update { $0.version = "3.7.0" }
        fixture.replica.v2State.updateStatus {
            $0.outdate()
            $0.suspension = "test"
        }
        fixture.replica.status.publish(leader: 1, raftState: .leader)
        fixture.replica.status.publish(leadsUntil: Instant(nanoseconds: .max))
        fixture.replica.status.publish(applied: 1)
        handler.v2.checkCopies()
        let targets = fixture.consensus.messages.compactMap { message -> MemberID? in
            if case .transferLeadership(let target) = message { target } else { nil }
        }
        #expect(targets == [3] && fixture.apply.messages.isEmpty)
    }

    // MARK: closed Raft log

    @Test("a snapshot closes the Raft log behind bare requests at cluster version 3.6")
    func closedLog() throws {
        var member = V2Member()
        var outputs = member.apply([.v2(put, at: 1), .v3(.clusterVersionSet("3.5.0"), at: 2)])
        #expect(closedLogs(outputs) == [1], "only the first entry, for an empty member")
        outputs = member.apply([.v3(.version37, at: 3), .put(bytes: 1, at: 4)])
        #expect(closedLogs(outputs) == [1])
        let snapshot = try #require(
            outputs.compactMap { output -> Snapshot? in
                if case .log(.saveSnapshot(let snapshot)) = output { snapshot } else { nil }
            }.first)
        #expect(snapshot.metadata.index == 4)
        let store = V2Store(try V2Image(saved: snapshot.data))
        #expect(ClusterRecords.isMembershipOnly(store) && !ClusterRecords.hasKeys(store))
        #expect(closedLogs(member.apply(.put("a", "2"))).isEmpty)
        // From a member that lags behind.
        #expect(closedLogs(member.apply([.v2(put, at: 6)])) == [6])
    }

    @Test("a downgrade also closes the entries before the last snapshot")
    func closedLogBeforeSnapshot() {
        var member = V2Member()
        member.apply(.version37, .put("a", "1"))
        member.role.snapshots.schedule.force()
        #expect(
            closedLogs(member.apply(.version37)).isEmpty && member.role.snapshots.schedule.last == 3
        )
        #expect(closedLogs(member.apply(.clusterVersionSet("3.5.0"))).contains(2))
    }

    @Test("after a downgrade to 3.5, the Raft log is closed behind the entries that etcd ignores")
    func closedLogOfOlderCluster() {
        var member = V2Member()
        member.apply(.version37, .put("a", "1"), .put("a", "2"))
        let outputs = member.apply(.clusterVersionSet("3.5.0"))
        #expect(closedLogs(outputs) == [1, 3])
        #expect(closedLogs(member.apply([.v2(put, at: 5)])).isEmpty)
    }

    @Test("a startup without a snapshot replays the v2 keys, also after a downgrade has begun")
    func replayAfterDowngrade() {
        var member = V2Member()
        let downgrade = DowngradeInfoSetRequest(enabled: true, ver: "3.6.0")
        let outputs = member.apply(.version37, .downgradeInfoSet(downgrade))
        #expect(outputs.contains { if case .log(.saveSnapshot) = $0 { true } else { false } })
        // The snapshot does not reach the disk.
        member.restart()
        member.apply(.put("a", "1"))
        #expect(member.state.isCurrent && member.value("a") == "1")
    }

    @Test("a lowered cluster version forces a snapshot")
    func forcedSnapshot() {
        var member = V2Member()
        func isSaved(_ outputs: [ApplyOutput]) -> Bool {
            outputs.contains { if case .log(.saveSnapshot) = $0 { true } else { false } }
        }
        #expect(!isSaved(member.apply(.version37)))
        #expect(isSaved(member.apply(.clusterVersionSet("3.6.0"))))
        #expect(!isSaved(member.apply(.put("a", "1"))))
    }
}
