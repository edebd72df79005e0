//  The order in which the roles of a running member process each other's outputs.

import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix
import Simulator
import TestSupport
import Testing

@testable import EtcdMemberCommand

/// Reads the WAL whenever a reply arrives.
private final class WALReader: ReplyPort {
    let number = 0
    let contents: AsyncStream<WALContents>
    private let content: AsyncStream<WALContents>.Continuation
    private let directory: DataDirectory

    init(_ directory: DataDirectory) {
        (contents, content) = AsyncStream.makeStream()
        self.directory = directory
    }

    func deliver(_ replies: [AddressedReply]) {
        let start = WALSnapshot(index: 0, term: 0)
        if let found = try? WAL.read(
            fileSystem: PosixFileSystem(), directory: directory.wal, at: start)
        {
            content.yield(found)
        }
    }
}

@Suite("Role wiring", .oneAtATime, .timeLimit(.minutes(1)))
struct RoleWiringTests {
    private static func replica(_ database: V3State, snapshot: SnapshotMetadata) -> Replica {
        Replica(
            configuration: ReplicaConfiguration(name: "a", clientURLs: ["http://a:2"]),
            localID: members[0].id, clusterID: 7, snapshot: snapshot, v2State: V2State(),
            v3: database.views, cluster: Cluster(), clock: SystemClock(), logger: .silent)
    }

    private static func router(_ replica: Replica, _ mailboxes: RoleMailboxes) -> RoleRouter {
        RoleRouter(
            replica: replica, mailboxes: mailboxes,
            listeners: RoleRouter.Listeners(
                send: { _ in }, background: ImmediatePool(), syncs: ImmediatePool(),
                walReads: ImmediatePool(), files: SimulatedDisk(),
                peers: { _ in }, event: { _ in }))
    }

    @Test("only a read whose index is not applied yet passes through the apply role")
    func confirmedReads() {
        let (port, mailboxes, database) = (RecordingReplyPort(), RoleMailboxes(), emptyV3State())
        let replica = Self.replica(database, snapshot: SnapshotMetadata(index: 5, term: 1))
        _ = replica.makeApplyRole(v3: database)
        let router = Self.router(replica, mailboxes)
        for id: UInt64 in 4...6 {
            replica.registry.register(id, ReplyAddress(port: port, token: id))
            router.route([ConsensusOutput.readConfirmed(index: LogIndex(id), ids: [id])])
        }
        #expect(port.replies.map(\.token) == [4, 5])
        #expect(mailboxes.apply.count == 1 && replica.registry.containsProposal(6))
    }

    @Test("results of entries wait for their commit index, and other replies do not")
    func heldReplies() {
        let port = RecordingReplyPort()
        let replica = Self.replica(emptyV3State(), snapshot: SnapshotMetadata(index: 0, term: 0))
        let router = Self.router(replica, RoleMailboxes())
        func reply(after index: UInt64) -> ApplyOutput {
            .reply(port, [AddressedReply(token: index, reply: .barrier)], after: LogIndex(index))
        }
        router.route([reply(after: 5), reply(after: 7), reply(after: 0)])
        #expect(port.replies.map(\.token) == [0])
        router.releaseReplies(upTo: 6)
        #expect(port.replies.map(\.token) == [0, 5])
        router.releaseReplies(upTo: 8)
        router.route([reply(after: 8), reply(after: 9)])
        #expect(port.replies.map(\.token) == [0, 5, 7, 8])
    }

    private static let members = ClusterFormation.initialMembers(
        [("a", "http://a:1"), ("b", "http://b:1"), ("c", "http://c:1")], token: "t")

    /// The response of a follower that accepts everything.
    private static func response(to message: Message) -> Message? {
        var response: Message
        switch message.kind {
        case .preVote: response = Message(.preVoteResponse)
        case .vote: response = Message(.voteResponse)
        case .heartbeat: response = Message(.heartbeatResponse, context: message.context)
        case .append:
            response = Message(
                .appendResponse, index: message.index + message.entries.count)
        default: return nil
        }
        response.to = message.from
        response.from = message.to
        response.term = message.term
        return response
    }

    @Test("a client's response means that the WAL has the commit index of its write")
    func commitIndexBeforeReplies() async throws {
        let temporary = TemporaryDirectory()
        defer { withExtendedLifetime(temporary) {} }
        let directory = DataDirectory(root: temporary.path, walDirectory: "")
        let local = Self.members[0].id
        let opened = try Bootstrap.create(
            directory, in: PosixFileSystem(), localID: local, clusterID: 7,
            initialMembers: Self.members,
            segmentBytes: 4_096)
        let database = emptyV3State()
        let replica = Self.replica(database, snapshot: opened.snapshotMetadata)
        let mailboxes = RoleMailboxes()
        let handler = RequestHandler(
            replica, consensus: mailboxes.consensusPort, apply: mailboxes.applyPort,
            pools: BlockingWorkPools(ImmediatePool()), connectivity: SimulatedConnectivity())
        let wiring = RoleWiring(
            replica: replica, mailboxes: mailboxes, opened: opened, database: database,
            clock: SystemClock(), seed: 1,
            listeners: RoleRouter.Listeners(
                send: { messages in
                    let responses = messages.compactMap { Self.response(to: $0) }
                    if !responses.isEmpty {
                        mailboxes.consensus.postReserved(.messages(responses))
                    }
                }, background: ImmediatePool(), syncs: ImmediatePool(), walReads: ImmediatePool(),
                files: PosixFileSystem(), peers: { _ in },
                event: { _ in }))
        wiring.start()
        try await waitUntil { replica.status.leader == local }
        let reader = WALReader(directory)
        let key = Bytes("the key of the write")
        let request = handler.kv.put(
            PutRequest(key: key, value: Bytes("1")), context: CallContext(),
            address: ReplyAddress(port: reader, token: 1))
        #expect(throws: Never.self) { try request.get() }
        let log = try #require(await reader.contents.first { _ in true })
        let write = log.entries.last {
            String(decoding: $0.data.array, as: UTF8.self).contains(key.text)
        }
        #expect(log.hardState.commit >= (try #require(write).index))
        wiring.stop()
    }
}
