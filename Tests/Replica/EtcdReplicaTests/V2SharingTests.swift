//  How the leader's v2 keys reach a member without a current copy (V2Keys.md).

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
@testable import EtcdStateMachine

@Suite("Sharing v2 keys", .oneAtATime)
struct V2SharingTests {
    private var leader = V2Member()
    private var other = V2Member()
    private let opened: OpenedWAL

    /// The other member has lost its copy, and the keys need several parts.
    init() throws {
        opened = try Bootstrap.create(
            DataDirectory(root: "/log", walDirectory: ""), in: other.fixture.disk, localID: 1,
            clusterID: 7, initialMembers: [])
        leader.lead(in: 1)
        try commit(.version37)
        other.state.updateStatus { $0.outdate() }
        for key in 0..<4 { try commit(.put("\(key)", String(repeating: "v", count: 100_000))) }
    }

    private mutating func commit(_ kind: InternalRaftRequest.Kind) throws {
        leader.apply(kind)
        try catchUp()
    }

    /// Gives the other member the leader's entries.
    private mutating func catchUp() throws {
        let entries = Array(leader.log.dropFirst(other.log.count))
        let state = HardState(term: 1, vote: 1, commit: LogIndex(UInt64(leader.log.count)))
        try opened.wal.append(entries: entries, hardState: state, mustSync: true)
        other.fixture.replica.status.publish(durableWAL: DurableWAL(opened.wal, opened.snapshotter))
        other.apply(entries)
    }

    private mutating func sent(at milliseconds: UInt64 = 0) -> Message? {
        let outputs = run(&leader.role, at: milliseconds, [.shareV2Keys(.send([2]))])
        for case .encodeSnapshot(let work) in outputs {
            for case .send(let messages) in run(&leader.role, at: milliseconds, [work()]) {
                return messages.first
            }
        }
        return nil
    }

    private mutating func deliver(_ message: Message?) throws {
        other.send(.v2KeysReceived(try #require(message)))
    }

    /// Returns the entry that the leader proposes for a task.
    private mutating func proposal(for task: V2Sharing.Task) -> InternalRaftRequest.Kind? {
        for case .consensus(.propose(let proposal)) in leader.send(.shareV2Keys(task)) {
            guard case .normal(let data) = proposal.payload, proposal.forwarding != .allowed,
                case .internalRequest(let request)? = try? EntryPayload.decode(data),
                case .v2Keys = request.kind
            else { continue }
            #expect(data.count < 200, "the entry has no keys")
            return request.kind
        }
        return nil
    }

    private func requireEqualCopies() throws {
        #expect(other.state.isCurrent && other.content == leader.content)
        let saved = try #require(try SavedV2Keys.load(from: other.fixture.v3.backend))
        #expect(saved.status.isCurrent)
    }

    @Test("the writes during the transfer are read from the WAL", arguments: [0, 1, 12])
    mutating func writesMeanwhile(count: Int) throws {
        let message = sent()
        for key in 0..<count {
            try commit(.post)
            try commit(.put("\(key)", String(repeating: "w", count: 50_000)))
        }
        try deliver(message)
        try requireEqualCopies()
        try commit(.post)
        other.restart()
        try requireEqualCopies()
        #expect(try leader.fixture.disk.list("/").allSatisfy { !$0.hasPrefix("tmp") })
    }

    @Test("a copy waits until the member has applied its last entry")
    mutating func early() throws {
        leader.apply(.post)
        try deliver(sent())
        #expect(!other.state.isCurrent)
        try commit(.post)
        try requireEqualCopies()
    }

    @Test("a copy from before a change of the membership is dropped, and the next one is used")
    mutating func membershipMeanwhile() throws {
        let message = sent()
        try commit(.version37)
        try deliver(message)
        #expect(!other.state.isCurrent)
        let again = sent(at: 1_000)
        #expect(again == nil, "the member has had no time to report")
        try deliver(sent(at: 6_000))
        try requireEqualCopies()
    }

    @Test("a changed copy, or one of another Raft log, is not used", arguments: [false, true])
    mutating func wrongCopy(isChanged: Bool) throws {
        if !isChanged {
            leader.lead(in: 2)
            leader.apply(.post, term: 2)
            other.apply(.post)
        }
        let original = sent()
        var message = try #require(original)
        if isChanged, let snapshot = message.snapshot {
            var bytes = try snapshot.data.read(limit: .max).array
            bytes[50_000] = UInt8(ascii: "x")
            message.snapshot = Snapshot(metadata: snapshot.metadata, data: Bytes(bytes))
        }
        try deliver(message)
        #expect(!other.state.isCurrent && other.value("0") == nil)
    }

    @Test("a copy that does not fit on the disk does not count")
    mutating func fullDisk() throws {
        other.fixture.disk.capacity = 0
        try deliver(sent())
        #expect(!other.state.isCurrent)
        other.fixture.disk.capacity = .max
        let message = sent(at: 6_000)
        _ = run(&other.role, at: 6_000, [.v2KeysReceived(try #require(message))])
        try requireEqualCopies()
    }

    @Test("one entry ends a suspension, also after a change of the membership")
    mutating func resume() throws {
        try commit(.suspend)
        let entry = proposal(for: .resume)
        let second = proposal(for: .resume)
        #expect(second == nil, "only one attempt at a time")
        try commit(.version37)
        let message = sent()
        try commit(try #require(entry))
        #expect(leader.state.isWritable && !other.state.isCurrent)
        try commit(.post)
        try deliver(message)
        try requireEqualCopies()
        #expect(other.state.isWritable)
    }

    @Test("a copy that lacks changes of the membership, as in a tool, takes the writes after it")
    mutating func resumeInTool() throws {
        var tool = V2Member()
        try commit(.suspend)
        tool.apply(leader.log)
        try commit(.version37)
        let entry = proposal(for: .resume)
        tool.apply(try #require(entry), .put("late", "1"))
        #expect(tool.value("late") == "1")
    }

    @Test("peers are told of the saved copy while a start loads it")
    mutating func loading() throws {
        leader.send(.stop)
        let backend = try Backend.open("/data/member/snap/db", in: leader.fixture.disk)
        defer { backend.close() }
        let state = V2State()
        state.updateStatus { $0.outdate() }
        state.expectCopy(in: backend)
        #expect(!state.isCurrent && state.reportedStatus.isCurrent)
        #expect(state.reportedStatus.lastChange == 5)
    }

    @Test("a chosen copy stays read-only, and outdates all others")
    mutating func choice() throws {
        other.state.updateStatus { $0.isCurrent = true }
        leader.state.updateStatus { $0.outdate() }
        let entry = proposal(for: .choose)
        try commit(try #require(entry))
        #expect(leader.state.isCurrent && !leader.state.isWritable && !other.state.isCurrent)
        #expect(try SavedV2Keys.status(in: leader.fixture.v3.backend)?.isCurrent == true)
        try deliver(sent())
        try requireEqualCopies()
        #expect(!other.state.isWritable)
    }
}
