//  The order in which the roles of a running member process each other's outputs.

import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdRequests
import EtcdServer
import EtcdStateMachine
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix
import Simulator
import TestSupport
import Testing

@testable import EtcdDaemon

/// Reads the log whenever a reply arrives.
private final class LogReader: ReplyPort {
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
            fileSystem: PosixFileSystem(), directory: directory.log, at: start)
        {
            content.yield(found)
        }
    }
}

@Suite("Role wiring", .oneAtATime, .timeLimit(.minutes(1)))
struct RoleWiringTests {
    @Test("results of entries wait for their commit index, and other replies do not")
    func heldReplies() {
        let port = RecordingReplyPort()
        let router = RoleRouter(
            mailboxes: RoleMailboxes(),
            listeners: RoleRouter.Listeners(
                send: { _ in }, background: ImmediatePool(), syncs: ImmediatePool(),
                peers: { _ in }, event: { _ in }))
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

    @Test("a client's response means that the log has the commit index of its write")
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
        let replica = Replica(
            configuration: ReplicaConfiguration(
                name: "a", clientURLs: ["http://a:2"], heartbeatMilliseconds: 100,
                electionMilliseconds: 1_000),
            localID: local, clusterID: 7, snapshot: opened.snapshotMetadata, v2State: V2State(),
            v3: database.views, cluster: Cluster(), clock: SystemClock(), logger: .silent)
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
                }, background: ImmediatePool(), syncs: ImmediatePool(), peers: { _ in },
                event: { _ in }))
        wiring.start()
        try await waitUntil { replica.status.leader == local }
        let reader = LogReader(directory)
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
