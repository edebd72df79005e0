//  The v2 keys of members in clusters with and without other programs (V2Keys.md).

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

@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

@Suite("v2 keys", .oneAtATime)
struct V2KeysTests {
    private let put = V2Request(method: .put, path: Bytes("/1/a"), value: Bytes("v"))

    @Test(
        "below version 3.6, a restart from a snapshot keeps the bytes that are not UTF-8",
        arguments: [false, true])
    func exactBytes(isOfFormat3: Bool) throws {
        let (path, value) = (Bytes(Array("/1/m".utf8) + [0xFC]), Bytes([0xD6, 0xD0, 0x41]))
        var member = V2Member()
        member.apply(.clusterVersionSet("3.4.0"))
        member.role.snapshots.schedule.force()
        let outputs = member.apply([.v2(V2Request(method: .put, path: path, value: value), at: 2)])
        var snapshots: [Snapshot] = []
        for case .log(.saveSnapshot(let snapshot)) in outputs { snapshots.append(snapshot) }
        var snapshot = try #require(snapshots.first)
        if isOfFormat3 {
            let text = UTF8Text.repaired(Bytes(member.state.image.save()))
            snapshot = Snapshot(metadata: snapshot.metadata, data: Bytes(text))
        }
        member.send(.stop)
        // Without the database, only the snapshot can have the bytes.
        let disk = isOfFormat3 ? member.fixture.disk : SimulatedDisk()
        var next = V2Member(on: disk, snapshot: snapshot)
        next.apply([.v2(put, at: 3)])
        #expect(next.state.peek(path) == value && next.value("a") == "v")
    }

    @Test("all bytes are kept only if every peer is known to run etcd-swift, or from 3.6 on")
    func keepsAllBytes() {
        #expect(ReplicaFixture().handler.v2.keepsAllBytes)
        let fixture = ReplicaFixture(members: Member.voters(3))
        #expect(!fixture.handler.v2.keepsAllBytes)
        fixture.replica.members.update { $0.version = "3.6.0" }
        #expect(fixture.handler.v2.keepsAllBytes)
    }

    // MARK: forms

