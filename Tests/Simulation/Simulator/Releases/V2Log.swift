//  Tracks where the Raft log has v2 requests, and which v2 keys result from them.

import EtcdProto
import EtcdStateMachine
import EtcdV2Store
import Raft
import RuntimeCore

/// Receives every committed entry, in order, when the first member applies it.
struct V2Log {
    /// The last v2 request that etcd members from 3.6 on cannot read.
    private(set) var lastBare: LogIndex = 0
    /// The last entry with v2 keys that etcd 3.5 ignores.
    private(set) var lastCarrier: LogIndex = 0
    /// Whether the entries with v2 keys are bare requests, by index.
    private(set) var isBare: [LogIndex: Bool] = [:]
    private(set) var clusterVersion: SemanticVersion?
    /// Whether the version has been one at which members send bare v2 requests.
    private(set) var hasHadOldVersion = false
    /// The entry that set `clusterVersion`.
    private(set) var versionIndex: LogIndex = 0
    /// The keys of members after the v2 entry with this index.
    private var keys: [LogIndex: (node: V2NodeView?, member: Int)] = [:]

    mutating func take(_ entry: Entry) {
        guard entry.kind == .normal, let payload = try? EntryPayload.decode(entry.data) else {
            return
        }
        switch payload {
        case .empty: break
        case .v2(let request): takeBare(request, entry.index)
        case .internalRequest(let request):
            switch request.kind {
            case .v2(let inner): takeBare(inner, entry.index)
            case .v2Keys:
                lastCarrier = entry.index
                isBare[entry.index] = false
            case .clusterVersionSet(let version): set(version, entry.index)
            default: break
            }
        }
    }

    private mutating func takeBare(_ request: V2Request, _ index: LogIndex) {
        lastBare = index
        isBare[index] = true
        if request.path == Bytes("/0/version") { set(request.value.text, index) }
    }

    private mutating func set(_ version: String, _ index: LogIndex) {
        clusterVersion = SemanticVersion(version)
        versionIndex = index
        if !clusterVersion.hasV2KeysEntries { hasHadOldVersion = true }
    }

    /// Members that have applied the same v2 entries have the same v2 keys.
    mutating func compareKeys(of process: SimulatedMember.Process, member: Int) throws {
        let state = process.v2State
        guard state.isCurrent else { return }
        let index = state.lastChange
        let found = try? state.get(
            Bytes("/1"), recursive: true, sorted: true, now: .simulationStart
        ).get().node
        guard let known = keys[index] else {
            keys[index] = (found, member)
            return
        }
        if known.node != found {
            throw Violation(
                description: "m\(member) and m\(known.member) hold different v2 keys after the "
                    + "entry \(index): \(String(describing: found)), "
                    + "\(String(describing: known.node))")
        }
    }
}
