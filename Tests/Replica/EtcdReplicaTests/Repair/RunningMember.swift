//  A single member with all three roles, on a simulated disk and a manual clock.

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
@testable import EtcdRequests
@testable import EtcdStateMachine

final class RunningMember {
    static let directory = DataDirectory(root: "/data", walDirectory: "")
    static let local = Member(id: 1, peerURLs: ["http://a:1"])
    static let segmentBytes = 4_096

    let replica: Replica
    let v3: V3State
    let handler: RequestHandler
    private let disk: SimulatedDisk
    private let clock = ManualClock()
    private let mailboxes = RoleMailboxes()
    let router: RoleRouter
    let replies = RecordingReplyPort()
    let events = RecordingPort<ReplicaEvent>()
    var onConsensusOutput: (ConsensusOutput) -> Void = { _ in }
    private var consensus: ConsensusRole
    private var apply: ApplyRole
    private var log: WALRole

    /// Opens the files, or creates them. No role has run on return.
    ///
    /// - Parameter seconds: the time of the start.
    init(
        on disk: SimulatedDisk, at seconds: UInt64 = 0, snapshotCount: UInt64 = 100_000,
        scrubMilliseconds: UInt64 = 0, memory: MemoryShares = .unlimited
    ) throws {
        self.disk = disk
        clock.advance(milliseconds: seconds * 1_000)
        let (directory, v2State) = (Self.directory, V2State(memory: memory))
        let opened =
            try Bootstrap.hasWAL(directory, in: disk)
            ? Bootstrap.open(
                directory, in: disk, keeping: .forStart(memory), segmentBytes: Self.segmentBytes)
            : Bootstrap.create(
                directory, in: disk, localID: 1, clusterID: 7, initialMembers: [Self.local],
                segmentBytes: Self.segmentBytes)
        let cluster = try Bootstrap.restoreState(of: opened, into: v2State)
        var settings = V3State.Settings(memory: memory)
        settings.scrubMilliseconds = scrubMilliseconds
        v3 = try Bootstrap.openV3State(
            directory, in: disk, snapshot: opened.snapshotMetadata, committed: opened.committed,
            cluster: cluster, settings: settings, random: RandomSource(seed: 1))
        var configuration = ReplicaConfiguration(
            name: "a", clientURLs: [], snapshotCount: snapshotCount,
            snapshotDirectory: directory.snapshots)
        configuration.memory = memory
        replica = Replica(
            configuration: configuration,
            localID: 1, clusterID: opened.clusterID, snapshot: opened.snapshotMetadata,
            v2State: v2State, v3: v3.views, cluster: cluster, clock: clock, logger: .silent)
        consensus = replica.makeConsensusRole(
            Replica.ConsensusStart(opened), random: RandomSource(seed: 1))
        apply = replica.makeApplyRole(v3: v3)
        router = RoleRouter(
            replica: replica, mailboxes: mailboxes,
            listeners: RoleRouter.Listeners(
                send: { _ in }, background: ImmediatePool(), syncs: ImmediatePool(),
                walReads: ImmediatePool(), files: disk,
                peers: { _ in }, event: { [events] in _ = events.post($0) }))
        log = replica.makeWALRole(
            wal: opened.wal, snapshotter: opened.snapshotter, onWritten: router.releaseReplies)
        handler = RequestHandler(
            replica, consensus: mailboxes.consensusPort, apply: mailboxes.applyPort,
            pools: BlockingWorkPools(ImmediatePool()), connectivity: SimulatedConnectivity())
    }

    var keyCount: Int { replica.v3.reader.keyCount }

    /// Runs the roles, with the clock advancing by a tenth of a second whenever they are idle.
    func run(milliseconds: UInt64 = 0) {
        for step in 0...milliseconds / 100 {
            if step > 0 { clock.advance(milliseconds: 100) }
            repeat {
                let outputs = Self.run(&consensus, mailboxes.consensus, clock)
                outputs.forEach(onConsensusOutput)
                router.route(outputs)
                router.route(Self.run(&apply, mailboxes.apply, clock))
                router.route(Self.run(&log, mailboxes.log, clock))
            } while !(mailboxes.consensus.isEmpty && mailboxes.apply.isEmpty
                && mailboxes.log.isEmpty)
        }
    }

    /// Writes the keys with these numbers. Each value begins with `value-NUMBER-`.
    func put(_ numbers: Range<Int>) throws {
        run()
        for number in numbers {
            let value = "value-\(number)-" + String(repeating: "v", count: 200)
            let request = PutRequest(key: Bytes("key\(number)"), value: Bytes(value))
            let address = ReplyAddress(port: replies, token: 0)
            _ = try handler.kv.put(request, context: CallContext(), address: address).get()
            run()
        }
    }

    /// Commits the database, and releases the files.
    func stop() {
        mailboxes.apply.postReserved(.stop)
        mailboxes.log.postReserved(.close)
        run()
        disk.endProcess()
    }

    private static func run<R: Role & ~Copyable>(
        _ role: inout R, _ mailbox: Mailbox<R.Input>, _ clock: ManualClock
    ) -> [R.Output] {
        var inputs: [R.Input] = []
        var outputs: [R.Output] = []
        mailbox.drain(into: &inputs)
        role.run(inputs, now: clock.now(), outputs: &outputs)
        return outputs
    }
}

extension SimulatedDisk {
    /// Returns a disk on which a member has written `count` keys, and has stopped.
    static func ofStoppedMember(
        keys count: Int, at seconds: UInt64 = 0, snapshotCount: UInt64 = 100_000
    ) throws
        -> SimulatedDisk
    {
        let disk = SimulatedDisk()
        let member = try RunningMember(on: disk, at: seconds, snapshotCount: snapshotCount)
        try member.put(0..<count)
        member.stop()
        return disk
    }

    var segments: [String] {
        (try? WAL.segments(through: .max, in: RunningMember.directory.wal, fileSystem: self)) ?? []
    }

    /// Changes a bit in each copy of the text in these files.
    func flip(_ text: String, in paths: [String]) {
        for path in paths {
            for range in (self[path] ?? []).ranges(of: Array(text.utf8)) {
                corrupt(path, at: range.lowerBound, with: [Array(text.utf8)[0] ^ 1])
            }
        }
    }

    /// Returns what a power failure before each operation of `body` would leave, and at its end.
    func crashes(during body: () throws -> Void) rethrows -> [SimulatedDisk] {
        var images: [SimulatedDisk] = []
        intercept = { [unowned self] _ in
            images.append(SimulatedDisk(copying: self))
            return nil
        }
        try body()
        intercept = nil
        images.append(SimulatedDisk(copying: self))
        for image in images { image.losePower() }
        return images
    }
}
