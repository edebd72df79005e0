//  One member with v2 keys, for tests that write its Raft log.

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

/// One member whose Raft log the test writes.
struct V2Member {
    let fixture: ReplicaFixture
    var role: ApplyRole
    var log: [Entry] = []

    var state: V2State { fixture.replica.v2State }
    /// The saved store without its statistics, which include reads.
    var content: Substring {
        let text = String(decoding: state.image.save(), as: UTF8.self)
        return text[..<(text.firstRange(of: ",\"Stats\":")?.lowerBound ?? text.endIndex)]
    }

    init(
        on disk: SimulatedDisk = SimulatedDisk(), settings: V3State.Settings = V3State.Settings(),
        members: [Member] = [Member(id: 1, peerURLs: ["http://a:1"], name: "a")],
        snapshot: Snapshot? = nil
    ) {
        fixture = ReplicaFixture(
            members: members, disk: disk, settings: settings, snapshot: snapshot?.metadata)
        if let snapshot { _ = fixture.replica.v2State.restore(snapshot) }
        let membership = fixture.replica.members.snapshot
        fixture.replica.v2State.change { ClusterRecords.match(membership, in: $0) }
        role = fixture.replica.makeApplyRole(v3: fixture.v3)
    }

    /// Appends entries and applies them.
    @discardableResult
    mutating func apply(_ kinds: InternalRaftRequest.Kind..., term: Term = 1) -> [ApplyOutput] {
        apply(
            kinds.enumerated().map { position, kind in
                var entry = Entry.v3(kind, at: LogIndex(UInt64(log.count + position) + 1))
                entry.term = term
                return entry
            })
    }

    @discardableResult
    mutating func apply(_ entries: [Entry]) -> [ApplyOutput] {
        log += entries
        return send(.entries(entries))
    }

    @discardableResult
    mutating func send(_ input: ApplyInput) -> [ApplyOutput] {
        let outputs = run(&role, at: 0, [input])
        for case .reply(let port, let replies, _) in outputs { port.deliver(replies) }
        return outputs
    }

    /// Makes the member the leader of a term.
    func lead(in term: Term) {
        fixture.replica.status.publish(leader: 1, raftState: .leader)
        fixture.replica.status.publish(term: term, committed: LogIndex(UInt64(log.count)))
    }

    /// Returns the leader of a cluster of version 3.7, which has a quorum.
    static func serving() -> V2Member {
        var member = V2Member()
        member.lead(in: 1)
        member.fixture.replica.status.publish(commitsUntil: Instant(nanoseconds: .max))
        member.apply(.version37)
        return member
    }

    /// Stops the member, and starts it again with another Raft log if one is given.
    mutating func restart(log: [Entry]? = nil) {
        send(.stop)
        var next = V2Member(on: fixture.disk, settings: fixture.v3.settings)
        next.apply(log ?? self.log)
        self = next
    }

    func value(_ path: String) -> String? {
        let event = try? fixture.handler.v2.get(
            Bytes("/1/\(path)"), recursive: false, sorted: false
        )
        .get()
        return event?.node.value?.text
    }
}

extension InternalRaftRequest.Kind {
    static let version37 = Self.clusterVersionSet("3.7.0")
    static let suspend = Self.v2Keys(.suspend(reason: "test"))

    /// A request in the form of clusters from 3.6 on.
    static func put(_ key: String, _ value: String) -> Self {
        .v2Keys(.request(V2Request(method: .put, path: Bytes("/1/\(key)"), value: Bytes(value))))
    }

    /// Creates a key with a new name at each execution.
    static let post = Self.v2Keys(
        .request(V2Request(method: .post, path: Bytes("/1/queue"))))
}

/// Returns the indexes up to which the apply role has closed the Raft log.
func closedLogs(_ outputs: [ApplyOutput]) -> [LogIndex] {
    outputs.compactMap { if case .consensus(.closeLog(let index)) = $0 { index } else { nil } }
}

/// Names the content of a Raft log entry.
func payload(_ data: Bytes) throws -> String {
    switch try EntryPayload.decode(data) {
    case .v2: "bare"
    case .internalRequest(let request):
        switch request.kind {
        case .v2Keys(.request): "entry"
        case .v2Keys(.suspend(let reason, _)): "suspend: \(reason)"
        case .v2Keys(.content): "content"
        // The first byte is the tag of the first request.
        case .clusterMemberAttributesSet: data[0] == 0x12 ? "v2 and attributes" : "attributes"
        case .v2 where data.array.starts(with: [0x32, 0, 0x1A]): "v2 and read"
        default: "other"
        }
    case .empty: "empty"
    }
}

/// Names the entries that the apply role proposes.
func proposals(_ outputs: [ApplyOutput]) throws -> [String] {
    try outputs.compactMap { output in
        guard case .consensus(.propose(let proposal)) = output,
            case .normal(let data) = proposal.payload
        else { return nil }
        return try payload(data)
    }
}
