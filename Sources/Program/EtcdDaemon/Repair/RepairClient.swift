//  The requests of a member to its peers, about its files and theirs.

import EtcdAdmission
import EtcdClient
import EtcdCommandLine
import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdServer
import EtcdStartup
import EtcdStateMachine
import EtcdTransport
import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore
import RuntimePosix
import Synchronization

struct RepairClient: Sendable {
    static let timeout = TimeAmount.seconds(5)
    /// Shorter, because a peer that does not respond delays every start by it.
    private static let startTimeout = TimeAmount.seconds(2)
    private static let hashTimeout = TimeAmount.minutes(2)
    private static let transferTimeout = TimeAmount.minutes(30)
    /// The SHA-256 that follows the database in a response to Snapshot.
    private static let digestBytes = 32

    let queries: ClusterQueries
    let localID: MemberID
    let clusterID: UInt64

    /// Returns the responses of the members at these peer URLs.
    func survey(_ urls: [String]) async -> [RepairPeer] {
        await askAll(Set(urls)) { url in
            guard let response = await response(at: url, Self.timeout) else { return nil }
            let report = RepairReport(text: String(buffer: response.body))
            // etcd does not have the path.
            guard report != nil || response.status == 404 else { return nil }
            let cluster = await queries.members(from: [url], timeout: Self.timeout)
            return RepairPeer(url: url, report: report, cluster: cluster)
        }
    }

    /// Returns the reports of the members at these peer URLs that respond at once.
    func reports(_ urls: [String]) async -> [RepairReport] {
        await askAll(Set(urls)) { url in
            await response(at: url, Self.startTimeout)
                .flatMap { RepairReport(text: String(buffer: $0.body)) }
        }
    }

    /// Adds the revisions of the members of etcd, which they tell only together with a hash.
    func addingRevisions(to peers: [RepairPeer]) async -> [RepairPeer] {
        await askAll(peers) { peer in
            var peer = peer
            if peer.isEtcd, let hash = await hash(of: peer, at: 0) {
                peer.report.holdings.revision = hash.header?.revision ?? 0
            }
            return peer
        }
    }

    /// Returns the members whose keys no other one contradicts, or that a majority of the voters
    /// confirms. Members that cannot be compared contradict nothing.
    func agreeing(_ running: [(member: Member, peer: RepairPeer)], voters: Int) async
        -> Set<MemberID>
    {
        let all = Set(running.map(\.member.id))
        // Without keys, the hash of etcd depends on its release.
        let hasEtcd = running.contains(where: \.peer.isEtcd)
        if running.count < 2
            || hasEtcd && running.contains(where: { $0.peer.report.holdings.keys == 0 })
        {
            return all
        }
        let revisions = await addingRevisions(to: running.map(\.peer)).map(
            \.report.holdings.revision)
        guard let revision = revisions.filter({ $0 > 0 }).min() else { return all }
        var hashes = await hashes(of: running, at: revision)
        // A request for the revision of a compaction fails.
        if hashes.count < 2 {
            hashes = await self.hashes(of: running, at: 0).filter {
                $0.hash.header?.revision == revision
            }
        }
        let compaction = hashes.map(\.hash.compactRevision).max()
        var comparison = HashComparison<MemberID>(voters: voters)
        for (member, hash) in hashes where hash.compactRevision == compaction {
            comparison.add(
                member.id, isLearner: member.isLearner || hash.isOfCopy, .hash(hash.hash))
        }
        return switch comparison.result {
        case .equal: all
        case .differ(let wrong): all.subtracting(wrong)
        case .undecided: []
        }
    }

    /// Has the member at this peer URL deliver its database, which is then durable at `path`.
    func requestDatabase(at url: String, to path: String, for repair: MemberRepair) async throws {
        let token = String(UInt64.random(in: .min ... .max), radix: 16)
        repair.status.withLock { $0.token = token }
        defer { repair.status.withLock { $0.token = nil } }
        var request = request("\(DatabaseDelivery.requestPath)\(localID)", at: url, method: "POST")
        request.headers.add(name: DatabaseDelivery.tokenHeader, value: token)
        let response = try await queries.client.execute(
            request, on: queries.loop, timeout: Self.transferTimeout, maximumBody: 4_096
        ).get()
        guard response.status == 200 else {
            throw BootstrapError(description: String(buffer: response.body))
        }
        let received = DatabaseRecords.receivedPath(0, in: parentPath(of: path))
        try PosixFileSystem().rename(received, to: path)
    }

    /// Stores the database of a member of etcd durably at `path`. Calls it as a client, because its
    /// peer port has no such request.
    func saveDatabase(of member: Member, to path: String, config: ServerConfig) async throws {
        let settings = try ClientSettings(member.clientURLs, asMemberWith: config)
        let deadline = NIODeadline.now() + Self.transferTimeout
        _ = try await SnapshotSave(path: path, settings: settings, deadline: deadline).run()
        let file = try PosixFileSystem().open(path, .readWrite, permissions: 0o600)
        defer { file.close() }
        try file.truncate(to: try file.size() - Self.digestBytes)
        try file.sync()
    }

    /// Returns whether one of the members has this hash at the revision; `nil` if none has a hash
    /// that can be compared with it.
    func haveEqual(
        _ own: HashKVResponse?, at revision: Int64, _ running: [(member: Member, peer: RepairPeer)]
    ) async -> Bool? {
        guard let own else { return nil }
        let theirs = await hashes(of: running, at: revision).map(\.hash)
            .filter { $0.compactRevision == own.compactRevision }
        return theirs.isEmpty ? nil : theirs.contains { $0.hash == own.hash }
    }

    /// Returns the hashes of those members that have one for the revision.
    private func hashes(of running: [(member: Member, peer: RepairPeer)], at revision: Int64) async
        -> [(member: Member, hash: HashKVResponse)]
    {
        await askAll(running) { each in
            await hash(of: each.peer, at: revision).map { (each.member, $0) }
        }
    }

    /// - Parameter revision: 0 for the latest one.
    private func hash(of peer: RepairPeer, at revision: Int64) async -> HashKVResponse? {
        let services = PeerServiceClient(
            client: queries.client, clusterID: peer.cluster?.clusterID ?? clusterID, loops: [])
        return try? await services.hashKV(
            revision: revision, at: [peer.url], on: queries.loop, timeout: Self.hashTimeout
        ).get()
    }

    private func response(at url: String, _ timeout: TimeAmount) async -> HTTPClientResponse? {
        try? await queries.client.execute(
            request("\(RepairPeerHandler.statePath)\(localID)", at: url), on: queries.loop,
            timeout: timeout, maximumBody: 4_096
        ).get()
    }

    private func request(_ target: String, at url: String, method: String = "GET")
        -> HTTPClientRequest
    {
        HTTPClientRequest(
            method: method, origin: url, target: target,
            headers: [RepairPeerHandler.clusterHeader: String(clusterID, radix: 16)])
    }

    private func askAll<Peer: Sendable, Value: Sendable>(
        _ peers: some Sequence<Peer>, _ ask: @escaping @Sendable (Peer) async -> Value?
    ) async -> [Value] {
        await withTaskGroup(of: Value?.self) { group in
            for peer in peers { group.addTask { await ask(peer) } }
            var values: [Value] = []
            for await case let value? in group { values.append(value) }
            return values
        }
    }
}

extension RepairClient {
    /// The client of a running member.
    init(_ parts: MemberComponents) {
        let members = parts.replica.members
        self.init(queries: parts.queries, localID: members.localID, clusterID: members.clusterID)
    }
}
