//  Injected bugs that test the checkers. They change the simulator, not production code.

import EtcdBackend
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdStateMachine
import EtcdV2Store
import EtcdWAL
import Raft
import RuntimeCore
import TestSupport

extension SimulatedCluster {
    /// Plants bugs in the inputs of the apply role of `member`.
    func sabotage(_ inputs: inout [ApplyInput], of member: SimulatedMember, at moment: ClockReading)
        -> ClockReading
    {
        switch plan.mutation {
        case .skipsAnEntry where member.number == 0:
            skip(&inputs) { $0.kind == .normal && $0.index.rawValue % 29 == 0 }
        case .skipsKVWrite where member.number == 0:
            skip(&inputs) { $0.isKVWrite && $0.index.rawValue % 7 == 0 }
        case .keepsRevokedRights where member.number == 0:
            skip(&inputs) { $0.revokesRights }
        case .leasesEndEarly where inputs.contains(where: \.grantsLease):
            let early = moment.monotonic.nanoseconds - 1_500_000_000
            return ClockReading(monotonic: Instant(nanoseconds: early), wall: moment.wall)
        default: break
        }
        return moment
    }

    /// Plants bugs in a message between members.
    func sabotage(_ message: Message) -> Message {
        var message = message
        if plan.mutation == .hidesRoom || plan.mutation == .inventsRoom,
            message.kind == .heartbeatResponse, message.term == 0, !message.reject
        {
            message.index = LogIndex(plan.mutation == .hidesRoom ? 1 : 1 << 40)
            message.commit = message.index
        }
        guard plan.mutation == .forgetsOutages || plan.mutation == .inventsOutages,
            message.kind == .heartbeat, let known = try? V2Outages(decoding: message.outages)
        else { return message }
        var sent = V2Outages()
        if plan.mutation == .forgetsOutages { sent.serve(at: known.servedUntil) }
        message.outages = sent.encoded
        return message
    }

    /// Plants a bug in the hashes that a member computes for itself and for its peers.
    func sabotage(_ reply: Reply) -> Reply {
        guard plan.mutation == .comparesAcrossCompactions,
            case .v3(.success(.hashKV(var hash))) = reply
        else { return reply }
        hash.compactRevision = -1
        return .v3(.success(.hashKV(hash)))
    }

    /// Plants bugs in the proposals that the consensus role of an etcd-swift member receives.
    func sabotage(_ inputs: inout [ConsensusInput]) {
        guard plan.mutation == .writesBareRequests || plan.mutation == .staysWritable else {
            return
        }
        inputs = inputs.compactMap { input in
            guard case .propose(let proposal) = input, case .normal(let data) = proposal.payload,
                case .internalRequest(let request)? = try? EntryPayload.decode(data),
                case .v2Keys(let entry) = request.kind
            else { return input }
            switch entry {
            case .request(let bare) where plan.mutation == .writesBareRequests:
                return .propose(proposal.replacingData(by: bare))
            case .suspend where plan.mutation == .staysWritable: return nil
            default: return input
            }
        }
    }

    /// Plants bugs in what the consensus role learns about entries that are not in its memory.
    func sabotageCatchUp(_ inputs: inout [ConsensusInput]) {
        guard plan.mutation == .readsNoEntries || plan.mutation == .sendsClosedEntries else {
            return
        }
        inputs = inputs.compactMap { input in
            switch input {
            case .entriesRead(let read, _) where plan.mutation == .readsNoEntries:
                .entriesRead(read, .failure(.wal(.missing)))
            case .closeLog where plan.mutation == .sendsClosedEntries: nil
            default: input
            }
        }
    }

    /// Plants a bug in the reads of the WAL that the consensus role of `member` asks for.
    func sabotage(
        _ outputs: inout [ConsensusOutput], of member: SimulatedMember,
        _ process: SimulatedMember.Process
    ) {
        guard plan.mutation == .sendsClosedEntries else { return }
        var source = EntrySource(process.replica, files: member.disk)
        source.isClosed = { _ in false }
        for case .readEntries(let read) in outputs {
            process.mailboxes.consensus.postReserved(source.perform(read))
        }
        outputs.removeAll { if case .readEntries = $0 { true } else { false } }
    }

    private func skip(_ inputs: inout [ApplyInput], where isDoomed: (Entry) -> Bool) {
        for position in inputs.indices {
            guard case .entries(var entries) = inputs[position] else { continue }
            for index in entries.indices where isDoomed(entries[index]) {
                entries[index].data = .empty
            }
            inputs[position] = .entries(entries)
        }
    }

    /// Plants a bug in the v2 keys of a member that has received a snapshot.
    func sabotage(_ keys: V2State, of member: SimulatedMember) {
        guard plan.mutation == .keepsStaleKeys, !keys.isCurrent,
            member.release.program == .etcdSwift
        else { return }
        let metadata = SnapshotMetadata(index: member.diskSnapshot, term: 0)
        _ = keys.restore(Snapshot(metadata: metadata, data: Bytes(keys.image.save()))) { _ in }
    }

    /// Plants bugs in the outputs of the apply role of `member`.
    func sabotage(
        _ outputs: inout [ApplyOutput], of member: SimulatedMember,
        _ process: SimulatedMember.Process
    ) {
        if plan.mutation == .countsOutages, process.replica.status.raftState == .leader,
            case let now = member.clock.now(), process.v2State.nextExpiration <= now.wall
        {
            let expiry = V2Request(method: .expireKeys, time: now.wall.unixNanoseconds)
            let data = expiry.entry(in: process.replica.members.clusterRelease)
            let expires = now.monotonic.advanced(byMilliseconds: 1_000)
            outputs.append(.consensus(.propose(Proposal(data, expires: expires))))
        }
        for position in outputs.indices {
            switch outputs[position] {
            case .consensus(var input) where plan.mutation == .expiresEarly:
                hurry(&input)
                outputs[position] = .consensus(input)
            case .syncDatabase: sabotageFile(of: member, process)
            default: break
            }
        }
    }

