//  A member on one embedded event loop, without consensus: proposals are applied when a test runs
//  the member.

import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdReplica
package import EtcdRequestDispatch
package import EtcdRequests
package import EtcdStateMachine
package import NIOEmbedded
import Raft
package import RuntimeCore
import Simulator
import TestSupport

/// The leader of a single-member cluster, in term 2.
package final class LoneMember {
    package let loop = EmbeddedEventLoop()
    package let dispatchers: ReplyDispatchers
    package let handler: RequestHandler
    private let consensus = RecordingPort<ConsensusInput>()
    package let registry: ProposalRegistry
    private let applyPort = RecordingPort<ApplyInput>()
    private var apply: ApplyRole
    private var index: LogIndex = 0
    /// The number of open watch streams.
    package private(set) var openStreams = 0

    /// - Parameters:
    ///   - serverVersion: the release of etcd whose behaviour the member has.
    ///   - background: executes long work.
    ///   - memoryBytes: the memory of the machine.
    package init(
        serverVersion: SemanticVersion = .etcd37, background: any BackgroundPool = ImmediatePool(),
        memoryBytes: Int = .max
    ) throws {
        let member = Member(
            id: 0x2a, peerURLs: ["http://h:2380"], name: "lone", clientURLs: ["http://h:2379"])
        let cluster = Cluster(members: [member], version: "3.5.0")
        let disk = SimulatedDisk()
        let directory = DataDirectory(root: "/data", walDirectory: "")
        for path in ["/data", directory.member, directory.snapshots] {
            try disk.createDirectory(path, permissions: 0o700)
        }
        let start = SnapshotMetadata(index: 0, term: 0)
        var settings = V3State.Settings(
            bcryptCost: 4, memory: MemoryShares(memoryBytes: memoryBytes),
            serverVersion: serverVersion)
        // Tests choose little memory to make a small database cold, and not to have writes refused.
        settings.storedBytesMax = .max
        let v3State = try Bootstrap.openV3State(
            directory, in: disk, snapshot: start, cluster: cluster,
            settings: settings,
            random: RandomSource(seed: 1))
        let replica = Replica(
            configuration: ReplicaConfiguration(
                name: "lone", clientURLs: ["http://h:2379"],
                snapshotDirectory: directory.snapshots, serverVersion: serverVersion),
            localID: 0x2a, clusterID: 0xc1, snapshot: start, v2State: V2State(),
            v3: v3State.views, cluster: cluster, clock: ManualClock(),
            logger: .silent)
        replica.status.publish(leader: 0x2a, raftState: .leader)
        replica.status.publish(term: 2, committed: 0)
        registry = replica.registry
        apply = replica.makeApplyRole(v3: v3State)
        handler = RequestHandler(
            replica, consensus: consensus, apply: applyPort, pools: BlockingWorkPools(background),
            connectivity: SimulatedConnectivity())
        dispatchers = ReplyDispatchers([loop])
    }

    /// The revision of the store.
    package var revision: Int64? {
        let any = RangeRequest(key: [0], countOnly: true)
        return try? handler.kv.readRange(any, context: CallContext()).get().header?.revision
    }

    package func setClusterVersion(_ version: String) {
        handler.members.update { $0.version = version }
    }

    /// Processes all requests and their consequences.
    package func run() {
        loop.run()
        while true {
            var inputs = consensus.takeAll().compactMap(applyInput)
            inputs += applyPort.takeAll()
            guard !inputs.isEmpty || apply.wakeAt == Instant(nanoseconds: 0) else { return }
            for case .watch(let command) in inputs {
                if case .open = command { openStreams += 1 }
                if case .close = command { openStreams -= 1 }
            }
            var outputs: [ApplyOutput] = []
            apply.run(inputs, now: ManualClock.start, outputs: &outputs)
            for case .reply(let dispatcher, let replies, _) in outputs {
                dispatcher.deliver(replies)
            }
            for case .background(let work) in outputs { _ = applyPort.post(work()) }
            loop.run()
        }
    }

    private func applyInput(_ input: ConsensusInput) -> ApplyInput? {
        switch input {
        case .propose(let proposal):
            guard case .normal(let data) = proposal.payload else { return nil }
            index = LogIndex(index.rawValue + 1)
            return .entries([Entry(term: 2, index: index, data: data)])
        case .readBarrier(let id, _): return .readConfirmed(index: index, ids: [id])
        default: return nil
        }
    }
}
