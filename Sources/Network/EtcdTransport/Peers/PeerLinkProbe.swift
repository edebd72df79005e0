//  Tests the connections between a cluster and a process that is not a member yet.

package import EtcdHTTPClient
package import EtcdHTTPServer
package import EtcdMembership
import EtcdNet
import EtcdProto
package import NIOCore
import NIOHTTP1
package import Raft
package import RuntimeCore

/// Tests whether the members of a cluster and this process can connect to each other, without
/// changing the cluster. This object must be the handler of the peer port during the test.
///
/// Each member receives a pre-vote request for term 1 from an ID that is not a member. Every
/// cluster that has elected a leader is in a later term, so Raft rejects the request and changes no
/// state. The member then posts the rejection to the peer URLs that came with the request, which
/// proves that it can connect. etcd does the same.
///
/// etcd 3.3 ignores the pre-vote request, but rejects an outdated heartbeat. So a member that does
/// not react to the pre-vote request receives such a heartbeat. The heartbeat is not sent first,
/// because etcd may drop a response to its real leader in favour of that rejection.
package final class PeerLinkProbe: HTTPHandler {
    private static let timeoutMilliseconds: Int64 = 2_000
    private static let pollMilliseconds: Int64 = 20

    private let peerURLs: [String]
    private let serverVersion: SemanticVersion
    /// For each member of the current test, whether it has connected.
    private let callers = Locked<[MemberID: Bool]>([:])

    package init(peerURLs: [String], serverVersion: SemanticVersion) {
        self.peerURLs = peerURLs
        self.serverVersion = serverVersion
    }

    /// Returns the ID under which the test messages are sent. It depends only on the URLs, because
    /// members remember the URLs of each ID that has contacted them.
    static func senderID(at peerURLs: [String]) -> MemberID {
        Member(name: "", peerURLs: peerURLs, token: "link test", addedAt: nil).id
    }

    /// Tests all members concurrently. Call it from one task at a time.
    package func run(
        _ members: [Member], clusterID: UInt64, client: HTTPClient, loop: any EventLoop
    ) async -> [MemberID: PeerLink] {
        let identity = PeerIdentity(
            localID: Self.senderID(at: peerURLs), clusterID: clusterID, localPeerURLs: peerURLs,
            serverVersion: serverVersion, minimumClusterVersion: "3.0.0", programVersion: "",
            v2Keys: { V2KeysCopy(lastChange: 0, isCurrent: false) })
        callers.withLock { $0 = Dictionary(members.map { ($0.id, false) }) { first, _ in first } }
        let links = await concurrently(members) { await self.test($0, identity, client, loop) }
        return Dictionary(zip(members.map(\.id), links)) { first, _ in first }
    }

    private func test(
        _ member: Member, _ identity: PeerIdentity, _ client: HTTPClient, _ loop: any EventLoop
    ) async -> PeerLink {
        var headers = identity.requestHeaders()
        headers.add(name: "Content-Type", value: "application/protobuf")
        let messages = [
            Message(.preVote, to: member.id, from: identity.localID, term: 1),
            Message(.heartbeat, to: member.id, from: identity.localID, term: 1),
        ]
        var outbound = false
        for url in member.peerURLs where !outbound {
            for message in messages {
                var bytes: [UInt8] = []
                message.encode(into: &bytes)
                let request = HTTPClientRequest(
                    method: "POST", origin: url, target: "/raft", headers: headers,
                    body: ByteBuffer(bytes: bytes), isRepeatable: true)
                let response = try? await client.execute(
                    request, on: loop, timeout: .milliseconds(Self.timeoutMilliseconds),
                    maximumBody: 64 << 10
                ).get()
                guard response?.status == 204 else { break }
                outbound = true
                for _ in 0..<Self.timeoutMilliseconds / 2 / Self.pollMilliseconds {
                    if hasConnected(member.id) { return PeerLink(outbound: true, inbound: true) }
                    try? await Task.sleep(for: .milliseconds(Self.pollMilliseconds))
                }
            }
        }
        return PeerLink(outbound: outbound, inbound: hasConnected(member.id))
    }

    private func hasConnected(_ id: MemberID) -> Bool { callers.withLock { $0[id] == true } }

    /// Records which member has connected, and rejects the request. The request may be meant for a
    /// lost member that had this address before.
    package func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        if let id = MemberID(hexadecimal: head.headers.first(name: PeerHeader.from) ?? "") {
            callers.withLock { if $0[id] != nil { $0[id] = true } }
        }
        responder.respond(
            status: 503, headers: [:],
            body: ByteBuffer(string: "not a member yet\n"))
    }
}