    @Test(
        "the cluster version decides on the form of requests",
        arguments: [
            (nil, "v2 and read"), ("3.0.0", "v2 and read"), ("3.5.0", "bare"), ("3.6.0", "entry"),
            ("3.7.0", "entry"),
        ])
    func forms(version: String?, form: String) throws {
        let fixture = ReplicaFixture()
        fixture.replica.members.update { $0.version = version }
        _ = try fixture.handler.v2.propose(put, address: nil).get()
        let proposal = try #require(fixture.consensus.proposals.first)
        guard case .normal(let data) = proposal.payload else { return #expect(Bool(false)) }
        #expect(try payload(data) == form)
    }

    @Test(
        "a member publishes its name in a form that all members read",
        arguments: [
            (nil, false, []), ("3.0.0", false, ["v2 and attributes"]),
            ("3.0.0", true, ["v2 and attributes"]), ("3.4.0", true, ["v2 and attributes"]),
            ("3.5.0", true, ["attributes"]),
            ("3.7.0", false, ["attributes"]),
        ])
    func announcements(version: String?, afterBareRequest: Bool, forms: [String]) throws {
        var member = V2Member()
        if afterBareRequest { member.apply([.v2(put, at: 1)]) }
        member.fixture.replica.status.publish(leader: 2, raftState: .follower)
        member.fixture.replica.members.update { $0.version = version }
        #expect(try proposals(run(&member.role, at: 1_000)) == forms)
    }

    @Test("expired keys are deleted by an entry that etcd ignores")
    func expiration() throws {
        var member = V2Member.serving()
        let expired = V2Request(
            method: .put, path: Bytes("/1/a"),
            expiration: ManualClock.start.wall.unixNanoseconds - 1)
        member.apply(.v2Keys(.request(expired)))
        #expect(try proposals(run(&member.role, at: 100)).contains("entry"))
        #expect(member.value("a") != nil)
        member.apply(
            .v2Keys(
                .request(
                    V2Request(
                        method: .expireKeys, time: ManualClock.start.wall.unixNanoseconds))))
        #expect(member.value("a") == nil)
    }

    @Test("the leader proposes an expiration at the deadline, and the next one 500 ms later")
    func timeOfExpiration() throws {
        var member = V2Member.serving()
        let deadline = ManualClock.start.advanced(byMilliseconds: 2_000).wall.unixNanoseconds
        let expiring = V2Request(method: .put, path: Bytes("/1/a"), expiration: deadline)
        member.apply(.v2Keys(.request(expiring)))
        let times = try stride(from: 100, through: 2_500, by: 100).filter { (time: UInt64) in
            try proposals(run(&member.role, at: time)).contains("entry")
        }
        #expect(times == [2_000, 2_500])
    }

    @Test("a new leader expires nothing before it knows all keys, of which an outage may hold some")
    func expirationAfterReplay() throws {
        var member = V2Member.serving()
        let expired = V2Request(
            method: .put, path: Bytes("/1/a"),
            expiration: ManualClock.start.wall.unixNanoseconds - 1)
        member.apply(.v2Keys(.request(expired)))
        #expect(try proposals(run(&member.role, at: 100)).contains("entry"))
        member.lead(in: 2)
        #expect(try !proposals(run(&member.role, at: 1_000)).contains("entry"))
        member.apply(.put("b", "1"), term: 2)
        #expect(try proposals(run(&member.role, at: 2_000)).contains("entry"))
    }

    @Test("very many expired keys are deleted in parts, without a pause between them")
    func partsOfExpiration() throws {
        var member = V2Member.serving()
        let (count, now) = (PeriodicProposals.expiriesPerEntry, ManualClock.start.wall)
        member.apply(
            (1...count + 10).map { number in
                let request = V2Request(
                    method: .put, path: Bytes("/1/\(number)"),
                    expiration: now.unixNanoseconds - Int64(number))
                return .v3(.v2Keys(.request(request)), at: LogIndex(UInt64(number) + 1))
            })
        var outputs = run(&member.role, at: 100)
        var expired: [UInt64] = []
        while case .consensus(.propose(let proposal))? = outputs.last(where: {
            (try? proposals([$0])) == ["entry"]
        }), case .normal(let data) = proposal.payload {
            let index = member.fixture.replica.status.applied.next
            outputs = run(
                &member.role, at: 100, [.entries([Entry(term: 1, index: index, data: data)])])
            expired.append(member.state.statistics.expireCount)
        }
        #expect(expired == [UInt64(count), UInt64(count + 10)])
    }

    // MARK: restarts

    @Test("a restarted member does not repeat requests that its database contains")
    func replay() {
        var member = V2Member()
        member.apply(.version37, .post, .post)
        let content = member.content
        member.restart()
        #expect(member.content == content && member.state.isWritable)
        member.apply(.post)
        let queue = member.fixture.handler.v2.get(
            Bytes("/1/queue"), recursive: true, sorted: true)
        #expect((try? queue.get())?.node.nodes.count == 3)
        member.restart()
        #expect(member.state.lastChange == 4)
    }

    @Test("a suspension survives a restart")
    func suspendedRestart() {
        var member = V2Member()
        member.apply(.version37, .put("a", "1"), .suspend)
        member.restart()
        #expect(member.state.status.suspension == "test" && member.value("a") == "1")
        member.apply(.put("a", "2"))
        #expect(member.value("a") == "1")
    }

    @Test("keys of another Raft log are kept, but not current")
    func otherLog() {
        var member = V2Member()
        member.apply(.version37, .put("a", "1"), .put("b", "1"))
        var other = V2Member()
        other.apply(.version37, .put("b", "2"), .put("b", "3"), term: 2)
        member.restart(log: other.log)
        #expect(!member.state.isCurrent && member.state.lastChange > 0)
        #expect(member.state.peek(Bytes("/1/a")) == Bytes("1"))
        #expect(member.value("a") == nil)
    }

    @Test("a corrupted record is not used, and the Raft log replaces it")
    func corruptedRecord() throws {
        var member = V2Member()
        member.apply(.version37, .put("a", String(repeating: "x", count: 200_000)), .put("b", "2"))
        let content = member.content
        member.send(.stop)
        let backend = emptyV3State(on: member.fixture.disk).backend
        #expect(SavedV2Keys.corruption(in: backend) == nil)
        backend.put(V2KeysRecords.bucket, key: Bytes([0, 0, 0, 2]), value: Bytes("damaged"))
        #expect(SavedV2Keys.corruption(in: backend) != nil)
        try backend.commit()
        backend.close()
        var restarted = V2Member(on: member.fixture.disk)
        #expect(restarted.value("b") == nil)
        restarted.apply(member.log)
        #expect(restarted.state.isCurrent && restarted.content == content)
    }

    @Test("a store that has become smaller leaves no chunks")
    func chunks() throws {
        let backend = emptyV3State().backend
        var counts: [Int] = []
        for size in [300_000, 10, 70_000] {
            let state = V2State()
            state.change(at: LogIndex(UInt64(size))) { store in
                _ = try? store.create(
                    Bytes("/1/a"), isDirectory: false,
                    value: Bytes([UInt8](repeating: 65, count: size)), unique: false,
                    expiration: nil, now: ManualClock.start.wall)
            }
            try state.copy(at: 7, 1).save(in: backend)
            let loaded = try #require(try SavedV2Keys.load(from: backend))
            #expect(loaded.image.save() == state.image.save())
            #expect(loaded.status.index == 7 && loaded.status.lastChange.rawValue == UInt64(size))
            var count = 0
            backend.scan(V2KeysRecords.bucket, from: .empty, to: nil) { _, value in
                count += value.count
                return true
            }
            counts.append(count)
        }
        #expect(counts[1] < counts[2] && counts[2] < counts[0])
    }

    // MARK: suspension

    @Test("writes fail on all members alike while the keys are suspended")
    func suspension() throws {
        var members = [V2Member(), V2Member()]
        let id = try members[0].fixture.handler.v2.propose(
            put, address: members[0].fixture.address(5)
        ).get()
        var late = put
        late.id = id.rawValue
        for position in members.indices {
            members[position].apply(
                .version37, .put("a", "1"), .suspend, .v2Keys(.request(late)))
            #expect(members[position].value("a") == "1")
        }
        #expect(members[0].content == members[1].content)
        let replies = members[0].fixture.replyPort.replies
        #expect(replies.map(\.token) == [5])
        guard case .failed(let error)? = replies.first?.reply else {
            Issue.record("no error")
            return
        }
        #expect(error.text.contains("test"))
        #expect(throws: error) {
            try members[0].fixture.handler.v2.propose(put, address: nil).get()
        }
    }

