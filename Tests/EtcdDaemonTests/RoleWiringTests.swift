//  The order in which the roles of a running member process each other's outputs.

import EtcdMembership
import EtcdNet
import EtcdProto
import EtcdServer
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix
import Simulator
import TestSupport
import Testing

@testable import EtcdDaemon

/// Reads the log whenever a reply arrives: on the thread of the roles, which alone uses the disk.
private final class LogReader: ReplyPort {
    let number = 0
    let contents: AsyncStream<WALContents>
    private let content: AsyncStream<WALContents>.Continuation
    private let disk: SimulatedDisk
    private let directory: DataDirectory

    init(_ disk: SimulatedDisk, _ directory: DataDirectory) {
        (contents, content) = AsyncStream.makeStream()
        self.disk = disk
        self.directory = directory
    }

    func deliver(_ replies: [AddressedReply]) {
        let start = WALSnapshot(index: 0, term: 0)
        if let found = try? WAL.read(fileSystem: disk, directory: directory.log, at: start) {
            content.yield(found)
        }
    }
}

@Suite("Role wiring", .oneAtATime, .timeLimit(.minutes(1)))
struct RoleWiringTests {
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
        let disk = SimulatedDisk()
        let directory = DataDirectory(root: "/data", walDirectory: "")
        let local = Self.members[0].id
        let opened = try Bootstrap.create(
            directory, in: disk, localID: local, clusterID: 7, initialMembers: Self.members,
            segmentBytes: 4_096)
        let database = emptyV3State(on: disk)
        let replica = Replica(
            configuration: ReplicaConfiguration(
                name: "a", clientURLs: ["http://a:2"], heartbeatMilliseconds: 100,
                electionMilliseconds: 1_000),
            localID: local, clusterID: 7, snapshot: opened.snapshotMetadata, v2State: V2State(),
            v3: database.views, cluster: Cluster(), clock: SystemClock(), logger: .silent)
        let mailboxes = RoleMailboxes()
        let handler = replica.makeRequestHandler(
            consensus: mailboxes.consensusPort, apply: mailboxes.applyPort,
            pools: BlockingWorkPools(ImmediatePool()), connectivity: SimulatedConnectivity())
        let loops = EventLoops(count: 1)
        let wiring = RoleWiring(
            replica: replica, mailboxes: mailboxes, opened: opened, database: database,
            clock: SystemClock(), seed: 1, loops: loops,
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
        let reader = LogReader(disk, directory)
        let key = Bytes("the key of the write")
        let request = handler.put(
            PutRequest(key: key, value: Bytes("1")), context: CallContext(),
            address: ReplyAddress(port: reader, token: 1))
        #expect(throws: Never.self) { try request.get() }
        let log = try #require(await reader.contents.first { _ in true })
        let write = log.entries.last {
            String(decoding: $0.data.array, as: UTF8.self).contains(key.text)
        }
        #expect(log.hardState.commit >= (try #require(write).index))
        wiring.stop()
        try await loops.shutdown()
    }
}
