//  The smallest program that embeds a replica: the only member of its cluster, without sockets, on
//  one thread. `EmbeddedReplica DIRECTORY` counts its starts in a key and prints their number.

import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Glibc
import Logging
import Raft
import RuntimeCore
import RuntimePosix
import TestSupport

@main
final class EmbeddedReplica {
    private let handler: RequestHandler
    private let mailboxes = RoleMailboxes()
    private let router: RoleRouter
    private let events = RecordingPort<ReplicaEvent>()
    private let replies = Replies()
    private var consensus: ConsensusRole
    private var apply: ApplyRole
    private var log: WALRole

    static func main() throws {
        let replica = try EmbeddedReplica(directory: CommandLine.arguments.last!)
        print("start", try replica.countStart())
        try replica.close()
    }

    /// Opens the member's files, or creates them, and restores its state.
    init(directory root: String) throws {
        let directory = DataDirectory(root: root, walDirectory: "")
        let files = PosixFileSystem()
        let v2State = V2State()
        var cluster = Cluster()
        let opened: OpenedWAL
        if try Bootstrap.hasWAL(directory, in: files) {
            opened = try Bootstrap.open(directory, in: files)
            cluster = try Bootstrap.restoreState(of: opened, into: v2State)
        } else {
            opened = try Bootstrap.create(
                directory, in: files, localID: 1, clusterID: 1,
                initialMembers: [Member(id: 1, peerURLs: ["http://localhost:2380"])])
        }
        let v3State = try Bootstrap.openV3State(
            directory, in: files, snapshot: opened.snapshotMetadata, cluster: cluster,
            settings: V3State.Settings(), random: RandomSource(seed: SystemEntropy.seed()))
        let replica = Replica(
            configuration: ReplicaConfiguration(
                name: "embedded", clientURLs: [], snapshotDirectory: directory.snapshots),
            localID: opened.localID, clusterID: opened.clusterID,
            snapshot: opened.snapshotMetadata, v2State: v2State, v3: v3State.views,
            cluster: cluster, clock: SystemClock(), logger: .silent)
        consensus = replica.makeConsensusRole(
            Replica.ConsensusStart(opened), random: RandomSource(seed: SystemEntropy.seed()))
        apply = replica.makeApplyRole(v3: v3State)
        router = RoleRouter(
            replica: replica, mailboxes: mailboxes,
            listeners: RoleRouter.Listeners(
                send: { _ in }, background: ImmediatePool(), syncs: ImmediatePool(),
                walReads: ImmediatePool(), files: PosixFileSystem(),
                peers: { _ in }, event: { [events] in _ = events.post($0) }))
        log = replica.makeWALRole(
            wal: opened.wal, snapshotter: opened.snapshotter, onWritten: router.releaseReplies)
        let pool = ImmediatePool()
        handler = RequestHandler(
            replica, consensus: mailboxes.consensusPort, apply: mailboxes.applyPort,
            pools: BlockingWorkPools(passwords: pool, scans: pool, reads: pool, coldReads: pool),
            connectivity: NoPeers())
    }

    /// Adds 1 to the number in the key `starts`, and returns it.
    func countStart() throws -> Int {
        let address = ReplyAddress(port: replies, token: 0)
        // The state of the previous run may still be in the WAL; the barrier waits until it is
        // applied.
        try complete(handler.reads.linearizableBarrier(address: address))
        let key = Bytes("starts")
        let read = handler.kv.readRange(RangeRequest(key: key), context: CallContext())
        let count = try Int(read.get().kvs.first?.value.text ?? "0")! + 1
        let write = PutRequest(key: key, value: Bytes("\(count)"))
        try complete(handler.kv.put(write, context: CallContext(), address: address))
        return count
    }

    func close() throws {
        mailboxes.apply.postReserved(.stop)
        mailboxes.log.postReserved(.close)
        try runRoles()
    }

    /// Runs the roles until the reply to a request arrives.
    private func complete(_ request: Result<RequestID, ServerError>) throws {
        _ = try request.get()
        while true {
            switch replies.received.takeAll().first?.reply {
            case .failed(let error), .v3(.failure(let error)): throw error
            case nil: try runRoles()
            default: return
            }
        }
    }

    /// Runs each role once, and passes its outputs to the others.
    private func runRoles() throws {
        router.route(run(&consensus, mailboxes.consensus))
        router.route(run(&apply, mailboxes.apply))
        router.route(run(&log, mailboxes.log))
        for case .failed(let reason) in events.takeAll() { throw ServerError.other(reason) }
        // `RuntimePosix/RoleThread.swift` sleeps until a message arrives or the time `wakeAt`.
        if mailboxes.consensus.isEmpty, mailboxes.apply.isEmpty { usleep(1_000) }
    }
}

/// Runs a role if it has inputs or the time `wakeAt` has passed, and returns its outputs.
private func run<R: Role & ~Copyable>(_ role: inout R, _ mailbox: Mailbox<R.Input>) -> [R.Output] {
    let now = SystemClock().now()
    var inputs: [R.Input] = []
    var outputs: [R.Output] = []
    mailbox.drain(into: &inputs)
    if !inputs.isEmpty || role.wakeAt.map({ $0 <= now.monotonic }) ?? false {
        role.run(inputs, now: now, outputs: &outputs)
    }
    return outputs
}

private final class Replies: ReplyPort {
    let number = 0
    let received = RecordingPort<AddressedReply>()

    func deliver(_ replies: [AddressedReply]) {
        for reply in replies { _ = received.post(reply) }
    }
}

private struct NoPeers: PeerConnectivity {
    func activeSince(_ id: MemberID) -> Instant? { nil }
    func link(to id: MemberID) -> PeerLink? { nil }
    func release(of id: MemberID) -> SemanticVersion? { nil }
    func lineage(of id: MemberID) -> LineageID? { nil }
    func v2Keys(of id: MemberID) -> PeerV2Keys { .unknown }
}
