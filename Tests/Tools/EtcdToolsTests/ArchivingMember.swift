//  Members without consensus that apply the same entries, and archive them in a real directory.

import Crypto
import EtcdBackend
import EtcdBackup
import EtcdConfig
import EtcdDataDirectory
import EtcdMVCC
import EtcdProto
import EtcdReplica
import EtcdStateMachine
import EtcdToolSupport
import Logging
import Raft
import RuntimeCore
import RuntimePosix
import Simulator
import TestSupport

@testable import EtcdBackupPolicy
@testable import EtcdTools

/// One member with its apply role and its uploads. The upload interval is ten seconds.
final class ArchivingMember {
    let fixture: ReplicaFixture
    let status: ArchiveStatus
    let store: any BackupStore
    /// The names of the procedure's queries, such as `save`.
    var queries: [String] = []
    var isCutOff = false
    var corruptsUploads = false
    /// How many seconds the wall clock is ahead.
    var skew: Int64 = 0
    /// Is added to the IDs of requests, which differ between a cluster and its copy.
    var idOffset: UInt64 = 0
    private var seconds: Int64 = 0
    private var log: [Entry] = []
    /// The last entry that this member has replayed at its startup, and so has applied late.
    private var replayed: LogIndex = 0
    private var role: ApplyRole
    private var procedure: ArchiveProcedure

    /// - Parameter former: the process before a restart, whose entries this one replays.
    init(
        _ place: ToolDirectory, bufferBytes: Int = ArchiveBuffer.standardBytes,
        idOffset: UInt64 = 0, after former: ArchivingMember? = nil
    ) throws {
        self.idOffset = idOffset
        store = try BackupStores.open(.directory("\(place.root)/store"))
        status = ArchiveStatus(
            ArchiveBuffer(bytesMax: bufferBytes), intervalNanoseconds: 10_000_000_000,
            backups: BackupMetrics(intervalNanoseconds: 1))
        fixture = ReplicaFixture(
            settings: V3State.Settings(minimumLeaseSeconds: 5, bcryptCost: 4),
            archive: status.buffer)
        role = fixture.replica.makeApplyRole(v3: fixture.v3)
        procedure = ArchiveProcedure(
            status, random: RandomSource(seed: 1), logger: .silent, delay: { 1 },
            lineage: { [replica = fixture.replica] in replica.backupLineage })
        guard let former else {
            apply(.clusterVersionSet("3.5.0"))
            return
        }
        seconds = former.seconds + 5
        log = former.log
        replayed = LogIndex(former.lineage.index)
        run(.entries(log))
    }

    var lineage: BackupLineage { fixture.replica.backupLineage }

    var now: ClockReading {
        ClockReading(
            monotonic: ManualClock.start.monotonic.advanced(
                byMilliseconds: UInt64(seconds) * 1_000),
            wall: ManualClock.start.wall.advanced(bySeconds: seconds + skew))
    }

    /// Applies the requests, one per second.
    func apply(_ requests: InternalRaftRequest.Kind...) {
        for kind in requests {
            seconds += 1
            let index = lineage.index + 1
            var data: [UInt8] = []
            let header = RequestHeader(id: index + idOffset, username: "", authRevision: 0)
            InternalRaftRequest(header: header, kind: kind).encode(into: &data)
            log.append(Entry(term: 2, index: LogIndex(index), data: Bytes(data)))
            run(.entries(log.suffix(1)))
        }
    }

    func put(_ count: Int) {
        for _ in 0..<count { apply(.put(PutRequest(key: Bytes("k\(lineage.index)"), value: [1]))) }
    }

    @discardableResult
    private func run(_ input: ApplyInput) -> [ApplyOutput] {
        var outputs: [ApplyOutput] = []
        role.run([input], now: now, outputs: &outputs)
        return outputs
    }

    /// Saves a backup of the present state, under the name that an earlier state would have.
    func backUp(as earlier: BackupLineage? = nil) async throws {
        run(.openDatabase(fixture.address()))
        let image = fixture.v3.backend.committedSnapshot().image!
        let bytes = image + Array(SHA256.hash(data: image))
        let name = (earlier ?? lineage).name(at: now.wall, process: 1)
        try await store.write("\(name)", size: bytes.count) { _, _ in bytes }
    }

    /// Lets an interval pass, and runs the procedure until it sleeps.
    func upload() async throws {
        seconds += 10
        repeat {
            var event: ArchiveProcedure.Event? = .wake
            while let next = event, case .ask(let query) = procedure.run(next, now: now.monotonic) {
                queries.append(Mirror(reflecting: query).children.first?.label ?? "\(query)")
                event = isCutOff ? .failed(BackupError("cut off")) : try await perform(query)
            }
        } while procedure.wakeAt == now.monotonic
    }

    private func perform(_ query: ArchiveProcedure.Query) async throws -> ArchiveProcedure.Event? {
        switch query {
        case .listBackups: return .backups(try await store.backups())
        case .listArchive(let line, let index):
            return .files(try await store.archive(of: line, from: index))
        case .save(var segment):
            segment = fixture.replica.withoutCredentials(segment)
            // Without consensus, the member never publishes itself, which ends its catching up.
            for (position, each) in segment.entries.enumerated() {
                segment.entries[position].isLate = each.entry.index <= replayed
            }
            let file = try await store.save(SegmentFile(segment, recipients: []))
            guard corruptsUploads else { return .saved(file) }
            try await store.write(file.name, text: "garbage")
            return .failed(BackupError("garbage", kind: .corrupted))
        case .close(let line): try await store.write(SegmentName.closure(line), text: "closed")
        case .catchUp: break
        case .propose(let branch):
            apply(LineageChange(branch: branch).request)
            return nil
        }
        return .done
    }

    func archive() async throws -> LineArchive {
        try await LineArchive(BackupLine.all(in: store.backups())[0], in: store, BackupDownload())
    }
}

extension V3State {
    /// A hash of all records that are equal on members with the same entries.
    func contentHash() throws -> UInt32 {
        while !store.compactStep(limit: 1_000) {}
        try commit()
        return views.backend.view().hash(ignoring: DatabaseRecords.isVolatile)
    }
}
