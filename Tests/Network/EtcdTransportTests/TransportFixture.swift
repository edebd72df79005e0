//  A peer transport, and the events that it reports.

import EtcdHTTPClient
import EtcdMembership
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import Raft
import RuntimeCore
import RuntimePosix
import TestSupport

@testable import EtcdTransport

/// A response without its event loop.
struct Response: Sendable, Equatable {
    var status: Int?
    var body: String
    var headers: [String: String]
}

/// Records the events of a transport.
final class RecordingDelegate: PeerTransportDelegate {
    struct Record: Sendable {
        var messages: [Message] = []
        var unreachable: [MemberID] = []
        var refused: [MemberID] = []
        var snapshots: [Bool] = []
        var removals = 0
    }

    private let state = Locked(Record())
    var record: Record { state.withLock { $0 } }

    func receive(_ messages: [Message]) { state.withLock { $0.messages += messages } }
    func peerUnreachable(_ id: MemberID) { state.withLock { $0.unreachable.append(id) } }
    func peerRefused(_ id: MemberID) { state.withLock { $0.refused.append(id) } }
    func snapshotSent(to id: MemberID, succeeded: Bool) {
        state.withLock { $0.snapshots.append(succeeded) }
    }
    func localMemberRemoved(_ reason: String) { state.withLock { $0.removals += 1 } }

    func wait(until isDone: (Record) -> Bool) async throws -> Record {
        try await waitUntil { isDone(record) }
        return record
    }
}

let localID: MemberID = 0xA
let remoteID: MemberID = 0xB
let removedID: MemberID = 0xDEAD
let testClusterID: UInt64 = 0xC1
let testV2Keys = V2KeysCopy(lastChange: 7, isCurrent: true)
let testIdentity = PeerIdentity(
    localID: localID, clusterID: testClusterID, localPeerURLs: [], serverVersion: .etcd37,
    minimumClusterVersion: "3.0.0", programVersion: "0.1.0", v2Keys: { testV2Keys })

func makeDirectory(local: MemberID = localID, _ members: [Member]) -> MemberDirectory {
    MemberDirectory(
        localID: local, clusterID: testClusterID,
        cluster: Cluster(members: members, removed: [removedID]))
}

func makeTransport(
    local: MemberID = localID, urls: [String] = ["http://127.0.0.1:1"], members: MemberDirectory,
    loop: any EventLoop, client: HTTPClient, delegate: RecordingDelegate,
    snapshots: SnapshotTransfers = SnapshotTransfers(files: MemorySnapshots()),
    clusterID: UInt64 = testClusterID, clock: any Clock = SystemClock(), logger: Logger = .silent
) -> PeerTransport {
    PeerTransport(
        settings: PeerTransport.Settings(
            localID: local, clusterID: clusterID, localPeerURLs: urls, serverVersion: .etcd37,
            programVersion: "0.1.0", v2Keys: { testV2Keys }),
        members: members, client: client, loop: loop, probeLoop: loop, clock: clock,
        delegate: delegate, snapshots: snapshots, logger: logger)
}