    /// Moves the time of a v2 SYNC request five seconds ahead.
    private func hurry(_ input: inout ConsensusInput) {
        guard case .propose(let proposal) = input, case .normal(let data) = proposal.payload,
            let payload = try? EntryPayload.decode(data)
        else { return }
        var bytes: [UInt8] = []
        switch payload {
        case .v2(var request) where request.method == .expireKeys:
            request.time += 5_000_000_000
            request.encode(into: &bytes)
        case .internalRequest(var wrapped):
            // The form before the cluster version names a release.
            guard case .v2(var request) = wrapped.kind, request.method == .expireKeys
            else { return }
            request.time += 5_000_000_000
            wrapped.kind = .v2(request)
            wrapped.encode(into: &bytes)
        default: return
        }
        input = .propose(
            Proposal(
                id: proposal.id, payload: .normal(Bytes(bytes)), expires: proposal.expires))
    }

    /// Plants a bug in the database file when a commit has written its pages, but not its meta
    /// page.
    private func sabotageFile(of member: SimulatedMember, _ process: SimulatedMember.Process) {
        guard plan.mutation == .truncatesEarly else { return }
        member.disk.truncateEarly(
            SimulatedMember.directory.database, to: process.v3State.backend.views.sizeBytes)
    }

    /// Plants bugs in the database that arrives with a snapshot.
    func sabotage(_ database: Bytes?, for target: SimulatedMember) -> Bytes? {
        switch plan.mutation {
        case .snapshotWithoutDatabase: nil
        case .snapshotWithOldDatabase:
            target.disk[SimulatedMember.directory.database].map { Bytes($0) }
        default: database
        }
    }
}

extension SimulatedMember {
    private static let indexKey = Bytes("consistent_index")

    /// Adds a wrong write to every commit of the database.
    func sabotage(_ v3State: V3State) {
        guard number == 0 else { return }
        let backend = v3State.backend
        let honest = backend.beforeCommit
        switch plan.mutation {
        case .indexRunsAhead:
            backend.beforeCommit = { [unowned backend] in
                honest?()
                SimulatedMember.shiftIndex(by: 2, in: backend)
            }
        case .indexStaysBehind:
            backend.beforeCommit = { [unowned backend] in
                honest?()
                SimulatedMember.shiftIndex(by: -2, in: backend)
            }
        case .keepsRemovedRevisions:
            backend.beforeCommit = { [unowned backend] in
                honest?()
                SimulatedMember.removeRecords(after: Bytes("savedIndex/"), in: backend)
            }
        case .changesOldRecord:
            backend.beforeCommit = { [unowned backend] in
                honest?()
                SimulatedMember.changeFirstRecord(in: backend)
            }
        default: break
        }
    }

    private static func shiftIndex(by distance: Int64, in backend: Backend) {
        guard let bytes = backend.get(StoreBuckets.meta, key: indexKey), bytes.count == 8 else {
            return
        }
        let index = bytes.array.reduce(Int64(0)) { $0 << 8 | Int64($1) } + distance
        guard index > 0 else { return }
        backend.put(
            StoreBuckets.meta, key: indexKey,
            value: Bytes(withUnsafeBytes(of: index.bigEndian) { Array($0) }))
    }

    private static func removeRecords(after prefix: Bytes, in backend: Backend) {
        var keys: [Bytes] = []
        backend.scan(StoreBuckets.meta, from: prefix, to: nil) { key, _ in
            let key = Bytes(Array(key))
            if key.prefix(prefix.count) == prefix { keys.append(key) }
            return true
        }
        for key in keys { backend.delete(StoreBuckets.meta, key: key) }
    }

    static func changeFirstRecord(in backend: Backend) {
        var first: (key: Bytes, value: KeyValue)?
        backend.scan(StoreBuckets.key, from: .empty, to: nil) { key, record in
            if let value = try? KeyValue(decoding: Bytes(Array(record))) {
                first = (Bytes(Array(key)), value)
            }
            return false
        }
        guard var (key, value) = first, value.value != Bytes("changed") else { return }
        key = Bytes(key.array)
        value.value = Bytes("changed")
        var record: [UInt8] = []
        value.encode(into: &record)
        backend.put(StoreBuckets.key, key: key, value: Bytes(record))
    }
}

extension Entry {
    fileprivate var internalRequest: InternalRaftRequest? {
        guard kind == .normal, case .internalRequest(let request)? = try? EntryPayload.decode(data)
        else { return nil }
        return request
    }

    fileprivate var revokesRights: Bool {
        switch internalRequest?.kind {
        case .authUserRevokeRole, .authRoleRevokePermission, .authRoleDelete, .authUserDelete: true
        default: false
        }
    }

    fileprivate var isKVWrite: Bool {
        switch internalRequest?.kind {
        case .put, .txn, .deleteRange: true
        default: false
        }
    }
}

extension ApplyInput {
    fileprivate var grantsLease: Bool {
        guard case .entries(let entries) = self else { return false }
        return entries.contains {
            if case .leaseGrant? = $0.internalRequest?.kind { true } else { false }
        }
    }
}