    @Test("older clusters have no suspension")
    func lowered() {
        var member = V2Member()
        member.apply(.clusterVersionSet("3.5.0"), .suspend, .put("a", "1"))
        #expect(member.state.isWritable && member.value("a") == nil)
        member.apply(.version37, .put("a", "1"), .suspend)
        #expect(!member.state.isWritable && member.state.isCurrent)
        member.apply(.clusterVersionSet("3.5.0"))
        #expect(member.state.isWritable && member.value("a") == "1")
    }

    // MARK: equal copies

    @Test("the keys in an entry of an older WAL replace those of all members")
    func content() throws {
        var leader = V2Member()
        leader.apply(.version37, .put("a", "1"), .suspend)
        var other = V2Member()
        other.apply(.version37, .put("b", "2"), .suspend)
        let parts = leader.state.image.parts(bytes: 100)
        let store = Bytes(parts.flatMap { Gzip.compressed(Bytes($0)) })
        let change = V2KeysEntry.content(store: store, term: 2, digest: leader.state.digest)
        let content = Entry.v3(.v2Keys(change), at: 1).data
        for term: Term in [3, 2] {
            // In another term, clients may have written in the meantime.
            let entry = Entry(
                term: term, index: LogIndex(UInt64(leader.log.count) + 1), data: content)
            leader.apply([entry])
            other.apply([entry])
            #expect(other.value("a") == (term == 2 ? "1" : nil))
        }
        #expect(
            leader.content == other.content && other.state.isWritable && leader.state.isWritable)
        #expect(other.value("b") == nil)
        leader.apply(.post)
        other.apply([leader.log.last!])
        #expect(leader.content == other.content)
    }

    @Test("a member with the leader's keys does not read them again", arguments: [true, false])
    func equalContent(isCurrent: Bool) {
        var member = V2Member()
        member.apply(.version37, .put("a", "1"), .suspend)
        let digest = member.state.digest
        if !isCurrent { member.state.updateStatus { $0.outdate() } }
        member.apply(.v2Keys(.content(store: Bytes("unreadable"), term: 1, digest: digest)))
        #expect(member.state.isWritable == isCurrent)
    }

    @Test("a snapshot of etcd 3.7 leaves a member without a current copy, until it receives one")
    func snapshotWithoutKeys() throws {
        var member = V2Member()
        member.apply(.version37, .put("a", "1"))
        let index: LogIndex = 9
        let cluster = Cluster(
            members: [Member(id: 1, peerURLs: ["http://a:1"], name: "a")], version: "3.7.0")
        let state = ConfState(voters: [1])
        let database = try Backend.open(
            path: DatabaseRecords.receivedPath(index, in: ""), in: member.fixture.disk,
            buckets: V3State.buckets, settings: Backend.Settings())
        DatabaseRecords.setApplied(index, 2, state, in: database)
        try database.commit()
        database.close()
        member.send(
            .restore(
                Snapshot(
                    metadata: SnapshotMetadata(confState: state, index: index, term: 2),
                    data: ClusterRecords.saved(cluster))))
        #expect(!member.state.isCurrent && member.state.lastChange == 2)
        #expect(member.value("a") == nil && member.state.peek(Bytes("/1/a")) == Bytes("1"))
        let read = member.fixture.handler.v2.get(Bytes("/1/a"), recursive: false, sorted: false)
        guard case .failure(let error) = read else { return #expect(Bool(false)) }
        #expect(error.code == .raftInternal && error.httpStatus == 500)
        // It ignores requests, which would meet an old store.
        let entry = Entry.v3(.put("a", "2"), at: index.next)
        member.send(.entries([entry]))
        #expect(member.state.peek(Bytes("/1/a")) == Bytes("1"))
        let source = V2Member()
        let content = Entry.v3(
            .v2Keys(
                .content(store: Bytes(Gzip.compressed(Bytes(source.state.image.save()))), term: 1)),
            at: index.next.next)
        member.send(.entries([content]))
        #expect(member.state.isWritable && member.state.lastChange == 11)
    }
}
