//  Simulates how etcd members handle v2 keys (Protocol/etcd-3.7.md 0 and 3.2). They run our
//  production code, whose inputs and outputs are changed here to match etcd.

import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdStateMachine
import EtcdV2Store
import Raft
import RuntimeCore

extension Release {
    // MARK: Raft log entries

    /// Returns the entry as etcd applies it.
    ///
    /// - Throws: if the program would stop at this entry.
    func interpret(_ entry: Entry) throws -> Entry {
        guard entry.kind == .normal else { return entry }
        let request: V2Request
        switch try EntryPayload.decode(entry.data) {
        case .empty: return entry
        case .v2(let bare): request = bare
        case .internalRequest(let wrapped):
            switch wrapped.kind {
            case .v2(let inner): request = inner
            case .v2Keys:
                // An empty read, which has no effect.
                var (read, request) = (entry, wrapped)
                request.kind = .range(RangeRequest(key: .empty))
                var data: [UInt8] = []
                request.encode(into: &data)
                read.data = Bytes(data)
                return read
            default: return entry
            }
        }
        guard accepts(request) else {
            throw Violation(
                description: "\(self) stops at entry \(entry.index), a v2 request: "
                    + "\(request.method) \(request.path.text)")
        }
        return entry
    }

    /// Whether the program can apply a bare v2 request.
    private func accepts(_ request: V2Request) -> Bool {
        if version < .etcd36 { return true }
        guard version < .etcd37, request.method == .put else { return false }
        let path = request.path.text
        return path == "/0/version"
            || path.hasPrefix("/0/members/") && path.hasSuffix("/attributes")
    }

    /// Returns the proposal in the form that etcd gives it; `nil` if etcd makes no such proposal.
    func translate(_ proposal: Proposal) -> Proposal? {
        guard case .normal(let data) = proposal.payload,
            let payload = try? EntryPayload.decode(data)
        else { return proposal }
        let bare: V2Request
        switch payload {
        case .empty: return proposal
        case .v2: return storesV2Keys ? proposal : nil
        case .internalRequest(let request):
            switch request.kind {
            case .v2Keys: return nil
            case .v2: return storesV2Keys ? proposal : nil
            case .clusterVersionSet(let version) where storesV2Keys:
                bare = V2Request(
                    id: request.id, method: .put, path: Bytes("/0/version"), value: Bytes(version))
            case .clusterMemberAttributesSet(let id, let attributes) where storesV2Keys:
                let member = Member(
                    id: MemberID(id), peerURLs: [], name: attributes.name,
                    clientURLs: attributes.clientURLs)
                bare = V2Request(
                    id: request.id, method: .put,
                    path: ClusterRecords.attributesPath(member.id),
                    value: Bytes(member.attributesJSON))
            default: return proposal
            }
        }
        return proposal.replacingData(by: bare)
    }

    // MARK: snapshots

    /// Returns the data of a snapshot as etcd writes it.
    func write(_ snapshot: Snapshot) throws -> Snapshot {
        if storesV2Keys { return snapshot }
        let store = V2Store(try V2Image(saved: snapshot.data))
        // Generated from the membership.
        let written = V2Store()
        for record in store.membershipRecords {
            _ = try written.create(
                record.key, isDirectory: false, value: record.value ?? .empty, unique: false,
                expiration: nil, now: .simulationStart)
        }
        return Snapshot(metadata: snapshot.metadata, data: Bytes(written.image.save()))
    }

    /// Checks the data of a snapshot that was received or found at startup.
    ///
    /// - Throws: if the program would stop.
    func check(_ snapshot: Snapshot) throws {
        guard version.line == .etcd36 else { return }
        let store = V2Store(try V2Image(saved: snapshot.data))
        if let key = store.userKeys.first {
            throw Violation(
                description: "\(self) stops at snapshot \(snapshot.metadata.index), which holds "
                    + "the v2 key \(key.text)")
        }
    }
}

extension V2Store {
    fileprivate var membershipRecords: [V2NodeView] {
        func files(_ node: V2NodeView) -> [V2NodeView] {
            node.isDirectory ? node.nodes.flatMap(files) : [node]
        }
        let found = try? get(Bytes("/0"), recursive: true, sorted: true, now: .simulationStart)
        return found.map { files($0.node) } ?? []
    }

    /// The nodes at the top of `/1` and `/2`, where clients and the users of the v2 API are stored.
    fileprivate var userKeys: [Bytes] {
        ["/1", "/2"].flatMap { root in
            let found = try? get(
                Bytes(root), recursive: false, sorted: true, now: .simulationStart)
            return (found?.node.nodes ?? []).map(\.key)
        }
    }
}

extension WallTime {
    static let simulationStart = WallTime(unixNanoseconds: SimulatedClock.epoch)
}

extension Proposal {
    /// The same proposal with a bare v2 request as its entry.
    func replacingData(by request: V2Request) -> Proposal {
        var data: [UInt8] = []
        request.encode(into: &data)
        return Proposal(
            id: id, payload: .normal(Bytes(data)), expires: expires, forwarding: forwarding)
    }
}
